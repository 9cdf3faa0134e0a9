package call_test

import (
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// pausedStream returns a provider that streams one event and then waits. It finishes the stream when
// resume is closed, or sends to canceled if the request is canceled first.
func pausedStream(resume <-chan struct{}, canceled chan<- struct{}) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		streamEvents(textEvent("a"))(w, r)
		select {
		case <-r.Context().Done():
			canceled <- struct{}{}
		case <-resume:
			streamEvents(finishEvent, usageEvent, doneEvent)(w, r)
		}
	}
}

// updateKey installs a new configuration revision in which change has been applied to key_bot.
func (f *fixture) updateKey(change func(k *control.Key)) {
	p := *f.tenant
	p.Rev++
	p.Keys = append([]control.Key{}, p.Keys...)
	for i := range p.Keys {
		if p.Keys[i].ID == "key_bot" {
			change(&p.Keys[i])
		}
	}
	f.tenant = &p
	f.accountant.SetTenantConfig(&p)
	f.caller.SetTenantConfig(&p)
}

// The streams end with an error and without [DONE], the upstream request is canceled, and the
// delivered output is charged. Streams of other keys continue.
func TestRevokedKeyEndsItsRunningStreams(t *testing.T) {
	for name, change := range map[string]func(k *control.Key){
		"revoked":                   func(k *control.Key) { k.Revoked = true },
		"deleted":                   func(k *control.Key) { k.ID = "key_other" },
		"expired":                   func(k *control.Key) { k.ExpiresAt = time.Now().Add(-time.Second) },
		"expires during the stream": func(k *control.Key) { k.ExpiresAt = time.Now().Add(20 * time.Millisecond) },
	} {
		t.Run(name, func(t *testing.T) {
			resume, cut := make(chan struct{}), make(chan struct{}, 2)
			f := newFixture(t, fixtureOptions{main: pausedStream(resume, cut), limits: tokensPerDay(100_000)})
			mine, other := f.startStream(t.Context(), testRequest{body: streamBody}), f.startStream(t.Context(), testRequest{key: "key_test", body: streamBody})
			mine.nextEvent(t)
			other.nextEvent(t)
			f.updateKey(change)
			rest, err := io.ReadAll(mine)
			if resp := (testResponse{body: string(rest)}); err != nil || resp.errorCode() != "key_revoked" || strings.Contains(resp.body, "[DONE]") {
				t.Errorf("client got %q, %v", rest, err)
			}
			<-cut
			r := f.lastReceipt(1)
			if r.Outcome != bulkhead.RefusedAuth || r.Code != "key_revoked" || r.Status != 401 || r.Unknown || !r.Estimated || r.Usage.OutputTokens() != 1 || r.Key != "key_bot" {
				t.Errorf("receipt %s", describeReceipt(r))
			}
			close(resume)
			if rest, err := io.ReadAll(other); err != nil || string(rest) != finishEvent+doneEvent {
				t.Errorf("the other key's stream ended with %q, %v", rest, err)
			}
			if resp := f.do(testRequest{body: streamBody}); name != "deleted" && (resp.status != 401 || resp.errorCode() != "invalid_api_key") {
				t.Errorf("afterwards: %d %s", resp.status, resp.body)
			}
		})
	}
}

func TestRestrictingAKeyDoesNotEndItsRunningStream(t *testing.T) {
	resume, cut := make(chan struct{}), make(chan struct{}, 1)
	f := newFixture(t, fixtureOptions{main: pausedStream(resume, cut)})
	resp := f.startStream(t.Context(), testRequest{body: streamBody})
	resp.nextEvent(t)
	f.updateKey(func(k *control.Key) { k.Models, k.ExpiresAt = []string{"fast"}, time.Now().Add(time.Hour) })
	close(resume)
	if rest, err := io.ReadAll(resp); err != nil || string(rest) != finishEvent+doneEvent {
		t.Errorf("the stream ended with %q, %v", rest, err)
	}
	if r := f.lastReceipt(1); r.Outcome != bulkhead.Served {
		t.Errorf("receipt %s", describeReceipt(r))
	}
	if n := len(f.caller.InflightKeys()); n != 0 {
		t.Errorf("%d requests are still held as running", n)
	}
}

func TestKeyRevokedBeforeProviderRespondsGives401AndRecordsChargeAsUnknown(t *testing.T) {
	arrived, cut := make(chan struct{}), make(chan struct{})
	f := newFixture(t, fixtureOptions{main: func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		close(arrived)
		<-r.Context().Done()
		close(cut)
	}})
	got := make(chan testResponse)
	go func() { got <- f.do(testRequest{body: chatBody}) }()
	<-arrived
	f.updateKey(func(k *control.Key) { k.Revoked = true })
	if resp := <-got; resp.status != 401 || resp.errorCode() != "key_revoked" {
		t.Errorf("%d %s", resp.status, resp.body)
	}
	<-cut
	if r := f.lastReceipt(1); r.Outcome != bulkhead.RefusedAuth || !r.Unknown || r.UpperBound <= 0 || r.Status != 401 {
		t.Errorf("receipt %s", describeReceipt(r))
	}
}

func TestQueuedRequestOfRevokedKeyIsNotAdmitted(t *testing.T) {
	resume, cut := make(chan struct{}), make(chan struct{}, 1)
	one := int64(1)
	f := newFixture(t, fixtureOptions{main: pausedStream(resume, cut), limits: &manifest.Limits{Concurrency: &one}})
	first := f.startStream(t.Context(), testRequest{key: "key_test", body: streamBody})
	first.nextEvent(t)
	got := make(chan testResponse)
	go func() { got <- f.do(testRequest{body: streamBody}) }()
	testbed.Eventually(t, "the second request to be queued", func() bool { return slices.Contains(f.caller.InflightKeys(), "key_bot") })
	f.updateKey(func(k *control.Key) { k.Revoked = true })
	if resp := <-got; resp.status != 401 || resp.errorCode() != "key_revoked" {
		t.Errorf("%d %s", resp.status, resp.body)
	}
	if r := f.lastReceipt(1); r.Outcome != bulkhead.RefusedAuth || r.Code != "key_revoked" || r.Usage.Total() != 0 {
		t.Errorf("receipt %s", describeReceipt(r))
	}
	close(resume)
	if rest, _ := io.ReadAll(first); string(rest) != finishEvent+doneEvent {
		t.Errorf("the stream before it ended with %q", rest)
	}
	if r := f.lastReceipt(2); r.Outcome != bulkhead.Served {
		t.Errorf("receipt %s", describeReceipt(r))
	}
}

// The gateway can lose a connection and resend a request before the worker notices the loss.
func TestGatewayResendOfRunningRequestIsNotExecuted(t *testing.T) {
	t.Parallel()
	f := newFixture(t, fixtureOptions{main: providerReplying(200, chatCompletionJSON(validUsageJSON))})
	body, rest := io.Pipe()
	first := f.newHTTPRequest(t.Context(), testRequest{})
	first.Body, first.ContentLength = body, -1
	got := make(chan int)
	go func() {
		resp, err := http.DefaultClient.Do(first)
		if err != nil {
			t.Error(err)
			close(got)
			return
		}
		resp.Body.Close()
		got <- resp.StatusCode
	}()
	testbed.Eventually(t, "the first request to start", func() bool { return len(f.caller.InflightKeys()) > 0 })
	meta, err := control.ParseRequestMeta(first.Header)
	if err != nil {
		t.Fatal(err)
	}
	meta.Retried = true
	if resp := f.doWithMetadata(meta, testRequest{body: chatBody}); resp.status != 502 || resp.errorCode() != "upstream_outcome_unknown" {
		t.Errorf("%d %s", resp.status, resp.body)
	}
	io.WriteString(rest, chatBody)
	rest.Close()
	if status := <-got; status != 200 {
		t.Errorf("the first: status %d", status)
	}
	if r := f.lastReceipt(1); r.Outcome != bulkhead.Served {
		t.Errorf("receipt %s", describeReceipt(r))
	}
}

func TestKeyRevokedWhileRequestIsBeingJournaledPreventsProviderCall(t *testing.T) {
	var asked requestRecorder
	f := newFixture(t, fixtureOptions{main: asked.wrap(providerReplying(200, chatCompletionJSON(validUsageJSON)))})
	stalled, release := f.disk.StallSyncs()
	defer release()
	got := make(chan testResponse)
	go func() { got <- f.do(testRequest{body: chatBody}) }()
	<-stalled
	f.updateKey(func(k *control.Key) { k.Revoked = true })
	release()
	if resp := <-got; resp.status != 401 || resp.errorCode() != "key_revoked" {
		t.Errorf("%d %s", resp.status, resp.body)
	}
	if r := f.lastReceipt(1); r.Outcome != bulkhead.RefusedAuth || r.Code != "key_revoked" || r.Status != 401 || r.Unknown || r.Usage.Total() != 0 {
		t.Errorf("receipt %s", describeReceipt(r))
	}
	if asked.count() != 0 {
		t.Error("the provider was called")
	}
}
