package pii

import (
	"slices"
	"strings"
	"unicode"
)

// languages is a read-only table of manifest.Languages, each with its script or its most frequent words.
var languages = [...]struct {
	code   string
	script *unicode.RangeTable
	words  string
}{
	{"ar", unicode.Arabic, ""}, {"el", unicode.Greek, ""}, {"he", unicode.Hebrew, ""}, {"hi", unicode.Devanagari, ""}, {"th", unicode.Thai, ""},
	{"ko", unicode.Hangul, ""}, {"zh", unicode.Han, ""}, {"ja", unicode.Hiragana, ""},
	{"en", nil, " the and of to is are you that this with what how my me please it for in a i do on was "},
	{"de", nil, " der die das und ist nicht ich sie ein eine mit für wie was bitte mir den zu von in es "},
	{"fr", nil, " le la les des et est une un je vous que pour dans pas de du ce mon en "},
	{"es", nil, " el la los las y es una un que por para con de del mi cómo qué en se "},
	{"it", nil, " il la gli le è una un che per con di del non mi come sono mio e "},
	{"pt", nil, " o os as é uma um que por para com de do da não meu como você em e "},
	{"pl", nil, " i w na nie się jest że z do jak to czy proszę mi dla "},
	{"tr", nil, " ve bir bu için ile ne nasıl mi mı lütfen çok ben bana değil "},
	{"ru", nil, " и в не на что я с как это по для мне пожалуйста вы из у ли "},
	{"uk", nil, " і в не на що я з як це по для мені ласка ви та у чи "},
	{"kk", nil, " және мен бұл үшін қалай маған менің бар жоқ керек туралы не қандай бір осы "},
}

// IsDisallowedLanguage reports whether a text is in a language that is not allowed: one that has three frequent words
// in its first 4 KiB, and twice as many as any that is allowed. Four letters of a script count as a word. That
// is a heuristic: short texts pass, and so do languages that the table lacks.
func IsDisallowedLanguage(text string, allowed []string) bool {
	words := strings.FieldsFunc(strings.ToLower(text[:min(len(text), 4<<10)]), func(r rune) bool { return !unicode.IsLetter(r) })
	best := map[bool]int{} // in letters, by whether the language is allowed
	for _, l := range languages {
		n := 0
		for _, w := range words {
			if strings.Contains(l.words, " "+w+" ") {
				n += 4
			}
			for _, r := range w {
				if l.script != nil && unicode.Is(l.script, r) {
					n++
				}
			}
		}
		ok := slices.Contains(allowed, l.code) || l.code == "zh" && slices.Contains(allowed, "ja") // Japanese has Han, too
		best[ok] = max(best[ok], n)
	}
	return best[false] >= 3*4 && best[false] >= 2*best[true]
}
