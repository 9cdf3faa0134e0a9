package host

import (
	"strconv"
	"sync"
	"time"

	"go.uber.org/zap"
)

const (
	maxLineLength          = 1024 // longer lines are truncated to this many bytes
	maxLogLinesPerInterval = 20   // further lines within logRateLimitInterval are dropped
	logRateLimitInterval   = time.Second
)

// logSink copies a plugin's output to the log. It escapes and truncates each line and limits the
// number of lines per second. It is safe for concurrent use.
type logSink struct {
	log  *zap.Logger
	name string

	mu                sync.Mutex
	rateWindowStart   time.Time
	linesInRateWindow int
	droppedLines      int
	closed            bool
}

func newLogSink(log *zap.Logger, name string) *logSink { return &logSink{log: log, name: name} }

// newWriter returns a writer for the plugin's output stream with the given name.
func (s *logSink) newWriter(name string) *lineWriter { return &lineWriter{sink: s, name: name} }

// logLine logs one line of the named stream, unless the rate limit is exceeded.
func (s *logSink) logLine(stream string, line []byte, cut bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	if now := time.Now(); now.Sub(s.rateWindowStart) >= logRateLimitInterval {
		s.reportDropped()
		s.rateWindowStart, s.linesInRateWindow = now, 0
	}
	if s.linesInRateWindow >= maxLogLinesPerInterval {
		s.droppedLines++
		return
	}
	s.linesInRateWindow++
	s.log.Info("plugin output", zap.String("plugin", s.name), zap.String("stream", stream),
		zap.String("line", escapeForLog(string(line))), zap.Bool("cut", cut))
}

func (s *logSink) reportDropped() {
	if s.droppedLines > 0 {
		s.log.Warn("plugin output dropped", zap.String("plugin", s.name), zap.Int("lines", s.droppedLines))
		s.droppedLines = 0
	}
}

func (s *logSink) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reportDropped()
	s.closed = true
}

// lineWriter splits a plugin's output into lines for a logSink. go-plugin writes to each stream from
// a single goroutine.
type lineWriter struct {
	sink      *logSink
	name      string
	buf       []byte
	truncated bool
}

func (w *lineWriter) Write(p []byte) (int, error) {
	for _, c := range p {
		switch {
		case c == '\n':
			if len(w.buf) > 0 {
				w.sink.logLine(w.name, w.buf, w.truncated)
			}
			w.buf, w.truncated = w.buf[:0], false
		case len(w.buf) < maxLineLength:
			w.buf = append(w.buf, c)
		default:
			w.truncated = true
		}
	}
	return len(p), nil
}

// escapeForLog converts untrusted text to a single line of printable ASCII of limited length.
func escapeForLog(s string) string {
	if len(s) > maxLineLength {
		s = s[:maxLineLength]
	}
	q := strconv.QuoteToASCII(s)
	return q[1 : len(q)-1]
}
