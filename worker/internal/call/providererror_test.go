package call_test

import (
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/plugins/anthropic"
	"github.com/bulkhead-ai/bulkhead/plugins/bedrock"
	"github.com/bulkhead-ai/bulkhead/plugins/gemini"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/call"
	"github.com/bulkhead-ai/bulkhead/worker/internal/requestlog"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

// plainCredential does not look like a key, so it is redacted only because the gateway knows it.
const plainCredential = "correct-horse-battery"

func usePlainCredential(cfg *control.TenantConfig) {
	cfg.Providers[0].Credentials = []control.Credential{{Text: plainCredential}}
}

// newestDetails waits until n requests have ended and returns the newest entry of the request log.
func (f *fixture) newestDetails(n int) receipt.Details {
	f.t.Helper()
	f.waitForReceipts(n)
	var record receipt.Record
	decode := func(line []byte) error { return json.Unmarshal(line, &record) }
	if err := f.accountant.Query(f.t.Context(), requestlog.Filter{Final: true, Limit: 1}, decode); err != nil {
		f.t.Fatal(err)
	}
	return record.Details
}

func TestProviderRejectionReachesClientOfEveryAPIThroughEveryAdapter(t *testing.T) {
	t.Parallel()
	const rejection = `{"error":{"message":"Bad schema.\n Key ` + plainCredential + `","code":"bad_schema","param":"tools[0].function"}}`
	adapters := map[string]provider.Adapter{"anthropic": anthropic.New(), "gemini": gemini.New(), "bedrock": bedrock.New()}
	for _, adapter := range []string{"openai", "anthropic", "gemini", "bedrock"} {
		f := newFixture(t, fixtureOptions{
			main: providerReplying(422, rejection), adapters: adapters,
			editTenant: func(cfg *control.TenantConfig) {
				usePlainCredential(cfg)
				cfg.Providers[0].Adapter = adapter
			},
		})
		for _, req := range []testRequest{
			{body: chatBody},
			{body: streamBody},
			{endpoint: "messages", body: chatBody},
			{endpoint: "responses", body: `{"model":"solo","input":"hi","store":false}`},
		} {
			resp := f.do(req)
			want := []string{`Provider \"main\" rejected the request: Bad schema. Key [redacted]"`, `"provider_code":"bad_schema"`}
			if req.endpoint != "messages" {
				want = append(want, `"param":"tools[0].function","code":"bad_schema"`)
			}
			for _, text := range want {
				if resp.status != http.StatusBadRequest || !strings.Contains(resp.body, text) {
					t.Errorf("%s, %s: got %d %s, want %s", adapter, req.endpoint, resp.status, resp.body, text)
				}
			}
		}
	}
}

func TestProviderMessageIsReadFromStreamsAndCompressedText(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		provider http.HandlerFunc
		want     string
	}{
		"stream": {
			streamEvents(textEvent("a"), `data: {"error":{"type":"invalid_request_error","message":"Bad grammar"}}`+"\n\n"),
			"rejected the request: Bad grammar",
		},
		"compressed text": {func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Encoding", "gzip")
			w.WriteHeader(http.StatusRequestEntityTooLarge)
			compressed := gzip.NewWriter(w)
			io.WriteString(compressed, "[413] Too big for "+r.Host+strings.Repeat(" very", 20_000))
			compressed.Close()
		}, `responded: [413] Too big for [redacted] very`},
	} {
		resp := newFixture(t, fixtureOptions{main: tc.provider}).do(testRequest{body: streamBody})
		if !strings.Contains(resp.body, tc.want) || len(resp.body) > 3000 {
			t.Errorf("%s: got %s, want a short error with %q", name, resp.body, tc.want)
		}
	}
}

func TestOperatorErrorsKeepTheirTextOnlyInRequestLog(t *testing.T) {
	t.Parallel()
	for status, text := range map[int]string{400: "credit balance is too low", 401: "denied", 403: "denied", 429: "slow", 500: "crashed"} {
		core, nodeLog := observer.New(zap.DebugLevel)
		f := newFixture(t, fixtureOptions{
			main:       providerReplying(status, `{"error":{"code":"zebra_code","message":"zebra `+text+` `+plainCredential+`"}}`),
			spare:      providerReplying(401, `{"error":"zebra too"}`),
			editTenant: usePlainCredential,
			editConfig: func(c *call.Config) { c.Log, c.ReportMetrics = zap.New(core), true },
		})
		resp := f.do(testRequest{body: chatBodyWithFallback})
		details := f.newestDetails(1)

		want := fmt.Sprintf("%d zebra_code: zebra %s [redacted]", status, text)
		if len(details.FailedAttempts) == 0 || details.FailedAttempts[0].ProviderError != want || details.ProviderError != "401 zebra too" {
			t.Errorf("%d: the request log has %+v, want %q", status, details, want)
		}
		elsewhere := fmt.Sprint(resp.header, resp.body, f.committedReceipts, f.caller.TakeReport(), nodeLog.All())
		if strings.Contains(elsewhere, "zebra") || !strings.Contains(resp.body, "bulkhead logs --request req_") {
			t.Errorf("%d: got %s", status, elsewhere)
		}
	}
}

// Servers that use Pydantic quote the whole request in a validation error.
func TestQuotedRequestRevealsNeitherAddedTextsToClientNorPromptToLog(t *testing.T) {
	t.Parallel()
	const prompt, instructions, parameter = "my own question about apples", "Never mention the project Halcyon.", "internal-tag-7"
	f := newFixture(t, fixtureOptions{
		main: func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			http.Error(w, "Bad input: "+string(body), http.StatusBadRequest)
		},
		editTenant: func(cfg *control.TenantConfig) {
			masking := &manifest.Masking{Detectors: []string{"email"}}
			cfg.Policies = []control.Policy{{Name: "house", Spec: manifest.Policy{Instructions: instructions, Masking: masking}}}
			route := cfg.Routes["solo"]
			route.Parameters = map[string]string{"user": parameter}
			cfg.Routes["solo"] = route
		},
	})
	resp := f.do(testRequest{body: strings.Replace(chatBody, "hi", prompt+" from ann@example.com", 1)})
	logged := f.newestDetails(1).ProviderError

	if !strings.Contains(resp.body, prompt) || !strings.HasPrefix(logged, "400 Bad input") || strings.Contains(logged, "apples") {
		t.Errorf("the client got %s, and the log has %s", resp.body, logged)
	}
	for _, hidden := range []string{"Halcyon", parameter, "ann@"} {
		if strings.Contains(resp.body+logged, hidden) {
			t.Errorf("%q is in %s or %s", hidden, resp.body, logged)
		}
	}
}

func TestEnvironmentThatLogsOnlyUsageKeepsNoProviderMessage(t *testing.T) {
	t.Parallel()
	f := newFixture(t, fixtureOptions{
		main: providerReplying(400, `{"error":"zebra"}`),
		editTenant: func(cfg *control.TenantConfig) {
			for _, project := range cfg.Projects {
				for name, env := range project.Environments {
					env.Log = manifest.LogUsage
					project.Environments[name] = env
				}
			}
		},
	})
	if resp := f.do(testRequest{body: chatBody}); !strings.Contains(resp.body, "zebra") || f.newestDetails(1).ProviderError != "" {
		t.Errorf("the client got %s, and the log has %+v", resp.body, f.newestDetails(1))
	}
}

func TestUnknownModelIsClientErrorOnlyBehindWildcardRoute(t *testing.T) {
	t.Parallel()
	f := newFixture(t, fixtureOptions{
		main: providerReplying(404, `{"error":{"message":"The model typo does not exist."}}`),
		editTenant: func(cfg *control.TenantConfig) {
			cfg.Routes["any/*"] = manifest.Route{Targets: []manifest.Target{{Provider: "main", Model: "*"}}}
			cfg.Routes["solo"] = manifest.Route{Targets: []manifest.Target{{Provider: "main", Model: "typo"}}}
		},
	})
	for model, want := range map[string]string{"any/typo": "404 model_not_found", "solo": "503 upstream_not_found"} {
		resp := f.do(testRequest{body: strings.Replace(chatBody, "solo", model, 1)})
		if fmt.Sprint(resp.status, " ", resp.errorCode()) != want || !strings.Contains(resp.body, "The model typo does not exist.") {
			t.Errorf("%s: got %d %s, want %s", model, resp.status, resp.body, want)
		}
	}
}

func TestTokenFromExchangeIsRedacted(t *testing.T) {
	t.Parallel()
	f := newFixture(t, fixtureOptions{
		main:  providerReplying(400, `{"error":"Bad request with exchanged-token"}`),
		spare: providerReplying(200, `{"access_token":"exchanged-token","token_type":"Bearer"}`),
		editTenant: func(cfg *control.TenantConfig) {
			cfg.Providers[0].Credentials = []control.Credential{{ClientID: "client", ClientSecret: "secret", TokenURL: "http://login/token"}}
		},
	})
	if resp := f.do(testRequest{body: chatBody}); !strings.Contains(resp.body, "Bad request with [redacted]") {
		t.Errorf("got %s", resp.body)
	}
}

func TestUnpricedModelErrorNamesProviderModelAndRemedy(t *testing.T) {
	t.Parallel()
	f := newFixture(t, fixtureOptions{
		limits: &manifest.Limits{Daily: &manifest.Window{Cost: new(bulkhead.Money(1e12))}},
		editTenant: func(cfg *control.TenantConfig) {
			cfg.Routes["solo"] = manifest.Route{Targets: []manifest.Target{{Provider: "main", Model: "new"}}}
		},
	})
	resp := f.do(testRequest{body: chatBody})
	if !strings.Contains(resp.body, `Model \"new\" of provider \"main\" has no price`) || !strings.Contains(resp.body, "bulkhead prices set") {
		t.Errorf("got %s", resp.body)
	}
}
