package admin

import (
	"errors"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/danielgtaylor/huma/v2"
)

// BlobStore keeps uploaded files on this node, from which the others fetch those that the state
// names; see blob.Store. Methods may be called concurrently.
type BlobStore interface {
	// Put stores the content of body as a file of owner, which may be empty. It returns the
	// SHA-256 in hex and the size. If that is more than limit, the error is not nil either.
	Put(owner string, limit int64, body io.Reader) (digest string, size int64, err error)
	// Open opens the file OWNER/SHA256 or SHA256 for reading.
	Open(path string) (*os.File, error)
	// Pin calls f, and deletes no files until f returns.
	Pin(f func() error) error
}

// uploadSilence is the longest pause in the body of an upload.
const uploadSilence = time.Minute

// Upload is the input of an operation whose body is too large for memory. It is exported because
// huma fills only exported embedded fields.
type Upload struct {
	WriteInput
	body io.Reader
}

// Resolve implements huma.Resolver.
func (in *Upload) Resolve(ctx huma.Context) []error {
	in.body = &patient{ctx}
	return in.WriteInput.Resolve(ctx)
}

// patient reads a request's body, which may take as long as it likes but must not pause.
type patient struct{ ctx huma.Context }

// Read implements io.Reader.
func (p *patient) Read(b []byte) (int, error) {
	if err := p.ctx.SetReadDeadline(time.Now().Add(uploadSilence)); err != nil && !errors.Is(err, http.ErrNotSupported) {
		return 0, err
	}
	return p.ctx.BodyReader().Read(b)
}
