package cli

import (
	"fmt"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"golang.org/x/term"
)

// textStyle is the parameter of an ECMA-48 Select Graphic Rendition escape sequence.
type textStyle string

const (
	unstyled textStyle = ""
	bold     textStyle = "1"
	red      textStyle = "31"
	yellow   textStyle = "33"
)

// screenSize returns the size of the terminal on standard output, or zeros for a pipe or dumb terminal.
func (a *app) screenSize() (width, height int) {
	if f, ok := a.streams.Out.(interface{ Fd() uintptr }); ok && a.streams.Getenv("TERM") != "dumb" {
		width, height, _ = term.GetSize(int(f.Fd()))
	}
	return width, height
}

// colorize wraps text in the escape sequences for s, unless NO_COLOR is set (see no-color.org).
func (a *app) colorize(s textStyle, text string) string {
	if s == unstyled || a.streams.Getenv("NO_COLOR") != "" {
		return text
	}
	return "\x1b[" + string(s) + "m" + text + "\x1b[0m"
}

// setStatusLine replaces the current line of standard error, if that is a terminal.
func (a *app) setStatusLine(text string) {
	if a.streams.Progress && a.streams.Getenv("TERM") != "dumb" {
		fmt.Fprint(a.streams.Err, "\r\x1b[K"+text)
	}
}

// showProgress draws a progress bar followed by text, and ends the line once done reaches total.
func (a *app) showProgress(done, total int, text string) {
	if done >= total {
		text += "\n"
	}
	a.setStatusLine(output.ProgressBar(done, total, 40) + " " + text)
}

// startWaitIndicator shows the elapsed seconds on the status line until stop is called.
func (a *app) startWaitIndicator() (stop func()) {
	var counting sync.WaitGroup
	done := make(chan struct{})
	counting.Go(func() {
		for seconds := 1; ; seconds++ {
			select {
			case <-time.After(time.Second):
				a.setStatusLine(fmt.Sprintf("waiting for the node: %ds", seconds))
			case <-done:
				if seconds > 1 {
					a.setStatusLine("")
				}
				return
			}
		}
	})
	return func() {
		close(done)
		counting.Wait()
	}
}
