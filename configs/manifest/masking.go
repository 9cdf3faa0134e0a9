package manifest

import (
	"fmt"
	"maps"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
)

// What becomes of the values that a Masking finds, from the mildest.
const (
	FlagValues  = "flag"
	MaskValues  = "mask"
	RouteValues = "route"
	BlockValues = "block"
)

const (
	maxPatterns = 32
	maxWords    = 1000
	// maxSteps bounds the compiled form of a pattern: each byte of a text costs at most so many steps.
	maxSteps = 500
)

// Masking says which personal data and secrets are looked for in requests and answers, and what
// becomes of them. Where several policies name a detector, all their actions hold.
type Masking struct {
	Profile   string            `json:"profile,omitempty" doc:"Bundle of detectors: pci (cards, secrets), gdpr (whatever names a person), kz-data-law (IIN and BIN, passports, phones, e-mail, cards, accounts)."`
	Detectors []string          `json:"detectors,omitempty" doc:"card, iban, email, phone, ip, iin (Kazakhstan), national_id (25 other countries), passport, secret (keys of providers and services), injection (heuristics for attempts to override instructions: see docs/policies.md)."`
	Patterns  map[string]string `json:"patterns,omitempty" doc:"Regular expressions (RE2) by the name that stands in their masks."`
	Words     []string          `json:"words,omitempty" doc:"Words and names, in any case."`
	Action    string            `json:"action,omitempty" doc:"flag counts the values; mask replaces them before anything leaves the worker, and puts them back into the answer; route sends the request only to providers with hosting: own; block refuses it. Default: mask."`
	Message   string            `json:"message,omitempty" doc:"What the error says about a request or answer that this blocks, instead of the kind of the value."`
	Responses string            `json:"responses,omitempty" doc:"flag, mask or block, for values in answers that the request did not have. Default: answers are not looked at."`
}

// profiles are the detectors of each Profile.
var profiles = map[string][]string{
	"pci":         {"card", "secret"},
	"gdpr":        {"email", "phone", "ip", "iban", "card", "iin", "national_id", "passport"},
	"kz-data-law": {"iin", "passport", "phone", "email", "card", "iban"},
}

// Names returns the detectors of the profile and those that are listed.
func (m *Masking) Names() []string { return append(slices.Clone(profiles[m.Profile]), m.Detectors...) }

// Injection is the detector of attempts to override instructions, which are no personal data.
const Injection = "injection"

// Detectors returns the names of the detectors of personal data and secrets.
func Detectors() []string {
	return []string{"card", "iban", "email", "phone", "ip", "iin", "national_id", "passport", "secret"}
}

func (m *Masking) check(c *object, field string) {
	if m == nil {
		return
	}
	if len(m.Names())+len(m.Patterns)+len(m.Words) == 0 {
		c.add(field, "looks for nothing; want profile, detectors, patterns or words")
	}
	if m.Profile != "" && profiles[m.Profile] == nil {
		c.add(field+".profile", "want "+strings.Join(slices.Sorted(maps.Keys(profiles)), ", "))
	}
	c.oneOf(field+".detectors", m.Detectors, append(Detectors(), Injection), "is no detector")
	c.text(field+".message", m.Message, 300)
	if len(m.Patterns) > maxPatterns || len(m.Words) > maxWords {
		c.add(field, fmt.Sprintf("more than %d patterns or %d words", maxPatterns, maxWords))
		return
	}
	for _, name := range slices.Sorted(maps.Keys(m.Patterns)) {
		at, pattern := field+".patterns."+name, m.Patterns[name]
		if !bulkhead.ValidName(strings.ReplaceAll(name, "_", "-")) || slices.Contains(append(Detectors(), Injection, "word"), name) {
			c.add(at, "want a name of its own, in lower case")
		}
		if re, err := regexp.Compile(pattern); err != nil {
			c.add(at, "is no regular expression: "+err.Error())
		} else if re.MatchString("") {
			c.add(at, "fits an empty text")
		} else if steps(pattern) > maxSteps {
			c.add(at, "is too large; want fewer alternatives or repetitions")
		}
	}
	for i, w := range m.Words {
		if len(w) < 2 || len(w) > 200 || strings.TrimSpace(w) != w {
			c.add(fmt.Sprintf("%s.words[%d]", field, i), "want 2 to 200 bytes without space around them")
		}
	}
	if !slices.Contains([]string{"", FlagValues, MaskValues, RouteValues, BlockValues}, m.Action) {
		c.add(field+".action", "want flag, mask, route or block")
	}
	if !slices.Contains([]string{"", FlagValues, MaskValues, BlockValues}, m.Responses) {
		c.add(field+".responses", "want flag, mask or block")
	}
}

// steps returns the instructions of a valid pattern.
func steps(pattern string) int {
	tree, err := syntax.Parse(pattern, syntax.Perl)
	if err != nil {
		return 0
	}
	program, err := syntax.Compile(tree.Simplify())
	if err != nil {
		return 0
	}
	return len(program.Inst)
}
