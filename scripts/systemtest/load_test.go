package systemtest

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// load is one run of the generator.
type load struct {
	Name, URL, Key, Model, Mock, PIDs, Out, Text string
	Conns, N, Prompt, MaxTokens                  int
	Rate, Cancel                                 float64
	Duration, Slow, Timeout, Drain, Pause        time.Duration
	Stream, Mix, Burst                           bool

	addr, path string
	plain      []byte // the request, ready to be sent
	streamed   []byte // the same, asking for a stream

	mu        sync.Mutex
	latencies []time.Duration
	firsts    []time.Duration
	errors    map[string]int
	ok        int
	cancelled int
	bytes     atomic.Int64
	out       *os.File
	sequence  atomic.Int64
}

// result is the JSON line of a run. Times are milliseconds.
type result struct {
	Name      string         `json:"name"`
	OK        int            `json:"ok"`
	Cancelled int            `json:"cancelled,omitempty"`
	Errors    map[string]int `json:"errors,omitempty"`
	Seconds   float64        `json:"seconds"`
	PerSecond float64        `json:"per_second"`
	P50       float64        `json:"p50_ms"`
	P99       float64        `json:"p99_ms"`
	Max       float64        `json:"max_ms"`
	First50   float64        `json:"first_p50_ms"` // to the head of the answer
	CPU       float64        `json:"cpu_us_per_request,omitempty"`
	RSS       int64          `json:"rss_kib,omitempty"`
}

// runLoad is the generator. It prints a result.
func runLoad(args []string) error {
	fs := flag.NewFlagSet("load", flag.ExitOnError)
	var l load
	fs.StringVar(&l.Name, "name", "load", "name of the JSON line")
	fs.StringVar(&l.URL, "url", "", "full URL")
	fs.StringVar(&l.Key, "key", "", "bearer key")
	fs.StringVar(&l.Model, "model", "mock", "model name")
	fs.StringVar(&l.Mock, "mock", "", "directive for the mock, see mock.go")
	fs.StringVar(&l.PIDs, "pid", "", "comma-separated processes whose CPU, with all descendants, is measured")
	fs.StringVar(&l.Out, "out", "", "append a JSON line per request to this file")
	fs.StringVar(&l.Text, "text", "z", "what the prompt repeats")
	fs.IntVar(&l.Conns, "c", 64, "connections (closed loop)")
	fs.IntVar(&l.N, "n", 0, "requests in all (0 = until -d)")
	fs.IntVar(&l.Prompt, "prompt", 1024, "prompt bytes")
	fs.IntVar(&l.MaxTokens, "max-tokens", 0, "max_tokens of the request (0 = none)")
	fs.Float64Var(&l.Rate, "rate", 0, "requests per second (open loop, latency from the intended start)")
	fs.DurationVar(&l.Duration, "d", 5*time.Second, "how long")
	fs.DurationVar(&l.Slow, "slow", 0, "pause before each read of the answer")
	fs.DurationVar(&l.Pause, "pause", 0, "after an error, before the connection's next request")
	fs.DurationVar(&l.Timeout, "timeout", 30*time.Second, "per request")
	fs.DurationVar(&l.Drain, "drain", 1500*time.Millisecond, "wait before the last CPU reading, so that deferred work counts")
	fs.Float64Var(&l.Cancel, "cancel", 0, "fraction of requests that hang up, a third of them before the answer, the others after its first bytes")
	fs.BoolVar(&l.Stream, "stream", false, "stream")
	fs.BoolVar(&l.Mix, "mix", false, "every second request is a stream")
	fs.BoolVar(&l.Burst, "burst", false, "start all -n at once")
	fs.Parse(args)
	return l.run()
}

func (l *load) run() error {
	if err := l.prepare(); err != nil {
		return err
	}
	before, _, err := used(l.PIDs)
	if err != nil {
		return err
	}
	start := time.Now()
	switch {
	case l.Burst:
		l.burst()
	case l.Rate > 0:
		l.open(start)
	default:
		l.closed(start)
	}
	elapsed := time.Since(start)
	if l.PIDs != "" {
		time.Sleep(l.Drain)
	}
	after, rss, err := used(l.PIDs)
	if err != nil {
		return err
	}
	r := l.result(elapsed)
	if n := r.OK + r.Cancelled; l.PIDs != "" && n > 0 {
		r.CPU = float64(after-before) / float64(time.Microsecond) / float64(n)
		r.RSS = rss
	}
	return json.NewEncoder(os.Stdout).Encode(r)
}

func (l *load) prepare() error {
	u, err := url.Parse(l.URL)
	if err != nil {
		return err
	}
	ip := net.ParseIP(u.Hostname())
	if ip == nil || !ip.IsLoopback() {
		return fmt.Errorf("%s: only loopback addresses are loaded", u.Host)
	}
	l.addr, l.path, l.errors = u.Host, u.Path, map[string]int{}
	if l.Out != "" {
		if l.out, err = os.OpenFile(l.Out, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600); err != nil {
			return err
		}
	}
	l.plain, err = l.request(false)
	if err == nil {
		l.streamed, err = l.request(true)
	}
	return err
}

func (l *load) request(stream bool) ([]byte, error) {
	prompt := "[[mock " + l.Mock + "]]"
	if n := l.Prompt - len(prompt); n > 0 {
		prompt += strings.Repeat(cmp.Or(l.Text, "z"), n)[:n]
	}
	body := map[string]any{"model": l.Model, "messages": []map[string]string{{"role": "user", "content": prompt}}}
	if stream {
		body["stream"] = true
	}
	if l.MaxTokens > 0 {
		body["max_tokens"] = l.MaxTokens
	}
	b, err := json.Marshal(body)
	if err != nil {
		return nil, err
	}
	return fmt.Appendf(nil, "POST %s HTTP/1.1\r\nHost: %s\r\nAuthorization: Bearer %s\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s",
		l.path, l.addr, l.Key, len(b), b), nil
}

func (l *load) closed(start time.Time) {
	var wg sync.WaitGroup
	var left atomic.Int64
	left.Store(int64(l.N))
	for range l.Conns {
		wg.Go(func() {
			var c client
			defer c.close()
			for time.Since(start) < l.Duration && (l.N == 0 || left.Add(-1) >= 0) {
				l.one(&c, time.Now())
			}
		})
	}
	wg.Wait()
}

func (l *load) open(start time.Time) {
	var wg sync.WaitGroup
	idle := make(chan *client, 4096)
	total := int(l.Rate * l.Duration.Seconds())
	for i := range total {
		at := start.Add(time.Duration(float64(i) / l.Rate * float64(time.Second)))
		time.Sleep(time.Until(at))
		var c *client
		select {
		case c = <-idle:
		default:
			c = &client{}
		}
		wg.Go(func() {
			l.one(c, at)
			select {
			case idle <- c:
			default:
				c.close()
			}
		})
	}
	wg.Wait()
}

func (l *load) burst() {
	var wg sync.WaitGroup
	gate := make(chan struct{})
	for range l.N {
		wg.Go(func() {
			var c client
			defer c.close()
			<-gate
			l.one(&c, time.Now())
		})
	}
	close(gate)
	wg.Wait()
}

func (l *load) result(elapsed time.Duration) result {
	slices.Sort(l.latencies)
	slices.Sort(l.firsts)
	r := result{Name: l.Name, OK: l.ok, Cancelled: l.cancelled, Errors: l.errors, Seconds: elapsed.Seconds()}
	r.PerSecond = float64(r.OK) / r.Seconds
	r.P50, r.P99, r.Max = quantile(l.latencies, 0.5), quantile(l.latencies, 0.99), quantile(l.latencies, 1)
	r.First50 = quantile(l.firsts, 0.5)
	return r
}

// quantile of sorted times, in milliseconds.
func quantile(d []time.Duration, q float64) float64 {
	if len(d) == 0 {
		return 0
	}
	i := min(int(q*float64(len(d))), len(d)-1)
	return float64(d[i].Microseconds()) / 1000
}
