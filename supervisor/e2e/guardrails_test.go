package e2e_test

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// An external moderation service that the platform's administrator has configured checks a tenant's prompts, even
// though the tenant has a provider of the same name. Logged requests can then be scored and searched by their
// text.
func TestPromptsAreModeratedAndLoggedRequestsCanBeScoredAndSearched(t *testing.T) {
	longParallelTest(t)
	const card = "4539148803436467"
	moderator := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if r.URL.Path != "/v1/moderations" || bytes.Contains(body, []byte(card)) {
			t.Errorf("the check got %s %s", r.URL, body)
		}
		fmt.Fprintf(w, `{"results":[{"flagged":%v}]}`, bytes.Contains(body, []byte("poison")))
	}))
	t.Cleanup(moderator.Close)
	model := httptest.NewServer(&promptEchoingProvider{})
	t.Cleanup(model.Close)
	n := startServer(t, "worker: {idle_timeout: 0s}")
	key := n.createTenant("bank", "{}", &testbed.Upstream{URL: model.URL})
	n.apply(`kind: Provider
metadata: {name: up}
spec: {adapter: openai, base_url: "%s/v1", allow_private: true}
---
kind: Policy
metadata: {name: house}
spec: {profile: pci, check: {provider: up, timeout: 1m}}
---
kind: Project
metadata: {name: app, tenant: bank}
spec: {environments: {prod: {log_content: full, content_retention: 7d}}}
---
kind: Instructions
metadata: {name: style, tenant: bank, project: app}
spec: {version: 3, text: Cite.}
`, moderator.URL)
	say := func(text string) testbed.Response {
		return n.post(key.Key, "chat/completions", `{"model":"model","messages":[{"role":"user","content":"`+text+`"}]}`)
	}
	if resp := say("poison"); resp.Status != 403 {
		t.Fatalf("a flagged prompt: %s", resp)
	}
	for text, score := range map[string]string{"Project Falcon pays with " + card: "1", "hello": "0.5"} {
		if resp := n.post(key.Key, "feedback", `{"request_id":"`+say(text).RequestID()+`","score":`+score+`}`); resp.Status != 200 {
			t.Fatalf("feedback: %s", resp)
		}
	}
	hit := n.mustRun("", "logs", "--tenant", "bank", "--grep", "project falcon", "--content", "-o", "json")
	one := n.mustRun("", "logs", "--request", regexp.MustCompile(`req_\w+`).FindString(hit), "--content", "-o", "json")
	if one != hit {
		t.Errorf("lookup by request ID: %s, want %s", one, hit)
	}
	for _, want := range []string{`"request_id"`, `"score":1`, `"found":"card:1"`, "pays with [CARD_1]"} {
		if strings.Count(hit, want) != 1 {
			t.Errorf("want %s once in %s", want, hit)
		}
	}
	sums := n.mustRun("", "logs", "--tenant", "bank", "--by", "instructions", "-o", "csv")
	if !strings.Contains(sums, "style@3,2,2,") || !strings.Contains(sums, ",2,0.75") {
		t.Errorf("sums: %s", sums)
	}
	auditRecords := n.mustRun("", "audit", "--tenant", "bank", "-o", "json")
	if !strings.Contains(auditRecords, "grep") || strings.Contains(auditRecords, "falcon") {
		t.Errorf("the audit log must record the search, but not the search terms: %s", auditRecords)
	}
}
