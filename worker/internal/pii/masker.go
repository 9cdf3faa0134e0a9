package pii

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// Rule is the masking section of one policy.
type Rule struct {
	ID string // the policy's ID, for error messages
	*manifest.Masking
}

// Masker combines the rules of all policies that apply to an environment. Every rule is enforced, so
// no rule can weaken another. It is immutable.
//
// Rules with the same actions share one search. Rules with other actions form a chain of further
// maskers, whose matches may overlap.
type Masker struct {
	nextMasker *Masker // the masker for rules with other actions, or nil

	// These two fields describe this masker and all that follow it through nextMasker.
	inspectsResponses     bool // a rule has an action for responses
	canMatchArbitraryText bool // a rule has patterns, words or the injection detector

	// These built-in detectors are hand-written, unlike those that the tables numberKinds and idFormats describe.
	// Each is nil unless a rule enables it.
	iban, ip, email, phone, secret, injection *detector

	numberKindsByLength       [maxIdentifierDigits + 1][]enabledNumberKind  // by number of digits
	idFormatsByLeadingLetters [maxLettersBeforeDigits + 1][]enabledIDFormat // by number of letters before the first digit
	patterns                  []*detector                                   // custom regular expressions
	wordsByFirstLetter        map[rune][]customWord                         // by lowercase first letter
}

// detector represents one kind of sensitive value that is searched for, such as card numbers, together with the
// actions (mask, block and so on) that the policies prescribe for it.
type detector struct {
	name    string
	actions [2]action // what to do with a match in a prompt and in a response; indexed by direction
	// policyID is the first policy that blocks this detector's matches in prompts, or else the first that
	// enables the detector.
	policyID     string
	blockMessage string         // custom error message of a blocking policy, if any
	pattern      *regexp.Regexp // set only for a custom pattern
}

// action is a set of masking actions. It is a set because several policies may name a detector.
type action uint8

const (
	actionFlag action = 1 << iota
	actionMask
	actionRouteToSelfHosted
	actionBlock
)

// actionsByName maps the action names of a manifest to actions.
var actionsByName = map[string]action{
	manifest.FlagValues:  actionFlag,
	manifest.MaskValues:  actionMask,
	manifest.RouteValues: actionRouteToSelfHosted,
	manifest.BlockValues: actionBlock,
}

// direction tells whether a text belongs to a prompt or to a response.
type direction int

const (
	inPrompt direction = iota
	inResponse
)

// enabledNumberKind is a kind of numeric identifier, such as a card number, that a policy searches for.
type enabledNumberKind struct {
	kind     *numberKind
	detector *detector
}

// enabledIDFormat is a format of alphanumeric identifiers, such as passport numbers, that a policy searches for.
type enabledIDFormat struct {
	format           *idFormat
	detector         *detector
	minLeadingDigits int // minimum length of the first run of digits
}

// customWord is a word or phrase that a policy lists as sensitive.
type customWord struct {
	text     string
	detector *detector
}

func (r Rule) promptAction() action { return actionsByName[cmp.Or(r.Action, manifest.MaskValues)] }

// New returns the Masker for rules, or nil if there are none. The rules must have been validated.
func New(rules []Rule) *Masker {
	if len(rules) == 0 {
		return nil
	}
	var same, others []Rule
	for _, r := range rules {
		if r.promptAction() == rules[0].promptAction() && r.Responses == rules[0].Responses {
			same = append(same, r)
		} else {
			others = append(others, r)
		}
	}

	m := &Masker{nextMasker: New(others), wordsByFirstLetter: map[rune][]customWord{}}
	detectors := detectorSet{}
	for _, r := range same {
		m.addRule(r, detectors)
	}
	slices.SortFunc(m.patterns, func(a, b *detector) int { return cmp.Compare(a.name, b.name) })
	m.enableBuiltins(detectors)

	m.inspectsResponses = len(detectors) > 0 && rules[0].Responses != ""
	m.canMatchArbitraryText = m.ownRulesMatchArbitraryText()
	if m.nextMasker != nil {
		m.inspectsResponses = m.inspectsResponses || m.nextMasker.inspectsResponses
		m.canMatchArbitraryText = m.canMatchArbitraryText || m.nextMasker.canMatchArbitraryText
	}
	return m
}

// detectorSet holds the detectors of one Masker by name.
type detectorSet map[string]*detector

// enable adds the actions of r to the named detector, creating it if necessary, and returns it.
func (set detectorSet) enable(name string, r Rule) *detector {
	d := set[name]
	if d == nil {
		d = &detector{name: name, policyID: r.ID}
		set[name] = d
	}

	onPrompt, onResponse := r.promptAction(), actionsByName[r.Responses]
	if (onPrompt|onResponse)&actionBlock != 0 {
		d.blockMessage = cmp.Or(d.blockMessage, r.Message)
	}
	if onPrompt == actionBlock && d.actions[inPrompt]&actionBlock == 0 {
		d.policyID = r.ID
	}
	d.actions[inPrompt] |= onPrompt
	d.actions[inResponse] |= onResponse
	return d
}

// addRule enables the detectors, patterns and words of r.
func (m *Masker) addRule(r Rule, detectors detectorSet) {
	for _, name := range r.Names() {
		detectors.enable(name, r)
	}
	for name, pattern := range r.Patterns {
		if re, err := regexp.Compile(pattern); err == nil {
			d := *detectors.enable(name, r) // a copy, because policies may use one name for different patterns
			d.pattern = re
			m.patterns = append(m.patterns, &d)
		}
	}
	for _, word := range r.Words {
		first, _ := utf8.DecodeRuneInString(strings.ToLower(word))
		m.wordsByFirstLetter[first] = append(m.wordsByFirstLetter[first], customWord{word, detectors.enable("word", r)})
	}
}

// enableBuiltins fills the lookup tables for the built-in detectors in the set.
func (m *Masker) enableBuiltins(detectors detectorSet) {
	m.iban = detectors["iban"]
	m.ip = detectors["ip"]
	m.email = detectors["email"]
	m.phone = detectors["phone"]
	m.secret = detectors["secret"]
	m.injection = detectors[manifest.Injection]

	for i := range numberKinds {
		kind := &numberKinds[i]
		d := detectors[kind.detector]
		if d == nil {
			continue
		}
		for n := kind.minDigits; n <= kind.maxDigits; n++ {
			m.numberKindsByLength[n] = append(m.numberKindsByLength[n], enabledNumberKind{kind, d})
		}
	}

	for i := range idFormats {
		format := &idFormats[i]
		d := detectors[format.detector]
		if d == nil {
			continue
		}
		minLetters, maxLetters, minDigits := format.leadingLetterAndDigitCounts()
		for n := minLetters; n <= min(maxLetters, maxLettersBeforeDigits); n++ {
			m.idFormatsByLeadingLetters[n] = append(m.idFormatsByLeadingLetters[n], enabledIDFormat{format, d, minDigits})
		}
	}
}

// ownRulesMatchArbitraryText reports whether m itself, ignoring m.nextMasker, has a rule that can match arbitrary text.
func (m *Masker) ownRulesMatchArbitraryText() bool {
	return len(m.patterns)+len(m.wordsByFirstLetter) > 0 || m.injection != nil
}
