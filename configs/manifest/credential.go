package manifest

import (
	"errors"
	"fmt"
	"strings"
)

// MaxSecretBytes is the maximum size of a credential before it is encrypted.
const MaxSecretBytes = 48 << 10

// CredentialHolder is a Spec that can have a credential.
type CredentialHolder interface {
	Spec
	Secret() *Credential           // returns nil if there is no credential
	WithSecret(c *Credential) Spec // returns a copy of the spec with the credential c
}

// Credential is a secret of a provider or an alert rule. Only Sealed is ever stored.
//
// In a manifest file, Env or File tells the CLI where to read the secret, and the CLI encrypts it with the
// cluster's public key. Other clients of the admin API can send Value, which the server encrypts.
type Credential struct {
	Env    string    `json:"-" yaml:"env" doc:"Name of an environment variable of \x60bulkhead apply\x60 that contains the secret."`
	File   string    `json:"-" yaml:"file" doc:"Path of a file that contains the secret, instead of env."`
	Value  Plaintext `json:"value,omitempty" yaml:"-" writeOnly:"true" doc:"The secret in plain text. It is accepted only over HTTPS or from localhost."`
	Sealed []byte    `json:"sealed,omitempty" yaml:"-" writeOnly:"true" doc:"Instead of value: the secret as encrypted by the CLI or the Terraform provider."`
}

// Plaintext is an unencrypted secret. It can be decoded from JSON, but neither encoded nor printed, so a
// mistake cannot copy it into Raft, the audit log or a response.
type Plaintext string

// MarshalJSON implements json.Marshaler. It always fails.
func (Plaintext) MarshalJSON() ([]byte, error) {
	return nil, errors.New("a credential must be sealed before it is encoded")
}

// Format implements fmt.Formatter. It prints a placeholder.
func (Plaintext) Format(f fmt.State, _ rune) { fmt.Fprint(f, "[redacted]") }

// CheckSecret returns an error if secret cannot be the credential of spec. The error continues a sentence that
// starts with the source of the secret, and never contains the secret.
func CheckSecret(spec Spec, secret string) error {
	switch {
	case secret == "":
		return errors.New("is empty or not set")
	case len(secret) > MaxSecretBytes:
		return fmt.Errorf("is larger than %d bytes", MaxSecretBytes)
	case strings.ContainsRune(secret, 0):
		return errors.New("contains binary data")
	}
	if rule, ok := spec.(*AlertRule); ok && rule.Format == FormatWebhook {
		_, err := SigningKey(secret)
		return err
	}
	return nil
}

func (c *objectChecker) checkCredential(s *Credential) {
	if s != nil && len(s.Sealed) > MaxSealed {
		c.addProblem("spec.credential", fmt.Sprintf("is larger than %d bytes", MaxSealed))
	}
}

// checkCredentialIsSealed reports a credential that has no encrypted secret. s may be nil.
func (c *referenceChecker) checkCredentialIsSealed(from Ref, s *Credential) {
	if s != nil && len(s.Sealed) == 0 {
		c.addProblem(from, "spec.credential", "has no secret; set its value, or omit the credential")
	}
}
