package daemon

import (
	"io"
	stdlog "log"
	"os"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// newLogger returns a logger that writes JSON lines to standard error. The supervisor reads them from a pipe,
// adds the tenant and logs them again.
//
// Logs must not contain data from clients or providers other than IDs and codes. newLogger therefore also
// discards the output of the standard logger, where net/http quotes unsolicited responses.
func newLogger(level string) *zap.Logger {
	stdlog.SetOutput(io.Discard)
	l, err := zapcore.ParseLevel(level)
	if err != nil {
		l = zapcore.InfoLevel
	}
	enc := zap.NewProductionEncoderConfig()
	enc.EncodeTime = zapcore.ISO8601TimeEncoder
	return zap.New(zapcore.NewCore(zapcore.NewJSONEncoder(enc), zapcore.Lock(os.Stderr), l))
}
