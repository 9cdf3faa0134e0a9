package e2e_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

// reservedComputeUsageRow is a row of the usage report that includes the time for which a slice, a reserved share of a
// GPU or CPU, was held.
type reservedComputeUsageRow struct {
	Project, Model, Profile string
	Requests, Unpriced      int64
	HeldMS                  int64 `json:"held_ms"`
}

// A reserved share of a GPU or CPU (a slice) is billed by time even if no model runs on it, and does not count
// as a request. Killing the node neither loses nor duplicates the time measured so far.
func TestReservedGPUOrCPUShareIsBilledByTimeEvenIfUnused(t *testing.T) {
	longParallelTest(t)
	n := startDevNode(t)
	began := time.Now()
	n.apply(`{kind: SliceClaim, metadata: {name: scoring, tenant: acme}, spec: {cpu: 1, memory: 64MiB}}`)
	eventually(t, "the slice is ready", func() error {
		if out := n.mustRun("", "gpu", "slices", "--tenant", "acme"); !strings.Contains(out, "ready") {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
	n.mustRun("", "delete", "sliceclaim", "scoring", "--tenant", "acme") // Releasing the slice bills its time.
	longest := time.Since(began).Milliseconds()
	n.chat(200, n.DevEnv["ACME_PROD_KEY"], echoBody("x"))
	held := func() (held int64, err error) {
		for _, r := range n.reservedComputeUsage("acme", "project,profile") {
			if r.Profile == "" {
				continue
			}
			if r.Profile != "cpu" || r.Project != "" || r.Requests != 0 || r.Unpriced == 0 {
				t.Errorf("row %+v", r)
			}
			held += r.HeldMS
		}
		if held == 0 {
			err = errors.New("the report has no held time")
		}
		return held, err
	}
	var first int64
	eventually(t, "held time is in the report", func() (err error) {
		first, err = held()
		return err
	})
	if lines := n.requestLog("acme"); len(lines) != 1 {
		t.Errorf("the log shows %d requests, want 1", len(lines))
	}
	if m := n.adminGet("/metrics", "").Body; !strings.Contains(m, `bulkhead_slice_held_seconds_total{profile="cpu",tenant="acme"}`) {
		t.Error("the held time is missing from the metrics")
	}
	n.kill()
	n.start()
	n.chat(200, n.DevEnv["ACME_PROD_KEY"], echoBody("y"))
	n.waitForUsage("acme", 2)
	if again, _ := held(); again < first || again > longest {
		t.Errorf("%d ms became %d ms; the claim existed for %d ms", first, again, longest)
	}
}

// reservedComputeUsage returns the tenant's usage report, grouped by the dimensions in groupBy.
func (n *node) reservedComputeUsage(tenant, groupBy string) []reservedComputeUsageRow {
	n.t.Helper()
	return decode[[]reservedComputeUsageRow](n.t, n.mustRun("", "usage", "report", "--by", groupBy, "--tenant", tenant, "-o", "json"))
}

// A project pays for the time that a hosted model spends on its requests, and the tenant for the rest.
func TestHostedModelComputeTimeIsBilledToTheCallingProject(t *testing.T) {
	longParallelTest(t)
	n := startModelHostingNode(t)
	key := n.createTenantWithHostedModel("bank", "", ", idle: {release_after: 1s}") // Releasing the slice bills its time.
	n.chat(200, key.Key, chatBodyFor("notes", "slow"))
	eventually(t, "the project pays for a part of the time", func() error {
		rows := n.reservedComputeUsage("bank", "project,model,profile")
		held := map[string]int64{}
		for _, r := range rows {
			held[r.Project+"/"+r.Model] += r.HeldMS
		}
		if held["app/notes"] == 0 || held["/notes"] == 0 {
			return fmt.Errorf("%+v", rows)
		}
		return nil
	})
}
