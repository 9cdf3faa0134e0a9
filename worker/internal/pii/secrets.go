package pii

import "strings"

// secret is a kind of credential by its first characters.
type secret struct {
	prefix string
	anchor int // of the character in prefix that the search stops at; a rare one
	least  int // characters behind prefix
}

// secrets is a read-only table.
var secrets = [...]secret{
	{"sk-", 2, 18},                   // OpenAI, Anthropic, OpenRouter, DeepSeek
	{"bh_", 2, 40},                   // this gateway
	{"AKIA", 1, 16}, {"ASIA", 1, 16}, // Amazon
	{"AIza", 2, 30}, {"GOCSPX-", 6, 20}, // Google
	{"ghp_", 3, 30}, {"gho_", 3, 30}, {"ghu_", 3, 30}, {"ghs_", 3, 30}, {"ghr_", 3, 30}, {"github_pat_", 6, 30},
	{"glpat-", 5, 18}, {"npm_", 3, 30}, {"pypi-", 4, 30}, {"dckr_pat_", 4, 20}, {"hf_", 2, 30},
	{"xoxb-", 4, 20}, {"xoxp-", 4, 20}, {"xoxa-", 4, 20}, {"xoxs-", 4, 20}, {"xapp-", 4, 20}, // Slack
	{"sk_live_", 2, 16}, {"sk_test_", 2, 16}, {"rk_live_", 2, 16}, {"whsec_", 5, 20}, // Stripe
	{"gsk_", 3, 30}, {"xai-", 3, 30}, {"nvapi-", 5, 30}, {"pplx-", 4, 30}, {"tvly-", 4, 20}, {"r8_", 2, 30}, // Groq, xAI, Nvidia, Perplexity, Tavily, Replicate
	{"SG.", 1, 40}, {"dop_v1_", 3, 40}, {"shpat_", 5, 30}, {"hvs.", 1, 20}, {"AGE-SECRET-KEY-1", 3, 50}, // SendGrid, DigitalOcean, Shopify, Vault, age
	{"eyJ", 2, 40}, // JSON Web Token
}

const (
	beginKey = "-----BEGIN "
	endKey   = "PRIVATE KEY-----"
)

// credential returns the credential around i, at which the search has stopped; end = 0 if there is none.
func credential(s string, i int) (start, end int) {
	for k := range anchors[s[i]] {
		r := &anchors[s[i]][k]
		start = i - r.anchor
		if start < 0 || !strings.HasPrefix(s[start:], r.prefix) || start > 0 && isWord(s[start-1]) {
			continue
		}
		end = start + len(r.prefix)
		for end < len(s) && (isWord(s[end]) || s[end] == '-' || s[end] == '.' && end+1 < len(s) && isWord(s[end+1])) {
			end++
		}
		if token := s[start:end]; end-start-len(r.prefix) >= r.least && (r.prefix != "eyJ" || strings.Count(token, ".") == 2) && strings.ContainsAny(token[len(r.prefix):], "0123456789") {
			return start, end
		}
	}
	if strings.HasPrefix(s[i:], beginKey) {
		if head := strings.Index(s[i:min(len(s), i+60)], endKey); head > 0 {
			if end = strings.Index(s[i+head+len(endKey):], endKey); end >= 0 {
				return i, i + head + end + 2*len(endKey)
			}
			return i, len(s)
		}
	}
	return 0, 0
}

// password returns the password in an address such as https://user:password@host; i is at the @.
func password(s string, i int) (start, end int) {
	for start = i; start > 0 && i-start < 256 && s[start-1] > ' ' && s[start-1] != '"' && s[start-1] != '/'; {
		start--
	}
	colon := strings.IndexByte(s[start:i], ':')
	if colon < 0 || start+colon+1 == i || !strings.HasSuffix(s[:start], "://") {
		return 0, 0
	}
	return start + colon + 1, i
}
