package streams

import (
	"encoding/binary"
	"net"
	"sync/atomic"
	"time"

	"github.com/hashicorp/yamux"
	"go.uber.org/zap"
)

const (
	streamWindowBytes = 256 << 10
	maxWriteBytes     = 64 << 10 // largest single write, so that other streams do not wait long
	acceptBacklog     = 256

	frameHeaderBytes = 12 // bytes of yamux's frame header: version, type, flags, stream, length
)

// sessionConn is the connection underneath a yamux session. It records when data last arrived. It
// also coalesces each frame's header with its body: yamux writes them separately, which would cost
// an extra TLS record and system call.
type sessionConn struct {
	net.Conn
	start         time.Time
	lastReadNanos atomic.Int64 // when data last arrived, in nanoseconds since start
	pendingHeader []byte       // held back until its body follows; used only by yamux's sending goroutine
}

func newSessionConn(conn net.Conn) *sessionConn {
	return &sessionConn{Conn: conn, start: time.Now(), pendingHeader: make([]byte, 0, frameHeaderBytes+maxWriteBytes)}
}

// idleTime returns the time since data last arrived from the peer.
func (w *sessionConn) idleTime() time.Duration {
	return time.Since(w.start) - time.Duration(w.lastReadNanos.Load())
}

func (w *sessionConn) Read(b []byte) (int, error) {
	n, err := w.Conn.Read(b)
	if n > 0 {
		w.lastReadNanos.Store(int64(time.Since(w.start)))
	}
	return n, err
}

func (w *sessionConn) Write(b []byte) (int, error) {
	if len(w.pendingHeader) == 0 && isNonEmptyDataFrameHeader(b) {
		w.pendingHeader = append(w.pendingHeader, b...)
		return len(b), nil
	}
	if len(w.pendingHeader) == 0 {
		return w.Conn.Write(b)
	}
	held := len(w.pendingHeader)
	w.pendingHeader = append(w.pendingHeader, b...)
	n, err := w.Conn.Write(w.pendingHeader)
	w.pendingHeader = w.pendingHeader[:0]
	return max(n-held, 0), err
}

// isNonEmptyDataFrameHeader reports whether b is the header of a data frame (type 0) that is not
// empty.
func isNonEmptyDataFrameHeader(b []byte) bool {
	return len(b) == frameHeaderBytes && b[1] == 0 && binary.BigEndian.Uint32(b[8:]) > 0
}

func muxConfig(log *zap.Logger) *yamux.Config {
	c := yamux.DefaultConfig()
	c.AcceptBacklog = acceptBacklog
	c.EnableKeepAlive = false // session.monitorLiveness replaces it
	c.MaxStreamWindowSize = streamWindowBytes
	c.StreamOpenTimeout = 0                 // session.monitorLiveness already detects a peer that does not respond
	c.StreamCloseTimeout = 15 * time.Minute // time for a slow client to read the rest of the data
	c.LogOutput, c.Logger = nil, muxLog{log.Sugar()}
	return c
}

// muxLog logs yamux's messages at debug level. yamux warns when streams are closed
// early, which is normal here; real problems are returned as errors.
type muxLog struct{ log *zap.SugaredLogger }

func (l muxLog) Print(v ...any)            { l.log.Debug(v...) }
func (l muxLog) Printf(f string, v ...any) { l.log.Debugf(f, v...) }
func (l muxLog) Println(v ...any)          { l.log.Debugln(v...) }
