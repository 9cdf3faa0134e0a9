package fakeprovider

import (
	"encoding/json"
	"hash/fnv"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"
)

// Fault is what the provider does with a request.
type Fault string

// The faults. Where the provider has read the request and then fails, it charges the whole answer:
// the worst that can happen.
const (
	Works    Fault = "works"
	Repeated Fault = "usage repeated"  // in several events, each with the sum so far
	Silent   Fault = "no usage"        // it charges, and does not say what
	CutOff   Fault = "cut off"         // the connection ends within the answer
	Dropped  Fault = "dropped"         // it ends after the request was read
	Unread   Fault = "reset"           // it is reset before the request was read
	Stuck    Fault = "stuck"           // no answer ever comes
	Limited  Fault = "rate limited"    // 429
	Busy     Fault = "overloaded"      // 503 or 529
	Failing  Fault = "internal error"  // 500
	Rejected Fault = "request refused" // 400
)

// plan lists how many of a thousand requests each fault meets; the others work.
func plan() []struct {
	fault Fault
	of    int
} {
	return []struct {
		fault Fault
		of    int
	}{{Repeated, 100}, {Silent, 10}, {CutOff, 10}, {Dropped, 8}, {Unread, 8}, {Stuck, 5}, {Limited, 15}, {Busy, 15}, {Failing, 15}, {Rejected, 10}}
}

// Provider is a provider with books. It is an http.Handler.
type Provider struct {
	Name   string // other names have other bad luck with the same request
	Steady bool   // without faults
	Now    func() time.Time

	mu      sync.Mutex
	charges []Charge
}

// Charges returns the books so far. A request whose client has left is in them from the start.
func (p *Provider) Charges() []Charge {
	p.mu.Lock()
	defer p.mu.Unlock()
	return append([]Charge(nil), p.charges...)
}

// query is what the provider reads of a request.
type query struct {
	Model               string
	Stream              bool
	MaxTokens           int64 `json:"max_tokens"`
	MaxCompletionTokens int64 `json:"max_completion_tokens"`
	MaxOutputTokens     int64 `json:"max_output_tokens"`
	Tools               []struct {
		Type    string
		MaxUses int64 `json:"max_uses"`
	}
}

// ServeHTTP implements http.Handler.
func (p *Provider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	at := time.Now
	if p.Now != nil {
		at = p.Now
	}
	c := Charge{ID: r.Header.Get("X-Client-Request-Id"), At: at(), Fault: Works}
	luck := p.luck(c.ID)
	if !p.Steady {
		n := luck.IntN(1000)
		for _, f := range plan() {
			if n -= f.of; n < 0 {
				c.Fault = f.fault
				break
			}
		}
	}
	if c.Fault == Unread {
		p.book(c)
		if conn, _, err := w.(http.Hijacker).Hijack(); err == nil {
			if tcp, ok := conn.(*net.TCPConn); ok {
				_ = tcp.SetLinger(0) // else it ends in another way, which is a fault, too
			}
			conn.Close()
		}
		return
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	var q query
	if json.Unmarshal(body, &q) != nil || tariffs()[q.Model] == (Tariff{}) {
		c.Fault = Rejected
	}
	c.Model = q.Model
	if status := map[Fault]int{Limited: 429, Busy: 503, Failing: 500, Rejected: 400}[c.Fault]; status != 0 {
		p.book(c)
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		io.WriteString(w, `{"type":"error","error":{"type":"invalid_request_error","message":"no","code":"invalid_value"}}`)
		return
	}
	c.Tokens = count(luck, &q, promptBytes(body))
	p.book(c)
	p.answer(w, r, &c, q.Stream, luck)
}

func (p *Provider) book(c Charge) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.charges = append(p.charges, c)
}

// luck returns the chance that an attempt meets here.
func (p *Provider) luck(id string) *rand.Rand {
	h := fnv.New64a()
	io.WriteString(h, p.Name+"\x00"+id)
	return rand.New(rand.NewPCG(h.Sum64(), 0))
}

// promptBytes returns the length of all texts of a request's prompt.
func promptBytes(body []byte) int64 {
	var v map[string]any
	if json.Unmarshal(body, &v) != nil {
		return 0
	}
	return textBytes(v["messages"]) + textBytes(v["input"]) + textBytes(v["system"])
}

func textBytes(v any) (n int64) {
	switch v := v.(type) {
	case string:
		return int64(len(v))
	case []any:
		for _, e := range v {
			n += textBytes(e)
		}
	case map[string]any:
		for _, name := range []string{"content", "text"} {
			n += textBytes(v[name])
		}
	}
	return n
}

// count draws the tokens of a request: about one for four bytes of the prompt, of which a part may
// come from a cache or go there, and an answer below the ceiling that the client set.
func count(luck *rand.Rand, q *query, prompt int64) (t [Meters]int64) {
	t[Fresh] = 4 + prompt/4
	move := func(to Meter, n int64) { t[Fresh], t[to] = t[Fresh]-n, t[to]+n }
	claude := strings.HasPrefix(q.Model, "claude")
	if t[Fresh] > 1024 { // shorter prompts are not cached
		if luck.IntN(2) == 0 {
			move(Cached, 128*(1+luck.Int64N(t[Fresh]/128)))
		}
		if claude && luck.IntN(2) == 0 {
			move(Written, luck.Int64N(t[Fresh]+1))
		}
		if claude && luck.IntN(2) == 0 {
			move(WrittenHr, luck.Int64N(t[Fresh]+1))
		}
	}
	ceiling := max(q.MaxTokens, q.MaxCompletionTokens, q.MaxOutputTokens)
	if ceiling == 0 {
		ceiling = 400
	}
	out := 1 + luck.Int64N(ceiling)
	if strings.HasPrefix(q.Model, "o") {
		t[Hidden] = luck.Int64N(out)
	}
	t[Visible] = out - t[Hidden]
	for _, tool := range q.Tools {
		if claude && strings.HasPrefix(tool.Type, "web_search") {
			t[Searches] = luck.Int64N(tool.MaxUses + 1)
		}
	}
	return t
}
