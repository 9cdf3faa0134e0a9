package relay

import (
	"errors"
	"fmt"
	"io"
	"sync"
)

// Sizes of the copy buffers, in bytes. Each direction of a stream uses a buffer of idleStreamBufferBytes, and one of
// busyStreamBufferBytes only while reads fill the buffer. Ten thousand idle streams therefore need 80 MiB instead of
// 640 MiB.
const (
	idleStreamBufferBytes = 4 << 10
	busyStreamBufferBytes = 32 << 10
)

// bufferPool is a pool of byte buffers. It may be used concurrently.
type bufferPool struct{ idle, busy sync.Pool }

func (b *bufferPool) getIdleStreamBuffer() *[idleStreamBufferBytes]byte {
	if p, ok := b.idle.Get().(*[idleStreamBufferBytes]byte); ok {
		return p
	}
	return new([idleStreamBufferBytes]byte)
}

func (b *bufferPool) getBusyStreamBuffer() *[busyStreamBufferBytes]byte {
	if p, ok := b.busy.Get().(*[busyStreamBufferBytes]byte); ok {
		return p
	}
	return new([busyStreamBufferBytes]byte)
}

// splice copies from src to dst until src ends or an error occurs. writeFailed reports whether the
// error came from dst. The end of src is not an error.
func splice(pool *bufferPool, dst io.Writer, src io.Reader) (writeFailed bool, err error) {
	idle := pool.getIdleStreamBuffer()
	defer pool.idle.Put(idle)
	var busy *[busyStreamBufferBytes]byte
	defer func() {
		if busy != nil {
			pool.busy.Put(busy)
		}
	}()
	for {
		buf := idle[:]
		if busy != nil {
			buf = busy[:]
		}
		n, err := src.Read(buf)
		if n > 0 {
			if _, werr := dst.Write(buf[:n]); werr != nil {
				return true, fmt.Errorf("write: %w", werr)
			}
		}
		if errors.Is(err, io.EOF) {
			return false, nil
		}
		if err != nil {
			return false, fmt.Errorf("read: %w", err)
		}
		switch full := n == len(buf); {
		case full && busy == nil:
			busy = pool.getBusyStreamBuffer()
		case !full && busy != nil:
			pool.busy.Put(busy)
			busy = nil
		}
	}
}
