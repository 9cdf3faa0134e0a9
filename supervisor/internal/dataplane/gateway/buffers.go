package gateway

import "sync"

// Buffer sizes in bytes. A request and its response use small buffers as long as they
// fit, so that ten thousand flowing streams hold 80 MiB instead of 800 MiB.
const (
	smallBuffer = 8 << 10
	copyBuffer  = 32 << 10
	largeBuffer = 80 << 10 // fits the request headers plus maxBufferedBody bytes
)

// bufferPool pools byte buffers of the three standard sizes. It is safe for concurrent use.
type bufferPool struct{ small, copy, large sync.Pool }

// get returns a buffer of size bytes. Only the sizes above are pooled.
func (p *bufferPool) get(size int) []byte {
	switch size {
	case smallBuffer:
		if b, ok := p.small.Get().(*[smallBuffer]byte); ok {
			return b[:]
		}
	case copyBuffer:
		if b, ok := p.copy.Get().(*[copyBuffer]byte); ok {
			return b[:]
		}
	case largeBuffer:
		if b, ok := p.large.Get().(*[largeBuffer]byte); ok {
			return b[:]
		}
	}
	return make([]byte, size)
}

// put returns a buffer to the pool. b must begin where the buffer from get began, but
// may have any length. Buffers of other sizes are left to the garbage collector.
func (p *bufferPool) put(b []byte) {
	switch cap(b) {
	case smallBuffer:
		p.small.Put((*[smallBuffer]byte)(b[:smallBuffer]))
	case copyBuffer:
		p.copy.Put((*[copyBuffer]byte)(b[:copyBuffer]))
	case largeBuffer:
		p.large.Put((*[largeBuffer]byte)(b[:largeBuffer]))
	}
}
