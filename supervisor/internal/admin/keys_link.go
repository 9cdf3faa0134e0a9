package admin

import (
	"context"
	"crypto/subtle"
	"net/http"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/problem"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/apikey"
)

// oneTimeLinkPath is the path at which the token of a one-time link is exchanged for its key. Links carry the
// token in the URL fragment, which clients do not send to servers, so a proxy, log or mail scanner that
// opens a link can neither use nor store the token.
const oneTimeLinkPath = basePath + "/unwrap"

// errInvalidLink is the response to every invalid link, whatever the cause, so that guesses reveal nothing.
var errInvalidLink = problem.New(http.StatusNotFound, bulkhead.CodeWrapNotFound,
	"the link is not valid, has expired or was already used; if you did not use it, the key may be compromised and should be revoked")

// createOneTimeLink stores the secret of key, encrypted with a new token, and returns that token. The token itself
// is not stored.
func (h *keyHandlers) createOneTimeLink(ctx context.Context, commandID string, key *command.Key, secret string,
	expiry time.Time) (string, error) {
	link, err := apikey.NewLink(string(key.ID))
	if err != nil {
		return "", err
	}
	sealed, err := link.Seal(secret)
	if err != nil {
		return "", err
	}

	_, err = h.cluster.ProposeID(ctx, subcommandID(commandID, "wrap"), &command.CreateWrappedKey{
		ID:        link.ID(),
		Hash:      link.Hash(),
		Sealed:    sealed,
		Tenant:    key.Tenant,
		Key:       key.ID,
		ExpiresAt: expiry.UnixMilli(),
	})
	return link.Token(), err
}

// authzResourceForOneTimeLink returns the resource to authorize for opening a one-time link, by finding the API key to which
// the link's token belongs. An attempt with a used or expired token is recorded in the audit log of the key's
// tenant, because the key may have been stolen. A token that belongs to no key is a guess, and is counted like
// other invalid credentials.
func (h *keyHandlers) authzResourceForOneTimeLink(_ context.Context, in *bodyInput[wire.Unwrap]) (authz.Resource, error) {
	link, err := apikey.ParseLink(in.Body.Token)
	if err != nil {
		return authz.Resource{InvalidCredential: true}, errInvalidLink
	}
	view := h.stateSnapshot()
	key, ok := view.Key(bulkhead.KeyID(link.KeyID()))
	if !ok {
		return authz.Resource{InvalidCredential: true}, errInvalidLink
	}

	resource := authz.Resource{
		Tenants: []bulkhead.TenantID{key.Tenant},
		Env:     key.Env,
		Object:  "Key " + string(key.ID),
		Before:  toWireKey(view, &key),
	}
	now := time.Now()
	wrapped, ok := view.WrappedKey(link.ID())
	isUsable := ok && wrapped.ExpiresAt > now.UnixMilli() && isKeyActive(&key, now)
	if isUsable && subtle.ConstantTimeCompare(wrapped.Hash, link.Hash()) == 1 {
		return resource, nil
	}
	resource.InvalidCredential = !h.linkAuditThrottle.shouldRecord(key.ID, now)
	return resource, errInvalidLink
}

// redeemOneTimeLink returns the key of a one-time link. If several requests use the same link, the state machine
// decides which of them gets the key.
func (h *keyHandlers) redeemOneTimeLink(ctx context.Context, in *bodyInput[wire.Unwrap]) (*response[wire.Unwrapped], error) {
	link, err := apikey.ParseLink(in.Body.Token)
	if err != nil {
		return nil, errInvalidLink
	}

	// The command ID is random, because a repeated request must not get the key again.
	result, err := h.commitCommand(ctx, "unwrap key", randomCommandID(), &command.UnwrapKey{ID: link.ID(), Hash: link.Hash()})
	if problem.Status(err) == http.StatusNotFound {
		return nil, errInvalidLink
	}
	if err != nil {
		return nil, err
	}

	sealed, _ := result.([]byte)
	secret, err := link.Open(sealed)
	if err != nil {
		return nil, h.toHTTPError("unwrap key", err)
	}
	return respond(wire.Unwrapped{ID: bulkhead.KeyID(link.KeyID()), Key: secret}), nil
}

const (
	// invalidLinkAuditInterval is the minimum time between two audit events about invalid links to one key.
	invalidLinkAuditInterval = time.Minute
	// maxKeysTrackedByLinkThrottle is the number of API keys that an invalidLinkAuditThrottle tracks at most. When it is reached,
	// the throttle forgets all keys.
	maxKeysTrackedByLinkThrottle = 1024
)

// invalidLinkAuditThrottle limits audit events about invalid links. Without it, knowing a key's ID would be
// enough to flood the tenant's audit log. The zero value is ready for use.
type invalidLinkAuditThrottle struct {
	mu             sync.Mutex
	lastAuditByKey map[bulkhead.KeyID]time.Time
}

// shouldRecord reports whether an attempt with an invalid link to key gets an audit event.
func (t *invalidLinkAuditThrottle) shouldRecord(key bulkhead.KeyID, now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()

	if last, ok := t.lastAuditByKey[key]; ok && now.Sub(last) < invalidLinkAuditInterval {
		return false
	}
	if t.lastAuditByKey == nil || len(t.lastAuditByKey) >= maxKeysTrackedByLinkThrottle {
		t.lastAuditByKey = map[bulkhead.KeyID]time.Time{}
	}
	t.lastAuditByKey[key] = now
	return true
}
