package call_test

import (
	"bytes"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/call"
)

// bufferedResponse is a call.ResponseWriter that keeps the response in memory.
type bufferedResponse struct {
	status int
	header http.Header
	bytes.Buffer
}

func (p *bufferedResponse) WriteHeader(status int, header http.Header) {
	p.status, p.header = status, header
}

func TestUsageIsRecordedWhenCallerIsInvokedWithoutHTTPServer(t *testing.T) {
	f := newFixture(t, fixtureOptions{main: providerReplying(200, chatCompletionJSON(validUsageJSON))})
	ask := func(key bulkhead.KeyID) (p bufferedResponse) {
		body := strings.NewReader(chatBody)
		whole := f.caller.Do(t.Context(), call.Request{
			Meta: control.RequestMeta{Request: bulkhead.NewRequestID(time.Now()), Key: key}, Endpoint: bulkhead.ChatCompletions, User: "batch",
			Body: body, ContentLength: body.Size(),
		}, &p)
		if !whole {
			t.Error("the response was aborted")
		}
		return p
	}
	if p := ask("key_bot"); p.status != 200 || p.String() != chatCompletionJSON(validUsageJSON) || p.header.Get("X-Bulkhead-Cost") == "" {
		t.Errorf("%d %v %s", p.status, p.header, p.String())
	}
	if r := f.lastReceipt(1); r.Outcome != bulkhead.Served || r.User != "batch" || r.Usage.Total() != 12 {
		t.Errorf("receipt %s", describeReceipt(r))
	}
	if p := ask("key_none"); p.status != 401 || !strings.Contains(p.String(), "invalid_api_key") {
		t.Errorf("%d %s", p.status, p.String())
	}
	if r := f.lastReceipt(2); r.Outcome != bulkhead.RefusedAuth {
		t.Errorf("receipt %s", describeReceipt(r))
	}
}
