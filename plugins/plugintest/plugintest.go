// Package plugintest is the conformance suite for provider adapters. It runs against both a linked
// adapter and its plugin process.
//
// The suite checks the rules of package provider that apply to every adapter: no part of a request is
// lost, the batching of events does not affect the result, usage is either correct or marked invalid,
// a provider's words stay in the fields that the worker redacts, and no input causes a panic or a hang. The
// adapter's author supplies recorded exchanges to check that it understands its provider.
package plugintest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// Exchange is a call together with the provider's successful response to it.
type Exchange struct {
	Name     string
	Call     provider.Call
	Upstream string          // the provider's response body or event stream
	Usage    *bulkhead.Usage // usage that the adapter must extract
	Secret   string          // text in Upstream that must not reach the client
}

// Options holds the adapter-specific input of the suite.
type Options struct {
	Exchanges  []Exchange // sample calls and provider responses; not needed with Info.Local
	UsageField string     // name of a token count in the provider's usage, e.g. "prompt_tokens"
}

// Run runs the suite. Each subtest calls newAdapter, which must register its own cleanup.
func Run(t *testing.T, newAdapter func(*testing.T) provider.Adapter, o Options) {
	t.Run("info", func(t *testing.T) { testAdapterInfo(t, newAdapter(t)) })
	t.Run("request", func(t *testing.T) { testRequests(t, newAdapter(t)) })
	t.Run("conversations", func(t *testing.T) { testConversations(t, newAdapter(t)) })
	t.Run("errors", func(t *testing.T) { testProviderErrorResponses(t, newAdapter(t)) })
	t.Run("garbage", func(t *testing.T) { testMalformedResponses(t, newAdapter(t)) })
	t.Run("exchanges", func(t *testing.T) {
		a := newAdapter(t)
		for _, x := range append(o.Exchanges, generateSampleExchanges(t, a)...) {
			t.Run(x.Name, func(t *testing.T) { testExchange(t, a, x, o) })
		}
	})
	t.Run("parallel", func(t *testing.T) { testConcurrentUse(t, newAdapter(t), o) })
}

func testAdapterInfo(t *testing.T, a provider.Adapter) {
	i := a.Info()
	if !bulkhead.ValidName(i.Name) || i.Version == "" || len(i.Endpoints) == 0 {
		t.Errorf("info is incomplete: %+v", i)
	}
	if _, ok := a.(provider.Responder); i.Local && !ok {
		t.Error("a local adapter must implement provider.Responder")
	}
	if j := a.Info(); fmt.Sprint(i) != fmt.Sprint(j) {
		t.Errorf("info is not constant: %+v, %+v", i, j)
	}
}

// unknownField is a request field that no API defines.
const unknownField = "x_unknown"

// supportsStreaming reports whether an endpoint can respond with an event stream that adapters translate.
func supportsStreaming(e bulkhead.Endpoint) bool {
	return len(bulkhead.FindEndpoint(string(e)).MaxOutputFields) > 0
}

// Sample returns a valid call of the endpoint e whose body includes an unknown field.
func Sample(e bulkhead.Endpoint, stream bool) provider.Call {
	const unknown = `"` + unknownField + `":{"a":[1,2.50,"\u00e9"]}`
	fields := map[bulkhead.Endpoint]string{
		bulkhead.ChatCompletions: `"messages":[{"role":"user","content":"one two three"}],"max_tokens":50`,
		bulkhead.Completions:     `"prompt":"one two three","max_tokens":50`,
		bulkhead.Embeddings:      `"input":["one two","three"]`,
		bulkhead.Responses:       `"input":"one two three","max_output_tokens":50`,
		bulkhead.Messages:        `"messages":[{"role":"user","content":"one two three"}],"max_tokens":50`,
		bulkhead.CountTokens:     `"messages":[{"role":"user","content":"one two three"}]`,
	}[e]
	if e.HasID() {
		return provider.Call{Endpoint: e, Model: "target-1", Method: "GET", ID: "id-1"}
	}
	if fields == "" {
		fields = `"input":"one two three"`
	}
	body := `{"model":"alias",` + fields + `,` + unknown + `}`
	if stream {
		body = strings.TrimSuffix(body, "}") + `,"stream":true}`
	}
	return provider.Call{Endpoint: e, Model: "target-1", Body: []byte(body), Stream: stream}
}

// testRequests checks the upstream request for each endpoint. An unknown field must be forwarded
// unchanged or rejected by name.
func testRequests(t *testing.T, a provider.Adapter) {
	for _, e := range a.Info().Endpoints {
		for _, limit := range []int64{0, 7} {
			c := Sample(e, supportsStreaming(e))
			c.MaxOutput = limit
			before := string(c.Body)
			r, err := a.Request(testContext(t), &c)
			if string(c.Body) != before {
				t.Errorf("%s: the client's body was modified", e)
			}
			var refused *bulkhead.Error
			rejectedByName := errors.As(err, &refused) && refused.Param == unknownField
			if rejectedByName {
				c.Body = rawjson.RemoveMember(c.Body, unknownField)
				r, err = a.Request(testContext(t), &c)
			}
			if err != nil {
				t.Fatalf("%s: %v", e, err)
			}
			keepsUnknown := rejectedByName || strings.Contains(string(r.Body), `{"a":[1,2.50,"\u00e9"]}`)
			if !e.HasID() && (!json.Valid(r.Body) || !keepsUnknown) {
				t.Errorf("%s: an unknown field is lost or changed: %s", e, r.Body)
			}
			if !strings.HasPrefix(r.Path, "/") || r.InputBound < 0 {
				t.Errorf("%s: path %q, input bound %d", e, r.Path, r.InputBound)
			}
			for name := range r.Header {
				if strings.EqualFold(name, a.Info().AuthHeader) {
					t.Errorf("%s: the adapter sets the credential's header", e)
				}
			}
		}
	}
}

// leakedCredential is a credential that the simulated provider quotes in its errors.
const leakedCredential = "sk-proj-0123456789abcdef"

// testProviderErrorResponses checks that every error status gives a failure that does not blame the client's key or
// limits, and that has the provider's text only in the fields that the worker redacts.
func testProviderErrorResponses(t *testing.T, a provider.Adapter) {
	c := Sample(a.Info().Endpoints[0], false)
	bodies := []string{
		"", "<html>" + leakedCredential + "</html>", `{"error":"` + leakedCredential + `"}`,
		`{"error":{"message":"` + leakedCredential + `","type":"` + leakedCredential + `","code":"` + leakedCredential +
			`","param":"` + leakedCredential + `"}}`,
		`{"error":{"message":"at http://10.0.0.7:8000/` + leakedCredential + `","code":429,"param":null}}`,
	}
	for _, status := range []int{301, 400, 401, 402, 403, 404, 408, 409, 413, 422, 429, 451, 500, 502, 503, 504, 529} {
		for _, body := range bodies {
			response, err := a.Response(testContext(t), &c, &provider.UpstreamResponse{Status: status, Body: []byte(body)})
			if err != nil || response.Err == nil {
				t.Fatalf("%d %q: %+v, %v; want a failure", status, body, response, err)
			}
			all := fmt.Sprintf("%s %s %s", response.Err.Code, response.Err.Message, response.Body)
			if strings.Contains(all, leakedCredential) || strings.Contains(all, "10.0.0.7") {
				t.Errorf("%d: text of the provider came through: %s", status, all)
			}
			kind := response.Err.Kind
			blamesClient := kind == bulkhead.Unauthenticated || kind == bulkhead.PermissionDenied || kind == bulkhead.QuotaExhausted
			if blamesClient || (kind == bulkhead.RateLimited) != (status == 429) {
				t.Errorf("%d: a provider failure is reported with the wrong kind %d", status, kind)
			}
			if response.Err.Code == "" || response.Err.Message == "" {
				t.Errorf("%d: empty code or message: %+v", status, *response.Err)
			}
		}
	}
}

// testMalformedResponses checks that malformed responses cause no panic, invalid usage or completed stream.
func testMalformedResponses(t *testing.T, a provider.Adapter) {
	pieces := []string{
		"", "{", "null", "[]", `{"choices":`, `{"choices":[1,"x",null]}`, `{"usage":[]}`, `{"usage":{"prompt_tokens":{}}}`,
		`{"choices":[{"delta":"x","finish_reason":7}]}`, "\x00\xff", strings.Repeat("[", 10_000), `{"type":"error"}`,
	}
	for _, e := range a.Info().Endpoints {
		for _, p := range pieces {
			c := Sample(e, supportsStreaming(e))
			response, err := a.Response(testContext(t), &c, &provider.UpstreamResponse{Status: 200, Body: []byte(p)})
			if err == nil && response.Usage != nil && !response.Usage.Valid() {
				t.Errorf("%s: usage %+v from %q", e, *response.Usage, p)
			}
			if !supportsStreaming(e) {
				continue
			}
			s, err := a.Stream(testContext(t), &c)
			if err != nil {
				t.Fatal(err)
			}
			d, err := s.Translate([]byte("data: " + p + "\n\n"))
			invalidUsage := d.Usage != nil && !d.Usage.Valid()
			if err == nil && (invalidUsage || d.Output < 0 || d.Done) {
				t.Errorf("%s: %+v from %q", e, d, p)
			}
			s.Close()
		}
	}
}

// testConcurrentUse translates all exchanges at the same time.
func testConcurrentUse(t *testing.T, a provider.Adapter, o Options) {
	exchanges := slices.Concat(o.Exchanges, generateSampleExchanges(t, a))
	var wg sync.WaitGroup
	for i := range 4 * len(exchanges) {
		x := exchanges[i%len(exchanges)]
		wg.Go(func() {
			if x.Call.Stream {
				checkStream(t, a, x, 2)
			} else {
				checkResponse(t, a, x)
			}
		})
	}
	wg.Wait()
}

// testContext returns a context whose deadline only keeps a hung call from blocking the test run.
func testContext(t *testing.T) context.Context {
	c, cancel := context.WithTimeout(context.Background(), time.Minute)
	t.Cleanup(cancel)
	return c
}
