package upstream

import (
	"bufio"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"encoding/binary"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"

	"github.com/andybalholm/brotli"
	"github.com/klauspost/compress/zstd"
)

const (
	// maxContentEncodings limits the nested content encodings of a response, because each needs memory.
	maxContentEncodings = 3
	// maxZstdWindow is the largest window in bytes that RFC 9659 requires HTTP clients to support.
	maxZstdWindow = 8 << 20
)

var errUnsupportedEncoding = bulkhead.CodeUpstreamInvalidResponse.Errorf("The provider's response has an unsupported content encoding.")

// decompressors is the read-only table of supported content encodings.
var decompressors = map[string]func(io.Reader) (io.Reader, error){
	"gzip":    newGzipReader,
	"x-gzip":  newGzipReader,
	"deflate": newDeflateReader,
	"br":      newBrotliReader,
	"zstd":    newZstdReader,
}

// decodeBody returns a reader that removes the content encodings listed in header, and converts
// Amazon's binary event streams to server-sent events. Some providers and proxies compress their
// responses although they are asked not to.
func decodeBody(header http.Header, body io.Reader) (io.Reader, error) {
	encodings := strings.Split(strings.Join(header["Content-Encoding"], ","), ",")
	if len(encodings) > maxContentEncodings {
		return nil, errUnsupportedEncoding
	}
	for _, encoding := range slices.Backward(encodings) {
		encoding = strings.ToLower(strings.TrimSpace(encoding))
		if encoding == "" || encoding == "identity" {
			continue
		}
		open := decompressors[encoding]
		if open == nil {
			return nil, errUnsupportedEncoding
		}
		body = &lazyDecompressor{source: body, open: open}
	}

	if strings.HasPrefix(header.Get("Content-Type"), eventStreamType) {
		body = &eventStreamReader{source: bufio.NewReader(body)}
	}
	return body, nil
}

// lazyDecompressor opens its decompressor on the first Read. Opening one reads from the source, and
// Send must not wait for the body.
type lazyDecompressor struct {
	source io.Reader
	open   func(io.Reader) (io.Reader, error)
	reader io.Reader
}

// Read implements io.Reader.
func (d *lazyDecompressor) Read(p []byte) (int, error) {
	if d.reader == nil {
		reader, err := d.open(d.source)
		if err != nil {
			return 0, err
		}
		d.reader = reader
	}
	return d.reader.Read(p)
}

func newGzipReader(r io.Reader) (io.Reader, error) { return gzip.NewReader(r) }

func newZstdReader(r io.Reader) (io.Reader, error) {
	return zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(maxZstdWindow))
}

// newDeflateReader decodes the encoding "deflate". RFC 9110 defines it as the zlib format, but some
// servers send raw DEFLATE data.
func newDeflateReader(r io.Reader) (io.Reader, error) {
	buffered := bufio.NewReader(r)
	header, err := buffered.Peek(2)
	if err != nil {
		return nil, err
	}
	isZlib := header[0]&0xf == 8 && binary.BigEndian.Uint16(header)%31 == 0 // RFC 1950, section 2.2
	if isZlib {
		return zlib.NewReader(buffered)
	}
	return flate.NewReader(buffered), nil
}

func newBrotliReader(r io.Reader) (io.Reader, error) { //nolint:unparam // All decompressors have this signature.
	return brotli.NewReader(r), nil
}
