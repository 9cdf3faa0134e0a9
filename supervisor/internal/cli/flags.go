package cli

import (
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/spf13/pflag"
)

// durationFlag is a time.Duration flag that also accepts days, such as 30d.
type durationFlag time.Duration

// durationVar defines a durationFlag.
func durationVar(f *pflag.FlagSet, to *time.Duration, name string, defaultValue time.Duration, usage string) {
	*to = defaultValue
	f.Var((*durationFlag)(to), name, usage)
	if defaultValue == 0 {
		f.Lookup(name).DefValue = "" // Keep "(default 0s)" out of the help text.
	}
}

// Set implements pflag.Value.
func (d *durationFlag) Set(s string) error {
	if days, ok := strings.CutSuffix(s, "d"); ok {
		if n, err := strconv.ParseUint(days, 10, 16); err == nil {
			*d = durationFlag(time.Duration(n) * 24 * time.Hour)
			return nil
		}
	}
	t, err := time.ParseDuration(s)
	if err != nil {
		return errors.New("expected a duration such as 90m, 12h or 30d")
	}
	*d = durationFlag(t)
	return nil
}

// String implements pflag.Value.
func (d *durationFlag) String() string { return time.Duration(*d).String() }

// Type implements pflag.Value.
func (*durationFlag) Type() string { return "duration" }

// envFlag is a flag that holds the name of an environment.
type envFlag string

// Set implements pflag.Value.
func (e *envFlag) Set(s string) error {
	*e = envFlag(s)
	return manifest.CheckEnvironmentName(s)
}

// String implements pflag.Value.
func (e *envFlag) String() string { return string(*e) }

// Type implements pflag.Value.
func (*envFlag) Type() string { return "environment" }
