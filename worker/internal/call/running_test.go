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
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// endless is a provider that streams one piece and then nothing, until its client
// is gone or goOn is closed; ended has one element for each request that was cut.
func endless(goOn <-chan struct{}, ended chan<- struct{}) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		events(piece("a"))(w, r)
		select {
		case <-r.Context().Done():
			ended <- struct{}{}
		case <-goOn:
			events(finish, usage, done)(w, r)
		}
	}
}

// rekey puts a policy in force in which one key is otherwise.
func (s *shop) rekey(change func(k *control.Key)) {
	p := *s.policy
	p.Rev++
	p.Keys = append([]control.Key{}, p.Keys...)
	for i := range p.Keys {
		if p.Keys[i].ID == "key_bot" {
			change(&p.Keys[i])
		}
	}
	s.policy = &p
	s.books.SetTenantConfig(&p)
	s.calls.SetTenantConfig(&p)
}

// TestRevokedKeyCutsStreams: V39. However a key ends, its running streams end with
// an error and without [DONE], the provider is hung up on, what came through is on
// the books, and streams of other keys go on.
func TestRevokedKeyCutsStreams(t *testing.T) {
	for name, change := range map[string]func(k *control.Key){
		"revoked":          func(k *control.Key) { k.Revoked = true },
		"forgotten":        func(k *control.Key) { k.ID = "key_other" },
		"expired":          func(k *control.Key) { k.ExpiresAt = time.Now().Add(-time.Second) },
		"expires meantime": func(k *control.Key) { k.ExpiresAt = time.Now().Add(20 * time.Millisecond) },
	} {
		t.Run(name, func(t *testing.T) {
			goOn, cut := make(chan struct{}), make(chan struct{}, 2)
			s := newShop(t, setup{main: endless(goOn, cut), limits: tokensADay(100_000)})
			mine, other := s.start(t.Context(), ask{body: streamed}), s.start(t.Context(), ask{key: "key_test", body: streamed})
			mine.event(t)
			other.event(t)
			s.rekey(change)
			rest, err := io.ReadAll(mine)
			if a := (answer{body: string(rest)}); err != nil || a.code() != "key_revoked" || strings.Contains(a.body, "[DONE]") {
				t.Errorf("client got %q, %v", rest, err)
			}
			<-cut
			r := s.last(1)
			if r.Outcome != bulkhead.RefusedAuth || r.Code != "key_revoked" || r.Status != 401 || r.Unknown || !r.Estimated || r.Usage.OutputTokens() != 1 || r.Key != "key_bot" {
				t.Errorf("receipt %s", describe(r))
			}
			close(goOn)
			if rest, err := io.ReadAll(other); err != nil || string(rest) != finish+done {
				t.Errorf("the other key's stream ended with %q, %v", rest, err)
			}
			if a := s.do(ask{body: streamed}); name != "forgotten" && (a.status != 401 || a.code() != "invalid_api_key") {
				t.Errorf("afterwards: %d %s", a.status, a.body)
			}
		})
	}
}

// TestPolicyThatKeepsTheKeyCutsNothing, though it takes the model away.
func TestPolicyThatKeepsTheKeyCutsNothing(t *testing.T) {
	goOn, cut := make(chan struct{}), make(chan struct{}, 1)
	s := newShop(t, setup{main: endless(goOn, cut)})
	resp := s.start(t.Context(), ask{body: streamed})
	resp.event(t)
	s.rekey(func(k *control.Key) { k.Models, k.ExpiresAt = []string{"fast"}, time.Now().Add(time.Hour) })
	close(goOn)
	if rest, err := io.ReadAll(resp); err != nil || string(rest) != finish+done {
		t.Errorf("the stream ended with %q, %v", rest, err)
	}
	if r := s.last(1); r.Outcome != bulkhead.Served {
		t.Errorf("receipt %s", describe(r))
	}
	if n := len(s.calls.InflightKeys()); n != 0 {
		t.Errorf("%d requests are still held as running", n)
	}
}

// TestRevokedBeforeTheFirstByte: the client gets a plain 401, and what the
// provider may have charged is on the books.
func TestRevokedBeforeTheFirstByte(t *testing.T) {
	arrived, cut := make(chan struct{}), make(chan struct{})
	s := newShop(t, setup{main: func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		close(arrived)
		<-r.Context().Done()
		close(cut)
	}})
	got := make(chan answer)
	go func() { got <- s.do(ask{body: solo}) }()
	<-arrived
	s.rekey(func(k *control.Key) { k.Revoked = true })
	if a := <-got; a.status != 401 || a.code() != "key_revoked" {
		t.Errorf("%d %s", a.status, a.body)
	}
	<-cut
	if r := s.last(1); r.Outcome != bulkhead.RefusedAuth || !r.Unknown || r.UpperBound <= 0 || r.Status != 401 {
		t.Errorf("receipt %s", describe(r))
	}
}

// TestRevokedInTheQueue: who waits is not admitted any more.
func TestRevokedInTheQueue(t *testing.T) {
	goOn, cut := make(chan struct{}), make(chan struct{}, 1)
	one := int64(1)
	s := newShop(t, setup{main: endless(goOn, cut), limits: &manifest.Limits{Concurrency: &one}})
	first := s.start(t.Context(), ask{key: "key_test", body: streamed})
	first.event(t)
	got := make(chan answer)
	go func() { got <- s.do(ask{body: streamed}) }()
	for !slices.Contains(s.calls.InflightKeys(), "key_bot") { // it has entered, and cannot pass
		time.Sleep(time.Millisecond)
	}
	s.rekey(func(k *control.Key) { k.Revoked = true })
	if a := <-got; a.status != 401 || a.code() != "key_revoked" {
		t.Errorf("%d %s", a.status, a.body)
	}
	if r := s.last(1); r.Outcome != bulkhead.RefusedAuth || r.Code != "key_revoked" || r.Usage.Total() != 0 {
		t.Errorf("receipt %s", describe(r))
	}
	close(goOn)
	if rest, _ := io.ReadAll(first); string(rest) != finish+done {
		t.Errorf("the stream before it ended with %q", rest)
	}
	if r := s.last(2); r.Outcome != bulkhead.Served {
		t.Errorf("receipt %s", describe(r))
	}
}

// TestSentAgainWhileItRuns: the gateway has lost a connection and sends the request again
// before the worker has noticed. Only the first one is carried out.
func TestSentAgainWhileItRuns(t *testing.T) {
	t.Parallel()
	s := newShop(t, setup{main: reply(200, completion(goodUsage))})
	body, rest := io.Pipe()
	first := s.request(t.Context(), ask{})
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
	for len(s.calls.InflightKeys()) == 0 {
		time.Sleep(time.Millisecond)
	}
	head, err := control.ParseRequestMeta(first.Header)
	if err != nil {
		t.Fatal(err)
	}
	head.Retried = true
	if a := s.doAs(head, ask{body: solo}); a.status != 502 || a.code() != "upstream_outcome_unknown" {
		t.Errorf("%d %s", a.status, a.body)
	}
	io.WriteString(rest, solo)
	rest.Close()
	if status := <-got; status != 200 {
		t.Errorf("the first: status %d", status)
	}
	if r := s.last(1); r.Outcome != bulkhead.Served {
		t.Errorf("receipt %s", describe(r))
	}
}

// TestRevokedBeforeItWasSent: with its intent on the way to the disk, a request
// of a revoked key is settled and not sent.
func TestRevokedBeforeItWasSent(t *testing.T) {
	var asked seen
	s := newShop(t, setup{main: asked.then(reply(200, completion(goodUsage)))})
	stalled, release := s.disk.StallSyncs()
	defer release()
	got := make(chan answer)
	go func() { got <- s.do(ask{body: solo}) }()
	<-stalled
	s.rekey(func(k *control.Key) { k.Revoked = true })
	release()
	if a := <-got; a.status != 401 || a.code() != "key_revoked" {
		t.Errorf("%d %s", a.status, a.body)
	}
	if r := s.last(1); r.Outcome != bulkhead.RefusedAuth || r.Code != "key_revoked" || r.Status != 401 || r.Unknown || r.Usage.Total() != 0 {
		t.Errorf("receipt %s", describe(r))
	}
	if asked.count() != 0 {
		t.Error("the provider was asked")
	}
}
