package gateway

import "sync"

// Buffer sizes in bytes. A request and its response use small buffers as long as they
// fit, so that ten thousand flowing streams hold 80 MiB instead of 800 MiB.
const (
	smallBufferBytes = 8 << 10
	copyBufferBytes  = 32 << 10
	largeBufferBytes = 80 << 10 // fits the request headers plus maxBufferedBody bytes
)

// bufferPool pools byte buffers of the three standard sizes. It is safe for concurrent use.
type bufferPool struct{ small, copy, large sync.Pool }

// get returns a buffer of size bytes. Only smallBufferBytes, copyBufferBytes and largeBufferBytes are pooled.
func (p *bufferPool) get(size int) []byte {
	switch size {
	case smallBufferBytes:
		if b, ok := p.small.Get().(*[smallBufferBytes]byte); ok {
			return b[:]
		}
	case copyBufferBytes:
		if b, ok := p.copy.Get().(*[copyBufferBytes]byte); ok {
			return b[:]
		}
	case largeBufferBytes:
		if b, ok := p.large.Get().(*[largeBufferBytes]byte); ok {
			return b[:]
		}
	}
	return make([]byte, size)
}

// put returns a buffer to the pool. b must begin where the buffer from get began, but
// may have any length. Buffers of other sizes are left to the garbage collector.
func (p *bufferPool) put(b []byte) {
	switch cap(b) {
	case smallBufferBytes:
		p.small.Put((*[smallBufferBytes]byte)(b[:smallBufferBytes]))
	case copyBufferBytes:
		p.copy.Put((*[copyBufferBytes]byte)(b[:copyBufferBytes]))
	case largeBufferBytes:
		p.large.Put((*[largeBufferBytes]byte)(b[:largeBufferBytes]))
	}
}
