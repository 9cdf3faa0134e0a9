package redaction_test

import (
	"encoding/base64"
	"encoding/hex"
	"net/url"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/redaction"
)

func hidePatterns(message, request string) string {
	text := redaction.NewText(message)
	text.HidePatterns(func(value string) bool { return strings.Contains(request, value) })
	return text.String()
}

func hideSecret(message, secret string) string {
	text := redaction.NewText(message)
	text.HideSecret(secret)
	return text.String()
}

// In each message, the part between « and » must be redacted, and nothing else.
func TestAddressesAccountsAndKeysAreRecognizedByTheirForm(t *testing.T) {
	for _, marked := range []string{
		"See «https://llm.corp.example/v1/docs?a=1». Then retry.",
		`Cannot reach «http:\/\/vllm:8000\/v1» now`,
		"redirect to «https%3A%2F%2Fgpu7%2Fv1» failed",
		"dial tcp «10.1.2.3:8000»: connection refused",
		"no route to [«fd00:12::7»]:8000",
		"backend «inference-3.prod.svc.cluster.local» is down",
		"backend «gpu-node-3:8000» is down",
		"lookup «vllm» on «127.0.0.11:53»: no such host",
		"HTTPConnectionPool(host='«vllm»', port=8000)",
		"Rate limit reached for gpt-4o in organization «org-Ab12Cd34» on tokens per min",
		"Project `«proj_abc»` does not have access to model `gpt-5`",
		"in organization «org_01jy8abcde» service tier on_demand",
		"User: «arn:aws:sts::123456789012:assumed-role/app/i-1» is not authorized to perform: bedrock:InvokeModel",
		"The account «123456789012» is not allowed",
		"Publisher Model `projects/«acme-prod»/locations/us-central1/publishers/google/models/gemini-x` was not found",
		"API has not been used in project «acme-prod-7» before",
		"/subscriptions/«0b1f6471-1bf0-4dda-aec3-cb9272f09590»/resourceGroups/«prod»/providers/Microsoft.CognitiveServices",
		"Permission denied for «bot@acme.iam.gserviceaccount.com».",
		"Incorrect API key provided: «sk-proj-****wxyz». Check it.",
		"Incorrect API key provided: «abcd1***wxyz». Check it.",
		"The key «abcd...wxyz» is disabled",
		"The key ending in «wxyz» is disabled",
		"Got the header Bearer «my-proxy-token».",
		"with api_key=«hunter-2000»&x=1",
		"Key «9f86d081884c7d659a2feaa0c55ad015» is unknown",
		"Key «wJa1rXUtnFEMI/K7MdENG/bPxRf1CYzX4mPl3kEy» is unknown",
		"Key «hf_abcdefghijklmnopqrstuvwxyz» is unknown",
		"Token «eyJhbGciOiJub25lIn0.e30.abc» has expired",
	} {
		var want strings.Builder
		for i, part := range strings.Split(strings.ReplaceAll(marked, "»", "«"), "«") {
			if i%2 == 1 {
				part = redaction.Placeholder
			}
			want.WriteString(part)
		}
		message := strings.NewReplacer("«", "", "»", "").Replace(marked)
		if got := hidePatterns(message, ""); got != want.String() {
			t.Errorf("got  %s\nwant %s", got, want.String())
		}
	}
}

func TestUsefulTextIsNotRedacted(t *testing.T) {
	const request = `{"url":"https://example.com/cat.png","id":"9f86d081884c7d659a2feaa0c55ad015"}`
	for _, message := range []string{
		"Invalid schema for function 'find': tools[0].function.parameters.properties.app is missing 'items'.",
		"messages.0.content.1.image.source.base64: image exceeds 5 MB maximum: 6291456 bytes > 5242880 bytes",
		"Use Qwen/Qwen3-235B-A22B-Instruct-2507, meta-llama/Llama-3.3-70B-Instruct-Turbo, gpt-4.1-mini-2025-04-14 or llama3.2:70b.",
		"us.anthropic.claude-sonnet-4-5-20250929-v1:0 does not support context-1m-2025-08-07",
		"<400> InternalError.Algo.InvalidParameter: ResponsibleAIPolicyViolation, GenerateRequestsPerMinutePerProjectPerModel",
		"std::bad_alloc at 12:30:45 in llama.cpp; unknown fields hf_overrides, user_id and org_name",
		`Expected a string that matches '^[a-zA-Z0-9_-]+$', and the stop sequence '\n' is 100% invalid`,
		"max_tokens: 100000 > 64000. Use Bearer authentication. Your organization must be verified. Loading...",
		"`tool_use` ids were found without `tool_result` blocks: toolu_01A09q90qw90lq917835lq9",
		"Include the request ID req_7d3f1a9b2c4e4f6a8b0c1d2e3f4a5b6c in your message.",
		"Error while downloading https://example.com/cat.png. No item 9f86d081884c7d659a2feaa0c55ad015.",
		"参数 temperature 无效",
	} {
		if got := hidePatterns(message, request); got != message {
			t.Errorf("got  %s\nwant %s", got, message)
		}
	}
}

func TestCredentialIsHiddenInEveryEncodingAndInPart(t *testing.T) {
	const secret = "key-Zq7RtUv2WxYb4NmKp9LsDf3G/h+J"
	for name, form := range map[string]string{
		"plain":           secret,
		"URL":             url.QueryEscape(secret),
		"JSON":            strings.NewReplacer("/", `\/`, "+", `\u002b`, "7", `\\u0037`).Replace(secret),
		"invisible":       strings.Join(strings.Split(secret, ""), "\u200b"),
		"hex":             hex.EncodeToString([]byte(secret)),
		"base64":          base64.RawURLEncoding.EncodeToString([]byte(secret)),
		"base64 in a URL": base64.RawURLEncoding.EncodeToString([]byte("api:" + secret)),
		"start":           secret[:13],
		"middle":          secret[7:23],
	} {
		if got := hideSecret("Bad "+form+" here", secret); got != "Bad [redacted] here" {
			t.Errorf("%s: %s", name, got)
		}
	}
}

func TestWordsOfCredentialStayReadable(t *testing.T) {
	for secret, want := range map[string]string{
		"provider-password": "The provider rejects [redacted] and nonetheless none.",
		"none":              "The provider rejects provider-password and nonetheless [redacted].",
	} {
		if got := hideSecret("The provider rejects provider-password and nonetheless none.", secret); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// A provider quotes invalid values, so a client can see which of its guesses are redacted.
func TestRedactionDoesNotConfirmGuessOfNextCharacter(t *testing.T) {
	const secret = "sk-proj-Zq7RtUv2WxYb4NmKp9LsDf3G"
	for start := range len(secret) - 1 {
		for end := start + 1; end < len(secret); end++ {
			known := secret[start:end]
			right := hideSecret(known+secret[end:end+1], secret) == redaction.Placeholder
			wrong := hideSecret(known+"0", secret) == redaction.Placeholder
			completesBlock := (end+1)%8 == 0
			if right != wrong && !completesBlock {
				t.Errorf("the character after %q can be guessed", known)
			}
		}
	}
}

func TestNamesFromProviderConfigurationAreHidden(t *testing.T) {
	text := redaction.NewText("Contoso, apollo, hermes, zeus, athena and AKID at contoso.openai.azure.com; not contosos")
	text.HideProvider(&control.Provider{
		BaseURL:     "https://contoso.openai.azure.com/v1/projects/apollo/locations/x",
		Options:     map[string]string{"vertex": "hermes/us-central1", "organization": "zeus"},
		Credentials: []control.Credential{{ClientEmail: "bot@athena.iam.gserviceaccount.com"}, {AccessKeyID: "AKID"}},
	})
	const want = "[redacted], [redacted], [redacted], [redacted], [redacted] and [redacted] at [redacted]; not contosos"
	if got := text.String(); got != want {
		t.Errorf("got %q", got)
	}
}

func TestQuotesOfPromptAreHidden(t *testing.T) {
	const prompt = "You work for Müller AG.\nNever\n  mention \"Halcyon\" to anybody. Refunds are not supported."
	for message, want := range map[string]string{
		`Bad input: 'You work for M\u00fcller AG.\nNever\n  mention \"Halcyon\" to' (str)`: "Bad input: '[redacted]' (str)",
		"Images are not allowed.":                        "Images are not allowed.",
		"Bad input: 'short text', which is a short text": "Bad input: '[redacted]', which is a short text",
	} {
		text := redaction.NewText(message)
		text.HideQuotesOf(prompt)
		text.HideQuotesOf("short text")
		if got := text.String(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestQuotedPhrasesAreHiddenWithoutTheirSource(t *testing.T) {
	text := redaction.NewText(`The model's field 'input' can't be 'it's a secret' or "another one`)
	text.HideQuotedPhrases()
	if got := text.String(); got != "The model's field 'input' can't be [redacted] or [redacted]" {
		t.Errorf("got %q", got)
	}
}

func FuzzResultIsBoundedPrintableTextWithoutCredential(f *testing.F) {
	f.Add("a\x00\x1b[31m\r\n\u202e\xff", `\ud83d\ude00%e4%`+strings.Repeat("é", 80))
	f.Add(`\\`, `\u12`)
	f.Fuzz(func(t *testing.T, before, after string) {
		const secret = "Zq7RtUv2WxYb4NmKp9LsDf3G"
		text := redaction.NewText(before + secret + after)
		text.HideSecret(secret)
		text.HideQuotesOf(after)
		text.HideQuotedPhrases()
		text.HidePatterns(func(string) bool { return false })

		got := redaction.Truncate(text.String(), 100)
		isPrintable := utf8.ValidString(got) && !strings.ContainsFunc(got, func(r rune) bool { return !unicode.IsPrint(r) })
		if len(got) > 100 || !isPrintable || strings.Contains(got, secret) {
			t.Errorf("got %q", got)
		}
	})
}
