package spawn

import (
	"slices"
	"testing"
	"time"
)

// BenchmarkWorker measures a worker's lifetime from the start request to its exit. The worker only
// sets up its sandbox and runs the self-test.
func BenchmarkWorker(b *testing.B) {
	for _, c := range []struct {
		name   string
		change func(*Config)
	}{
		{"everything", nil},
		{"no-cgroups", func(c *Config) { c.NoCgroups = true }},
		{"no-namespaces", func(c *Config) { c.NoNamespaces, c.NoCgroups = true, true }},
	} {
		b.Run(c.name, func(b *testing.B) {
			s := startSpawner(b, c.change)
			dir := tenantDir(b, "acme")
			var started, locked, ended []time.Duration
			for b.Loop() {
				begin := time.Now()
				w := startTestWorker(b, s, "acme", dir, Limits{})
				started = append(started, time.Since(begin))
				if a, err := w.sendEscapeInstructions(escapeInstructions{Sandbox: s.Sandbox()}); err != nil || a.Err != "" {
					b.Fatal(err, a.Err)
				}
				locked = append(locked, time.Since(begin))
				w.wait()
				ended = append(ended, time.Since(begin))
			}
			for _, m := range []struct {
				unit  string
				taken []time.Duration
			}{{"p50-started-ms", started}, {"p50-locked-ms", locked}, {"p50-ended-ms", ended}} {
				b.ReportMetric(quantile(m.taken, 0.5), m.unit)
			}
			b.ReportMetric(quantile(ended, 0.99), "p99-ended-ms")
		})
	}
}

// BenchmarkModelServer measures the time from the start request until a model server listens, and
// the time for each further connection.
func BenchmarkModelServer(b *testing.B) {
	s := startSpawner(b, nil)
	var listens, connects []time.Duration
	for b.Loop() {
		begin := time.Now()
		m := startModelServer(b, s, nil)
		m.connect()
		listens = append(listens, time.Since(begin))
		for range 100 {
			begin = time.Now()
			f, err := s.ConnectServer(b.Context(), m.Process)
			if err != nil {
				b.Fatal(err)
			}
			connects = append(connects, time.Since(begin))
			f.Close()
		}
		m.Kill()
		m.wait()
	}
	b.ReportMetric(quantile(listens, 0.5), "p50-listens-ms")
	b.ReportMetric(quantile(connects, 0.5), "p50-connected-ms")
	b.ReportMetric(quantile(connects, 0.01), "p1-connected-ms")
}

func quantile(all []time.Duration, q float64) float64 {
	slices.Sort(all)
	return float64(all[int(q*float64(len(all)-1))].Microseconds()) / 1000
}
