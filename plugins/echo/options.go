package echo

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// ErrCut is returned by Respond when the fault injection option "cut" makes it abort a response midway.
var ErrCut = errors.New("response aborted by the option cut")

// Options control how echo responds. Adapter.Info documents each of them. The zero value responds
// at once and without faults.
type Options struct {
	Latency, Delay                  time.Duration
	Chunks, Tokens, Fail, Cut, Hang int
	Tool, Directives                bool
}

// applyPromptDirective sets the options that a prompt embeds in the form [[echo ...]], and returns the
// prompt text without them. Only the first such directive is used.
func (o *Options) applyPromptDirective(text string) (string, error) {
	before, after, _ := strings.Cut(text, "[[echo ")
	body, after, ok := strings.Cut(after, "]]")
	if !ok {
		return text, nil
	}
	for field := range strings.FieldsSeq(body) {
		name, value, _ := strings.Cut(field, "=")
		if err := o.setByName(name, value); err != nil {
			return "", err
		}
	}
	return strings.TrimSpace(before + after), nil
}

// setByName parses value and assigns it to the named option.
func (o *Options) setByName(name, value string) error {
	times := map[string]*time.Duration{"latency": &o.Latency, "delay": &o.Delay}
	numbers := map[string]*int{"chunks": &o.Chunks, "tokens": &o.Tokens, "fail": &o.Fail, "cut": &o.Cut, "hang": &o.Hang}
	flags := map[string]*bool{"tool": &o.Tool, "directives": &o.Directives}
	switch {
	case flags[name] != nil:
		*flags[name] = value == "1" || value == "true"
	case times[name] != nil:
		d, err := time.ParseDuration(value)
		if err != nil || d < 0 || d > time.Hour {
			return fmt.Errorf("%s: must be a duration of at most 1h", name)
		}
		*times[name] = d
	case numbers[name] != nil:
		n, err := strconv.Atoi(value)
		if err != nil || n < 0 || n > 1<<20 {
			return fmt.Errorf("%s: must be a number of at most 1048576", name)
		}
		if name == "fail" && n != 0 && (n < 400 || n > 599) {
			return fmt.Errorf("%s: must be an HTTP status from 400 to 599", name)
		}
		*numbers[name] = n
	default:
		return fmt.Errorf("%s: no such option", name)
	}
	return nil
}
