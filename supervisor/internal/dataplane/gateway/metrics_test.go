package gateway

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"go.uber.org/goleak"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// Even at debug level, the log contains no key, prompt or query.
func TestRequestsAreCountedAndLoggedWithoutSecrets(t *testing.T) {
	var logged bytes.Buffer
	sink := zapcore.Lock(zapcore.AddSync(&logged))
	log := zap.New(zapcore.NewCore(zapcore.NewJSONEncoder(zap.NewProductionEncoderConfig()), sink, zap.DebugLevel))
	r := newTestGateway(t, func(c *Config) { c.Log = log })
	r.workers.start("acme", echo)
	r.roundTrip(t, post("/v1/completions?secret=query", "secret prompt"))
	r.roundTrip(t, get("/v1/models", "x-api-key: secret-wrong-key"))
	// The tenant globex has no running worker.
	r.roundTrip(t, strings.Replace(post("/v1/completions", "secret prompt"), acmeKey, globexKey, 1))
	testbed.Eventually(t, "three requests to be counted", func() bool {
		return r.countRequests("acme", resultCompleted) == 1 && r.countRequests("", resultRefusedAuth) == 1 && r.countRequests("globex", resultNoWorker) == 1
	})
	families, err := r.registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	metrics := fmt.Sprint(families)
	for _, want := range []string{"bulkhead_gateway_in_flight", "bulkhead_gateway_delayed_rejections", "bulkhead_gateway_body_bytes_total"} {
		if !strings.Contains(metrics, want) {
			t.Errorf("metrics lack %s", want)
		}
	}
	if err := r.g.Shutdown(t.Context()); err != nil { // Wait for all handlers to return.
		t.Fatal(err)
	}
	text := logged.String()
	for _, secret := range []string{"secret", acmeKey, globexKey} {
		if strings.Contains(text+metrics, secret) {
			t.Errorf("%q is in log or metrics:\n%s", secret, text)
		}
	}
	if n := strings.Count(text, `"msg":"request"`); n != 3 {
		t.Errorf("%d request lines:\n%s", n, text)
	}
	if !strings.Contains(text, `"level":"warn"`) {
		t.Errorf("the missing worker is not warned about:\n%s", text)
	}
}
