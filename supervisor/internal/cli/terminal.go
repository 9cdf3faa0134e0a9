package cli

import (
	"fmt"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"golang.org/x/term"
)

// style is a parameter of ECMA-48's Select Graphic Rendition.
type style string

const unstyled, bold, red, yellow style = "", "1", "31", "33"

// screenSize returns the size of the terminal that is standard output; zeros for a pipe or a dumb terminal.
func (a *app) screenSize() (width, height int) {
	if f, ok := a.streams.Out.(interface{ Fd() uintptr }); ok && a.streams.Getenv("TERM") != "dumb" {
		width, height, _ = term.GetSize(int(f.Fd()))
	}
	return width, height
}

// paint returns text in style s for a terminal, and unchanged if NO_COLOR is set (no-color.org).
func (a *app) paint(s style, text string) string {
	if s == unstyled || a.streams.Getenv("NO_COLOR") != "" {
		return text
	}
	return "\x1b[" + string(s) + "m" + text + "\x1b[0m"
}

// line replaces the present line of standard error, if that is a terminal.
func (a *app) line(text string) {
	if a.streams.Progress && a.streams.Getenv("TERM") != "dumb" {
		fmt.Fprint(a.streams.Err, "\r\x1b[K"+text)
	}
}

// step draws a progress bar with text beside it, and ends its line when all is done.
func (a *app) step(done, all int, text string) {
	if done >= all {
		text += "\n"
	}
	a.line(output.ProgressBar(done, all, 40) + " " + text)
}

// waiting counts the seconds of work of unknown length on a terminal. stop removes the count.
func (a *app) waiting() (stop func()) {
	var counting sync.WaitGroup
	done := make(chan struct{})
	counting.Go(func() {
		for seconds := 1; ; seconds++ {
			select {
			case <-time.After(time.Second):
				a.line(fmt.Sprintf("waiting for the node: %ds", seconds))
			case <-done:
				if seconds > 1 {
					a.line("")
				}
				return
			}
		}
	})
	return func() { close(done); counting.Wait() }
}
