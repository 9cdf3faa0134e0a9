package control_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// FuzzTraceContext compares the parser with the grammar of W3C Trace Context, section 3.2.
func FuzzTraceContext(f *testing.F) {
	const trace, span = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
	const good = "00-" + trace + "-" + span + "-01"
	for _, seed := range []string{
		"", good, good[:54], good[:54] + "2", good[:54] + "b", good + "-x",
		"01" + good[2:] + "-x", "01" + good[2:] + "x", "ff" + good[2:], strings.ToUpper(good),
		strings.Replace(good, trace, strings.Repeat("0", 32), 1),
		strings.Replace(good, span, strings.Repeat("0", 16), 1),
		strings.Replace(good, "a", "-", 1),
	} {
		f.Add(seed)
	}
	grammar := regexp.MustCompile(`^[0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}($|-)`)
	forbidden := regexp.MustCompile(`^(ff|..-0{32}|.{36}0{16}|00.{53}-)`)
	sampled := regexp.MustCompile(`^.{54}[13579bdf]`)

	f.Fuzz(func(t *testing.T, s string) {
		c := control.ParseTraceContext(s)
		valid := grammar.MatchString(s) && !forbidden.MatchString(s)
		if accepted := c != (control.TraceContext{}); accepted != valid {
			t.Fatalf("%q (valid: %v) was parsed as %#v", s, valid, c)
		}
		if !valid {
			return
		}
		if c.String()[2:53] != s[2:53] || c.Sampled != sampled.MatchString(s) || control.ParseTraceContext(c.String()) != c {
			t.Errorf("%q was parsed as %#v", s, c)
		}
	})
}
