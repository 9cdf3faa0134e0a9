//go:build sdk

package e2e_test

import (
	"context"
	"crypto/tls"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"github.com/openai/openai-go/v3"
	"github.com/openai/openai-go/v3/option"
)

// With a certificate, both ports require TLS, and the inference port also offers HTTP/2. The CLI
// trusts the certificate through --ca-file.
func TestInferenceAndAdminPortsServeTLS(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	pool := writeSelfSignedCert(t, dir)
	n := newNode(t)
	n.RootCAs = pool
	n.configure("tls: {cert_file: " + filepath.Join(dir, "crt") + ", key_file: " + filepath.Join(dir, "key") + "}")
	n.start()
	ca := []string{"--ca-file", filepath.Join(dir, "crt")}
	n.mustRun(testbed.Tenant{Name: "bank"}.Manifests()+"---\n"+echoModelManifests, append([]string{"apply", "-f", "-"}, ca...)...)
	key := n.createKey("bank", "prod", ca...)
	for _, h2 := range []bool{false, true} {
		conf := &tls.Config{RootCAs: pool}
		transport := &http.Transport{TLSClientConfig: conf, ForceAttemptHTTP2: h2, DisableKeepAlives: !h2}
		defer transport.CloseIdleConnections()
		proto := ""
		sdk := openai.NewClient(option.WithBaseURL(n.URL+"/v1"), option.WithAPIKey(key.Key),
			option.WithHTTPClient(&http.Client{Transport: transport}),
			option.WithMiddleware(func(r *http.Request, next option.MiddlewareNext) (*http.Response, error) {
				resp, err := next(r)
				if err == nil {
					proto = resp.Proto
				}
				return resp, err
			}))
		p := openai.ChatCompletionNewParams{Model: "echo", Messages: []openai.ChatCompletionMessageParamUnion{openai.UserMessage("over a wire")}}
		got, err := sdk.Chat.Completions.New(context.Background(), p)
		requireNoError(t, err)
		s := sdk.Chat.Completions.NewStreaming(context.Background(), p)
		var acc openai.ChatCompletionAccumulator
		for s.Next() {
			acc.AddChunk(s.Current())
		}
		requireNoError(t, s.Err())
		wantProto := map[bool]string{false: "HTTP/1.1", true: "HTTP/2.0"}[h2]
		if got.Choices[0].Message.Content != "over a wire" || acc.Choices[0].Message.Content != "over a wire" || proto != wantProto {
			t.Errorf("%s: %q and %q", proto, got.Choices[0].Message.Content, acc.Choices[0].Message.Content)
		}
	}
	for _, addr := range []string{n.URL, n.AdminURL} {
		resp, err := testbed.HTTPClient.Get(strings.Replace(addr, "https", "http", 1) + "/v1/models")
		if err == nil {
			resp.Body.Close()
			if resp.StatusCode < 400 {
				t.Errorf("%s without TLS: %s", addr, resp.Status)
			}
		}
	}
}
