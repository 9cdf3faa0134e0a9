package relay

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// BenchmarkHop compares requests to a local worker with requests relayed over TLS on loopback. It
// uses a 1 KiB request with either a 2 KiB response or an event stream of 50 chunks. All nodes and
// clients share this machine's CPUs.
func BenchmarkHop(b *testing.B) {
	response := bytes.Repeat([]byte("a"), 2<<10)
	event := []byte("data: " + strings.Repeat("b", 120) + "\n\n")
	c := newCluster(b, newTLSNetwork(b), nil)
	w := c.nodes["n1"].workers
	w.setHandler("acme", func(out http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		out.Header().Set("Content-Type", "application/json")
		out.Write(response)
	})
	w.setHandler("globex", func(out http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		out.Header().Set("Content-Type", "text/event-stream")
		for range 50 {
			out.Write(event)
			out.(http.Flusher).Flush()
		}
	})
	for _, kind := range []struct{ name, tenant string }{{"plain", "acme"}, {"stream", "globex"}} {
		for _, clients := range []int{1, 32} {
			for _, way := range []struct{ name, node string }{{"local", "n1"}, {"remote", "n2"}} {
				b.Run(fmt.Sprintf("%s/clients=%d/%s", kind.name, clients, way.name), func(b *testing.B) {
					generateLoad(b, c.nodes[way.node], post(kind.tenant, strings.Repeat("q", 1<<10)), clients)
				})
			}
		}
	}
}

// generateLoad sends b.N requests over clients connections and reports the latency of complete responses.
func generateLoad(b *testing.B, n *node, request string, clients int) {
	jobs := make(chan struct{})
	took := make([][]time.Duration, clients)
	var wg sync.WaitGroup
	for i := range clients {
		client := n.dial(b)
		client.SetDeadline(time.Time{})
		wg.Go(func() {
			for range jobs {
				began := time.Now()
				io.WriteString(client, request)
				res, err := http.ReadResponse(client.r, nil)
				if err == nil {
					_, err = io.Copy(io.Discard, res.Body)
				}
				if err != nil || res.StatusCode != 200 {
					b.Errorf("%v %v", res, err)
					return
				}
				took[i] = append(took[i], time.Since(began))
			}
		})
	}
	b.ResetTimer()
	began := time.Now()
	for range b.N {
		jobs <- struct{}{}
	}
	close(jobs)
	wg.Wait()
	all := slices.Concat(took...)
	slices.Sort(all)
	b.ReportMetric(float64(len(all))/time.Since(began).Seconds(), "req/s")
	b.ReportMetric(float64(all[len(all)/2].Microseconds()), "p50-us")
	b.ReportMetric(float64(all[len(all)*99/100].Microseconds()), "p99-us")
}
