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

// Fault is the way in which the provider mishandles a request.
type Fault string

// If the provider fails after it has started to generate, it charges the entire response, which is
// the worst case for the gateway.
const (
	Works    Fault = "works"
	Repeated Fault = "usage repeated"  // several events carry the cumulative usage
	Silent   Fault = "no usage"        // the request is charged, but the response has no usage
	CutOff   Fault = "cut off"         // the connection closes in the middle of the response
	Dropped  Fault = "dropped"         // the connection closes after the request was read
	Unread   Fault = "reset"           // the connection is reset before the request was read
	Stuck    Fault = "stuck"           // the provider never responds
	Limited  Fault = "rate limited"    // status 429
	Busy     Fault = "overloaded"      // status 503
	Failing  Fault = "internal error"  // status 500
	Rejected Fault = "request refused" // status 400
)

// faultRates lists how many of 1,000 requests get each fault. The remaining requests succeed.
var faultRates = []struct {
	fault    Fault
	perMille int
}{
	{Repeated, 100}, {Silent, 10}, {CutOff, 10}, {Dropped, 8}, {Unread, 8},
	{Stuck, 5}, {Limited, 15}, {Busy, 15}, {Failing, 15}, {Rejected, 10},
}

// errorStatuses maps the faults that are HTTP errors to their status.
var errorStatuses = map[Fault]int{
	Limited:  http.StatusTooManyRequests,
	Busy:     http.StatusServiceUnavailable,
	Failing:  http.StatusInternalServerError,
	Rejected: http.StatusBadRequest,
}

// Provider is an http.Handler that serves model requests and records a Charge for each. Faults and
// token counts are a deterministic function of Name and the request's X-Client-Request-Id.
type Provider struct {
	Name   string
	Steady bool             // disables all random faults
	Now    func() time.Time // supplies the time of each charge; nil means time.Now

	mu      sync.Mutex
	charges []Charge
}

// Charges returns all charges so far. A request is recorded before its response starts.
func (p *Provider) Charges() []Charge {
	p.mu.Lock()
	defer p.mu.Unlock()
	return append([]Charge(nil), p.charges...)
}

// requestParams holds the fields of a request body that affect the response.
type requestParams struct {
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
	now := time.Now
	if p.Now != nil {
		now = p.Now
	}
	c := Charge{ID: r.Header.Get("X-Client-Request-Id"), At: now(), Fault: Works}
	rng := p.randomFor(c.ID)
	if !p.Steady {
		n := rng.IntN(1000)
		for _, rate := range faultRates {
			n -= rate.perMille
			if n < 0 {
				c.Fault = rate.fault
				break
			}
		}
	}
	if c.Fault == Unread {
		p.recordCharge(c)
		if conn, _, err := w.(http.Hijacker).Hijack(); err == nil {
			if tcp, ok := conn.(*net.TCPConn); ok {
				_ = tcp.SetLinger(0) // If this fails, the connection closes normally, which is also a fault.
			}
			conn.Close()
		}
		return
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	var params requestParams
	if json.Unmarshal(body, &params) != nil || listPrices()[params.Model] == (priceSchedule{}) {
		c.Fault = Rejected
	}
	c.Model = params.Model
	if status := errorStatuses[c.Fault]; status != 0 {
		p.recordCharge(c)
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		io.WriteString(w, `{"type":"error","error":{"type":"invalid_request_error","message":"no","code":"invalid_value"}}`)
		return
	}
	c.Tokens = drawUsage(rng, &params, promptBytes(body))
	p.recordCharge(c)
	p.respond(w, r, &c, params.Stream, rng)
}

func (p *Provider) recordCharge(c Charge) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.charges = append(p.charges, c)
}

// randomFor returns the deterministic random source for the attempt with the given ID.
func (p *Provider) randomFor(id string) *rand.Rand {
	h := fnv.New64a()
	io.WriteString(h, p.Name+"\x00"+id)
	return rand.New(rand.NewPCG(h.Sum64(), 0))
}

// promptBytes returns the total length of the texts in a request's prompt.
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

// drawUsage chooses the token counts of a request: about one input token per four bytes of prompt,
// some of them read from or written to a cache, and a random output within the request's maximum.
func drawUsage(rng *rand.Rand, params *requestParams, prompt int64) (t [Meters]int64) {
	t[Fresh] = 4 + prompt/4
	move := func(to Meter, n int64) { t[Fresh], t[to] = t[Fresh]-n, t[to]+n }
	claude := strings.HasPrefix(params.Model, "claude")
	if t[Fresh] > 1024 { // Providers do not cache shorter prompts.
		if rng.IntN(2) == 0 {
			move(Cached, 128*(1+rng.Int64N(t[Fresh]/128)))
		}
		if claude && rng.IntN(2) == 0 {
			move(Written, rng.Int64N(t[Fresh]+1))
		}
		if claude && rng.IntN(2) == 0 {
			move(WrittenHr, rng.Int64N(t[Fresh]+1))
		}
	}
	maxOutput := max(params.MaxTokens, params.MaxCompletionTokens, params.MaxOutputTokens)
	if maxOutput == 0 {
		maxOutput = 400
	}
	out := 1 + rng.Int64N(maxOutput)
	if strings.HasPrefix(params.Model, "o") {
		t[Hidden] = rng.Int64N(out)
	}
	t[Visible] = out - t[Hidden]
	for _, tool := range params.Tools {
		if claude && strings.HasPrefix(tool.Type, "web_search") {
			t[Searches] = rng.Int64N(tool.MaxUses + 1)
		}
	}
	return t
}
