package cli

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// transferProgress is an io.Writer that counts bytes and shows the count on the terminal.
type transferProgress struct {
	app                          *app
	transferredBytes, totalBytes int64  // totalBytes is 0 if unknown
	isTotalEstimated             bool   // totalBytes is an estimate, so the bar shows 100 % only when finish is called
	displayedText                string // the text that is currently displayed
}

// fileUpload returns an upload of the file at path, which has the given size, with a progress bar.
func (a *app) fileUpload(path string, size int64) client.Upload {
	return client.Upload{Size: size, Open: func() (io.ReadCloser, error) {
		f, err := os.Open(path)
		if err != nil {
			return nil, err
		}
		return a.withProgress(f, size), nil
	}}
}

// withProgress returns a reader for f that draws a progress bar as its size bytes are read.
func (a *app) withProgress(f *os.File, size int64) io.ReadCloser {
	if !a.streams.Progress {
		return f
	}
	return struct {
		io.Reader
		io.Closer
	}{io.TeeReader(f, &transferProgress{app: a, totalBytes: size}), f}
}

// copyWithProgress copies a download of unknown size and shows the number of bytes received.
func (a *app) copyWithProgress(to io.Writer, from io.Reader) error {
	defer a.setStatusLine("")
	_, err := io.Copy(io.MultiWriter(to, &transferProgress{app: a}), from)
	return err
}

// start resets the count and takes the estimated size from a response header.
func (t *transferProgress) start(h http.Header) {
	t.transferredBytes, t.isTotalEstimated = 0, true
	t.totalBytes, _ = strconv.ParseInt(h.Get(wire.HeaderExpectedBytes), 10, 64)
}

// Write implements io.Writer.
func (t *transferProgress) Write(p []byte) (int, error) {
	t.transferredBytes += int64(len(p))
	if t.totalBytes <= 0 {
		t.app.setStatusLine(fmt.Sprintf("%d KiB received", t.transferredBytes>>10))
	} else if percent := int(100 * t.transferredBytes / t.totalBytes); percent < 100 || !t.isTotalEstimated {
		t.draw(percent)
	}
	return len(p), nil
}

func (t *transferProgress) finish() { t.draw(100) }

func (t *transferProgress) draw(percent int) {
	if text := fmt.Sprintf("%3d %%", percent); text != t.displayedText {
		t.displayedText = text
		t.app.showProgress(percent, 100, text)
	}
}
