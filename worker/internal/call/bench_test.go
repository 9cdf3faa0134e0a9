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

// BenchmarkRequest measures a complete 1 KB request, without sockets to the client or the provider.
func BenchmarkRequest(b *testing.B) {
	f := newFixture(b, fixtureOptions{editTenant: func(cfg *control.TenantConfig) { cfg.Providers[0].Adapter = "echo" }})
	body := strings.Replace(chatBody, "hi", strings.Repeat("word ", 200), 1)
	for name, body := range map[string]string{"plain": body, "stream": strings.Replace(body, `"max_tokens"`, `"stream":true,"max_tokens"`, 1)} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				r := f.newHTTPRequest(b.Context(), testRequest{body: body})
				r.Body = io.NopCloser(strings.NewReader(body))
				w := httptest.NewRecorder()
				f.handler.ServeHTTP(w, r)
				if w.Code != 200 {
					b.Fatal(w.Body)
				}
			}
		})
	}
}

// BenchmarkTranslation compares the CPU time of pass-through requests with that of requests translated
// from Anthropic's API, for a 1 KB response and for a stream of 100 events. The two kinds alternate so
// that machine load affects both equally.
func BenchmarkTranslation(b *testing.B) {
	const chunk = `data: {"id":"c","object":"chat.completion.chunk","created":1,"model":"m","choices":[{"index":0,"delta":{"content":"Hello"},"finish_reason":null}]}` + "\n\n"
	f := newFixture(b, fixtureOptions{main: func(w http.ResponseWriter, r *http.Request) {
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
	plain := strings.Replace(chatBody, "hi", strings.Repeat("word ", 200), 1)
	for _, form := range []struct{ name, body string }{{"plain", plain}, {"stream", strings.Replace(plain, `"max_tokens"`, `"stream":true,"max_tokens"`, 1)}} {
		b.Run(form.name, func(b *testing.B) {
			spent := map[string]time.Duration{}
			for b.Loop() {
				for _, endpoint := range []string{"chat/completions", "messages"} {
					start := cpuTime(b)
					for range 20 {
						w := httptest.NewRecorder()
						f.handler.ServeHTTP(w, f.newHTTPRequest(b.Context(), testRequest{endpoint: endpoint, body: form.body}))
						if w.Code != 200 {
							b.Fatal(w.Body)
						}
					}
					spent[endpoint] += cpuTime(b) - start
				}
			}
			b.ReportMetric(float64(spent["chat/completions"].Microseconds())/float64(20*b.N), "µs-passed")
			b.ReportMetric(float64(spent["messages"])/float64(spent["chat/completions"]), "x-translated")
		})
	}
}

// BenchmarkLedger measures the share of a request's CPU time that is spent signing receipt batches and
// applying them to the ledger on one node. Each batch holds one second of receipts. The share is
// smaller in production, where sockets and the gateway add to the cost of a request.
func BenchmarkLedger(b *testing.B) {
	for _, rate := range []int{10, 100, 1000} {
		b.Run(fmt.Sprint(rate, " a second"), func(b *testing.B) {
			f := newFixture(b, fixtureOptions{editTenant: func(cfg *control.TenantConfig) { cfg.Providers[0].Adapter = "echo" }})
			body := strings.Replace(chatBody, "hi", strings.Repeat("word ", 200), 1)
			var all, ledger time.Duration
			for b.Loop() {
				start := cpuTime(b)
				var wg sync.WaitGroup
				for range 10 { // concurrent requests share journal syncs
					wg.Go(func() {
						for range rate / 10 {
							w := httptest.NewRecorder()
							f.handler.ServeHTTP(w, f.newHTTPRequest(b.Context(), testRequest{body: body}))
							if w.Code != 200 {
								b.Error(w.Body)
							}
						}
					})
				}
				wg.Wait()
				served := cpuTime(b)
				for raw, err := f.accountant.NextBatch(f.receiptSigningKey, false); raw != nil || err != nil; raw, err = f.accountant.NextBatch(f.receiptSigningKey, false) {
					if err == nil {
						err = f.accountant.Ack(f.ledger.Commit(raw))
					}
					if err != nil {
						b.Fatal(err)
					}
				}
				end := cpuTime(b)
				all, ledger = all+end-start, ledger+end-served
			}
			b.ReportMetric(float64(all.Microseconds())/float64(rate*b.N), "µs-request")
			b.ReportMetric(100*float64(ledger)/float64(all), "%-ledger")
		})
	}
}

// cpuTime returns the CPU time that this process has used so far.
func cpuTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
