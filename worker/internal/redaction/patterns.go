package redaction

import (
	"net/netip"
	"regexp"
	"strings"
	"sync"
)

// pattern recognizes a sensitive value by its form.
type pattern struct {
	expression string            // its first group is the value; without a group, the whole match is
	accept     func(string) bool // rejects values that only resemble a sensitive one; nil accepts all
	// alwaysHidden is true if the value is hidden even if the client sent it.
	alwaysHidden bool
}

// Parts of the expressions in patterns.
const (
	// topLevelDomains omits those that are also common field names or file types, such as "id", "name" and "py".
	topLevelDomains = `com|net|org|edu|gov|io|ai|co|dev|app|cloud|run|tech|xyz|aws|goog|microsoft|` +
		`internal|intranet|local|localdomain|lan|corp|svc|consul|example|test|invalid|` +
		`au|br|ca|ch|cn|de|es|eu|fr|jp|kr|nl|ru|se|sg|uk|us`
	accountPath  = `(?i)\b(?:projects|subscriptions|resourceGroups|accounts|organizations|workspaces|tenants)/([\w-]+)`
	accountLabel = `(?i)\b(?:host|project|account|subscription|organization|org|tenant|team|workspace|resource|resource group)` +
		`(?:[ _]?(?:id|number|name))?["']?[ =:]+`
	secretLabel = `(?i)(?:api.?key|access.?token|secret|password|credential)(?: provided)?["']? ?[=:] ?`
)

// patterns is the read-only table of all sensitive forms.
var patterns = [...]pattern{
	// Network addresses.
	{expression: `\b[a-zA-Z][a-zA-Z0-9+]*://[^\s"'<>\x60]*[^\s"'<>\x60)\].,;:]`},
	{expression: `\b(?:\d{1,3}\.){3}\d{1,3}(?::\d+)?\b`, alwaysHidden: true},
	{expression: `\w*:[\w.]*:[\w:.]*\w`, accept: isIPAddress, alwaysHidden: true},
	{expression: `\b(?:[\w-]+\.)+(?:` + topLevelDomains + `)\b(?::\d+)?`, accept: isNotSchemaPath},
	{expression: `\b(?:localhost|[a-z][a-z0-9]*(?:[.-][a-z0-9]+)+):(?:80|443|\d{4,5})\b`},
	{expression: `\b(?:dial tcp|lookup|connect(?:ing)? to(?: host)?) ([\w.-]+)(?::\d+| on )`},

	// Accounts.
	{expression: `[\w.+-]+@[\w-]+(?:\.[\w-]+)*\.[a-zA-Z]{2,}`},
	{expression: `\barn:aws[\w-]*:[^\s"'\x60,]*[\w*]`},
	{expression: `\b\d{12}\b`}, // AWS account ID, Google Cloud project number
	{expression: `\b(?:org-|proj_)[A-Za-z0-9][\w-]*`, alwaysHidden: true},
	{expression: `\b(?:org_|proj-|acct[-_]|wrkspc_|user[-_]|team[-_])[\w-]{6,}`, accept: hasDigit},
	{expression: `\b[[:xdigit:]]{8}(?:-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}\b`}, // Azure subscription, Anthropic organization
	{expression: accountPath},
	{expression: accountLabel + `["'\x60]([^\s"'\x60]+)["'\x60]`},
	{expression: accountLabel + `([\w.-]*[\d-][\w.-]*\w)`},

	// Credentials, also those of a proxy in front of the provider, which the gateway does not know.
	{expression: `\b(?:sk-|ya29\.|AIza|AKIA|ASIA|eyJ)[\w.*-]*[\w*]`, alwaysHidden: true},
	{expression: `\b(?:bh|csk|fw|ghp|gsk|hf|nvapi|pplx|r8|xai)[-_][A-Za-z0-9]{16}[\w-]*`, alwaysHidden: true},
	{expression: `[\w-]*(?:\*{3,}|•{3,})[\w-]*`},                      // masked, such as abc***wxyz
	{expression: `[\w-]*(?:\.{3,}|…)\w[\w-]*`},                        // abbreviated, such as abc...wxyz
	{expression: `\b[\w-]{4,}(?:\.{3}|…)`, accept: hasLetterAndDigit}, // cut off, such as abc123...
	{expression: `(?i)\b(?:key|token|secret) (?:that )?(?:ending|ends|starting|starts) (?:in|with):? ["'\x60]?([\w-]+)`},
	{expression: `\b(?:Bearer|Basic) ([\w+/=.~-]{7,}[\w=])`, accept: isNotWord},
	{expression: secretLabel + `["']?([\w+/=.~-]{5,}[\w=])`, accept: isNotWord},
	{expression: `[\w+/-]{20,}={0,2}`, accept: looksRandom},
}

// compiledPatterns returns the expressions of patterns, in the same order. They are compiled on first use to keep the
// start of a worker fast.
var compiledPatterns = sync.OnceValue(func() (compiled [len(patterns)]*regexp.Regexp) {
	for i := range patterns {
		compiled[i] = regexp.MustCompile(patterns[i].expression)
	}
	return compiled
})

var accountPathPattern = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(accountPath) })

// HidePatterns hides everything that has the form of a network address, an account ID or a credential. It keeps most
// values for which isKnownToClient returns true, such as the URL of an image or the ID of a tool call in the request.
func (t *Text) HidePatterns(isKnownToClient func(value string) bool) {
	for i, compiled := range compiledPatterns() {
		p := &patterns[i]
		for _, match := range compiled.FindAllStringSubmatchIndex(t.decoded, -1) {
			start, end := match[len(match)-2], match[len(match)-1]
			value := t.decoded[start:end]
			isSensitive := p.accept == nil || p.accept(value)
			if isSensitive && (p.alwaysHidden || !isKnownToClient(value)) {
				t.hide(start, end)
			}
		}
	}
}

func isIPAddress(value string) bool {
	_, err := netip.ParseAddr(value)
	return err == nil
}

// isNotSchemaPath reports whether a dotted name is not a path in a JSON schema, such as "parameters.properties.app".
func isNotSchemaPath(value string) bool { return !strings.Contains(value, "properties.") }

// isNotWord reports whether value, which must not be empty, has anything but lowercase letters after its first byte.
func isNotWord(value string) bool { return strings.Trim(value[1:], "abcdefghijklmnopqrstuvwxyz") != "" }

func hasDigit(value string) bool { return strings.ContainsAny(value, "0123456789") }

func hasLetterAndDigit(value string) bool {
	return hasDigit(value) && strings.ContainsAny(lowerASCII(value), "abcdefghijklmnopqrstuvwxyz")
}

// objectIDPrefixes start the IDs of requests and other objects, which grant no access and which a provider's support
// asks for.
var objectIDPrefixes = [...]string{"req_", "chatcmpl-", "msg_", "call_", "toolu_", "srvtoolu_", "fc_", "rs_"}

// looksRandom reports whether value resembles a generated key rather than a name such as "Qwen2.5-VL-72B-Instruct" or
// "ResponsibleAIPolicyViolation". That is so if it has a long run of letters and digits, or often changes between them.
func looksRandom(value string) bool {
	for _, prefix := range objectIDPrefixes {
		if strings.HasPrefix(value, prefix) {
			return false
		}
	}

	const minRandomRunBytes = 20
	changes, runStart := 0, 0
	for i := 1; i < len(value); i++ {
		previous, current := classOf(value[i-1]), classOf(value[i])
		continuesCapitalizedWord := previous == upperClass && current == lowerClass
		switch {
		case current == otherClass || previous == otherClass:
			runStart = i
		case i-runStart+1 >= minRandomRunBytes && hasLetterAndDigit(value[runStart:i+1]):
			return true
		case previous != current && !continuesCapitalizedWord:
			changes++
		}
	}
	// Random base64 changes at about 40% of its characters, and names at less than 25%.
	return changes*100 >= len(value)*28
}

// characterClass classifies a byte as an ASCII lowercase letter, uppercase letter, digit, or anything else.
type characterClass uint8

const (
	otherClass characterClass = iota
	lowerClass
	upperClass
	digitClass
)

func classOf(c byte) characterClass {
	switch {
	case 'a' <= c && c <= 'z':
		return lowerClass
	case 'A' <= c && c <= 'Z':
		return upperClass
	case '0' <= c && c <= '9':
		return digitClass
	}
	return otherClass
}
