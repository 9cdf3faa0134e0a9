package call_test

import (
	"net/http"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
)

// Without a fallback target, the client gets the reason and a Retry-After header.
func TestRequestToUnavailableHostedModelIsNotChargedAndFallsBack(t *testing.T) {
	for _, code := range []bulkhead.Code{bulkhead.CodeModelStarting, bulkhead.CodeModelFailed, bulkhead.CodeSliceUnavailable} {
		t.Run(string(code), func(t *testing.T) {
			t.Parallel()
			f := newFixture(t, fixtureOptions{hostedModelErrorCode: code, spare: providerReplying(200, chatCompletionJSON(validUsageJSON))})
			resp := f.do(testRequest{body: `{"model":"solo","messages":[]}`})
			if resp.status != http.StatusServiceUnavailable || resp.errorCode() != string(code) || resp.header.Get("Retry-After") == "" {
				t.Errorf("without another target: %d %s", resp.status, resp.body)
			}
			if r := f.lastReceipt(1); r.Cost != 0 || r.Usage.Total() != 0 || r.Unknown {
				t.Errorf("it is charged: %+v", r)
			}
			if resp := f.do(testRequest{body: chatBodyWithFallback}); resp.status != http.StatusOK || resp.header.Get("X-Bulkhead-Route") == "" {
				t.Errorf("with another target: %d %s", resp.status, resp.body)
			}
		})
	}
}
