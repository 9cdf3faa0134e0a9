package telemetry

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"golang.org/x/time/rate"
	"google.golang.org/protobuf/proto"

	"github.com/bulkhead-ai/bulkhead/configs"
)

// exporter sends one signal by OTLP/HTTP. OpenTelemetry's own exporters link gRPC, which the supervisor must not.
type exporter struct {
	url      string
	header   http.Header
	client   http.Client
	failures prometheus.Counter
	log      *zap.Logger
	warn     rate.Sometimes
}

// newExporter returns the exporter of "traces" or "metrics", or nil if that signal is off.
func newExporter(cfg Config, signal string, failures prometheus.Counter) (*exporter, error) {
	const prefix = "OTEL_EXPORTER_OTLP_"
	own := strings.ToUpper(signal) + "_"
	env := func(name string) string { return cmp.Or(os.Getenv(prefix+own+name), os.Getenv(prefix+name)) }
	base := cmp.Or(env("ENDPOINT"), cfg.Endpoint)
	if base == "" || os.Getenv("OTEL_"+own+"EXPORTER") == "none" || strings.EqualFold(os.Getenv("OTEL_SDK_DISABLED"), "true") {
		return nil, nil
	} else if !configs.IsHTTPURL(base) || env("PROTOCOL") == "grpc" { // the environment may be meant for other programs, so the node serves
		cfg.Log.Error("nothing is exported: want OTLP over HTTP, such as "+prefix+"ENDPOINT=http://collector:4318", zap.String("signal", signal))
		return nil, nil
	}
	secure := &tls.Config{}
	if file := cmp.Or(env("CERTIFICATE"), cfg.CAFile); file != "" {
		pem, err := os.ReadFile(file)
		if secure.RootCAs = x509.NewCertPool(); !secure.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("read authorities from %s: %w", file, cmp.Or(err, errors.New("no certificate in PEM")))
		}
	}
	e := &exporter{
		url: cmp.Or(os.Getenv(prefix+own+"ENDPOINT"), strings.TrimSuffix(base, "/")+"/v1/"+signal), header: http.Header{"Content-Type": {"application/x-protobuf"}},
		client:   http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: secure}},
		failures: failures, log: cfg.Log.With(zap.String("signal", signal)), warn: rate.Sometimes{Interval: time.Minute},
	}
	for name, value := range pairs(env("HEADERS")) {
		e.header.Set(name, value)
	}
	return e, nil
}

// pairs reads NAME=VALUE,... with percent-encoded values, and leaves out what is malformed.
func pairs(list string) map[string]string {
	m := map[string]string{}
	for pair := range strings.SplitSeq(list, ",") {
		name, encoded, ok := strings.Cut(pair, "=")
		if value, err := url.PathUnescape(strings.TrimSpace(encoded)); ok && err == nil {
			m[strings.TrimSpace(name)] = value
		}
	}
	return m
}

// send posts m, up to three times where OTLP allows a retry, and reports whether the collector took it.
func (e *exporter) send(ctx context.Context, m proto.Message) bool {
	body, err := proto.Marshal(m)
	for pause, again := time.Duration(0), err == nil; again && pause <= 2*time.Second; pause += time.Second {
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
		again, err = e.post(ctx, body)
	}
	if err != nil {
		e.failures.Inc()
		e.warn.Do(func() { e.log.Warn("export to the collector", zap.Error(err)) })
	}
	return err == nil
}

func (e *exporter) post(ctx context.Context, body []byte) (again bool, err error) {
	req, _ := http.NewRequestWithContext(ctx, http.MethodPost, e.url, bytes.NewReader(body)) // newExporter has checked the URL
	req.Header = e.header
	resp, err := e.client.Do(req)
	if err != nil {
		return true, err
	}
	defer resp.Body.Close()
	if _, _ = io.CopyN(io.Discard, resp.Body, 64<<10); resp.StatusCode/100 == 2 {
		return false, nil
	}
	return slices.Contains([]int{429, 502, 503, 504}, resp.StatusCode), fmt.Errorf("status %d", resp.StatusCode)
}
