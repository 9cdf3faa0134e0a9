package call_test

import (
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/lease"
)

func TestResponseIsWithheldUntilUsageRecordIsCopiedToAnotherNode(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for the commit timeout of 5 s")
	}
	t.Parallel()
	for name, tc := range map[string]struct{ body, want string }{
		"plain":    {chatBody, `{"error":`},
		"streamed": {streamBody, textEvent("a")},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var f *fixture
			f = newFixture(t, fixtureOptions{replicated: true, main: func(w http.ResponseWriter, r *http.Request) {
				// The journal record that announces the provider call is already replicated, so only the usage
				// receipt is held up.
				f.replica.PauseAcks()
				if name == "plain" {
					providerReplying(200, chatCompletionJSON(validUsageJSON))(w, r)
					return
				}
				streamEvents(textEvent("a"), finishEvent, usageEvent, doneEvent)(w, r)
			}})
			resp := f.do(testRequest{body: tc.body})
			if resp.errorCode() != "commit_unavailable" || !strings.HasPrefix(resp.body, tc.want) || strings.Contains(resp.body, "DONE") || strings.Contains(resp.body, "finish_reason\":\"stop") {
				t.Errorf("status %d, code %q: %s", resp.status, resp.errorCode(), resp.body)
			}
			if name == "plain" && resp.status != 503 {
				t.Errorf("status %d", resp.status)
			}
			if got := f.commitReceipts(); len(got) != 0 {
				t.Errorf("unreplicated receipts reached the ledger: %+v", got)
			}
			f.replica.ResumeAcks()
			if r := f.lastReceipt(1); r.Outcome != bulkhead.Served || r.Usage.Total() != 12 || r.Unknown {
				t.Errorf("receipt %s", describeReceipt(r))
			}
		})
	}
}

func TestNodeWithExpiredLeaseCallsNoProviderAndChargesNothing(t *testing.T) {
	// The node's lease (its permission to serve) is read from this file, and a file of zeros means that it has
	// expired.
	f, err := os.CreateTemp(t.TempDir(), "page")
	if err == nil {
		err = f.Truncate(int64(os.Getpagesize()))
	}
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	page, err := lease.Map(f)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { page.Close() }) // runs after the fixture's cleanups
	var asked requestRecorder
	s := newFixture(t, fixtureOptions{lease: page, main: asked.wrap(providerReplying(200, chatCompletionJSON(validUsageJSON))), spare: asked.wrap(providerReplying(200, chatCompletionJSON(validUsageJSON)))})
	for _, body := range []string{chatBodyWithFallback, streamBody} {
		if resp := s.do(testRequest{body: body}); resp.status != 503 || resp.errorCode() != "lease_lost" {
			t.Errorf("status %d, code %q", resp.status, resp.errorCode())
		}
	}
	for _, r := range s.waitForReceipts(2) {
		if r.Outcome != bulkhead.Failed || r.Code != "lease_lost" || r.Unknown || r.Cost != 0 {
			t.Errorf("receipt %s", describeReceipt(r))
		}
	}
	if asked.count() != 0 {
		t.Errorf("%d requests went upstream", asked.count())
	}
}
