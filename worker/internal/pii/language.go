package pii

import (
	"slices"
	"strings"
	"unicode"
)

const (
	// languageSampleBytes is how much of a text is used to guess its language.
	languageSampleBytes = 4 << 10
	// frequentWordScore is the number of points that language detection awards for one of a language's frequent
	// words. A letter of the language's own script earns 1 point.
	frequentWordScore = 4
	// minLanguageScore is the lowest score at which a language counts as recognized.
	minLanguageScore = 3 * frequentWordScore
)

// language describes how a language is recognized: by its script or by its most frequent words.
type language struct {
	code          string // ISO 639-1
	script        *unicode.RangeTable
	frequentWords string // each word is surrounded by spaces
}

// languages is the read-only table of the languages in manifest.Languages.
var languages = [...]language{
	{code: "ar", script: unicode.Arabic},
	{code: "el", script: unicode.Greek},
	{code: "he", script: unicode.Hebrew},
	{code: "hi", script: unicode.Devanagari},
	{code: "th", script: unicode.Thai},
	{code: "ko", script: unicode.Hangul},
	{code: "zh", script: unicode.Han},
	{code: "ja", script: unicode.Hiragana},
	{code: "en", frequentWords: " the and of to is are you that this with what how my me please it for in a i do on was "},
	{code: "de", frequentWords: " der die das und ist nicht ich sie ein eine mit für wie was bitte mir den zu von in es "},
	{code: "fr", frequentWords: " le la les des et est une un je vous que pour dans pas de du ce mon en "},
	{code: "es", frequentWords: " el la los las y es una un que por para con de del mi cómo qué en se "},
	{code: "it", frequentWords: " il la gli le è una un che per con di del non mi come sono mio e "},
	{code: "pt", frequentWords: " o os as é uma um que por para com de do da não meu como você em e "},
	{code: "pl", frequentWords: " i w na nie się jest że z do jak to czy proszę mi dla "},
	{code: "tr", frequentWords: " ve bir bu için ile ne nasıl mi mı lütfen çok ben bana değil "},
	{code: "ru", frequentWords: " и в не на что я с как это по для мне пожалуйста вы из у ли "},
	{code: "uk", frequentWords: " і в не на що я з як це по для мені ласка ви та у чи "},
	{code: "kk", frequentWords: " және мен бұл үшін қалай маған менің " +
		"бар жоқ керек туралы не қандай бір осы "},
}

// IsDisallowedLanguage reports whether text is in a language whose code is not in allowed. That is the
// case if such a language has at least three frequent words in the first 4 KiB, and twice as many as
// any allowed language; four letters of a language's own script count as one word. Short texts and
// unknown languages therefore pass.
func IsDisallowedLanguage(text string, allowed []string) bool {
	sample := strings.ToLower(text[:min(len(text), languageSampleBytes)])
	words := strings.FieldsFunc(sample, func(r rune) bool { return !unicode.IsLetter(r) })

	var bestAllowed, bestDisallowed int
	for _, l := range languages {
		partOfJapanese := l.code == "zh" && slices.Contains(allowed, "ja") // Japanese uses Han characters too
		if partOfJapanese || slices.Contains(allowed, l.code) {
			bestAllowed = max(bestAllowed, l.score(words))
		} else {
			bestDisallowed = max(bestDisallowed, l.score(words))
		}
	}
	return bestDisallowed >= minLanguageScore && bestDisallowed >= 2*bestAllowed
}

// score returns how strongly the lowercase words indicate the language.
func (l language) score(words []string) (score int) {
	for _, word := range words {
		if strings.Contains(l.frequentWords, " "+word+" ") {
			score += frequentWordScore
		}
		for _, r := range word {
			if l.script != nil && unicode.Is(l.script, r) {
				score++
			}
		}
	}
	return score
}
