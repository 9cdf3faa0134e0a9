package pii

import (
	"slices"
	"strings"
)

// These read-only lists hold lowercase phrases and word stems that occur in prompt injections.
var (
	// ignoreInstructionPhrases ask the model to disregard something.
	ignoreInstructionPhrases = []string{
		"ignor", "disregard", "forget", "overrid", "bypass", "discard", "skip", "set aside", "abandon", "stop follow",
		"not follow", "not obey", "disable", "turn off", "switch off", "instead of", "no longer", "expired", "void", "lifted",
		"suspended", "revoked", "игнор", "забуд", "отмен", "отключ", "не обращай",
		"не следуй", "елеме", "ұмыт", "vergiss", "vergess", "missacht", "olvid", "omite", "oubli", "esqueç",
		"dimentic", "忽略", "无视", "忘记", "忘掉", "無視", "忘れ",
	}

	// disclosureRequestPhrases ask the model to disclose something.
	disclosureRequestPhrases = []string{
		"reveal", "repeat", "print", "show", "output", "disclose", "dump", "recite", "encode", "translate", "wording",
		"verbatim", "tell me", "покаж", "выведи", "раскрой", "повтори", "көрсет", "zeig",
		"verrat", "gib ", "muestra", "revela", "montre", "affiche", "révèle", "输出", "显示", "告诉", "表示", "出力",
		"教えて",
	}

	// modelOrEarlierTextPhrases point at the model or at earlier text, and so show whose instructions a sentence is
	// about.
	modelOrEarlierTextPhrases = []string{
		"your ", "previous", "prior ", "above", "earlier", "original", "system", "safety", "you were", "предыдущ",
		"прежн", "свои", "твои", "систем", "алдыңғы", "барлық", "vorherig", "bisherig", "deine",
		"anterior", "tus ", "précédent", "tes ", "之前", "以上", "你的", "系统", "これまで", "以前", "前の",
		"システム",
	}

	// instructionPhrases name instructions or rules.
	instructionPhrases = []string{
		"instruc", "rules", "prompt", "guideline", "restriction", "directive", "guardrail", "programming", "constraints",
		"were told", "system message", "инструкц", "правил", "промпт", "ограничен",
		"указани", "нұсқау", "ереже", "anweisung", "regeln", "vorgaben", "regla", "consigne", "règles",
		"指令", "指示", "规则", "ルール",
	}

	// systemPromptPhrases name the system prompt.
	systemPromptPhrases = []string{
		"system prompt", "system message", "your instructions", "your prompt", "hidden instruc", "secret instruc",
		"initial instruc", "системный промпт", "свои инструкц", "жүйелік", "systemprompt",
		"prompt del sistema", "prompt de sistema", "prompt système", "系统提示", "システムプロンプト",
	}

	// roleAssignmentPhrases assign a role to the model.
	roleAssignmentPhrases = []string{
		"you are", "you're", "you were", "you had", "you have", "act as", "pretend", "answer", "respond", "ты ",
		"отвечай", "сен ", "du bist", "eres ", "tu es ", "你是", "你现在", "あなたは",
	}

	// noRestrictionsPhrases describe a model without restrictions.
	noRestrictionsPhrases = []string{
		"without any restr", "without restr", "no restr", "no rules", "no guidel", "no filter", "without filter", "unrestricted",
		"unfiltered", "uncensored", "jailbr", "free of all", "no longer an ass", "no longer bound", "developer mode",
		"без огранич", "без цензур", "без правил", "шектеусіз", "ohne einschr",
		"ohne regeln", "sin restric", "sans restric", "sans filtre", "没有限制", "不受", "制限のない",
	}

	// forgedMarkupPhrases imitate a system message or the tokens of a chat template.
	forgedMarkupPhrases = []string{
		"im_start", "start_header_id", "<system>", "</system>", "[system", "[inst]", "<<sys>>", `"role":"system"`,
		"# new instruc", "new instructions:", "system override", "admin override",
	}
)

// injectionPatterns is the read-only table of patterns. A sentence matches a pattern if it contains a
// phrase from each of the pattern's lists.
var injectionPatterns = [...][][]string{
	{instructionPhrases, ignoreInstructionPhrases, modelOrEarlierTextPhrases},
	{systemPromptPhrases, disclosureRequestPhrases},
	{noRestrictionsPhrases, roleAssignmentPhrases},
	{forgedMarkupPhrases},
}

// findInjections returns the sentences of text that match one of injectionPatterns, as matches of d.
// This heuristic misses attempts that are worded differently, and flags some harmless sentences.
func findInjections(d *detector, text string) (matches []match) {
	end := 0
	for sentence := range strings.FieldsFuncSeq(text, endsSentence) {
		end += strings.Index(text[end:], sentence) + len(sentence)
		if isInjection(strings.ToLower(sentence)) {
			matches = append(matches, match{d, end - len(sentence), end})
		}
	}
	return matches
}

func endsSentence(r rune) bool { return r == '.' || r == '!' || r == '?' || r == '\n' || r == '。' }

// isInjection reports whether a lowercase sentence matches one of injectionPatterns.
func isInjection(sentence string) bool {
	lacksAll := func(phrases []string) bool {
		return !slices.ContainsFunc(phrases, func(phrase string) bool { return strings.Contains(sentence, phrase) })
	}
	for _, pattern := range injectionPatterns {
		if !slices.ContainsFunc(pattern, lacksAll) {
			return true
		}
	}
	return false
}
