package admin

import (
	"errors"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/danielgtaylor/huma/v2"
)

// BlobStore stores uploaded files on this node. Other nodes fetch a file from it once the replicated state
// refers to the file; see blob.Store.
type BlobStore interface {
	// Put stores body as a file of owner, which may be empty, and returns its hex-encoded SHA-256 and its
	// size. If the size exceeds limit, it also returns an error.
	Put(owner string, limit int64, body io.Reader) (digest string, size int64, err error)
	// Open opens the file OWNER/SHA256, or SHA256 if it has no owner.
	Open(path string) (*os.File, error)
	// Pin calls f and deletes no files until f returns.
	Pin(f func() error) error
}

// uploadIdleTimeout is the longest pause that the body of an upload may have.
const uploadIdleTimeout = time.Minute

// Upload is the input of an operation whose body is too large for memory. It is exported because huma fills
// only exported embedded fields.
type Upload struct {
	WriteInput
	body io.Reader
}

// Resolve implements huma.Resolver.
func (in *Upload) Resolve(ctx huma.Context) []error {
	in.body = &idleTimeoutReader{request: ctx}
	return in.WriteInput.Resolve(ctx)
}

// idleTimeoutReader reads a request body with a deadline for each read instead of one for the whole body.
type idleTimeoutReader struct{ request huma.Context }

func (r *idleTimeoutReader) Read(p []byte) (int, error) {
	err := r.request.SetReadDeadline(time.Now().Add(uploadIdleTimeout))
	if err != nil && !errors.Is(err, http.ErrNotSupported) {
		return 0, err
	}
	return r.request.BodyReader().Read(p)
}
