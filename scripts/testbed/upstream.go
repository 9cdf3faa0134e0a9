package testbed

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// Upstream is an in-process fake provider that implements OpenAI's API and records every request.
// A directive in the prompt controls each response; see Directive.
//
// To point a test's manifests at another server, use an Upstream in which only URL is set.
type Upstream struct {
	URL string // base URL without /v1

	server *httptest.Server
	mu     sync.Mutex
	calls  []UpstreamCall
	gates  map[string]*Gate
}

// UpstreamCall is a request as the Upstream received it, together with its outcome.
type UpstreamCall struct {
	Method, Path              string
	Header                    http.Header
	Body                      []byte
	Status                    int
	InputTokens, OutputTokens int64 // charged if Status is 200
	Disconnected              bool  // the caller disconnected before the response was complete
}

// UpstreamErrorText is the message in the Upstream's error responses. Its second word resembles a
// leaked credential, so that tests can check that it is redacted.
const UpstreamErrorText = "upstream-secret-words sk-upstream-leak"

// StartUpstream starts an Upstream on a loopback port.
func StartUpstream() *Upstream {
	u := &Upstream{gates: map[string]*Gate{}}
	u.server = httptest.NewServer(u)
	u.URL = u.server.URL
	return u
}

// Close unblocks all responses that are waiting at a Gate and shuts the server down.
func (u *Upstream) Close() {
	u.mu.Lock()
	for _, gate := range u.gates {
		gate.Release()
	}
	u.mu.Unlock()

	u.server.CloseClientConnections()
	u.server.Close()
}

// Gate blocks responses until a test releases it.
type Gate struct {
	// Entered receives one value for each request that reaches the gate.
	Entered chan struct{}

	released chan struct{}
	once     sync.Once
}

// Release lets all blocked and future requests pass. It may be called repeatedly.
func (g *Gate) Release() { g.once.Do(func() { close(g.released) }) }

// Gate returns the gate with the given name, creating it on first use.
func (u *Upstream) Gate(name string) *Gate {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.gates[name] == nil {
		u.gates[name] = &Gate{Entered: make(chan struct{}, 4096), released: make(chan struct{})}
	}
	return u.gates[name]
}

// Calls returns all requests received so far, in order of arrival.
func (u *Upstream) Calls() []UpstreamCall {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Clone(u.calls)
}

// Charged returns the totals that the provider would bill: those of the calls with status 200.
func (u *Upstream) Charged() (calls, inputTokens, outputTokens int64) {
	for _, call := range u.Calls() {
		if call.Status == http.StatusOK {
			calls++
			inputTokens += call.InputTokens
			outputTokens += call.OutputTokens
		}
	}
	return calls, inputTokens, outputTokens
}

// Directive controls one response of an Upstream. It is written anywhere in the request body, and
// every setting is optional:
//
//	[[up in=3 out=5 chunks=4 status=500 gate=NAME to=URL cut=1 usage=JSON]]
type Directive struct {
	InputTokens  int64 // in: the reported input tokens
	OutputTokens int64 // out: the reported output tokens
	Chunks       int   // chunks: the number of content events in a chat stream

	status           int    // status: the HTTP status
	gateName         string // gate: name of a Gate to wait at before responding, or after a stream's first event
	redirectTo       string // to: URL to which the response redirects
	abortMidResponse bool   // cut: closes the connection in the middle of the response
	rawUsage         string // usage: replaces the usage object
}

func parseDirective(body []byte) Directive {
	d := Directive{InputTokens: 3, OutputTokens: 5, Chunks: 4, status: http.StatusOK}
	_, settings, _ := strings.Cut(string(body), "[[up ")
	settings, _, _ = strings.Cut(settings, "]]")
	for setting := range strings.FieldsSeq(settings) {
		name, value, _ := strings.Cut(setting, "=")
		number, _ := strconv.Atoi(value)
		switch name {
		case "in":
			d.InputTokens = int64(number)
		case "out":
			d.OutputTokens = int64(number)
		case "chunks":
			d.Chunks = number
		case "status":
			d.status = number
		case "gate":
			d.gateName = value
		case "to":
			d.redirectTo = value
		case "cut":
			d.abortMidResponse = value == "1"
		case "usage":
			d.rawUsage = strings.ReplaceAll(value, `\"`, `"`)
		}
	}
	return d
}

// ServeHTTP records the request and responds as its directive says.
func (u *Upstream) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	d := parseDirective(body)
	if strings.HasSuffix(r.URL.Path, "/embeddings") {
		d.OutputTokens = 0
	}

	u.mu.Lock()
	index := len(u.calls)
	u.calls = append(u.calls, UpstreamCall{
		Method: r.Method, Path: r.URL.Path, Header: r.Header.Clone(), Body: body,
		Status: d.status, InputTokens: d.InputTokens, OutputTokens: d.OutputTokens,
	})
	u.mu.Unlock()

	if err := u.respond(w, r, body, d); err != nil {
		u.mu.Lock()
		u.calls[index].Disconnected = true
		u.mu.Unlock()
	}
}

// respond writes the response. It returns an error if the caller disconnects first.
func (u *Upstream) respond(w http.ResponseWriter, r *http.Request, body []byte, d Directive) error {
	var params struct {
		Model          string `json:"model"`
		Stream         bool   `json:"stream"`
		EncodingFormat string `json:"encoding_format"`
	}
	switch {
	case json.Unmarshal(body, &params) != nil:
		w.WriteHeader(http.StatusBadRequest)
		return nil
	case d.redirectTo != "":
		http.Redirect(w, r, d.redirectTo, http.StatusTemporaryRedirect)
		return nil
	case d.status != http.StatusOK:
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(d.status)
		fmt.Fprintf(w, `{"error":{"message":"%s","type":"server_error","param":null,"code":null}}`, UpstreamErrorText)
		return nil
	case params.Stream:
		return u.writeStream(w, r, d)
	}

	if err := u.waitAtGate(r, d.gateName); err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/json")
	text := ResponseBody(r.URL.Path, params.EncodingFormat, d)
	if d.abortMidResponse {
		w.Header().Set("Content-Length", strconv.Itoa(len(text)))
		io.WriteString(w, text[:len(text)/2])
		panic(http.ErrAbortHandler)
	}
	_, err := io.WriteString(w, text)
	return err
}

// writeStream writes server-sent events and flushes after each one.
func (u *Upstream) writeStream(w http.ResponseWriter, r *http.Request, d Directive) error {
	w.Header().Set("Content-Type", "text/event-stream")
	events := ChatEvents(d)
	switch r.URL.Path {
	case "/v1/responses":
		events = ResponseEvents(d)
	case "/v1/completions":
		events = CompletionEvents(d)
	}

	for i, event := range events {
		if i == 1 {
			if err := u.waitAtGate(r, d.gateName); err != nil {
				return err
			}
			if d.abortMidResponse {
				panic(http.ErrAbortHandler)
			}
		}
		if _, err := io.WriteString(w, event+"\n\n"); err != nil {
			return err
		}
		if err := http.NewResponseController(w).Flush(); err != nil {
			return err
		}
	}
	return nil
}

// waitAtGate blocks until the named gate is released or the caller disconnects. It returns at
// once if name is empty.
func (u *Upstream) waitAtGate(r *http.Request, name string) error {
	if name == "" {
		return nil
	}
	gate := u.Gate(name)
	gate.Entered <- struct{}{}
	select {
	case <-gate.released:
		return nil
	case <-r.Context().Done():
		return r.Context().Err()
	}
}
