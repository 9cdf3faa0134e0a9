package pii

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// Rule is the masking of one policy.
type Rule struct {
	ID string // of the policy, for errors
	*manifest.Masking
}

// Masker is the masking of all policies that apply to an environment: each of them holds, so one
// cannot loosen another. It is immutable.
type Masker struct {
	iban, ip, email, tel, secret, injection *detector // nil = off

	next     *Masker            // the rules with other actions, whose values may overlap; nil = none
	answers  bool               // some detector looks at them, here or in next
	own      bool               // values may be any text: there are patterns, words or injection, here or in next
	numbers  [21][]activeNumber // by their digits
	forms    [8][]activeForm    // by the letters in front of the first digit
	patterns []*detector
	words    map[rune][]word // by their first letter in lower case
}

// detector is one that a policy names, with what becomes of its values.
type detector struct {
	name    string // as in the policy
	actions [2]action
	rule    string // that blocks, or else the first
	message string // of a policy that blocks; "" = the usual
	pattern *regexp.Regexp
}

// action is a set, because several policies may name a detector.
type action uint8

const (
	flag action = 1 << iota
	mask
	route
	block
)

// What is looked at: the index of detector.actions.
const (
	prompts = iota
	answers
)

type activeNumber struct {
	*number
	*detector
}

type activeForm struct {
	*form
	*detector
	digits int // that its first group has at least
}

type word struct {
	text string
	*detector
}

// New returns the guard for rules, nil if there are none. Their patterns were checked.
func New(rules []Rule) *Masker {
	if len(rules) == 0 {
		return nil
	}
	var others []Rule
	rules = slices.DeleteFunc(slices.Clone(rules), func(r Rule) bool {
		other := r.Responses != rules[0].Responses || cmp.Or(r.Action, manifest.MaskValues) != cmp.Or(rules[0].Action, manifest.MaskValues)
		if other {
			others = append(others, r)
		}
		return other
	})
	g, named := &Masker{words: map[rune][]word{}, next: New(others)}, map[string]*detector{}
	if g.next != nil {
		g.answers, g.own = g.next.answers, g.next.own
	}
	add := func(name string, r Rule) *detector {
		d := named[name]
		if d == nil {
			d = &detector{name: name, rule: r.ID}
			named[name] = d
		}
		in := actionOf(cmp.Or(r.Action, manifest.MaskValues))
		if (in|actionOf(r.Responses))&block != 0 {
			d.message = cmp.Or(d.message, r.Message)
		}
		if in == block && d.actions[prompts]&block == 0 {
			d.rule = r.ID
		}
		d.actions[prompts] |= in
		d.actions[answers] |= actionOf(r.Responses)
		g.answers = g.answers || r.Responses != ""
		return d
	}
	for _, r := range rules {
		for _, name := range r.Names() {
			add(name, r)
		}
		for name, pattern := range r.Patterns {
			if re, err := regexp.Compile(pattern); err == nil {
				d := *add(name, r)
				d.pattern = re
				g.patterns = append(g.patterns, &d)
			}
		}
		for _, w := range r.Words {
			first, _ := utf8.DecodeRuneInString(strings.ToLower(w))
			g.words[first] = append(g.words[first], word{w, add("word", r)})
		}
	}
	slices.SortFunc(g.patterns, func(a, b *detector) int { return cmp.Compare(a.name, b.name) })
	g.iban, g.ip, g.email, g.tel, g.secret = named["iban"], named["ip"], named["email"], named["phone"], named["secret"]
	g.injection = named[manifest.Injection]
	g.own = g.own || g.free()
	for i := range numbers {
		for n := numbers[i].least; n <= numbers[i].most && named[numbers[i].name] != nil; n++ {
			g.numbers[n] = append(g.numbers[n], activeNumber{&numbers[i], named[numbers[i].name]})
		}
	}
	for i := range forms {
		if d := named[forms[i].name]; d != nil {
			first := strings.TrimLeft(forms[i].form, "L?")
			letters := strings.Count(forms[i].form[:len(forms[i].form)-len(first)], "L")
			for n := letters; n <= min(letters+len(first)-len(strings.TrimLeft(first, "A")), len(g.forms)-1); n++ {
				g.forms[n] = append(g.forms[n], activeForm{&forms[i], d, len(first) - len(strings.TrimLeft(first, "d"))})
			}
		}
	}
	return g
}

func actionOf(name string) action {
	return map[string]action{manifest.FlagValues: flag, manifest.MaskValues: mask, manifest.RouteValues: route, manifest.BlockValues: block}[name]
}
