package tenants

import (
	"bufio"
	"encoding/json"
	"errors"
	"io"
	"strings"
	"unicode/utf8"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"golang.org/x/time/rate"
)

// Limits for the log of one worker.
const (
	maxLogLineBytes   = 8 << 10 // maximum length of a log line in bytes; longer lines are truncated
	logLinesPerSecond = 100     // lines per second in the long run
	logBurstLines     = 1000    // lines that may be written at once
)

// relayLog copies the lines of a worker's log from pipe to log, until pipe ends. Each line becomes a
// single field, so that a worker cannot forge other fields, such as the tenant's name. Lines that exceed
// the rate limit are dropped and counted.
func relayLog(pipe io.Reader, log *zap.Logger) {
	reader := bufio.NewReaderSize(pipe, maxLogLineBytes)
	limiter := rate.NewLimiter(logLinesPerSecond, logBurstLines)
	dropped := 0
	for {
		line, err := reader.ReadSlice('\n')
		switch {
		case len(line) == 0:
		case limiter.Allow():
			relayLine(log, line, dropped)
			dropped = 0
		default:
			dropped++
		}

		for errors.Is(err, bufio.ErrBufferFull) { // skip the rest of a long line
			_, err = reader.ReadSlice('\n')
		}
		if err != nil {
			return
		}
	}
}

// relayLine logs one line of a worker: as JSON at its own level if it is a JSON object, and otherwise as
// text. dropped is the number of lines that were dropped before it.
func relayLine(log *zap.Logger, line []byte, dropped int) {
	text := strings.TrimRight(string(line), "\r\n")
	level := zapcore.InfoLevel
	fields := []zap.Field{zap.String("text", strings.ToValidUTF8(text, string(utf8.RuneError)))}

	var record struct {
		Level string `json:"level"`
	}
	if strings.HasPrefix(text, "{") && utf8.ValidString(text) && json.Unmarshal([]byte(text), &record) == nil {
		level = parseWorkerLevel(record.Level)
		fields[0] = zap.Any("line", json.RawMessage(text))
	}
	if dropped > 0 {
		fields = append(fields, zap.Int("dropped_before", dropped))
	}
	log.Log(level, "worker log", fields...)
}

// parseWorkerLevel returns the log level with the given name, but at most error, because higher levels
// would end the supervisor.
func parseWorkerLevel(name string) zapcore.Level {
	switch name {
	case "debug":
		return zapcore.DebugLevel
	case "warn":
		return zapcore.WarnLevel
	case "error", "dpanic", "panic", "fatal":
		return zapcore.ErrorLevel
	}
	return zapcore.InfoLevel
}
