package admin_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
)

func TestRequestLogHasOneLinePerRequest(t *testing.T) {
	f := newAcmeFixture(t)
	key := commitThreeRequests(f)

	body := f.get("/logs?tenant=acme").body
	lines := strings.Split(strings.TrimSpace(body), "\n")
	if len(lines) != 3 {
		t.Fatalf("got %d lines, want 3:\n%s", len(lines), body)
	}

	var oldest map[string]any
	requireNoError(t, json.Unmarshal([]byte(lines[2]), &oldest))
	for field, want := range map[string]any{
		"request_id": requestID("a"), "started_at": "2023-11-14T22:13:20.000Z",
		"tenant": "acme", "project": "web", "env": "prod", "service_account": "bot",
		"key_id": string(key), "key_owner": "dev@acme.example", "user": "", "feature": "",
		"model": "fast", "provider": "main", "status": 200.0, "attempts": 2.0,
		"input_tokens": 10.0, "output_tokens": 5.0, "cost": "0.00000125", "latency_ms": 100.0, "queue_ms": 0.0,
	} {
		if oldest[field] != want {
			t.Errorf("%s = %v, want %v", field, oldest[field], want)
		}
	}
}

func TestRequestLogPassesFiltersToTheWorker(t *testing.T) {
	f := newAcmeFixture(t)
	f.apply("kind: Tenant\nmetadata: {name: globex}\nspec: {owner: a@globex.example, cost_center: CC-1}\n")
	commitThreeRequests(f)

	f.get("/logs?tenant=acme&limit=10&model=fast")
	f.get("/logs?tenant=acme&limit=2&before=9")
	want := []string{"final=true&limit=10&model=fast", "before=9&final=true&limit=2"}
	if !slices.Equal(f.Workers.Queries, want) {
		t.Errorf("worker queries = %q, want %q", f.Workers.Queries, want)
	}

	if body := f.get("/logs?tenant=acme&request=" + requestID("b")).body; strings.Count(body, "\n") != 1 {
		t.Errorf("log of one request:\n%s", body)
	}
	if body := f.get("/logs?tenant=globex").body; body != "" {
		t.Errorf("log of a tenant without requests:\n%s", body)
	}
	if n := f.Workers.Leases(); n != 0 {
		t.Errorf("%d workers were not released", n)
	}
}

func TestRequestLogRejectsInvalidQueries(t *testing.T) {
	f := newAcmeFixture(t)
	f.expect(404, "GET", "/logs?tenant=ghost", nil)
	f.expect(422, "GET", "/logs", nil)
	f.expect(422, "GET", "/logs?tenant=acme&limit=0", nil)
	f.expect(400, "GET", "/logs?tenant=acme&grep=.*", nil) // A phrase without words would match every text.
}

func TestResponseIsAbortedIfReadingTheRequestLogFailsMidway(t *testing.T) {
	f := newAcmeFixture(t)
	commitThreeRequests(f)
	f.Workers.SetTruncate(true)

	if resp := f.do("GET", "/logs?tenant=acme", nil); !resp.aborted {
		t.Errorf("the truncated log looks complete: %v", resp)
	}
	if n := f.Workers.Leases(); n != 0 {
		t.Errorf("%d workers were not released", n)
	}
}
