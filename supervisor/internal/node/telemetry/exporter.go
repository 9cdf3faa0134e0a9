package telemetry

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"golang.org/x/time/rate"
	"google.golang.org/protobuf/proto"

	"github.com/bulkhead-ai/bulkhead/configs"
)

const maxExportAttempts = 3

// exporter sends one OpenTelemetry signal (traces or metrics) over OTLP/HTTP. The official exporters
// are not used because they would link gRPC into the supervisor.
type exporter struct {
	url         string
	header      http.Header
	client      http.Client
	failures    prometheus.Counter
	log         *zap.Logger
	logThrottle rate.Sometimes // limits the warnings about failed exports
}

// newExporter returns the exporter for the signal "traces" or "metrics". It returns nil if the
// export of that signal is disabled.
func newExporter(cfg Config, signal string, failures prometheus.Counter) (*exporter, error) {
	signalEnv := func(name string) string {
		return os.Getenv("OTEL_EXPORTER_OTLP_" + strings.ToUpper(signal) + "_" + name)
	}
	env := func(name string) string { return cmp.Or(signalEnv(name), os.Getenv("OTEL_EXPORTER_OTLP_"+name)) }
	log := cfg.Log.With(zap.String("signal", signal))

	endpoint := cmp.Or(env("ENDPOINT"), cfg.Endpoint)
	disabled := os.Getenv("OTEL_"+strings.ToUpper(signal)+"_EXPORTER") == "none" ||
		strings.EqualFold(os.Getenv("OTEL_SDK_DISABLED"), "true")
	if endpoint == "" || disabled {
		return nil, nil
	}
	if !configs.IsHTTPURL(endpoint) || env("PROTOCOL") == "grpc" {
		// The variables may be meant for other programs, so this does not prevent the node from starting.
		log.Error("export is disabled: only OTLP over HTTP is supported, such as OTEL_EXPORTER_OTLP_ENDPOINT=http://collector:4318")
		return nil, nil
	}

	tlsConfig, err := newTLSConfig(cmp.Or(env("CERTIFICATE"), cfg.CAFile))
	if err != nil {
		return nil, err
	}
	header := http.Header{"Content-Type": {"application/x-protobuf"}}
	for name, value := range parseKeyValues(env("HEADERS")) {
		header.Set(name, value)
	}
	return &exporter{
		url:    cmp.Or(signalEnv("ENDPOINT"), strings.TrimSuffix(endpoint, "/")+"/v1/"+signal),
		header: header,
		client: http.Client{
			Timeout:   10 * time.Second,
			Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: tlsConfig},
		},
		failures:    failures,
		log:         log,
		logThrottle: rate.Sometimes{Interval: time.Minute},
	}, nil
}

// newTLSConfig returns a TLS configuration that trusts the certificates in caFile, or the system's
// roots if caFile is empty.
func newTLSConfig(caFile string) (*tls.Config, error) {
	if caFile == "" {
		return &tls.Config{}, nil
	}
	pem, err := os.ReadFile(caFile)
	if err != nil {
		return nil, fmt.Errorf("read CA certificates: %w", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("%s contains no PEM certificate", caFile)
	}
	return &tls.Config{RootCAs: roots}, nil
}

// parseKeyValues parses a list of the form NAME=VALUE,... with percent-encoded values. It skips
// malformed entries.
func parseKeyValues(list string) map[string]string {
	values := map[string]string{}
	for pair := range strings.SplitSeq(list, ",") {
		name, encoded, ok := strings.Cut(pair, "=")
		value, err := url.PathUnescape(strings.TrimSpace(encoded))
		if ok && err == nil {
			values[strings.TrimSpace(name)] = value
		}
	}
	return values
}

// send exports a message and reports whether the collector accepted it. Failures are counted and
// logged.
func (e *exporter) send(ctx context.Context, message proto.Message) bool {
	body, err := proto.Marshal(message)
	if err == nil {
		err = e.postWithRetries(ctx, body)
	}
	if err != nil {
		e.failures.Inc()
		e.logThrottle.Do(func() { e.log.Warn("failed to export to the collector", zap.Error(err)) })
	}
	return err == nil
}

// postWithRetries posts body up to maxExportAttempts times, pausing one second longer each time.
func (e *exporter) postWithRetries(ctx context.Context, body []byte) error {
	for attempt := 1; ; attempt++ {
		retryable, err := e.post(ctx, body)
		if !retryable || attempt == maxExportAttempts {
			return err
		}
		select {
		case <-time.After(time.Duration(attempt) * time.Second):
		case <-ctx.Done():
			return err
		}
	}
}

// post makes one request to the collector. retryable reports whether OTLP allows a retry after err.
func (e *exporter) post(ctx context.Context, body []byte) (retryable bool, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, e.url, bytes.NewReader(body))
	if err != nil {
		return false, err
	}
	req.Header = e.header
	resp, err := e.client.Do(req)
	if err != nil {
		return true, err
	}
	defer resp.Body.Close()
	_, _ = io.CopyN(io.Discard, resp.Body, 64<<10) // allows the connection to be reused

	if resp.StatusCode/100 == 2 {
		return false, nil
	}
	switch resp.StatusCode {
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		retryable = true
	}
	return retryable, fmt.Errorf("status %d", resp.StatusCode)
}
