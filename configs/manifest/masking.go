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

// The values of Masking.Action, from the mildest to the strictest.
const (
	FlagValues  = "flag"
	MaskValues  = "mask"
	RouteValues = "route"
	BlockValues = "block"
)

const (
	maxMaskingPatterns = 32
	maxMaskingWords    = 1000
	// maxRegexpProgramSize is the maximum number of instructions in a compiled pattern. It bounds the matching
	// cost per byte of text.
	maxRegexpProgramSize = 500
)

// Masking configures which personal data and secrets are detected in requests and responses, and
// how they are handled. If several policies name the same detector, all their actions apply.
type Masking struct {
	Profile   string            `json:"profile,omitempty" doc:"Predefined set of detectors: pci (payment cards, secrets), gdpr (data that identifies a person) or kz-data-law (IIN and BIN, passports, phone numbers, email addresses, payment cards, bank accounts)."`
	Detectors []string          `json:"detectors,omitempty" doc:"Any of card, iban, email, phone, ip, iin (Kazakhstan), national_id (25 other countries), passport, secret (API keys and tokens) and injection (heuristics for prompt injection; see docs/guides/guardrails.md)."`
	Patterns  map[string]string `json:"patterns,omitempty" doc:"Regular expressions (RE2), keyed by the name that appears in their placeholders."`
	Words     []string          `json:"words,omitempty" doc:"Words and names to detect. Case is ignored."`
	Action    string            `json:"action,omitempty" doc:"flag only counts the detected values. mask replaces them before the request leaves the worker and restores them in the response. route sends the request only to providers with hosting: own. block rejects the request. Default: mask."`
	Message   string            `json:"message,omitempty" doc:"Error message for a blocked request or response. Default: a message that names the type of the detected value."`
	Responses string            `json:"responses,omitempty" doc:"Action for values that appear in a response but not in its request: flag, mask or block. Default: responses are not scanned."`
}

// detectorsByMaskingProfile maps the name of each predefined set of detectors (Masking.Profile) to the detectors
// of personal data and secrets that it enables.
var detectorsByMaskingProfile = map[string][]string{
	"pci":         {"card", "secret"},
	"gdpr":        {"email", "phone", "ip", "iban", "card", "iin", "national_id", "passport"},
	"kz-data-law": {"iin", "passport", "phone", "email", "card", "iban"},
}

// Names returns the names of the enabled detectors of personal data and secrets: those of the predefined
// set that m.Profile selects, followed by m.Detectors.
func (m *Masking) Names() []string {
	return append(slices.Clone(detectorsByMaskingProfile[m.Profile]), m.Detectors...)
}

// Injection is the name of the prompt injection detector, which is not listed by Detectors.
const Injection = "injection"

// Detectors returns the names of the detectors of personal data and secrets.
func Detectors() []string {
	return []string{"card", "iban", "email", "phone", "ip", "iin", "national_id", "passport", "secret"}
}

func (m *Masking) check(c *objectChecker, field string) {
	if m == nil {
		return
	}
	if len(m.Names())+len(m.Patterns)+len(m.Words) == 0 {
		c.addProblem(field, "detects nothing; set profile, detectors, patterns or words")
	}
	if m.Profile != "" && detectorsByMaskingProfile[m.Profile] == nil {
		c.addProblem(field+".profile", "must be one of "+strings.Join(slices.Sorted(maps.Keys(detectorsByMaskingProfile)), ", "))
	}
	c.checkEnumList(field+".detectors", m.Detectors, append(Detectors(), Injection), "is not a detector")
	c.checkText(field+".message", m.Message, 300)
	if len(m.Patterns) > maxMaskingPatterns || len(m.Words) > maxMaskingWords {
		c.addProblem(field, fmt.Sprintf("may have at most %d patterns and %d words", maxMaskingPatterns, maxMaskingWords))
		return
	}
	for _, name := range slices.Sorted(maps.Keys(m.Patterns)) {
		at, pattern := field+".patterns."+name, m.Patterns[name]
		if !bulkhead.ValidName(strings.ReplaceAll(name, "_", "-")) || slices.Contains(append(Detectors(), Injection, "word"), name) {
			c.addProblem(at, "must have a lowercase name that differs from those of the built-in detectors")
		}
		if re, err := regexp.Compile(pattern); err != nil {
			c.addProblem(at, "is not a valid regular expression: "+err.Error())
		} else if re.MatchString("") {
			c.addProblem(at, "must not match the empty string")
		} else if regexpProgramSize(pattern) > maxRegexpProgramSize {
			c.addProblem(at, "is too large; use fewer alternatives or repetitions")
		}
	}
	for i, w := range m.Words {
		if len(w) < 2 || len(w) > 200 || strings.TrimSpace(w) != w {
			c.addProblem(fmt.Sprintf("%s.words[%d]", field, i), "must have 2 to 200 bytes and no surrounding spaces")
		}
	}
	if !slices.Contains([]string{"", FlagValues, MaskValues, RouteValues, BlockValues}, m.Action) {
		c.addProblem(field+".action", "must be flag, mask, route or block")
	}
	if !slices.Contains([]string{"", FlagValues, MaskValues, BlockValues}, m.Responses) {
		c.addProblem(field+".responses", "must be flag, mask or block")
	}
}

// regexpProgramSize returns the number of instructions in the compiled pattern, or 0 if it is invalid.
func regexpProgramSize(pattern string) int {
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
