package host

import (
	"strconv"
	"sync"
	"time"

	"go.uber.org/zap"
)

const (
	maxLine       = 1024 // longer lines are truncated to this many bytes
	linesPerBurst = 20   // further lines within logInterval are dropped
	logBurst      = time.Second
)

// logSink copies a plugin's output to the log. It escapes and truncates each line and limits the
// number of lines per second. It is safe for concurrent use.
type logSink struct {
	log  *zap.Logger
	name string

	mu      sync.Mutex
	since   time.Time
	lines   int
	dropped int
	closed  bool
}

func newLogSink(log *zap.Logger, name string) *logSink { return &logSink{log: log, name: name} }

// newWriter returns a writer for the plugin's output stream with the given name.
func (s *logSink) stream(name string) *logStream { return &logStream{sink: s, name: name} }

// logLine logs one line of the named stream, unless the rate limit is exceeded.
func (s *logSink) line(stream string, line []byte, cut bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	if now := time.Now(); now.Sub(s.since) >= logBurst {
		s.reportDropped()
		s.since, s.lines = now, 0
	}
	if s.lines >= linesPerBurst {
		s.dropped++
		return
	}
	s.lines++
	s.log.Info("plugin output", zap.String("plugin", s.name), zap.String("stream", stream),
		zap.String("line", escape(string(line))), zap.Bool("cut", cut))
}

func (s *logSink) reportDropped() {
	if s.dropped > 0 {
		s.log.Warn("plugin output dropped", zap.String("plugin", s.name), zap.Int("lines", s.dropped))
		s.dropped = 0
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
type logStream struct {
	sink *logSink
	name string
	buf  []byte
	cut  bool
}

func (w *logStream) Write(p []byte) (int, error) {
	for _, c := range p {
		switch {
		case c == '\n':
			if len(w.buf) > 0 {
				w.sink.line(w.name, w.buf, w.cut)
			}
			w.buf, w.cut = w.buf[:0], false
		case len(w.buf) < maxLine:
			w.buf = append(w.buf, c)
		default:
			w.cut = true
		}
	}
	return len(p), nil
}

// escapeForLog converts untrusted text to a single line of printable ASCII of limited length.
func escape(s string) string {
	if len(s) > maxLine {
		s = s[:maxLine]
	}
	q := strconv.QuoteToASCII(s)
	return q[1 : len(q)-1]
}
