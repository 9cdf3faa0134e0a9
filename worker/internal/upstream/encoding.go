package upstream

import (
	"bufio"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"io"
	"net/http"
	"strings"

	"github.com/bulkhead-ai/bulkhead"

	"github.com/andybalholm/brotli"
	"github.com/klauspost/compress/zstd"
)

// decoder undoes one content encoding. It begins with the first Read, because that is
// when the first bytes are waited for.
type decoder struct {
	src  io.Reader
	open func(io.Reader) (io.Reader, error)
	out  io.Reader
}

// Read implements io.Reader.
func (d *decoder) Read(p []byte) (int, error) {
	if d.out == nil {
		out, err := d.open(d.src)
		if err != nil {
			return 0, err
		}
		d.out = out
	}
	return d.out.Read(p)
}

// decode returns r without the content encodings that h names, and a binary event stream as
// server-sent events. Providers and proxies compress although they are asked not to.
func decode(h http.Header, r io.Reader) (io.Reader, error) {
	names := strings.Split(strings.Join(h["Content-Encoding"], ","), ",")
	if len(names) > maxEncodings {
		return nil, errEncoding
	}
	for i := len(names) - 1; i >= 0; i-- {
		d := &decoder{src: r}
		switch strings.ToLower(strings.TrimSpace(names[i])) {
		case "", "identity":
			continue
		case "gzip", "x-gzip":
			d.open = func(r io.Reader) (io.Reader, error) { return gzip.NewReader(r) }
		case "deflate":
			d.open = inflate
		case "br":
			d.open = func(r io.Reader) (io.Reader, error) { return brotli.NewReader(r), nil }
		case "zstd":
			d.open = func(r io.Reader) (io.Reader, error) {
				return zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(maxWindow))
			}
		default:
			return nil, errEncoding
		}
		r = d
	}
	if strings.HasPrefix(h.Get("Content-Type"), framesType) {
		r = &frames{src: bufio.NewReader(r)}
	}
	return r, nil
}

// maxEncodings is how many encodings an answer may have, one in the other. Each holds up to
// maxWindow of memory.
const maxEncodings = 3

// maxWindow is the largest window in bytes that an HTTP client must support for zstd,
// by RFC 9659.
const maxWindow = 8 << 20

var errEncoding = bulkhead.NewError(bulkhead.CodeUpstreamInvalidResponse, "The provider's answer has an unknown content encoding.")

// inflate reads "deflate", which is zlib's format by RFC 9110 and raw for some servers.
func inflate(r io.Reader) (io.Reader, error) {
	b := bufio.NewReader(r)
	head, err := b.Peek(2)
	if err != nil {
		return nil, err
	}
	if head[0]&0xf == 8 && (uint(head[0])<<8|uint(head[1]))%31 == 0 {
		return zlib.NewReader(b)
	}
	return flate.NewReader(b), nil
}
