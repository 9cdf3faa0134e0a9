package plugintest

import (
	"bytes"
	"context"
	"fmt"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
)

// generateSampleExchanges returns sample request-response pairs for an adapter that generates its own
// responses (Info.Local). It returns nil for an adapter that calls a provider.
func generateSampleExchanges(t *testing.T, a provider.Adapter) []Exchange {
	if !a.Info().Local {
		return nil
	}
	var out []Exchange
	for _, e := range a.Info().Endpoints {
		for _, stream := range []bool{false, true} {
			if stream && !supportsStreaming(e) {
				continue
			}
			c := Sample(e, stream)
			body, bound, err := collectResponse(testContext(t), a, &c)
			if err != nil {
				t.Fatalf("%s: %v", e, err)
			}
			name := fmt.Sprintf("generated %s stream=%v", strings.ReplaceAll(string(e), "/", " "), stream)
			x := Exchange{Name: name, Call: c, Upstream: string(body)}
			x.Usage = &bulkhead.Usage{Input: bound}
			if supportsStreaming(e) {
				x.Usage.Output = bound // the output echoes the prompt
			}
			out = append(out, x)
		}
	}
	return out
}

// collectResponse returns the whole response body for c from an adapter that generates its own
// responses, and the adapter's upper bound of the prompt tokens.
func collectResponse(ctx context.Context, a provider.Adapter, c *provider.Call) (body []byte, bound int64, err error) {
	r, err := a.Request(ctx, c)
	if err != nil {
		return nil, 0, err
	}
	var out bytes.Buffer
	err = a.(provider.Responder).Respond(ctx, c, r, func(status int, data []byte) error {
		if status != 200 {
			return fmt.Errorf("status %d: %s", status, data)
		}
		out.Write(data)
		return nil
	})
	return out.Bytes(), r.InputBound, err
}

// testExchange checks how the adapter translates the provider response in x. For a stream, it also
// checks that the result does not depend on how many events are passed at a time.
func testExchange(t *testing.T, a provider.Adapter, x Exchange, o Options) {
	if !x.Call.Stream {
		checkResponse(t, a, x)
	} else {
		whole := checkStream(t, a, x, 1<<20)
		for _, batch := range []int{1, 2, 3} {
			if got := checkStream(t, a, x, batch); got != whole {
				t.Errorf("batches of %d events give another stream:\n%q\n%q", batch, got, whole)
			}
		}
		checkTruncatedStream(t, a, x)
	}
	if o.UsageField != "" {
		checkInvalidUsage(t, a, x, o.UsageField)
	}
}

// checkResponse checks that the adapter accepts the non-streaming exchange x and reads its usage.
func checkResponse(t *testing.T, a provider.Adapter, x Exchange) {
	t.Helper()
	response, err := a.Response(testContext(t), &x.Call, &provider.UpstreamResponse{Status: 200, Body: []byte(x.Upstream)})
	if err != nil || response.Err != nil {
		t.Errorf("%s: response: %+v, %v", x.Name, response, err)
		return
	}
	if !reflect.DeepEqual(response.Usage, x.Usage) || response.UsageInvalid {
		t.Errorf("%s: usage %+v (suspect %v), want %+v", x.Name, response.Usage, response.UsageInvalid, x.Usage)
	}
}

// checkStream translates the stream of x in batches of the given number of events. It returns the
// client's events without random IDs and timestamps, and with "|" before the events that end the response.
func checkStream(t *testing.T, a provider.Adapter, x Exchange, batch int) string {
	t.Helper()
	s, err := a.Stream(testContext(t), &x.Call)
	if err != nil {
		t.Errorf("%s: stream: %v", x.Name, err)
		return ""
	}
	defer s.Close()
	var data, terminal strings.Builder
	var last provider.Delta
	for rest := []byte(x.Upstream); len(rest) > 0; {
		var events []byte
		for i := 0; i < batch && len(rest) > 0; i++ {
			var one []byte
			one, rest = sse.CutEvent(rest)
			events = append(events, one...)
		}
		d, err := s.Translate(events)
		if err != nil || d.Err != nil {
			t.Errorf("%s: translate: %+v, %v", x.Name, d.Err, err)
			return ""
		}
		if len(d.Data) > 0 && terminal.Len() > 0 {
			t.Errorf("%s: events for the client after terminal ones: %q", x.Name, d.Data)
		}
		if d.Output < last.Output {
			t.Errorf("%s: output shrinks from %d to %d", x.Name, last.Output, d.Output)
		}
		data.Write(d.Data)
		terminal.Write(d.Terminal)
		last = d
	}
	if !last.Done { // some providers send no end marker
		var err error
		if last, err = s.Translate(nil); err != nil || len(last.Data) > 0 {
			t.Errorf("%s: at the end: %q, %v", x.Name, last.Data, err)
		}
		terminal.Write(last.Terminal)
	}
	checkStreamEnd(t, x, last, terminal.String(), data.String())
	return volatileValuePattern.ReplaceAllString(data.String()+"|"+terminal.String(), "")
}

// volatileValuePattern matches the parts of a response that differ between runs: random IDs and times.
var volatileValuePattern = regexp.MustCompile(`[A-Za-z2-7]{26}|"created(_at)?":\d+`)

// checkStreamEnd checks that a translated stream has ended correctly. last is the adapter's final result,
// terminal holds the events that end the response, and data holds the events before them.
func checkStreamEnd(t *testing.T, x Exchange, last provider.Delta, terminal, data string) {
	t.Helper()
	if !last.Done || terminal == "" {
		t.Errorf("%s: done %v, terminal %q", x.Name, last.Done, terminal)
	}
	if !reflect.DeepEqual(last.Usage, x.Usage) || last.UsageInvalid {
		t.Errorf("%s: usage %+v (suspect %v), want %+v", x.Name, last.Usage, last.UsageInvalid, x.Usage)
	}
	if x.Usage != nil && last.Output < x.Usage.Output {
		t.Errorf("%s: %d tokens estimated, %d delivered", x.Name, last.Output, x.Usage.Output)
	}
	if x.Secret != "" && strings.Contains(data+terminal, x.Secret) {
		t.Errorf("%s: %q is not hidden", x.Name, x.Secret)
	}
}

// checkTruncatedStream checks that a stream is not reported as done after its first event.
func checkTruncatedStream(t *testing.T, a provider.Adapter, x Exchange) {
	s, err := a.Stream(testContext(t), &x.Call)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	first, _ := sse.CutEvent([]byte(x.Upstream))
	if d, err := s.Translate(first); err != nil || d.Done {
		t.Errorf("after one event: done %v, %v", d.Done, err)
	}
}

// checkInvalidUsage replaces the token count in field by invalid values. The adapter must flag or
// reject each of them, and may keep the other counts.
func checkInvalidUsage(t *testing.T, a provider.Adapter, x Exchange, field string) {
	count := regexp.MustCompile(`("` + field + `":)\d+`)
	if !count.MatchString(x.Upstream) {
		return
	}
	for _, v := range []string{"-1", "1e18", "1.5", `"12"`, "1000000000000000000", "NaN", "{}", "true", "01"} {
		y := x
		y.Upstream = count.ReplaceAllString(x.Upstream, "${1}"+v)
		usage, invalid, failed := translateUsage(t, a, y)
		if usage != nil && !failed && x.Usage != nil && (!usage.Valid() || usage.Total() > x.Usage.Total()) {
			t.Errorf("%s %s: usage %+v was accepted", field, v, *usage)
		}
		if !invalid && !failed {
			t.Errorf("%s %s: the usage is not marked invalid", field, v)
		}
	}
}

// translateUsage translates x and returns its usage, whether that is invalid, and whether the translation failed.
func translateUsage(t *testing.T, a provider.Adapter, x Exchange) (u *bulkhead.Usage, invalid, failed bool) {
	if !x.Call.Stream {
		response, err := a.Response(testContext(t), &x.Call, &provider.UpstreamResponse{Status: 200, Body: []byte(x.Upstream)})
		if err != nil {
			return nil, false, true
		}
		return response.Usage, response.UsageInvalid, response.Err != nil
	}
	s, err := a.Stream(testContext(t), &x.Call)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	d, err := s.Translate([]byte(x.Upstream))
	return d.Usage, d.UsageInvalid, err != nil || d.Err != nil
}
