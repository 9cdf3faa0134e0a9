package redaction

import (
	"encoding/base64"
	"encoding/hex"
	"net/url"
	"strings"

	"github.com/bulkhead-ai/bulkhead/worker/control"
)

const (
	// minNameBytes is the length of the shortest credential or name that is hidden.
	minNameBytes = 3
	// secretBlockBytes is the length of the blocks by which part of a credential is recognized. Hexadecimal credentials
	// use hexSecretBlockBytes, so that a block has about 48 bits either way and cannot be guessed.
	secretBlockBytes    = 8
	hexSecretBlockBytes = 12
	// minRandomPartBytes is the length from which a part of a credential that has only letters is not taken for a word.
	minRandomPartBytes = 16
)

// HideProvider hides the credentials of p, its host names, and the account IDs in its configuration.
func (t *Text) HideProvider(p *control.Provider) {
	vertexProject, _, _ := strings.Cut(p.Options["vertex"], "/")
	for _, name := range [...]string{p.ServerName, p.Options["organization"], p.Options["project"], vertexProject} {
		t.HideName(name)
	}
	t.hideURLNames(p.BaseURL)

	for i := range p.Credentials {
		c := &p.Credentials[i]
		secrets := [...]string{
			c.Text, c.AccessKeyID, c.SecretAccessKey, c.SessionToken, c.PrivateKeyID, c.PrivateKey, c.ClientSecret, c.Certificate,
		}
		for _, secret := range secrets {
			t.HideSecret(secret)
		}

		// A Google service account is named NAME@PROJECT.iam.gserviceaccount.com.
		_, domain, _ := strings.Cut(c.ClientEmail, "@")
		project, _, _ := strings.Cut(domain, ".")
		for _, name := range [...]string{c.ClientEmail, project, c.TenantID, c.ClientID} {
			t.HideName(name)
		}
		t.hideURLNames(c.TokenURL)
	}
}

// hideURLNames hides the host of a URL, and the Azure resource and the account IDs that the URL contains.
func (t *Text) hideURLNames(rawURL string) {
	u, err := url.Parse(rawURL)
	if err != nil {
		return
	}
	t.HideName(u.Host)
	t.HideName(u.Hostname())
	if strings.Contains(u.Hostname(), ".azure.") {
		resource, _, _ := strings.Cut(u.Hostname(), ".")
		t.HideName(resource)
	}
	for _, match := range accountPathPattern().FindAllStringSubmatch(u.Path, -1) {
		t.HideName(match[1])
	}
}

// HideName hides name wherever it is not part of a longer word. It ignores the case of ASCII letters.
func (t *Text) HideName(name string) {
	if len(name) < minNameBytes {
		return
	}
	forEachIndex(lowerASCII(t.decoded), lowerASCII(name), func(start, end int) {
		if t.isWholeWord(start, end) {
			t.hide(start, end)
		}
	})
}

// lowerASCII converts the ASCII letters of text to lowercase. Unlike strings.ToLower, it keeps all offsets.
func lowerASCII(text string) string {
	lower := []byte(text)
	for i, c := range lower {
		if classOf(c) == upperClass {
			lower[i] = c + 'a' - 'A'
		}
	}
	return string(lower)
}

// HideSecret hides a credential, its base64 and hexadecimal encodings, and every word that contains one of its blocks.
func (t *Text) HideSecret(secret string) {
	if len(secret) < secretBlockBytes {
		t.HideName(secret)
		return
	}

	forms := append(secretBlocks(secret), secret, decode(secret, func(int) {}), hex.EncodeToString([]byte(secret)))
	// The base64 of a longer text, such as "user:SECRET", depends on the secret's offset modulo 3.
	for skipped := range 3 {
		groups := []byte(secret[skipped:])
		groups = groups[:len(groups)/3*3]
		forms = append(forms, base64.StdEncoding.EncodeToString(groups), base64.URLEncoding.EncodeToString(groups))
	}
	for _, form := range forms {
		forEachIndex(t.decoded, form, t.hideWords)
	}
}

// secretBlocks splits the random parts of a credential into blocks that do not overlap. It leaves out parts that may be
// ordinary words, such as "proj" in "sk-proj-...".
func secretBlocks(secret string) (blocks []string) {
	isSeparator := func(r rune) bool { return r > '~' || classOf(byte(r)) == otherClass }
	for part := range strings.FieldsFuncSeq(secret, isSeparator) {
		if len(part) < minRandomPartBytes && !hasLetterAndDigit(part) {
			continue
		}
		size := secretBlockBytes
		if strings.Trim(lowerASCII(part), "0123456789abcdef") == "" {
			size = hexSecretBlockBytes
		}
		for ; len(part) >= size; part = part[size:] {
			blocks = append(blocks, part[:size])
		}
	}
	return blocks
}
