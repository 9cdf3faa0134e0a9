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

// multipartForm returns a multipart body with the fields and a file of the given size.
func multipartForm(fields map[string]string, file int) (body, mediaType string) {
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

// withPriceForUsageClass prices one usage class of the main provider's model at 1000 per unit, and all other
// classes at zero.
func withPriceForUsageClass(class bulkhead.Class) func(*control.TenantConfig) {
	return func(cfg *control.TenantConfig) {
		cfg.Prices.Entries[0].Rates = bulkhead.Rates{}
		cfg.Prices.Entries[0].Rates[class] = 1000
	}
}

func TestEndpointsAreBilledPerImageSecondOrCharacterAsAppropriate(t *testing.T) {
	audio, kind := multipartForm(map[string]string{"model": "solo"}, 80_000)
	const speech = `{"model":"solo","input":"Grüße\n","voice":"alloy"}`
	for _, tc := range []struct {
		name, endpoint, body, kind string
		class                      bulkhead.Class // the only class that has a price
		answerKind, answer         string
		usage                      bulkhead.Usage
		estimated                  bool
	}{
		{"images by count", "images/generations", `{"model":"solo","prompt":"a cat","n":3}`, "", bulkhead.ClassImages, "application/json", `{"data":[{},{},{}]}`, bulkhead.Usage{Images: 3}, true},
		{"images by tokens", "images/generations", `{"model":"solo","prompt":"a cat"}`, "", bulkhead.ClassOutput, "application/json",
			`{"data":[{}],"usage":{"input_tokens":50,"output_tokens":100,"total_tokens":150,"input_tokens_details":{"text_tokens":10,"image_tokens":40}}}`, bulkhead.Usage{Input: 10, ImageInput: 40, ImageOutput: 100}, false},
		{"images as events", "images/generations", `{"model":"solo","prompt":"a cat","stream":true}`, "", bulkhead.ClassOutput, "text/event-stream",
			"event: a\ndata: {\"type\":\"image_generation.partial_image\"}\n\ndata: {\"type\":\"image_generation.completed\",\"usage\":{\"input_tokens\":5,\"output_tokens\":7,\"total_tokens\":12}}\n\n", bulkhead.Usage{Input: 5, ImageOutput: 7}, false},
		{"speech", "audio/speech", speech, "", bulkhead.ClassCharacters, "audio/mpeg", " data: \x00\xff\n\n" + strings.Repeat("x", 100_000), bulkhead.Usage{Characters: 6}, true},
		{"speech by tokens", "audio/speech", speech, "", bulkhead.ClassOutput, "audio/mpeg", "x", bulkhead.Usage{Input: 13, AudioOutput: 12}, true},
		{"transcript", "audio/transcriptions", audio, kind, bulkhead.ClassAudioSeconds, "application/json", `{"text":"a","usage":{"type":"duration","seconds":9}}`, bulkhead.Usage{AudioSeconds: 9}, false},
		{"transcript by tokens", "audio/translations", audio, kind, bulkhead.ClassInput, "application/json",
			`{"text":"a","usage":{"type":"tokens","input_tokens":14,"input_token_details":{"text_tokens":0,"audio_tokens":14},"output_tokens":45,"total_tokens":59}}`, bulkhead.Usage{Input: 14, Output: 45}, false},
		{"subtitles", "audio/transcriptions", audio, kind, bulkhead.ClassAudioSeconds, "text/plain; charset=utf-8", "data\n", bulkhead.Usage{AudioSeconds: 11}, true},
		{"rerank by Cohere", "rerank", `{"model":"solo","query":"q","documents":["a","b"]}`, "", bulkhead.ClassSearchUnits, "application/json", `{"results":[],"meta":{"billed_units":{"search_units":2}}}`, bulkhead.Usage{SearchUnits: 2}, false},
		{"rerank by units, unreported", "rerank", `{"model":"solo","query":"q","documents":[` + strings.Repeat(`"a",`, 100) + `"b"]}`, "", bulkhead.ClassSearchUnits, "application/json", `{"results":[]}`, bulkhead.Usage{SearchUnits: 2}, true},
		{"rerank by tokens", "rerank", `{"model":"solo","query":"q","documents":["a","b"]}`, "", bulkhead.ClassInput, "application/json", `{"results":[],"usage":{"total_tokens":21}}`, bulkhead.Usage{Input: 21}, false},
		{"moderation", "moderations", `{"model":"solo","input":"12345678"}`, "", bulkhead.ClassInput, "application/json", `{"results":[]}`, bulkhead.Usage{Input: 9}, true},
		{"counted tokens", "responses/input_tokens", `{"model":"solo","input":"hi"}`, "", bulkhead.ClassInput, "application/json", `{"object":"response.input_tokens","input_tokens":11}`, bulkhead.Usage{}, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			asked := new(requestRecorder)
			f := newFixture(t, fixtureOptions{editTenant: withPriceForUsageClass(tc.class), main: asked.wrap(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Content-Type", tc.answerKind)
				_, _ = io.WriteString(w, tc.answer)
			})})
			resp := f.do(testRequest{endpoint: tc.endpoint, body: tc.body, header: map[string]string{"Content-Type": tc.kind}})
			if resp.status != 200 || resp.body != tc.answer || resp.header.Get("Content-Type") != tc.answerKind {
				t.Fatalf("%d %.200s of type %s", resp.status, resp.body, resp.header.Get("Content-Type"))
			}
			if r := f.lastReceipt(1); r.Usage != tc.usage || r.Estimated != tc.estimated || r.Unpriced || r.Cost != f.tenant.Prices.Entries[0].Cost(tc.usage) {
				t.Errorf("receipt %+v, estimated %v, cost %s", r.Usage, r.Estimated, r.Cost)
			}
			want := strings.Replace(strings.Replace(tc.body, `"solo"`, `"tiny"`, 1), "\r\n\r\nsolo\r\n", "\r\n\r\ntiny\r\n", 1)
			if asked.bodies[0] != want {
				t.Errorf("the provider got %.300q", asked.bodies[0])
			}
		})
	}
}

// jsonAudioAdapter is the adapter of a provider that returns audio inside JSON.
type jsonAudioAdapter struct{ *openai.Adapter }

func (jsonAudioAdapter) Response(_ context.Context, _ *provider.Call, r *provider.UpstreamResponse) (*provider.Response, error) {
	audio, _ := rawjson.String(rawjson.Find(r.Body, "sound"))
	return &provider.Response{Body: []byte(audio), ContentType: "audio/wav"}, nil
}

func TestAdapterSetsResponseContentType(t *testing.T) {
	f := newFixture(t, fixtureOptions{main: providerReplying(200, `{"sound":"RIFF"}`), adapters: map[string]provider.Adapter{"openai": jsonAudioAdapter{openai.New()}}})
	if resp := f.do(testRequest{endpoint: "audio/speech", body: `{"model":"solo","input":"hi"}`}); resp.status != 200 || resp.body != "RIFF" || resp.header.Get("Content-Type") != "audio/wav" {
		t.Errorf("%d %s %q", resp.status, resp.header.Get("Content-Type"), resp.body)
	}
}

func TestCostOfImagesAudioAndCharactersIsReservedAgainstTheBudget(t *testing.T) {
	// The worker assumes that a file of this size holds at most 88 seconds of audio.
	audio, kind := multipartForm(map[string]string{"model": "solo"}, 80_000)
	budget := bulkhead.Money(10_000)
	for _, tc := range []struct {
		endpoint, body, kind string
		class                bulkhead.Class
		code                 string
	}{
		{"images/generations", `{"model":"solo","prompt":"a","n":10}`, "", bulkhead.ClassImages, ""},
		{"images/generations", `{"model":"solo","prompt":"a","n":11}`, "", bulkhead.ClassImages, "daily_cost_exceeded"},
		{"images/generations", `{"model":"solo","prompt":"a"}`, "", bulkhead.ClassOutput, "daily_cost_exceeded"},
		{"audio/speech", `{"model":"solo","input":"12345678901"}`, "", bulkhead.ClassCharacters, "daily_cost_exceeded"},
		{"audio/transcriptions", audio, kind, bulkhead.ClassAudioSeconds, "daily_cost_exceeded"},
		{"images/edits", `{"model":"unpriced","prompt":"a"}`, "", bulkhead.ClassImages, "model_unpriced"},
	} {
		f := newFixture(t, fixtureOptions{main: providerReplying(200, `{"data":[]}`), editTenant: withPriceForUsageClass(tc.class), limits: &manifest.Limits{Daily: &manifest.Window{Cost: &budget}}})
		if resp := f.do(testRequest{endpoint: tc.endpoint, body: tc.body, header: map[string]string{"Content-Type": tc.kind}}); resp.errorCode() != tc.code {
			t.Errorf("%s %.80s: %d %s, want %q", tc.endpoint, tc.body, resp.status, resp.body, tc.code)
		}
	}
}

// An Azure client names the model in the path.
func TestMultipartFormsAreValidatedLikeJSON(t *testing.T) {
	asked := new(requestRecorder)
	f := newFixture(t, fixtureOptions{main: asked.wrap(providerReplying(200, `{}`))})
	for i, tc := range []struct {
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
		// A form is refused here, because the worker could not count its characters for billing.
		{"audio/speech", map[string]string{"model": "solo", "input": "hi"}, 400},
		{"audio/transcriptions", map[string]string{"model": "solo", "url": "http://169.254.169.254/"}, 403},
		{"images/edits", map[string]string{"model": "solo", "image[]": "https://example.com/a.png"}, 403},
	} {
		body, kind := multipartForm(tc.fields, 40)
		before := asked.count()
		resp := f.do(testRequest{endpoint: tc.path, body: body, header: map[string]string{"Content-Type": kind}})
		if resp.status != tc.status || (asked.count() > before) != (tc.status == 200) {
			t.Errorf("%d: %d %s", i, resp.status, resp.body)
		}
		if resp.status == 200 && !strings.Contains(asked.bodies[before], "name=\"model\"\r\n\r\ntiny\r\n") {
			t.Errorf("%d: the provider got %q", i, asked.bodies[before])
		}
	}
	if resp := f.do(testRequest{endpoint: "audio/transcriptions", body: `{"model":"solo","file":"UklGRg=="}`}); resp.status != 400 {
		t.Errorf("audio in a JSON body: %d %s", resp.status, resp.body)
	}
	for _, body := range []string{`{"messages":[]}`, `{"model":"none","messages":[]}`} {
		// The request reaches the provider, but gets 502 because the provider's reply {} is not a chat completion.
		if resp := f.do(testRequest{endpoint: "deployments/solo/chat/completions", body: body}); resp.status != 502 {
			t.Errorf("%s: %d %s", body, resp.status, resp.body)
		}
	}
}
