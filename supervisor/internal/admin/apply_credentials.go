package admin

import (
	"crypto/subtle"
	"fmt"
	"net/http"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/problem"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
)

// sealPlaintextCredentials returns a copy of objects in which every credential that was sent in plain text is
// encrypted, as the CLI would have sent it. It rejects such a credential if it arrived over an insecure connection,
// so that the user corrects the client before it exposes further credentials.
func (h *objectHandlers) sealPlaintextCredentials(caller *authz.Caller, objects []manifest.Object) ([]manifest.Object, error) {
	objects = slices.Clone(objects)
	for i, object := range objects {
		holder, ok := object.Spec.(manifest.CredentialHolder)
		if !ok || holder.Secret() == nil || holder.Secret().Value == "" {
			continue
		}
		if !caller.HasSecureConnection {
			return nil, problem.New(http.StatusForbidden, bulkhead.CodeTLSRequired, fmt.Sprintf(
				"nothing was applied: the credential of %.200s was sent over unencrypted HTTP; use HTTPS or bulkhead apply, "+
					"and consider replacing the credential", object.Ref))
		}
		if reason := invalidPlaintextReason(holder); reason != "" {
			return nil, invalidManifestsError([]manifest.Problem{{Ref: object.Ref, Field: "spec.credential.value", Reason: reason}})
		}

		sealContext := seal.CredentialContext(object.Tenant, object.SecretName())
		sealed, err := seal.Seal(h.vault.PublicKey(), sealContext, []byte(holder.Secret().Value))
		if err != nil {
			return nil, h.toHTTPError("seal a credential", err)
		}
		objects[i].Spec = holder.WithSecret(&manifest.Credential{Sealed: sealed})
	}
	return objects, nil
}

// invalidPlaintextReason explains why the plain text of a credential is invalid, or returns "" if it is valid.
func invalidPlaintextReason(holder manifest.CredentialHolder) string {
	if len(holder.Secret().Sealed) > 0 {
		return "cannot be combined with sealed"
	}
	if err := manifest.CheckSecret(holder, string(holder.Secret().Value)); err != nil {
		return err.Error()
	}
	return ""
}

// keepUnchangedCredentials replaces each unchanged credential in desired by the stored ciphertext, and
// reports credentials that cannot be decrypted. Sealing the same secret twice gives different bytes, but
// applying a file twice must change nothing.
//
// An object with no credential or an empty one keeps the stored one, because the API never returns
// credentials and its output must be valid input. The exception is an object whose URL changes: its credential was
// not meant for the new destination.
func (h *objectHandlers) keepUnchangedCredentials(view *state.View, desired []manifest.Object) []manifest.Problem {
	var problems []manifest.Problem
	for i, object := range desired {
		holder, ok := object.Spec.(manifest.CredentialHolder)
		if !ok {
			continue
		}
		var storedCiphertext []byte
		stored, ok := storedSpec(view, object.Ref).(manifest.CredentialHolder)
		if ok && stored.Secret() != nil {
			storedCiphertext = stored.Secret().Sealed
		}

		var keep bool
		var err error
		if holder.Secret() != nil && len(holder.Secret().Sealed) > 0 {
			keep, err = h.isSameSecret(object.Ref, storedCiphertext, holder.Secret().Sealed)
		} else if storedCiphertext != nil {
			storedURL, _ := credentialDestination(stored)
			desiredURL, _ := credentialDestination(holder)
			keep = storedURL == desiredURL
		}

		if err != nil {
			const reason = "cannot be decrypted with this cluster's key; send the secret as value instead"
			problems = append(problems, manifest.Problem{Ref: object.Ref, Field: "spec.credential", Reason: reason})
		} else if keep {
			desired[i].Spec = holder.WithSecret(&manifest.Credential{Sealed: storedCiphertext})
		}
	}
	return problems
}

// isSameSecret reports whether two sealed credentials of ref have the same plaintext. It returns an
// error if submitted cannot be decrypted.
func (h *objectHandlers) isSameSecret(ref manifest.Ref, stored, submitted []byte) (bool, error) {
	sealContext := seal.CredentialContext(ref.Tenant, ref.SecretName())
	submittedPlaintext, err := h.vault.Open(sealContext, submitted)
	if err != nil {
		return false, fmt.Errorf("open credential of %s: %w", ref, err)
	}
	defer clear(submittedPlaintext)

	if len(stored) == 0 {
		return false, nil
	}
	// If the stored credential was sealed to an earlier key, it cannot be opened and is replaced.
	storedPlaintext, err := h.vault.Open(sealContext, stored)
	defer clear(storedPlaintext)
	return err == nil && subtle.ConstantTimeCompare(storedPlaintext, submittedPlaintext) == 1, nil
}

// isInEffect reports whether the current state already has all changes of the plan, whichever ciphertexts it holds
// for the plan's credentials.
func (h *objectHandlers) isInEffect(plan *applyPlan) bool {
	view := h.stateSnapshot()
	desired := slices.Clone(plan.desiredObjects)
	h.keepUnchangedCredentials(view, desired)
	stillExists := func(ref manifest.Ref) bool { return storedSpec(view, ref) != nil }
	return manifest.Diff(view.AllObjects(), desired, false).Empty() && !slices.ContainsFunc(plan.diff.Pruned, stillExists)
}

// withoutNewCiphertexts returns a copy of objects in which each credential that differs from the stored one is
// empty. Encryption is randomized, so the ciphertext of a new credential differs between a dry run and its confirmation.
func withoutNewCiphertexts(view *state.View, objects []manifest.Object) []manifest.Object {
	objects = slices.Clone(objects)
	for i, object := range objects {
		desired, hasCredential := object.Spec.(manifest.CredentialHolder)
		if !hasCredential || desired.Secret() == nil {
			continue
		}
		stored, exists := storedSpec(view, object.Ref).(manifest.CredentialHolder)
		isUnchanged := exists && stored.Secret() != nil && slices.Equal(stored.Secret().Sealed, desired.Secret().Sealed)
		if !isUnchanged {
			objects[i] = withoutSecrets(object)
		}
	}
	return objects
}
