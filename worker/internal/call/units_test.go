package call_test

import (
	"bytes"
	"context"
	"io"
	"mime/multipart"
	"net/http"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/plugins/openai"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// form is a multipart body with a file of some size.
func form(fields map[string]string, file int) (body, mediaType string) {
	var b bytes.Buffer
	w := multipart.NewWriter(&b)
	for name, value := range fields {
		_ = w.WriteField(name, value)
	}
	f, _ := w.CreateFormFile("file", "model")
	_, _ = f.Write(bytes.Repeat([]byte{'\r', '\n', 0xff, '-'}, file/4))
	_ = w.Close()
	return b.String(), w.FormDataContentType()
}

// priced gives the model tiny of the first provider a price of 1 a unit for one class only.
func priced(class bulkhead.Class) func(*control.TenantConfig) {
	return func(p *control.TenantConfig) {
		p.Prices.Entries[0].Rates = bulkhead.Rates{}
		p.Prices.Entries[0].Rates[class] = 1000
	}
}

// TestUnits: each endpoint is charged for what providers count there, by the provider's
// report where there is one, and the client gets the answer as it is.
func TestUnits(t *testing.T) {
	sound, kind := form(map[string]string{"model": "solo"}, 80_000)
	const speech = `{"model":"solo","input":"Grüße\n","voice":"alloy"}`
	for _, c := range []struct {
		name, endpoint, body, kind string
		class                      bulkhead.Class // that has a price
		answerKind, answer         string
		usage                      bulkhead.Usage
		estimated                  bool
	}{
		{"pictures by piece", "images/generations", `{"model":"solo","prompt":"a cat","n":3}`, "", bulkhead.ClassImages, "application/json", `{"data":[{},{},{}]}`, bulkhead.Usage{Images: 3}, true},
		{"pictures by tokens", "images/generations", `{"model":"solo","prompt":"a cat"}`, "", bulkhead.ClassOutput, "application/json",
			`{"data":[{}],"usage":{"input_tokens":50,"output_tokens":100,"total_tokens":150,"input_tokens_details":{"text_tokens":10,"image_tokens":40}}}`, bulkhead.Usage{Input: 10, ImageInput: 40, ImageOutput: 100}, false},
		{"pictures as events", "images/generations", `{"model":"solo","prompt":"a cat","stream":true}`, "", bulkhead.ClassOutput, "text/event-stream",
			"event: a\ndata: {\"type\":\"image_generation.partial_image\"}\n\ndata: {\"type\":\"image_generation.completed\",\"usage\":{\"input_tokens\":5,\"output_tokens\":7,\"total_tokens\":12}}\n\n", bulkhead.Usage{Input: 5, ImageOutput: 7}, false},
		{"speech", "audio/speech", speech, "", bulkhead.ClassCharacters, "audio/mpeg", " data: \x00\xff\n\n" + strings.Repeat("x", 100_000), bulkhead.Usage{Characters: 6}, true},
		{"speech by tokens", "audio/speech", speech, "", bulkhead.ClassOutput, "audio/mpeg", "x", bulkhead.Usage{Input: 13, AudioOutput: 12}, true},
		{"transcript", "audio/transcriptions", sound, kind, bulkhead.ClassAudioSeconds, "application/json", `{"text":"a","usage":{"type":"duration","seconds":9}}`, bulkhead.Usage{AudioSeconds: 9}, false},
		{"transcript by tokens", "audio/translations", sound, kind, bulkhead.ClassInput, "application/json",
			`{"text":"a","usage":{"type":"tokens","input_tokens":14,"input_token_details":{"text_tokens":0,"audio_tokens":14},"output_tokens":45,"total_tokens":59}}`, bulkhead.Usage{Input: 14, Output: 45}, false},
		{"subtitles", "audio/transcriptions", sound, kind, bulkhead.ClassAudioSeconds, "text/plain; charset=utf-8", "data\n", bulkhead.Usage{AudioSeconds: 11}, true},
		{"rerank by Cohere", "rerank", `{"model":"solo","query":"q","documents":["a","b"]}`, "", bulkhead.ClassSearchUnits, "application/json", `{"results":[],"meta":{"billed_units":{"search_units":2}}}`, bulkhead.Usage{SearchUnits: 2}, false},
		{"rerank by units, unreported", "rerank", `{"model":"solo","query":"q","documents":[` + strings.Repeat(`"a",`, 100) + `"b"]}`, "", bulkhead.ClassSearchUnits, "application/json", `{"results":[]}`, bulkhead.Usage{SearchUnits: 2}, true},
		{"rerank by tokens", "rerank", `{"model":"solo","query":"q","documents":["a","b"]}`, "", bulkhead.ClassInput, "application/json", `{"results":[],"usage":{"total_tokens":21}}`, bulkhead.Usage{Input: 21}, false},
		{"moderation", "moderations", `{"model":"solo","input":"12345678"}`, "", bulkhead.ClassInput, "application/json", `{"results":[]}`, bulkhead.Usage{Input: 9}, true},
		{"counted tokens", "responses/input_tokens", `{"model":"solo","input":"hi"}`, "", bulkhead.ClassInput, "application/json", `{"object":"response.input_tokens","input_tokens":11}`, bulkhead.Usage{}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			asked := new(seen)
			s := newShop(t, setup{policy: priced(c.class), main: asked.then(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Content-Type", c.answerKind)
				_, _ = io.WriteString(w, c.answer)
			})})
			a := s.do(ask{endpoint: c.endpoint, body: c.body, header: map[string]string{"Content-Type": c.kind}})
			if a.status != 200 || a.body != c.answer || a.header.Get("Content-Type") != c.answerKind {
				t.Fatalf("%d %.200s of type %s", a.status, a.body, a.header.Get("Content-Type"))
			}
			if r := s.last(1); r.Usage != c.usage || r.Estimated != c.estimated || r.Unpriced || r.Cost != s.policy.Prices.Entries[0].Rates.Cost(c.usage) {
				t.Errorf("receipt %+v, estimated %v, cost %s", r.Usage, r.Estimated, r.Cost)
			}
			want := strings.Replace(strings.Replace(c.body, `"solo"`, `"tiny"`, 1), "\r\n\r\nsolo\r\n", "\r\n\r\ntiny\r\n", 1)
			if asked.bodies[0] != want {
				t.Errorf("the provider got %.300q", asked.bodies[0])
			}
		})
	}
}

// packed is a provider that sends its sound as text.
type packed struct{ *openai.Adapter }

func (packed) Response(_ context.Context, _ *provider.Call, r *provider.UpstreamResponse) (*provider.Response, error) {
	sound, _ := rawjson.String(rawjson.Find(r.Body, "sound"))
	return &provider.Response{Body: []byte(sound), ContentType: "audio/wav"}, nil
}

// TestTypeOfTheAnswer: an adapter says what it has made of an answer.
func TestTypeOfTheAnswer(t *testing.T) {
	s := newShop(t, setup{main: reply(200, `{"sound":"RIFF"}`), adapters: map[string]provider.Adapter{"openai": packed{openai.New()}}})
	if a := s.do(ask{endpoint: "audio/speech", body: `{"model":"solo","input":"hi"}`}); a.status != 200 || a.body != "RIFF" || a.header.Get("Content-Type") != "audio/wav" {
		t.Errorf("%d %s %q", a.status, a.header.Get("Content-Type"), a.body)
	}
}

// TestUnitsAreReserved: a request that costs more than is left is refused before the call,
// and so is one without a price.
func TestUnitsAreReserved(t *testing.T) {
	sound, kind := form(map[string]string{"model": "solo"}, 80_000) // at most 88 seconds
	budget := bulkhead.Money(10_000)
	for _, c := range []struct {
		endpoint, body, kind string
		class                bulkhead.Class
		code                 string
	}{
		{"images/generations", `{"model":"solo","prompt":"a","n":10}`, "", bulkhead.ClassImages, ""},
		{"images/generations", `{"model":"solo","prompt":"a","n":11}`, "", bulkhead.ClassImages, "daily_cost_exceeded"},
		{"images/generations", `{"model":"solo","prompt":"a"}`, "", bulkhead.ClassOutput, "daily_cost_exceeded"},
		{"audio/speech", `{"model":"solo","input":"12345678901"}`, "", bulkhead.ClassCharacters, "daily_cost_exceeded"},
		{"audio/transcriptions", sound, kind, bulkhead.ClassAudioSeconds, "daily_cost_exceeded"},
		{"images/edits", `{"model":"unpriced","prompt":"a"}`, "", bulkhead.ClassImages, "model_unpriced"},
	} {
		s := newShop(t, setup{main: reply(200, `{"data":[]}`), policy: priced(c.class), limits: &manifest.Limits{Daily: &manifest.Window{Cost: &budget}}})
		if a := s.do(ask{endpoint: c.endpoint, body: c.body, header: map[string]string{"Content-Type": c.kind}}); a.code() != c.code {
			t.Errorf("%s %.80s: %d %s, want %q", c.endpoint, c.body, a.status, a.body, c.code)
		}
	}
}

// TestForms: what a form says of the model is checked as in JSON, and an Azure client names it
// in the path.
func TestForms(t *testing.T) {
	asked := new(seen)
	s := newShop(t, setup{main: asked.then(reply(200, `{}`))})
	for i, c := range []struct {
		path   string
		fields map[string]string
		status int
	}{
		{"audio/transcriptions", map[string]string{"model": "solo", "prompt": "p"}, 200},
		{"deployments/solo/audio/transcriptions?api-version=1", map[string]string{}, 200},
		{"deployments/solo/audio/transcriptions", map[string]string{"model": "none"}, 200},
		{"audio/transcriptions", map[string]string{}, 400},
		{"audio/transcriptions", map[string]string{"model": "none"}, 404},
		{"audio/transcriptions", map[string]string{"model": "solo", "Model": "solo"}, 400},
		{"audio/transcriptions", map[string]string{"Model": "solo"}, 400},
		{"audio/transcriptions", map[string]string{"model": "solo", "api_base": "x"}, 400},
		{"images/edits", map[string]string{"model": "solo", "n": "129"}, 400},
		{"chat/completions", map[string]string{"model": "solo"}, 400},
		{"audio/speech", map[string]string{"model": "solo", "input": "hi"}, 400}, // nobody would count its characters
		{"audio/transcriptions", map[string]string{"model": "solo", "url": "http://169.254.169.254/"}, 403},
		{"images/edits", map[string]string{"model": "solo", "image[]": "https://example.com/a.png"}, 403},
	} {
		body, kind := form(c.fields, 40)
		before := asked.count()
		a := s.do(ask{endpoint: c.path, body: body, header: map[string]string{"Content-Type": kind}})
		if a.status != c.status || (asked.count() > before) != (c.status == 200) {
			t.Errorf("%d: %d %s", i, a.status, a.body)
		}
		if a.status == 200 && !strings.Contains(asked.bodies[before], "name=\"model\"\r\n\r\ntiny\r\n") {
			t.Errorf("%d: the provider got %q", i, asked.bodies[before])
		}
	}
	if a := s.do(ask{endpoint: "audio/transcriptions", body: `{"model":"solo","file":"UklGRg=="}`}); a.status != 400 {
		t.Errorf("sound that is in no form: %d %s", a.status, a.body)
	}
	for _, body := range []string{`{"messages":[]}`, `{"model":"none","messages":[]}`} {
		if a := s.do(ask{endpoint: "deployments/solo/chat/completions", body: body}); a.status != 502 { // it is no answer to a chat
			t.Errorf("%s: %d %s", body, a.status, a.body)
		}
	}
}
