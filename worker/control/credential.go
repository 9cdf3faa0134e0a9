package control

import (
	"cmp"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// Credential is one key of an account at a provider. manifest.Provider.Auth determines which fields
// are set.
type Credential struct {
	Text string `json:"text,omitempty"` // API key, sent in the header that the adapter specifies

	// Fields for manifest.AuthAWS, in the format of `aws configure export-credentials`.
	AccessKeyID     string `json:"AccessKeyId,omitempty"`
	SecretAccessKey string `json:",omitempty"`
	SessionToken    string `json:",omitempty"`

	// Fields for manifest.AuthGoogle, in the format of a service account key file.
	ClientEmail  string `json:"client_email,omitempty"`
	PrivateKeyID string `json:"private_key_id,omitempty"`
	PrivateKey   string `json:"private_key,omitempty"` // PEM

	// Fields for manifest.AuthEntra.
	TenantID     string `json:"tenant_id,omitempty"`
	ClientID     string `json:"client_id,omitempty"`
	ClientSecret string `json:"client_secret,omitempty"`

	// Field for manifest.AuthCertificate.
	Certificate string `json:"certificate,omitempty"` // PEM, with the private key

	// Fields for manifest.AuthGoogle and manifest.AuthEntra. ParseCredentials fills in defaults.
	TokenURL string `json:"token_uri,omitempty"` // OAuth endpoint that exchanges the key for a token
	Scope    string `json:"scope,omitempty"`
}

// ParseCredentials parses a provider's credential text for the authentication method auth. Each line
// or JSON object of the text is one key. Errors never quote the text.
func ParseCredentials(auth, text string) ([]Credential, error) {
	text = strings.TrimSpace(text)
	pemStart := strings.Index(text, "-----BEGIN ")
	if auth == manifest.AuthCertificate && pemStart >= 0 {
		c := Credential{Text: strings.TrimSpace(text[:pemStart]), Certificate: text[pemStart:]}
		if _, err := tls.X509KeyPair([]byte(c.Certificate), []byte(c.Certificate)); err != nil {
			return nil, errors.New("the credential is not a PEM certificate with its private key")
		}
		return []Credential{c}, nil
	}

	var keys []Credential
	if auth != "" && strings.HasPrefix(text, "{") {
		dec := json.NewDecoder(strings.NewReader(text))
		for dec.More() {
			var c Credential
			if dec.Decode(&c) != nil {
				return nil, errors.New("the credential is not valid JSON")
			}
			keys = append(keys, c)
		}
	} else {
		for line := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == '\n' || r == '\r' }) {
			keys = append(keys, parseCredentialLine(auth, strings.TrimSpace(line)))
		}
	}

	for i := range keys {
		keys[i].setDefaults(auth)
		if !keys[i].isComplete(auth) {
			return nil, fmt.Errorf("key %d of the credential is not of the kind %q", i+1, auth)
		}
	}
	return keys, nil
}

// parseCredentialLine parses a key in plain text. An AWS key has the form ID:SECRET[:TOKEN].
func parseCredentialLine(auth, line string) Credential {
	if auth != manifest.AuthAWS {
		return Credential{Text: line}
	}
	id, rest, _ := strings.Cut(line, ":")
	secret, token, _ := strings.Cut(rest, ":")
	return Credential{AccessKeyID: id, SecretAccessKey: secret, SessionToken: token}
}

// setDefaults fills in the standard token URL and scope of the authentication method auth.
func (c *Credential) setDefaults(auth string) {
	switch auth {
	case manifest.AuthGoogle:
		c.TokenURL = cmp.Or(c.TokenURL, "https://oauth2.googleapis.com/token")
		c.Scope = cmp.Or(c.Scope, "https://www.googleapis.com/auth/cloud-platform")
	case manifest.AuthEntra:
		c.TokenURL = cmp.Or(c.TokenURL, "https://login.microsoftonline.com/"+url.PathEscape(c.TenantID)+"/oauth2/v2.0/token")
		c.Scope = cmp.Or(c.Scope, "https://cognitiveservices.azure.com/.default")
	}
}

// isComplete reports whether c has all fields that the authentication method auth requires.
func (c *Credential) isComplete(auth string) bool {
	switch auth {
	case manifest.AuthAWS:
		return c.AccessKeyID != "" && c.SecretAccessKey != ""
	case manifest.AuthGoogle:
		return c.ClientEmail != "" && c.PrivateKey != ""
	case manifest.AuthEntra:
		return c.TenantID != "" && c.ClientID != "" && c.ClientSecret != ""
	}
	return c.Text != "" && auth != manifest.AuthCertificate
}

// TokenHost returns the name to pass to Broker.Dial in order to connect to the OAuth token endpoint (TokenURL) of one
// of a provider's credentials. key is the credential's index in Provider.Credentials.
func TokenHost(provider string, key int) string { return provider + "@" + strconv.Itoa(key) }
