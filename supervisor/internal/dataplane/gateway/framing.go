package gateway

import "github.com/bulkhead-ai/bulkhead"

// messagePhase is the part of an HTTP message to which the next byte of a connection belongs.
type messagePhase uint8

const (
	inHeaders          messagePhase = iota // in the headers, or between messages
	inFixedBody                            // in a body with a Content-Length
	inChunkSize                            // in the hex digits of a chunk size
	inChunkSizeLF                          // before the LF that ends a chunk size line
	inChunkData                            // in the data of a chunk
	inChunkDataCR                          // before the CR that follows chunk data
	inChunkDataLF                          // before the LF that follows chunk data
	inChunkedBodyEndCR                     // before the CR that ends a chunked body
	inChunkedBodyEndLF                     // before the LF that ends a chunked body
)

// maxChunkDigits is the maximum number of digits of a chunk size, so that the size fits
// an int64.
const maxChunkDigits = 15

// framingParser tracks the boundaries of the HTTP messages on one connection, so that the start of the
// next message is always known.
type framingParser struct {
	phase           messagePhase
	headers         headerScanner
	remainingBytes  int64 // remaining bytes of the body with a Content-Length, or of the chunk
	chunkSizeDigits int   // digits read of the chunk size
}

// advance validates b and returns how many of its bytes may be passed on. Headers are passed on
// only when they are complete, and bytes after the end of the message are never included. With
// an error, the count covers the bytes before the invalid byte.
func (f *framingParser) advance(b []byte) (int, *bulkhead.Error) {
	n := 0
	if f.phase == inHeaders {
		end, err := f.headers.scan(b)
		if err != nil || end < 0 {
			return 0, err
		}
		n = end
		f.beginBody()
	}
	for n < len(b) && f.phase != inHeaders {
		if f.phase == inFixedBody || f.phase == inChunkData {
			n += f.skip(len(b) - n)
			continue
		}
		if err := f.scanChunkByte(b[n]); err != nil {
			return n, err
		}
		n++
	}
	return n, nil
}

// beginBody sets the phase for the body that follows the headers that were just scanned.
func (f *framingParser) beginBody() {
	h := f.headers
	f.headers = headerScanner{}
	switch {
	case h.chunked:
		f.phase = inChunkSize
		f.remainingBytes, f.chunkSizeDigits = 0, 0
	case h.contentLength > 0:
		f.phase, f.remainingBytes = inFixedBody, h.contentLength
	}
}

// skip consumes up to available bytes of body or chunk data and returns how many it consumed.
func (f *framingParser) skip(available int) int {
	n := int(min(int64(available), f.remainingBytes))
	f.remainingBytes -= int64(n)
	if f.remainingBytes == 0 {
		if f.phase == inFixedBody {
			f.phase = inHeaders
		} else {
			f.phase = inChunkDataCR
		}
	}
	return n
}

// scanChunkByte checks one byte of the framing of a chunked body. It rejects chunk
// extensions and trailers: clients do not send them, and HTTP parsers disagree on them.
func (f *framingParser) scanChunkByte(c byte) *bulkhead.Error {
	switch f.phase {
	case inChunkSize:
		if inClass(c, charClassHex) && f.chunkSizeDigits < maxChunkDigits {
			f.chunkSizeDigits++
			f.remainingBytes = f.remainingBytes<<4 | int64(hexValue(c))
			return nil
		}
		if c != '\r' || f.chunkSizeDigits == 0 {
			return errAmbiguousRequest
		}
		f.phase = inChunkSizeLF
	case inChunkSizeLF:
		if c != '\n' {
			return errAmbiguousRequest
		}
		f.phase = inChunkData
		if f.remainingBytes == 0 {
			f.phase = inChunkedBodyEndCR
		}
	case inChunkDataCR:
		if c != '\r' {
			return errAmbiguousRequest
		}
		f.phase = inChunkDataLF
	case inChunkDataLF:
		if c != '\n' {
			return errAmbiguousRequest
		}
		f.phase, f.chunkSizeDigits = inChunkSize, 0
	case inChunkedBodyEndCR:
		if c != '\r' {
			return errAmbiguousRequest
		}
		f.phase = inChunkedBodyEndLF
	case inChunkedBodyEndLF:
		if c != '\n' {
			return errAmbiguousRequest
		}
		f.phase = inHeaders
	default:
		panic("internal error: chunk framing outside of a chunked body")
	}
	return nil
}

func hexValue(c byte) byte {
	switch {
	case c <= '9':
		return c - '0'
	case c >= 'a':
		return c - 'a' + 10
	}
	return c - 'A' + 10
}
