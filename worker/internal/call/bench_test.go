package call_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// BenchmarkRequest is a whole request of 1 KB, without the sockets to client and
// provider.
func BenchmarkRequest(b *testing.B) {
	s := newShop(b, setup{policy: func(p *control.TenantConfig) { p.Providers[0].Adapter = "echo" }})
	body := strings.Replace(solo, "hi", strings.Repeat("word ", 200), 1)
	for name, body := range map[string]string{"plain": body, "stream": strings.Replace(body, `"max_tokens"`, `"stream":true,"max_tokens"`, 1)} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				r := s.request(b.Context(), ask{body: body})
				r.Body = io.NopCloser(strings.NewReader(body))
				w := httptest.NewRecorder()
				s.handler.ServeHTTP(w, r)
				if w.Code != 200 {
					b.Fatal(w.Body)
				}
			}
		})
	}
}

// BenchmarkTranslation compares the processor time of requests that pass through with that of
// the same in Anthropic's API, which are translated: an answer of 1 KB, and a stream of 100 events,
// from a provider behind a socket. The two take turns, so that a busy machine disturbs both alike.
func BenchmarkTranslation(b *testing.B) {
	const chunk = `data: {"id":"c","object":"chat.completion.chunk","created":1,"model":"m","choices":[{"index":0,"delta":{"content":"Hello"},"finish_reason":null}]}` + "\n\n"
	s := newShop(b, setup{main: func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if !strings.Contains(string(body), `"stream":true`) {
			w.Header().Set("Content-Type", "application/json")
			_, _ = io.WriteString(w, `{"choices":[{"index":0,"message":{"role":"assistant","content":"`+strings.Repeat("word ", 200)+`"},"finish_reason":"stop"}],"usage":{"prompt_tokens":9,"completion_tokens":200,"total_tokens":209}}`)
			return
		}
		w.Header().Set("Content-Type", "text/event-stream")
		for range 100 {
			_, _ = io.WriteString(w, chunk)
			w.(http.Flusher).Flush()
		}
		_, _ = io.WriteString(w, strings.Replace(chunk, "null", `"stop"`, 1)+"data: [DONE]\n\n")
	}})
	plain := strings.Replace(solo, "hi", strings.Repeat("word ", 200), 1)
	for _, form := range []struct{ name, body string }{{"plain", plain}, {"stream", strings.Replace(plain, `"max_tokens"`, `"stream":true,"max_tokens"`, 1)}} {
		b.Run(form.name, func(b *testing.B) {
			spent := map[string]time.Duration{}
			for b.Loop() {
				for _, endpoint := range []string{"chat/completions", "messages"} {
					start := processorTime(b)
					for range 20 {
						w := httptest.NewRecorder()
						s.handler.ServeHTTP(w, s.request(b.Context(), ask{endpoint: endpoint, body: form.body}))
						if w.Code != 200 {
							b.Fatal(w.Body)
						}
					}
					spent[endpoint] += processorTime(b) - start
				}
			}
			b.ReportMetric(float64(spent["chat/completions"].Microseconds())/float64(20*b.N), "µs-passed")
			b.ReportMetric(float64(spent["messages"])/float64(spent["chat/completions"]), "x-translated")
		})
	}
}

// BenchmarkLedger measures which share of the processor time of requests the ledger takes: the worker's
// signed batches, and the state machine that checks and books them, on one node. A batch has the receipts
// of a second. The share in service is smaller, because sockets, the gateway and the provider's answer add
// to the request.
func BenchmarkLedger(b *testing.B) {
	for _, rate := range []int{10, 100, 1000} {
		b.Run(fmt.Sprint(rate, " a second"), func(b *testing.B) {
			s := newShop(b, setup{policy: func(p *control.TenantConfig) { p.Providers[0].Adapter = "echo" }})
			body := strings.Replace(solo, "hi", strings.Repeat("word ", 200), 1)
			var all, ledger time.Duration
			for b.Loop() {
				start := processorTime(b)
				var asking sync.WaitGroup
				for range 10 { // so that they share syncs of the journal
					asking.Go(func() {
						for range rate / 10 {
							w := httptest.NewRecorder()
							if s.handler.ServeHTTP(w, s.request(b.Context(), ask{body: body})); w.Code != 200 {
								b.Error(w.Body)
							}
						}
					})
				}
				asking.Wait()
				served := processorTime(b)
				for raw, err := s.books.NextBatch(s.key, false); raw != nil || err != nil; raw, err = s.books.NextBatch(s.key, false) {
					if err == nil {
						err = s.books.Ack(s.ledger.Commit(raw))
					}
					if err != nil {
						b.Fatal(err)
					}
				}
				end := processorTime(b)
				all, ledger = all+end-start, ledger+end-served
			}
			b.ReportMetric(float64(all.Microseconds())/float64(rate*b.N), "µs-request")
			b.ReportMetric(100*float64(ledger)/float64(all), "%-ledger")
		})
	}
}

// processorTime returns what this process has used so far.
func processorTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
