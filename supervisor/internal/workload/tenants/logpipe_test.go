package tenants

import (
	"fmt"
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"
)

func TestForwardedWorkerLogLinesAreTruncatedAndSanitized(t *testing.T) {
	core, logs := observer.New(zapcore.DebugLevel)
	long := strings.Repeat("x", 3*maxLogLineBytes)
	input := "plain\n" + long + "\n" + `{"level":"fatal","msg":"x"}` + "\n" + "\xff\xfe\n" + `{"level":` + "\n\nlast"
	relayLog(strings.NewReader(input), zap.New(core))
	var got []string
	for _, e := range logs.All() {
		if e.Level > zapcore.ErrorLevel {
			t.Errorf("a worker's line has level %s, which ends a process", e.Level)
		}
		text, _ := e.ContextMap()["text"].(string)
		if len(text) > maxLogLineBytes {
			t.Errorf("a line of %d bytes", len(text))
		}
		got = append(got, text[:min(len(text), 10)])
	}
	want := []string{"plain", "xxxxxxxxxx", "", "\ufffd", `{"level":`, "", "last"}
	if fmt.Sprintf("%q", got) != fmt.Sprintf("%q", want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestWorkerLogLinesAboveTheRateLimitAreDropped(t *testing.T) {
	core, logs := observer.New(zapcore.DebugLevel)
	relayLog(strings.NewReader(strings.Repeat("x\n", 100*logBurstLines)), zap.New(core))
	if n := logs.Len(); n < logBurstLines || n > 10*logBurstLines {
		t.Errorf("%d lines passed", n)
	}
}

func FuzzRelayLog(f *testing.F) {
	f.Add([]byte(`{"level":"error"}` + "\n"))
	f.Fuzz(func(t *testing.T, raw []byte) {
		core := zapcore.NewCore(zapcore.NewJSONEncoder(zap.NewProductionEncoderConfig()), zapcore.AddSync(singleLineChecker{t}), zapcore.DebugLevel)
		relayLog(strings.NewReader(string(raw)), zap.New(core).With(zap.String("tenant", "acme")))
	})
}

// singleLineChecker is a log sink that fails the test unless each record is exactly one line.
type singleLineChecker struct{ t *testing.T }

func (d singleLineChecker) Write(b []byte) (int, error) {
	if strings.Count(string(b), "\n") != 1 || b[len(b)-1] != '\n' {
		d.t.Errorf("not one line: %q", b)
	}
	return len(b), nil
}
