package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
)

// confirm asks the user whether to continue, unless yes (the --yes flag) is set.
func (a *app) confirm(ctx context.Context, yes bool) error {
	if yes {
		return nil
	}
	reply, err := a.prompt(ctx, "Continue? [y/N] ")
	if err != nil {
		return err
	}
	if reply = strings.ToLower(reply); reply != "y" && reply != "yes" {
		return errors.New("canceled; nothing was changed")
	}
	return nil
}

// prompt prints question and returns the line that the user types, trimmed. Without a terminal it returns
// a usage error. If ctx ends first, the read is abandoned, which is harmless because the process exits.
func (a *app) prompt(ctx context.Context, question string) (string, error) {
	if !a.isInteractive() {
		return "", usageErrorf("nothing was changed: confirmation requires a terminal; use --yes to skip it")
	}
	fmt.Fprint(a.streams.Err, question)
	line := make(chan string, 1)
	go func() {
		text, _ := bufio.NewReader(a.streams.In).ReadString('\n') // At the end of input, text is empty.
		line <- strings.TrimSpace(text)
	}()
	select {
	case text := <-line:
		return text, nil
	case <-ctx.Done():
		fmt.Fprintln(a.streams.Err)
		return "", fmt.Errorf("nothing was changed: %w", ctx.Err())
	}
}

// isInteractive reports whether both standard error and standard input are terminals.
func (a *app) isInteractive() bool {
	if !a.streams.Progress {
		return false
	}
	f, ok := a.streams.In.(*os.File)
	if !ok {
		return true
	}
	st, err := f.Stat()
	return err == nil && st.Mode()&os.ModeCharDevice != 0
}
