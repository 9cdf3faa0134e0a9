package cluster

import (
	"fmt"
	"io"
	"log"
	"slices"

	"github.com/hashicorp/go-hclog"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// raftLogger adapts a zap logger to the hclog.Logger interface that raft uses. The zap logger determines
// the level, and SetLevel does nothing.
type raftLogger struct {
	log         *zap.Logger
	name        string
	impliedArgs []any // arguments added by With
}

var _ hclog.Logger = (*raftLogger)(nil)

func newRaftLog(l *zap.Logger) *raftLogger {
	return &raftLogger{log: l.WithOptions(zap.WithCaller(false))}
}

// isRoutineStartupWarning reports whether msg is a warning that Raft logs during a normal start. Such
// messages are logged at debug level, because leader changes are reported elsewhere.
func (l *raftLogger) isRoutineStartupWarning(msg string) bool {
	return msg == "heartbeat timeout reached, starting election" || msg == "skipping application of old log"
}

func (l *raftLogger) Log(level hclog.Level, msg string, args ...any) {
	if level == hclog.Warn && l.isRoutineStartupWarning(msg) {
		level = hclog.Debug
	}
	if ce := l.log.Check(zapLevel(level), msg); ce != nil {
		ce.Write(zapFields(args)...)
	}
}

func (l *raftLogger) Trace(msg string, args ...any) { l.Log(hclog.Trace, msg, args...) }
func (l *raftLogger) Debug(msg string, args ...any) { l.Log(hclog.Debug, msg, args...) }
func (l *raftLogger) Info(msg string, args ...any)  { l.Log(hclog.Info, msg, args...) }
func (l *raftLogger) Warn(msg string, args ...any)  { l.Log(hclog.Warn, msg, args...) }
func (l *raftLogger) Error(msg string, args ...any) { l.Log(hclog.Error, msg, args...) }

func (l *raftLogger) IsTrace() bool { return false }
func (l *raftLogger) IsDebug() bool { return l.log.Core().Enabled(zapcore.DebugLevel) }
func (l *raftLogger) IsInfo() bool  { return l.log.Core().Enabled(zapcore.InfoLevel) }
func (l *raftLogger) IsWarn() bool  { return l.log.Core().Enabled(zapcore.WarnLevel) }
func (l *raftLogger) IsError() bool { return l.log.Core().Enabled(zapcore.ErrorLevel) }

func (l *raftLogger) ImpliedArgs() []any { return l.impliedArgs }

func (l *raftLogger) With(args ...any) hclog.Logger {
	return &raftLogger{l.log.With(zapFields(args)...), l.name, slices.Concat(l.impliedArgs, args)}
}

func (l *raftLogger) Name() string { return l.name }

func (l *raftLogger) Named(name string) hclog.Logger {
	if l.name != "" {
		name = l.name + "." + name
	}
	return l.ResetNamed(name)
}

func (l *raftLogger) ResetNamed(name string) hclog.Logger {
	return &raftLogger{l.log, name, l.impliedArgs}
}

func (l *raftLogger) SetLevel(hclog.Level) {}

func (l *raftLogger) GetLevel() hclog.Level {
	if l.IsDebug() {
		return hclog.Debug
	}
	return hclog.Info
}

func (l *raftLogger) StandardLogger(*hclog.StandardLoggerOptions) *log.Logger {
	return zap.NewStdLog(l.log)
}

func (l *raftLogger) StandardWriter(*hclog.StandardLoggerOptions) io.Writer {
	return zap.NewStdLog(l.log).Writer()
}

// zapLevel converts an hclog level to the corresponding zap level.
func zapLevel(level hclog.Level) zapcore.Level {
	switch level {
	case hclog.Error:
		return zapcore.ErrorLevel
	case hclog.Warn:
		return zapcore.WarnLevel
	case hclog.Info:
		return zapcore.InfoLevel
	}
	return zapcore.DebugLevel
}

// zapFields converts raft's alternating keys and values to zap fields. Most values are formatted as
// strings, because raft passes entire structs.
func zapFields(args []any) []zap.Field {
	out := make([]zap.Field, 0, (len(args)+1)/2)
	for i := 0; i < len(args); i += 2 {
		if i+1 == len(args) {
			return append(out, zap.String("extra", fmt.Sprint(args[i])))
		}
		out = append(out, zapField(fmt.Sprint(args[i]), args[i+1]))
	}
	return out
}

func zapField(key string, val any) zap.Field {
	switch v := val.(type) {
	case hclog.Format:
		if len(v) > 0 {
			return zap.String(key, fmt.Sprintf(fmt.Sprint(v[0]), v[1:]...))
		}
	case error:
		return zap.NamedError(key, v)
	case uint64:
		return zap.Uint64(key, v)
	case int:
		return zap.Int(key, v)
	}
	return zap.String(key, fmt.Sprint(val))
}
