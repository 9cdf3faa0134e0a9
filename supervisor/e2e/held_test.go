package e2e_test

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// heldRow is a row of `usage report --by project,profile` about a slice.
type heldRow struct {
	Project, Model, Profile string
	Requests, Unpriced      int64
	HeldMS                  int64 `json:"held_ms"`
}

// TestHeldTimeIsOnTheBill: a tenant that claims a slice finds the time on its bill, though
// no model ran on it, and not among its requests. A node that is killed loses nothing of
// what was measured, and charges nothing twice.
func TestHeldTimeIsOnTheBill(t *testing.T) {
	t.Parallel()
	n := startDev(t)
	began := time.Now()
	n.apply(`{kind: SliceClaim, metadata: {name: scoring, tenant: acme}, spec: {cpu: 1, memory: 64MiB}}`)
	eventually(t, "the slice is ready", func() error {
		if out := n.mustRun("", "gpu", "slices", "--tenant", "acme"); !strings.Contains(out, "ready") {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
	n.mustRun("", "delete", "sliceclaim", "scoring", "--tenant", "acme") // what is held so far is due
	longest := time.Since(began).Milliseconds()
	n.chat(200, n.DevEnv["ACME_PROD_KEY"], echoBody("x"))
	held := func() (held int64, err error) {
		for _, r := range decode[[]heldRow](t, n.mustRun("", "usage", "report", "--by", "project,profile", "--tenant", "acme", "-o", "json")) {
			if r.Profile == "" {
				continue
			}
			if r.Profile != "cpu" || r.Project != "" || r.Requests != 0 || r.Unpriced == 0 {
				t.Errorf("row %+v", r)
			}
			held += r.HeldMS
		}
		if held == 0 {
			err = fmt.Errorf("there is none")
		}
		return held, err
	}
	var first int64
	eventually(t, "held time is in the report", func() (err error) { first, err = held(); return err })
	if lines := n.requestLog("acme"); len(lines) != 1 {
		t.Errorf("the log shows %d requests, want 1", len(lines))
	}
	if m := n.get("/metrics", "").Body; !strings.Contains(m, `bulkhead_slice_held_seconds_total{profile="cpu",tenant="acme"}`) {
		t.Error("the metrics lack the held time")
	}
	n.kill()
	n.start()
	n.chat(200, n.DevEnv["ACME_PROD_KEY"], echoBody("y"))
	n.waitForUsage("acme", 2)
	if again, _ := held(); again < first || again > longest {
		t.Errorf("%d ms became %d; the claim was there for %d", first, again, longest)
	}
}

// TestHeldTimeByProject: the project whose requests a hosted model served pays for the time
// that they took, and the tenant for the rest.
func TestHeldTimeByProject(t *testing.T) {
	t.Parallel()
	n := startHosting(t)
	k := n.host("bank", "", ", idle: {release_after: 1s}") // then what is held is due
	n.chat(200, k.Key, chatBodyFor("story", "slow"))
	eventually(t, "the project pays for a part of the time", func() error {
		rows := decode[[]heldRow](t, n.mustRun("", "usage", "report", "--by", "project,model,profile", "--tenant", "bank", "-o", "json"))
		held := map[string]int64{}
		for _, r := range rows {
			held[r.Project+"/"+r.Model] += r.HeldMS
		}
		if held["app/story"] == 0 || held["/story"] == 0 {
			return fmt.Errorf("%+v", rows)
		}
		return nil
	})
}
