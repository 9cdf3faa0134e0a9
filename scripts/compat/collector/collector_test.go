// Package collector_test checks that the OTLP receiver of the OpenTelemetry Collector accepts the
// exports of the programs in bin/. It is a separate module because the receiver is slow to compile.
package collector_test

import (
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.opentelemetry.io/collector/component/componenttest"
	"go.opentelemetry.io/collector/confmap"
	"go.opentelemetry.io/collector/consumer/consumertest"
	"go.opentelemetry.io/collector/pdata/pmetric"
	"go.opentelemetry.io/collector/pdata/ptrace"
	"go.opentelemetry.io/collector/receiver/otlpreceiver"
	"go.opentelemetry.io/collector/receiver/receivertest"
)

func requireNoError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startReceiver starts an OTLP/HTTP receiver. got returns all data that it has accepted, as JSON.
func startReceiver(t *testing.T) (address string, got func() string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	requireNoError(t, err)
	requireNoError(t, l.Close())
	factory := otlpreceiver.NewFactory()
	traces, metrics := new(consumertest.TracesSink), new(consumertest.MetricsSink)
	config, settings := factory.CreateDefaultConfig(), receivertest.NewNopSettings(factory.Type())
	requireNoError(t, confmap.NewFromStringMap(map[string]any{"protocols::http::endpoint": l.Addr().String()}).Unmarshal(config))
	_, err = factory.CreateMetrics(t.Context(), settings, config, metrics)
	requireNoError(t, err)
	both, err := factory.CreateTraces(t.Context(), settings, config, traces)
	requireNoError(t, err)
	requireNoError(t, both.Start(t.Context(), componenttest.NewNopHost()))
	t.Cleanup(func() { both.Shutdown(t.Context()) })
	return l.Addr().String(), func() (text string) {
		for _, data := range traces.AllTraces() {
			b, _ := new(ptrace.JSONMarshaler).MarshalTraces(data)
			text += string(b)
		}
		for _, data := range metrics.AllMetrics() {
			b, _ := new(pmetric.JSONMarshaler).MarshalMetrics(data)
			text += string(b)
		}
		return text
	}
}

// waitForMatch polls text until it matches pattern, and returns the submatches.
func waitForMatch(t *testing.T, pattern string, text func() string) []string {
	t.Helper()
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		if m := regexp.MustCompile(pattern).FindStringSubmatch(text()); m != nil {
			return m
		}
	}
	t.Fatalf("%s is not in %.5000s", pattern, text())
	return nil
}

func TestCollectorAcceptsTracesAndMetrics(t *testing.T) {
	const trace = "4bf92f3577b34da6a3ce929d0e0e4736"
	address, got := startReceiver(t)
	data := t.TempDir()
	dev := exec.Command("../../../bin/bulkhead", "dev", "--ignore-provider-keys",
		"--data", data, "--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0")
	dev.Env = append(os.Environ(), "OTEL_EXPORTER_OTLP_ENDPOINT=http://"+address, "OTEL_METRIC_EXPORT_INTERVAL=1000")
	dev.Stderr = os.Stderr
	requireNoError(t, dev.Start())
	defer dev.Wait()
	defer dev.Process.Signal(syscall.SIGTERM)
	env := waitForMatch(t, `(?s)BULKHEAD_URL=(\S+).*ACME_PROD_KEY=(\S+)`, func() string {
		b, _ := os.ReadFile(filepath.Join(data, "dev.env"))
		return string(b)
	})
	req, err := http.NewRequest("POST", env[1]+"/v1/chat/completions", strings.NewReader(`{"model":"echo","messages":[{"role":"user","content":"hello"}]}`))
	requireNoError(t, err)
	req.Header = http.Header{"Authorization": {"Bearer " + env[2]}, "Traceparent": {"00-" + trace + "-00f067aa0ba902b7-01"}}
	resp, err := http.DefaultClient.Do(req)
	requireNoError(t, err)
	defer resp.Body.Close()
	for _, span := range []string{"POST /v1/chat/completions", "worker", "queue", "journal", "chat echo"} {
		waitForMatch(t, `"traceId":"`+trace+`"[^{]*"name":"`+span, got)
	}
	for _, metric := range []string{
		`gen_ai.client.token.usage"[^{]*"\{token}","histogram"`,
		`bulkhead_usage_requests_total"[^{]*"sum"`,
		`bulkhead_build_info"[^{]*"gauge"`,
		`"exemplars":\[\{[^}]*` + trace,
	} {
		waitForMatch(t, metric, got)
	}
}
