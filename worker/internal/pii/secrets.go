package pii

import (
	"strings"
	"unicode/utf8"
)

// secretKind describes a kind of API key or token that has a fixed prefix.
type secretKind struct {
	prefix        string
	rareCharIndex int // index of a rare character in prefix, which triggers the comparison
	minLength     int // minimum number of characters after the prefix
}

const (
	jwtPrefix = "eyJ" // base64 of the start of a JSON object

	pemBegin     = "-----BEGIN "
	pemKeySuffix = "PRIVATE KEY-----" // ends both the first and the last line of a private key
)

// secretKinds is the read-only table of known secrets.
var secretKinds = [...]secretKind{
	{"sk-", 2, 18},                   // OpenAI, Anthropic, OpenRouter, DeepSeek
	{"bh_", 2, 40},                   // this gateway
	{"AKIA", 1, 16}, {"ASIA", 1, 16}, // Amazon
	{"AIza", 2, 30}, {"GOCSPX-", 6, 20}, // Google
	{"ghp_", 3, 30}, {"gho_", 3, 30}, {"ghu_", 3, 30}, {"ghs_", 3, 30}, {"ghr_", 3, 30}, {"github_pat_", 6, 30}, // GitHub
	{"glpat-", 5, 18}, {"npm_", 3, 30}, {"pypi-", 4, 30}, {"dckr_pat_", 4, 20}, {"hf_", 2, 30}, // package registries
	{"xoxb-", 4, 20}, {"xoxp-", 4, 20}, {"xoxa-", 4, 20}, {"xoxs-", 4, 20}, {"xapp-", 4, 20}, // Slack
	{"sk_live_", 2, 16}, {"sk_test_", 2, 16}, {"rk_live_", 2, 16}, {"whsec_", 5, 20}, // Stripe
	{"gsk_", 3, 30}, {"xai-", 3, 30}, {"nvapi-", 5, 30}, // Groq, xAI, Nvidia
	{"pplx-", 4, 30}, {"tvly-", 4, 20}, {"r8_", 2, 30}, // Perplexity, Tavily, Replicate
	{"SG.", 1, 40}, {"dop_v1_", 3, 40}, {"shpat_", 5, 30}, // SendGrid, DigitalOcean, Shopify
	{"hvs.", 1, 20}, {"AGE-SECRET-KEY-1", 3, 50}, // Vault, age
	{jwtPrefix, 2, 40}, // JSON Web Token
}

// secretKindsByRareChar is a read-only index of secretKinds by the rare character of their prefix that triggers a
// comparison.
var secretKindsByRareChar = func() (index [utf8.RuneSelf][]secretKind) {
	for _, kind := range secretKinds {
		anchor := kind.prefix[kind.rareCharIndex]
		index[anchor] = append(index[anchor], kind)
	}
	return index
}()

// findSecret returns the token or private key whose prefix has its rare trigger character (see
// secretKind.rareCharIndex) at s[i]. end is 0 if there is none.
func findSecret(s string, i int) (start, end int) {
	kinds := secretKindsByRareChar[s[i]]
	for k := range kinds {
		kind := &kinds[k]
		start = i - kind.rareCharIndex
		if start < 0 || !strings.HasPrefix(s[start:], kind.prefix) || (start > 0 && isWordByte(s[start-1])) {
			continue
		}
		end = tokenEnd(s, start+len(kind.prefix))
		if kind.isPlausibleSecret(s[start+len(kind.prefix) : end]) {
			return start, end
		}
	}
	return i, privateKeyEnd(s, i)
}

// isPlausibleSecret reports whether the text after the prefix looks like a real secret rather than a word.
func (k *secretKind) isPlausibleSecret(rest string) bool {
	if k.prefix == jwtPrefix && strings.Count(rest, ".") != 2 {
		return false
	}
	return len(rest) >= k.minLength && strings.ContainsAny(rest, "0123456789")
}

// tokenEnd returns the end of the word characters, hyphens and inner dots that start at s[i].
func tokenEnd(s string, i int) int {
	for ; i < len(s); i++ {
		isInnerDot := s[i] == '.' && i+1 < len(s) && isWordByte(s[i+1])
		if !isWordByte(s[i]) && s[i] != '-' && !isInnerDot {
			break
		}
	}
	return i
}

// privateKeyEnd returns the end of the PEM private key that starts at s[i], or 0 if there is none. A
// key without a last line extends to the end of the text.
func privateKeyEnd(s string, i int) int {
	const maxFirstLine = 60
	if !strings.HasPrefix(s[i:], pemBegin) {
		return 0
	}
	suffixAt := strings.Index(s[i:min(len(s), i+maxFirstLine)], pemKeySuffix)
	if suffixAt < 0 {
		return 0
	}

	bodyStart := i + suffixAt + len(pemKeySuffix)
	bodyLength := strings.Index(s[bodyStart:], pemKeySuffix)
	if bodyLength < 0 {
		return len(s)
	}
	return bodyStart + bodyLength + len(pemKeySuffix)
}

// telegramTokenEnd returns the end of the Telegram bot token whose bot ID is run, or 0 if there is
// none. The ID is followed by a colon and 35 characters that start with "AA".
func telegramTokenEnd(s string, run digitRun) int {
	end := run.lastOffset + 1 + len(":") + 35
	if run.numDigits() < 8 || end > len(s) || !strings.HasPrefix(s[run.lastOffset+1:], ":AA") ||
		strings.ContainsAny(s[run.lastOffset:end], " \n") {
		return 0
	}
	return end
}

// findURLPassword returns the password in a URL such as https://user:password@host, given the offset
// of the "@". end is 0 if there is none.
func findURLPassword(s string, at int) (start, end int) {
	const maxUserInfo = 256
	start = at
	for start > 0 && at-start < maxUserInfo && s[start-1] > ' ' && s[start-1] != '"' && s[start-1] != '/' {
		start--
	}
	_, password, _ := strings.Cut(s[start:at], ":")
	if password == "" || !strings.HasSuffix(s[:start], "://") {
		return 0, 0
	}
	return at - len(password), at
}
