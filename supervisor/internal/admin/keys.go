package admin

import (
	"context"
	"encoding/hex"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/problem"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/apikey"
	"go.uber.org/zap"
)

// defaultRotatedKeyGracePeriod is how long a rotated key stays valid by default, which leaves time to roll out its
// successor.
const defaultRotatedKeyGracePeriod = 24 * time.Hour

// keyIDPrefix starts the ID of every API key.
const keyIDPrefix = "key_"

// keyHandlers serves the operations on API keys.
type keyHandlers struct {
	*handlerBase
	usage             Usage
	linkAuditThrottle invalidLinkAuditThrottle
}

func (h *keyHandlers) register(api *API) {
	registerOperation(api, post("create-key", "/keys").withStatusCreated(), h.authzResourceForCreate, h.createKey)
	registerOperation(api, post("rotate-key", "/keys/{id}/rotate").withStatusCreated(), h.authzResourceForRotate, h.rotateKey)
	registerOperation(api, post("revoke-key", "/keys/{id}/revoke"), h.authzResourceForKeyAction, h.revokeKey)
	registerOperation(api, post("suspend-key", "/keys/{id}/suspend"), h.authzResourceForKeyAction, h.suspendKey)
	registerOperation(api, post("resume-key", "/keys/{id}/resume"), h.authzResourceForKeyAction, h.resumeKey)
	registerOperation(api, post("revoke-keys", "/keys/revoke"), h.authzResourceForRevokeKeys, h.revokeKeys)
	registerOperation(api, post("unwrap-key", "/unwrap"), h.authzResourceForOneTimeLink, h.redeemOneTimeLink)
	registerOperation(api, post("pass-launch", "/launches"), h.authzResourceForLaunchCheck, h.recordPassedLaunchCheck)
	registerOperation(api, get("list-keys", "/keys"), h.authzResourceFuncForList("keys"), h.listKeys)
	registerOperation(api, get("key-rotations", "/keys/rotations"), h.authzResourceFuncForList("keys"), h.listRotations)
}

type keyInput struct {
	WriteInput
	ID string `path:"id" maxLength:"64"`
}

type rotateKeyInput struct {
	WriteInput
	ID   string `path:"id" maxLength:"64"`
	Body *wire.RotateKey
}

func (h *keyHandlers) authzResourceForKeyAction(_ context.Context, in *keyInput) (authz.Resource, error) {
	return h.authzResourceForKeyID(in.ID)
}

func (h *keyHandlers) authzResourceForRotate(_ context.Context, in *rotateKeyInput) (authz.Resource, error) {
	return h.authzResourceForKeyID(in.ID)
}

// authzResourceForKeyID returns the resource to authorize for a request that acts on one API key. A missing key and a key
// that the caller may not see get the same response.
func (h *keyHandlers) authzResourceForKeyID(id string) (authz.Resource, error) {
	if !strings.HasPrefix(id, keyIDPrefix) {
		// The value may be a secret key that was pasted by mistake, so it is neither echoed nor recorded.
		return authz.Resource{Object: "Key"}, problem.NotFound(bulkhead.CodeKeyNotFound,
			"The value is not a key ID, which starts with %s and differs from the key itself.", keyIDPrefix)
	}

	resource := authz.Resource{Object: "Key " + id, NotFound: keyNotFound(id)}
	view := h.stateSnapshot()
	key, ok := view.Key(bulkhead.KeyID(id))
	if !ok {
		return resource, resource.NotFound
	}

	resource.Tenants = []bulkhead.TenantID{key.Tenant}
	resource.Env = key.Env
	resource.Before = toWireKey(view, &key)
	if key.Personal {
		resource.Owner = key.Owner
	}
	return resource, nil
}

func keyNotFound(id string) error {
	return problem.NotFound(bulkhead.CodeKeyNotFound, "API key %.64q was not found.", id)
}

func (h *keyHandlers) authzResourceForCreate(ctx context.Context, in *bodyInput[wire.CreateKey]) (authz.Resource, error) {
	audited := in.Body
	audited.Hash = "" // An imported key may be weak enough to be guessed from its hash.

	resource := authz.Resource{
		Tenants: []bulkhead.TenantID{in.Body.Tenant},
		Env:     in.Body.Env,
		Object:  "Key " + string(deriveKeyID(in.commandID)),
		After:   &audited,
	}
	if in.Body.Personal {
		resource.Owner = newKeyOwner(authz.CallerFrom(ctx).Principal, &in.Body)
	}
	return resource, h.requireTenant(in.Body.Tenant)
}

func (h *keyHandlers) createKey(ctx context.Context, in *bodyInput[wire.CreateKey]) (*response[wire.KeyCreated], error) {
	req := &in.Body
	key, err := buildKey(h.stateSnapshot(), authz.CallerFrom(ctx).Principal, req, time.Now())
	if err != nil {
		return nil, err
	}
	secret, err := h.generateSecret(in.commandID, &key)
	if err != nil {
		return nil, err
	}

	if req.Hash != "" {
		if req.WrapSeconds != 0 {
			return nil, problem.InvalidParam("hash", "cannot be combined with a link, because the gateway never sees an imported key")
		}
		key.Hash, err = hex.DecodeString(req.Hash)
		if err != nil {
			return nil, problem.InvalidParam("hash", "must have 64 hexadecimal digits")
		}
		key.Display = req.Display
		key.Imported = true
		secret = ""
	}

	if err := h.proposeBestEffort(ctx, "create key", in.commandID, &command.CreateKey{Key: key}, key.Tenant); err != nil {
		return nil, err
	}
	return h.respondWithSecretOrLink(ctx, in.commandID, &key, secret, req.WrapSeconds)
}

// deriveKeyID returns the ID of the key that the write with commandID creates. A repeated write therefore
// finds the existing key and fails with its ID, so that the client can revoke a key whose secret it never
// received.
func deriveKeyID(commandID string) bulkhead.KeyID {
	return bulkhead.KeyID(keyIDPrefix + hashID(10, "bulkhead/key-id", commandID))
}

// generateSecret returns a new secret and sets the ID, hash and display form of key. It fails if the write
// with commandID has already created its key.
func (h *keyHandlers) generateSecret(commandID string, key *command.Key) (string, error) {
	key.ID = deriveKeyID(commandID)
	if _, exists := h.stateSnapshot().Key(key.ID); exists {
		return "", problem.New(http.StatusConflict, bulkhead.CodeKeyExists,
			fmt.Sprintf("this request already created %s, and its secret cannot be shown again; revoke it and create another", key.ID))
	}

	secret, hash := apikey.NewKey()
	key.Hash = hash[:]
	key.Display = apikey.Display(secret)
	return secret, nil
}

// rotateKey creates a new API key to replace an existing one. The new key gets the same lifetime, limited by the
// current policies.
func (h *keyHandlers) rotateKey(ctx context.Context, in *rotateKeyInput) (*response[wire.KeyCreated], error) {
	var req wire.RotateKey
	if in.Body != nil {
		req = *in.Body
	}
	principal := authz.CallerFrom(ctx).Principal
	view := h.stateSnapshot()
	now := time.Now()

	old, ok := view.Key(bulkhead.KeyID(in.ID))
	if !ok {
		return nil, keyNotFound(in.ID)
	}
	if old.Personal && isAnotherUser(principal, old.Owner) {
		return nil, problem.New(http.StatusForbidden, bulkhead.CodePermissionDenied, "only its owner may rotate a personal key")
	}

	successor := old
	successor.Successor = ""
	successor.CreatedBy = principal.Name()
	successor.Imported = false
	if req.Owner != "" {
		if old.Personal || !manifest.ValidOwner(req.Owner) {
			return nil, problem.InvalidParam("owner", "must be an email address, and cannot be changed for a personal key")
		}
		successor.Owner = req.Owner
	}

	lifetime, err := replacementKeyLifetime(effectiveEnvironmentSettings(view, old.Tenant, old.Project, old.Env), &old)
	if err != nil {
		return nil, err
	}
	successor.ExpiresAt = 0
	if lifetime > 0 {
		successor.ExpiresAt = now.Add(lifetime).UnixMilli()
	}

	secret, err := h.generateSecret(in.commandID, &successor)
	if err != nil {
		return nil, err
	}
	cmd := &command.RotateKey{Old: old.ID, Key: successor, OldExpiresAt: rotatedKeyExpiry(now, req.OverlapSeconds).UnixMilli()}
	if err := h.proposeBestEffort(ctx, "rotate key", in.commandID, cmd, successor.Tenant); err != nil {
		return nil, err
	}
	return h.respondWithSecretOrLink(ctx, in.commandID, &successor, secret, req.WrapSeconds)
}

// rotatedKeyExpiry returns when the old key of a rotation expires. Without a grace period in which both keys are
// valid, that is a minute ago, so that the key is invalid immediately even on nodes whose clocks are behind.
func rotatedKeyExpiry(now time.Time, overlapSeconds *int64) time.Time {
	switch {
	case overlapSeconds == nil:
		return now.Add(defaultRotatedKeyGracePeriod)
	case *overlapSeconds == 0:
		return now.Add(-time.Minute)
	}
	return now.Add(time.Duration(*overlapSeconds) * time.Second)
}

// respondWithSecretOrLink returns the response with a new key's secret or, if wrapSeconds is not 0, with a one-time link
// to it. If the link cannot be stored, the secret is lost, so respondWithSecretOrLink revokes the key.
func (h *keyHandlers) respondWithSecretOrLink(
	ctx context.Context, commandID string, key *command.Key, secret string, wrapSeconds int64,
) (*response[wire.KeyCreated], error) {
	view := h.stateSnapshot()
	if stored, ok := view.Key(key.ID); ok {
		key = &stored // The state machine has filled in defaults.
	}
	authz.CallerFrom(ctx).SetAuditAfter(toWireKey(view, key))

	out := wire.KeyCreated{ID: key.ID, KeyExpiresAt: timeFromMillis(key.ExpiresAt)}
	if wrapSeconds == 0 {
		out.Key = secret
		return respond(out), nil
	}

	out.ExpiresAt = time.Now().Add(time.Duration(wrapSeconds) * time.Second).UTC().Truncate(time.Millisecond)
	token, err := h.createOneTimeLink(ctx, commandID, key, secret, out.ExpiresAt)
	if err != nil {
		h.revokeUndeliveredKey(context.WithoutCancel(ctx), commandID, key)
		return nil, h.toHTTPError("wrap key", err)
	}
	out.LinkToken = token
	out.Link = oneTimeLinkPath + "#" + token
	return respond(out), nil
}

// revokeUndeliveredKey revokes a key whose secret will never reach the client. It only logs a failure.
func (h *keyHandlers) revokeUndeliveredKey(ctx context.Context, commandID string, key *command.Key) {
	_, err := h.commitAndAwaitEnforcement(ctx, "revoke undelivered key", subcommandID(commandID, "revoke"),
		&command.RevokeKey{ID: key.ID}, key.Tenant)
	if err != nil {
		h.log.Error("an undelivered key could not be revoked", zap.String("key", string(key.ID)), zap.Error(err))
	}
}

func (h *keyHandlers) revokeKey(ctx context.Context, in *keyInput) (*response[wire.Key], error) {
	return h.updateKey(ctx, in, "revoke key", &command.RevokeKey{ID: bulkhead.KeyID(in.ID)})
}

func (h *keyHandlers) suspendKey(ctx context.Context, in *keyInput) (*response[wire.Key], error) {
	key, _ := h.stateSnapshot().Key(bulkhead.KeyID(in.ID))
	return h.updateKey(ctx, in, "suspend key", &command.SetSuspended{Tenant: key.Tenant, Key: key.ID, Suspended: true})
}

func (h *keyHandlers) resumeKey(ctx context.Context, in *keyInput) (*response[wire.Key], error) {
	key, _ := h.stateSnapshot().Key(bulkhead.KeyID(in.ID))
	return h.updateKey(ctx, in, "resume key", &command.SetSuspended{Tenant: key.Tenant, Key: key.ID, Suspended: false})
}

// updateKey commits cmd, waits until every node enforces it, and returns the updated key.
func (h *keyHandlers) updateKey(ctx context.Context, in *keyInput, action string, cmd command.Command) (*response[wire.Key], error) {
	if _, err := h.commitCommand(ctx, action, in.commandID, cmd); err != nil {
		return nil, err
	}
	view := h.stateSnapshot()
	key, _ := view.Key(bulkhead.KeyID(in.ID))
	if err := h.awaitTenantConfigOnAllNodes(ctx, action, key.Tenant); err != nil {
		return nil, err
	}

	out := toWireKey(view, &key)
	authz.CallerFrom(ctx).SetAuditAfter(out)
	return respond(out), nil
}

func (h *keyHandlers) authzResourceForLaunchCheck(_ context.Context, in *bodyInput[wire.Launch]) (authz.Resource, error) {
	resource, err := h.authzResourceForTenant(string(in.Body.Tenant))
	resource.Object = "Project " + string(in.Body.Tenant) + "/" + in.Body.Project
	return resource, err
}

func (h *keyHandlers) recordPassedLaunchCheck(ctx context.Context, in *bodyInput[wire.Launch]) (*noContent, error) {
	cmd := &command.RecordLaunchCheck{Tenant: in.Body.Tenant, Project: in.Body.Project}
	_, err := h.commitCommand(ctx, "record launch check", in.commandID, cmd)
	return nil, err
}
