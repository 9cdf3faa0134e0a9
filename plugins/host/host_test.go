package host_test

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/host"
	"github.com/bulkhead-ai/bulkhead/plugins/plugintest"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// TestMain makes the test binary act as a plugin if it is given a role as its argument.
func TestMain(m *testing.M) {
	if len(os.Args) == 2 && strings.HasPrefix(os.Args[1], "play=") {
		runFakePlugin(strings.TrimPrefix(os.Args[1], "play="))
		return
	}
	goleak.VerifyTestMain(m)
}

func pluginConfig(t *testing.T, role string) host.Config {
	cfg := plugintest.Config(t, os.Args[0], "play="+role)
	cfg.Name, cfg.Log = "hostile", nil
	return cfg
}

func TestStartFailsIfHandshakeIsInvalid(t *testing.T) {
	for role, want := range map[string]string{
		"exit":        "plugin",
		"noise":       "Unrecognized remote plugin message",
		"longline":    "Failed to read any lines",
		"silent":      "",
		"tcp":         "unix socket inside",
		"tcppath":     "unix socket inside",
		"elsewhere":   "unix socket inside",
		"climb":       "unix socket inside",
		"nocert":      "handshake",
		"wrongcert":   "certificate",
		"netrpc":      "unsupported plugin protocol",
		"version":     "incompatible API version",
		"badname":     "name or version",
		"badendpoint": "endpoint that does not exist",
		"badauth":     "header is invalid",
	} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			cfg := pluginConfig(t, role)
			if role == "silent" { // this plugin never completes the handshake, so the start must time out
				cfg.StartTimeout = time.Second
			}
			begun := time.Now()
			a, err := host.Start(context.Background(), cfg)
			if err == nil {
				t.Fatal("started", a.Close())
			}
			e := bulkhead.AsError(err)
			if e.Kind != bulkhead.Upstream || e.Code != "plugin_error" {
				t.Errorf("%v is not a plugin_error", err)
			}
			if !strings.Contains(err.Error(), want) {
				t.Errorf("%v does not say %q", err, want)
			}
			if d := time.Since(begun); d > time.Minute {
				t.Errorf("refused after %v", d)
			}
			if left, _ := os.ReadDir(cfg.TempDir); len(left) != 0 {
				t.Errorf("left behind: %v", left)
			}
		})
	}
}

func TestPluginDoesNotInheritEnvironment(t *testing.T) {
	t.Setenv("MY_SECRET", "x")
	cfg := pluginConfig(t, "liar")
	launch := cfg.Launch
	cfg.Launch = func(ctx context.Context, env []string) (*host.Launched, error) {
		for _, v := range env {
			if !strings.HasPrefix(v, "PLUGIN_") && !strings.HasPrefix(v, "BULKHEAD_PROVIDER=") {
				t.Errorf("environment holds %q", v)
			}
		}
		return launch(ctx, env)
	}
	plugintest.Start(t, cfg)
}

func TestInvalidPluginRepliesAreRejectedOrSanitized(t *testing.T) {
	a := plugintest.Start(t, pluginConfig(t, "liar"))
	call := func(fault string) *provider.Call {
		return &provider.Call{Endpoint: bulkhead.ChatCompletions, Model: fault, Body: []byte(`{}`)}
	}
	for _, fault := range []string{
		"path", "path-host", "path-query", "path-up", "header-host", "header-auth", "header-cred", "header-crlf", "header-many", "bound", "panic",
	} {
		if r, err := a.Request(t.Context(), call(fault)); bulkhead.AsError(err).Code != "plugin_error" || strings.Contains(err.Error(), "as asked") { // the plugin's text must not reach the log
			t.Errorf("%s: %+v, %v", fault, r, err)
		}
	}
	_, err := a.Request(t.Context(), call("error-kind"))
	if e := bulkhead.AsError(err); e.Kind != bulkhead.Upstream || e.Message != bulkhead.CodePluginError.Message() || e.Code != "plugin_error" {
		t.Errorf("error: %+v", e)
	}
	if _, err := a.Response(t.Context(), call("no-failure"), &provider.UpstreamResponse{Status: 500, Body: nil}); bulkhead.AsError(err).Code != "plugin_error" {
		t.Errorf("an error as response: %v", err)
	}
	for _, fault := range []string{"usage-negative", "usage-huge"} {
		if ans, err := a.Response(t.Context(), call(fault), &provider.UpstreamResponse{Status: 200, Body: nil}); err != nil || ans.Usage == nil || !ans.Usage.Valid() || !ans.UsageInvalid {
			t.Errorf("%s: %+v, %v", fault, ans, err)
		}
	}
	ans, err := a.Response(t.Context(), call("failure"), &provider.UpstreamResponse{Status: 500, Body: nil})
	if err != nil || ans.Err.Kind != bulkhead.Upstream || ans.Err.RetryAfter != 3600*1000 || strings.Contains(ans.Err.Message, "\n") {
		t.Errorf("failure: %+v, %v", ans, err)
	}
}

func TestInvalidStreamOutputFromPluginIsRejectedOrSanitized(t *testing.T) {
	a := plugintest.Start(t, pluginConfig(t, "liar"))
	for _, fault := range []string{"stream-flood", "stream-partial", "stream-output", "stream-error"} {
		s, err := a.Stream(t.Context(), &provider.Call{Model: fault})
		if err != nil {
			t.Fatal(err)
		}
		if d, err := s.Translate([]byte("data: 1\n\n")); bulkhead.AsError(err).Code != "plugin_error" || strings.Contains(err.Error(), "no streams today") {
			t.Errorf("%s: %+v, %v", fault, d, err)
		}
		s.Close()
	}
	s, err := a.Stream(t.Context(), &provider.Call{Model: "stream-shrink"})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for range 3 {
		if d, err := s.Translate([]byte("data: 1\n\n")); err != nil || d.Output != 7 || d.Usage == nil || !d.Usage.Valid() || !d.UsageInvalid {
			t.Errorf("%+v, %v", d, err)
		}
	}
}

func TestPluginCrashFailsOnlyCallsInFlight(t *testing.T) {
	a := plugintest.Start(t, pluginConfig(t, "liar"))
	s, err := a.Stream(t.Context(), &provider.Call{Model: "stream-crash"})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Translate([]byte("data: 1\n\n")); bulkhead.AsError(err).Code != "plugin_error" {
		t.Errorf("crash in a stream: %v", err)
	}
	s.Close()
	if _, err := a.Request(t.Context(), &provider.Call{Model: "ok"}); err != nil {
		t.Errorf("the next call: %v", err)
	}
}

func TestHungPluginIsRestarted(t *testing.T) {
	cfg := pluginConfig(t, "liar")
	cfg.CallTimeout = 2 * time.Second // long enough for the call after the restart
	a := plugintest.Start(t, cfg)
	if _, err := a.Request(t.Context(), &provider.Call{Model: "hang"}); bulkhead.AsError(err).Code != "plugin_error" {
		t.Errorf("hang: %v", err)
	}
	if _, err := a.Request(t.Context(), &provider.Call{Model: "ok"}); err != nil {
		t.Errorf("the next call: %v", err)
	}
}

func TestCanceledCallIsNotAPluginError(t *testing.T) {
	a := plugintest.Start(t, pluginConfig(t, "liar"))
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := a.Request(ctx, &provider.Call{Model: "hang"}); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("cancelled: %v", err)
	}
	if _, err := a.Request(t.Context(), &provider.Call{Model: "ok"}); err != nil {
		t.Errorf("the next call: %v", err)
	}
}

func TestRepeatedlyCrashingPluginIsNotRestartedBeyondRestartLimit(t *testing.T) {
	launches := 0
	cfg := pluginConfig(t, "liar")
	launch := cfg.Launch
	cfg.Launch = func(ctx context.Context, env []string) (*host.Launched, error) {
		launches++
		return launch(ctx, env)
	}
	a := plugintest.Start(t, cfg)
	var last error
	for range 12 {
		_, last = a.Request(t.Context(), &provider.Call{Model: "crash"})
	}
	if e := bulkhead.AsError(last); e.Code != "adapter_failed" || e.Kind != bulkhead.Upstream {
		t.Errorf("after a crash loop: %v", last)
	}
	if launches != 5 {
		t.Errorf("%d launches, want 5", launches)
	}
}

func TestCallsFailAfterPluginAdapterIsClosed(t *testing.T) {
	cfg := pluginConfig(t, "liar")
	a, err := host.Start(context.Background(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := a.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := a.Request(t.Context(), &provider.Call{}); !errors.Is(err, host.ErrClosed) {
		t.Errorf("after close: %v", err)
	}
	if left, _ := os.ReadDir(cfg.TempDir); len(left) != 0 {
		t.Errorf("left behind: %v", left)
	}
}

func TestPluginStartFailsIfItsSocketCannotBeConnected(t *testing.T) {
	cfg := pluginConfig(t, "liar")
	cfg.StartTimeout = time.Second
	cfg.Connect = func(context.Context, string) (net.Conn, error) { return nil, os.ErrPermission }
	if a, err := host.Start(context.Background(), cfg); err == nil {
		t.Fatal("started", a.Close())
	}
}

func TestPluginOutputIsSanitizedAndLimitedInLog(t *testing.T) {
	core, logs := observer.New(zap.InfoLevel)
	cfg := pluginConfig(t, "liar")
	cfg.Log = zap.New(core)
	cfg.CallTimeout = time.Minute // the plugin writes 50 MB through a pipe, which is slow on a busy machine
	began := time.Now()
	a, err := host.Start(context.Background(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := a.Request(t.Context(), &provider.Call{Model: "flood-log"}); err != nil {
		t.Error(err)
	}
	testbed.Eventually(t, "plugin output in the log", func() bool { return logs.FilterMessage("plugin output").Len() > 0 })
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
	lines := logs.FilterMessage("plugin output").All()
	if took := time.Since(began); len(lines) > 20*(int(took/time.Second)+1) {
		t.Errorf("%d of 10000 lines were logged in %v, want 20 a second", len(lines), took)
	}
	for _, l := range lines {
		if text := l.ContextMap()["line"].(string); strings.ContainsAny(text, "\x1b\r\n") || len(text) > 4*1024+16 {
			t.Errorf("line of %d bytes, or not escaped: %.80q", len(text), text)
		}
	}
}

func TestPluginExitsWhenParentProcessClosesItsPipes(t *testing.T) {
	cfg := pluginConfig(t, "liar")
	launch := cfg.Launch
	var l *host.Launched
	cfg.Launch = func(ctx context.Context, env []string) (_ *host.Launched, err error) {
		l, err = launch(ctx, env)
		if err == nil {
			// Simulate a killed worker: the plugin gets no signal, but its
			// pipes are closed.
			kept := *l
			kept.Kill = func() {}
			return &kept, nil
		}
		return l, err
	}
	a, err := host.Start(context.Background(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
	testbed.Eventually(t, "the plugin to exit", func() bool { return hasExited(l.ID) })
	l.Kill() // reaps the exited process
}

func hasExited(pid string) bool {
	b, err := os.ReadFile("/proc/" + pid + "/stat")
	return err != nil || strings.Contains(string(b), ") Z ")
}
