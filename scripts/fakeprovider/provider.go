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
	NoFault           Fault = "works"
	RepeatedUsage     Fault = "usage repeated"  // several events carry the cumulative usage
	MissingUsage      Fault = "no usage"        // the request is charged, but the response has no usage
	TruncatedResponse Fault = "cut off"         // the connection closes in the middle of the response
	DroppedConnection Fault = "dropped"         // the connection closes after the request was read
	ConnectionReset   Fault = "reset"           // the connection is reset before the request was read
	NoResponse        Fault = "stuck"           // the provider never responds
	RateLimited       Fault = "rate limited"    // status 429
	Overloaded        Fault = "overloaded"      // status 503
	InternalError     Fault = "internal error"  // status 500
	BadRequest        Fault = "request refused" // status 400
)

// faultsPerThousand lists how many of 1,000 requests get each fault. The remaining requests succeed.
var faultsPerThousand = []struct {
	fault    Fault
	perMille int
}{
	{RepeatedUsage, 100}, {MissingUsage, 10}, {TruncatedResponse, 10}, {DroppedConnection, 8}, {ConnectionReset, 8},
	{NoResponse, 5}, {RateLimited, 15}, {Overloaded, 15}, {InternalError, 15}, {BadRequest, 10},
}

// errorStatuses maps the faults that are HTTP errors to their status.
var errorStatuses = map[Fault]int{
	RateLimited:   http.StatusTooManyRequests,
	Overloaded:    http.StatusServiceUnavailable,
	InternalError: http.StatusInternalServerError,
	BadRequest:    http.StatusBadRequest,
}

// Provider is an http.Handler that serves model requests and records a Charge for each. Faults and
// token counts are a deterministic function of Name and the request's X-Client-Request-Id.
type Provider struct {
	Name     string
	NoFaults bool             // disables all random faults
	Now      func() time.Time // supplies the time of each charge; nil means time.Now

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
	c := Charge{ID: r.Header.Get("X-Client-Request-Id"), At: now(), Fault: NoFault}
	rng := p.randomSourceForRequestID(c.ID)
	if !p.NoFaults {
		n := rng.IntN(1000)
		for _, rate := range faultsPerThousand {
			n -= rate.perMille
			if n < 0 {
				c.Fault = rate.fault
				break
			}
		}
	}
	if c.Fault == ConnectionReset {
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
		c.Fault = BadRequest
	}
	c.Model = params.Model
	if status := errorStatuses[c.Fault]; status != 0 {
		p.recordCharge(c)
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		io.WriteString(w, `{"type":"error","error":{"type":"invalid_request_error","message":"no","code":"invalid_value"}}`)
		return
	}
	c.Tokens = randomUsage(rng, &params, promptBytes(body))
	p.recordCharge(c)
	p.respond(w, r, &c, params.Stream, rng)
}

func (p *Provider) recordCharge(c Charge) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.charges = append(p.charges, c)
}

// randomSourceForRequestID returns the deterministic random source for the attempt with the given ID.
func (p *Provider) randomSourceForRequestID(id string) *rand.Rand {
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

// randomUsage chooses the token counts of a request: about one input token per four bytes of prompt,
// some of them read from or written to a cache, and a random output within the request's maximum.
func randomUsage(rng *rand.Rand, params *requestParams, prompt int64) (t [NumMeters]int64) {
	t[UncachedInput] = 4 + prompt/4
	move := func(to Meter, n int64) { t[UncachedInput], t[to] = t[UncachedInput]-n, t[to]+n }
	claude := strings.HasPrefix(params.Model, "claude")
	if t[UncachedInput] > 1024 { // Providers do not cache shorter prompts.
		if rng.IntN(2) == 0 {
			move(CacheRead, 128*(1+rng.Int64N(t[UncachedInput]/128)))
		}
		if claude && rng.IntN(2) == 0 {
			move(CacheWrite5m, rng.Int64N(t[UncachedInput]+1))
		}
		if claude && rng.IntN(2) == 0 {
			move(CacheWrite1h, rng.Int64N(t[UncachedInput]+1))
		}
	}
	maxOutput := max(params.MaxTokens, params.MaxCompletionTokens, params.MaxOutputTokens)
	if maxOutput == 0 {
		maxOutput = 400
	}
	out := 1 + rng.Int64N(maxOutput)
	if strings.HasPrefix(params.Model, "o") {
		t[Reasoning] = rng.Int64N(out)
	}
	t[Output] = out - t[Reasoning]
	for _, tool := range params.Tools {
		if claude && strings.HasPrefix(tool.Type, "web_search") {
			t[WebSearches] = rng.Int64N(tool.MaxUses + 1)
		}
	}
	return t
}
