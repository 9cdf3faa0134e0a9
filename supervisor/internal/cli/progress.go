package cli

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// transfer is a writer that draws how many bytes it was given, on a terminal.
type transfer struct {
	app     *app
	n, size int64  // size 0 = unknown
	guessed bool   // size is an estimate: only end draws 100 %
	shown   string // text on the screen
}

// progress returns f, and draws how much of its size was read.
func (a *app) progress(f *os.File, size int64) io.ReadCloser {
	if !a.streams.Progress {
		return f
	}
	return struct {
		io.Reader
		io.Closer
	}{io.TeeReader(f, &transfer{app: a, size: size}), f}
}

// receive copies a download of unknown size, and draws how much has come.
func (a *app) receive(to io.Writer, from io.Reader) error {
	defer a.line("")
	_, err := io.Copy(io.MultiWriter(to, &transfer{app: a}), from)
	return err
}

// expect starts over, with the size that a response's header estimates.
func (t *transfer) expect(h http.Header) {
	t.n, t.guessed = 0, true
	t.size, _ = strconv.ParseInt(h.Get(wire.HeaderExpectedBytes), 10, 64)
}

// Write implements io.Writer.
func (t *transfer) Write(p []byte) (int, error) {
	if t.n += int64(len(p)); t.size <= 0 {
		t.app.line(fmt.Sprintf("%d KiB received", t.n>>10))
	} else if percent := int(100 * t.n / t.size); percent < 100 || !t.guessed {
		t.draw(percent)
	}
	return len(p), nil
}

func (t *transfer) end() { t.draw(100) }

func (t *transfer) draw(percent int) {
	if text := fmt.Sprintf("%3d %%", percent); text != t.shown {
		t.shown = text
		t.app.step(percent, 100, text)
	}
}
