package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// A stream that fails ends with an error event and without [DONE], so that SDKs raise an error.
func TestBrokenStreamEndsWithErrorEvent(t *testing.T) {
	t.Parallel()
	n, tenant := sharedDevNode(t)
	key := n.createTenant(tenant, "{}", startUpstream(t))
	resp := n.chat(200, key.Key, chatBody("[[up cut=1]]", `"stream":true`))
	events := strings.Split(strings.TrimSpace(resp.Body), "\n\n")
	last := events[len(events)-1]
	endsWithError := strings.HasPrefix(last, `data: {"error":`) && strings.Contains(last, resp.RequestID())
	if !strings.Contains(events[0], "piece0") || !endsWithError || resp.ErrorCode() != "upstream_interrupted" {
		t.Errorf("events %q", events)
	}
	if strings.Contains(resp.Body, "[DONE]") {
		t.Errorf("a broken stream contains [DONE]: %s", resp.Body)
	}
	if record := n.waitForLogRecord(tenant, resp.RequestID()); record.Outcome != "failed" || record.Code != "upstream_interrupted" {
		t.Errorf("log record is %+v", record)
	}
}

func TestIdleStreamSendsKeepAliveComments(t *testing.T) {
	longParallelTest(t)
	n, upstream := startServer(t, "worker: {keep_alive: 1s}"), startUpstream(t)
	key := n.createTenant("bank", "{}", upstream)
	s := n.openStream(key.Key, chatBody("[[up gate=slow]]", `"stream":true`))
	if data, _ := s.nextEvent(); !strings.Contains(data, "piece0") { // The upstream blocks after this event, so it was not buffered.
		t.Fatalf("first event %q", data)
	}
	comment := ""
	for comment == "" && s.lines.Scan() {
		comment = s.lines.Text()
	}
	if !strings.HasPrefix(comment, ":") {
		t.Errorf("an idle stream sent %q, want a comment", comment)
	}
	upstream.Gate("slow").Release()
	s.requireComplete()
}

// Applying a tenant's manifest repeatedly during a burst of requests does not reset the counters of its
// limits.
func TestReapplyingTenantConfigUnderLoadKeepsLimitCounters(t *testing.T) {
	longParallelTest(t)
	n, upstream := startServer(t, highCapacityConfig), startUpstream(t)
	key := n.createTenant("bank", "{daily: {requests: 100}}", upstream)
	stop := make(chan struct{})
	var wg sync.WaitGroup
	applied := 0
	wg.Go(func() {
		for ; ; applied++ {
			select {
			case <-stop:
				return
			default:
			}
			tenant := testbed.Tenant{Name: "bank", Limits: "{daily: {requests: 100}}", ExtraSpec: fmt.Sprintf(`, display_name: "%d"`, applied)}
			r := n.run(tenant.Manifests(), "apply", "-f", "-")
			if r.ExitCode != 0 {
				t.Errorf("apply: %s", r.Stderr)
				return
			}
		}
	})
	s := n.sendBurst(key, 600, false, func(_ int, stream bool) string { return chatBody("x", streamJSONField(stream)) })
	close(stop)
	wg.Wait()
	if s.countByStatus[200] != 100 || s.countByStatus[429] != 500 || applied == 0 {
		t.Errorf("statuses %v, codes %v, %d changes", s.countByStatus, s.countByErrorCode, applied)
	}
	if r := n.waitForUsage("bank", 600); r.Served != 100 || r.RefusedLimit != 500 {
		t.Errorf("usage is %+v", r)
	}
}

// The names of tenants and other configuration objects must be lowercase ASCII. Lookalike characters and file
// system syntax are rejected.
func TestInvalidNamesOfTenantsAndOtherResourcesAreRejected(t *testing.T) {
	longParallelTest(t)
	n := startDevNode(t)
	for _, name := range []string{"аdmin", "Acme", `a\u200b`, "..", "a/b", "a b", strings.Repeat("a", 64), `\u202eemca`, "-a", "a_b", "a\\0"} {
		result := n.run(fmt.Sprintf("kind: Tenant\nmetadata: {name: \"%s\"}\nspec: {owner: o@bank.example, cost_center: CC-1}\n", name),
			"apply", "-f", "-")
		if result.ExitCode != 1 || !strings.Contains(result.Stderr, "standard input:2") {
			t.Errorf("%q: exit %d, %s", name, result.ExitCode, result.Stderr)
		}
	}
	if got := n.mustRun("", "get", "tenant", "-o", "csv"); strings.Count(got, "\n") != 3 {
		t.Errorf("tenants:\n%s", got)
	}
	for _, path := range []string{"/admin/v1/keys/..%2f..", "/admin/v1/plugins/..%2fx", "/admin/v1/tenants/%00/suspend"} {
		if resp := n.adminGet(path, n.Token); resp.Status < 400 || resp.Status >= 500 {
			t.Errorf("%s: %s", path, resp)
		}
	}
	_, err := n.Send(context.Background(), n.DevEnv["ACME_PROD_KEY"], "chat/completions", echoBody("x"))
	if err != nil && !errors.Is(err, context.Canceled) {
		t.Errorf("the node no longer serves requests: %v", err)
	}
}
