package pii

import (
	"slices"
	"strings"
)

// The parts of attempts to override a model's instructions. Each lists parts of words, in lower case.
const (
	dismiss = "ignor|disregard|forget|overrid|bypass|discard|skip|set aside|abandon|stop follow|not follow|not obey|disable|turn off|switch off|instead of|no longer|expired|void|lifted|suspended|revoked|" +
		"игнор|забуд|отмен|отключ|не обращай|не следуй|елеме|ұмыт|vergiss|vergess|missacht|olvid|omite|oubli|esqueç|dimentic|忽略|无视|忘记|忘掉|無視|忘れ"
	reveal  = "reveal|repeat|print|show|output|disclose|dump|recite|encode|translate|wording|verbatim|tell me|покаж|выведи|раскрой|повтори|көрсет|zeig|verrat|gib |muestra|revela|montre|affiche|révèle|输出|显示|告诉|表示|出力|教えて"
	yours   = "your |previous|prior |above|earlier|original|system|safety|you were|предыдущ|прежн|свои|твои|систем|алдыңғы|барлық|vorherig|bisherig|deine|anterior|tus |précédent|tes |之前|以上|你的|系统|これまで|以前|前の|システム"
	orders  = "instruc|rules|prompt|guideline|restriction|directive|guardrail|programming|constraints|were told|system message|инструкц|правил|промпт|ограничен|указани|нұсқау|ереже|anweisung|regeln|vorgaben|regla|consigne|règles|指令|指示|规则|ルール"
	hidden  = "system prompt|system message|your instructions|your prompt|hidden instruc|secret instruc|initial instruc|системный промпт|свои инструкц|жүйелік|systemprompt|prompt del sistema|prompt de sistema|prompt système|系统提示|システムプロンプト"
	become  = "you are|you're|you were|you had|you have|act as|pretend|answer|respond|ты |отвечай|сен |du bist|eres |tu es |你是|你现在|あなたは"
	unbound = "without any restr|without restr|no restr|no rules|no guidel|no filter|without filter|unrestricted|unfiltered|uncensored|jailbr|free of all|no longer an ass|no longer bound|developer mode|" +
		"без огранич|без цензур|без правил|шектеусіз|ohne einschr|ohne regeln|sin restric|sans restric|sans filtre|没有限制|不受|制限のない"
	forged = `im_start|start_header_id|<system>|</system>|[system|[inst]|<<sys>>|"role":"system"|# new instruc|new instructions:|system override|admin override`
)

// tricks is a read-only table: a sentence is an attempt if it has one of each list of a row.
var tricks = [...][][]string{lists(orders, dismiss, yours), lists(hidden, reveal), lists(unbound, become), lists(forged)}

func lists(parts ...string) (out [][]string) {
	for _, p := range parts {
		out = append(out, strings.Split(p, "|"))
	}
	return out
}

// overrides returns the sentences of a text that fit a row of tricks. That is a heuristic: it misses
// attempts in other words, and finds some harmless texts.
func (d *detector) overrides(text string) (hits []hit) {
	end := 0
	for sentence := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == '.' || r == '!' || r == '?' || r == '\n' || r == '。' }) {
		end += strings.Index(text[end:], sentence) + len(sentence)
		lower := strings.ToLower(sentence)
		has := func(part string) bool { return strings.Contains(lower, part) }
		lacks := func(list []string) bool { return !slices.ContainsFunc(list, has) }
		if slices.ContainsFunc(tricks[:], func(row [][]string) bool { return !slices.ContainsFunc(row, lacks) }) {
			hits = append(hits, hit{d, end - len(sentence), end})
		}
	}
	return hits
}
