package admin

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/apikey"
	"go.uber.org/zap"
)

// defaultOverlap is how long a rotated key stays valid by default. It leaves time for a
// rollout.
const defaultOverlap = 24 * time.Hour

type keyInput struct {
	WriteInput
	ID string `path:"id" maxLength:"64"`
}

type rotateKeyInput struct {
	WriteInput
	ID   string `path:"id" maxLength:"64"`
	Body *wire.RotateKey
}

func (a *API) keyRoutes() {
	create := operation("create-key", http.MethodPost, "/keys", "Create a key; the answer is the only time that it, or the link to it, is shown")
	create.DefaultStatus = http.StatusCreated
	guarded(a, create, a.aboutCreate, a.createKey)
	rotate := operation("rotate-key", http.MethodPost, "/keys/{id}/rotate", "Create a successor with the same scopes; both keys are valid for a while")
	rotate.DefaultStatus = http.StatusCreated
	guarded(a, rotate, func(_ context.Context, in *rotateKeyInput) (subject, error) { return a.aboutKey(&in.WriteInput, in.ID) }, a.rotateKey)
	guarded(a, operation("revoke-key", http.MethodPost, "/keys/{id}/revoke", "End a key for ever; it is refused everywhere when this answers"),
		func(_ context.Context, in *keyInput) (subject, error) { return a.aboutKey(&in.WriteInput, in.ID) }, a.revokeKey)
	guarded(a, operation("suspend-key", http.MethodPost, "/keys/{id}/suspend", "Refuse a key until it is resumed; it is refused everywhere when this answers"),
		func(_ context.Context, in *keyInput) (subject, error) { return a.aboutKey(&in.WriteInput, in.ID) }, a.suspendKey(true))
	guarded(a, operation("resume-key", http.MethodPost, "/keys/{id}/resume", "Accept a suspended key again"),
		func(_ context.Context, in *keyInput) (subject, error) { return a.aboutKey(&in.WriteInput, in.ID) }, a.suspendKey(false))
	guarded(a, operation("revoke-keys", http.MethodPost, "/keys/revoke", "End all keys of a person or a service account; they are refused everywhere when this answers"),
		a.aboutRevokeKeys, a.revokeKeys)
	guarded(a, operation("pass-launch", http.MethodPost, "/launches", "Note that a project has passed the launch check; its environments with `launch: required` take lasting keys from then on"),
		func(_ context.Context, in *bodyInput[wire.Launch]) (subject, error) {
			m, err := a.ofTenant(string(in.Body.Tenant))
			m.object = "Project " + string(in.Body.Tenant) + "/" + in.Body.Project
			return m, err
		},
		func(ctx context.Context, in *bodyInput[wire.Launch]) (*struct{}, error) {
			_, err := a.propose(ctx, "pass launch", in.op(), &command.RecordLaunchCheck{Tenant: in.Body.Tenant, Project: in.Body.Project})
			return nil, err
		})
	guarded(a, operation("list-keys", http.MethodGet, "/keys", "List keys"), a.aboutKeys("list-keys"), a.listKeys)
	guarded(a, operation("key-rotations", http.MethodGet, "/keys/rotations", "List old keys that are still valid beside their successors, and whether they are used"),
		a.aboutKeys("key-rotations"), a.keyRotations)
	guarded(a, operation("unwrap-key", http.MethodPost, "/unwrap", "Spend the token of a link and get its key; no other credential is needed"), a.aboutUnwrap(), a.unwrapKey)
	a.orphanRoutes()
}

// aboutCreate returns the subject of a new key. It fixes the write's idempotency key
// first: the key's id is derived from it and is recorded before the key exists.
func (a *API) aboutCreate(ctx context.Context, in *bodyInput[wire.CreateKey]) (subject, error) {
	in.fix()
	b := in.Body
	b.Hash = "" // a key that a person chose could be guessed from it
	m := subject{tenants: []bulkhead.TenantID{b.Tenant}, env: b.Env, object: "Key " + string(keyID(in.op())), after: &b}
	if b.Personal {
		m.owner = ownerOf(principalOf(ctx), &b)
	}
	return m, a.knownTenant(b.Tenant)
}

// aboutKey returns the subject of a request about one key. A missing key and one that
// the caller may not see get the same answer.
func (a *API) aboutKey(w *WriteInput, id string) (subject, error) {
	w.fix()
	if !strings.HasPrefix(id, "key_") {
		// The id may be a key, pasted by mistake: it must appear in no answer and no event.
		return subject{object: "Key"}, coded(http.StatusNotFound, "key_not_found", "that is no id of a key; ids begin with key_")
	}
	missing := noKey(id)
	v := a.cfg.Cluster.State().View()
	k, ok := v.Key(bulkhead.KeyID(id))
	if !ok {
		return subject{object: "Key " + id}, missing
	}
	m := subject{
		tenants: []bulkhead.TenantID{k.Tenant}, env: k.Env, object: "Key " + id,
		before: keyOf(v, &k), missing: missing,
	}
	if k.Personal {
		m.owner = k.Owner
	}
	return m, nil
}

func noKey(id string) error {
	return coded(http.StatusNotFound, "key_not_found", fmt.Sprintf("there is no key %.64q", id))
}

func (a *API) createKey(ctx context.Context, in *bodyInput[wire.CreateKey]) (*reply[wire.KeyCreated], error) {
	k, err := wanted(a.cfg.Cluster.State().View(), principalOf(ctx), &in.Body, time.Now())
	if err != nil {
		return nil, err
	}
	secret, err := a.name(in.op(), &k)
	if err != nil {
		return nil, err
	}
	if in.Body.Hash != "" {
		if k.Hash, err = hex.DecodeString(in.Body.Hash); err != nil || in.Body.WrapSeconds != 0 {
			return nil, invalid("hash", "is not 64 hexadecimal digits, or there is a link to be made: a key that is not known cannot be handed over")
		}
		secret, k.Display, k.Imported = "", in.Body.Display, true
	}
	if err := a.hasten(ctx, "create key", in.op(), &command.CreateKey{Key: k}, k.Tenant); err != nil {
		return nil, err
	}
	return a.handOver(ctx, in.op(), &k, secret, in.Body.WrapSeconds)
}

// keyID derives a key's id from the command id of the write that creates it. A repeated
// write therefore finds the key and is refused with its id. So a key whose secret was
// lost on the way to the client can be revoked.
func keyID(op string) bulkhead.KeyID {
	sum := sha256.Sum256([]byte("bulkhead/key-id\x00" + op))
	return bulkhead.KeyID("key_" + hex.EncodeToString(sum[:10]))
}

// partOp returns the command id of one part of a write that consists of several
// commands.
func partOp(op, part string) string {
	sum := sha256.Sum256([]byte("bulkhead/part\x00" + op + "\x00" + part))
	return "admin-" + hex.EncodeToString(sum[:16])
}

// name generates a secret for k and sets k's id, hash and display form. It fails if the
// write op has created its key already.
func (a *API) name(op string, k *command.Key) (secret string, err error) {
	k.ID = keyID(op)
	if _, ok := a.cfg.Cluster.State().View().Key(k.ID); ok {
		return "", coded(http.StatusConflict, "key_exists",
			fmt.Sprintf("this write was made already: it created %s, whose key was shown then; revoke it and create another", k.ID))
	}
	secret, hash := apikey.NewKey()
	k.Hash, k.Display = hash[:], apikey.Display(secret)
	return secret, nil
}

// rotateKey creates a successor of a key. The successor gets the same lifetime, limited
// by what policies allow today.
func (a *API) rotateKey(ctx context.Context, in *rotateKeyInput) (*reply[wire.KeyCreated], error) {
	body := wire.RotateKey{}
	if in.Body != nil {
		body = *in.Body
	}
	v, now := a.cfg.Cluster.State().View(), time.Now()
	old, ok := v.Key(bulkhead.KeyID(in.ID))
	if !ok {
		return nil, noKey(in.ID)
	}
	if err := mayRotate(principalOf(ctx), &old); err != nil {
		return nil, err
	}
	k := old
	k.Successor, k.CreatedBy, k.Imported = "", principalOf(ctx).Name(), false
	if body.Owner != "" {
		if k.Owner = body.Owner; k.Personal || !manifest.ValidOwner(k.Owner) {
			return nil, invalid("owner", "is no e-mail address, or the key is a person's own")
		}
	}
	life, err := successorLife(settingsOf(v, old.Tenant, old.Project, old.Env), &old)
	if err != nil {
		return nil, err
	}
	if k.ExpiresAt = 0; life > 0 {
		k.ExpiresAt = now.Add(life).UnixMilli()
	}
	secret, err := a.name(in.op(), &k)
	if err != nil {
		return nil, err
	}
	cmd := &command.RotateKey{Old: old.ID, Key: k, OldExpiresAt: oldEnd(now, body.OverlapSeconds).UnixMilli()}
	if err := a.hasten(ctx, "rotate key", in.op(), cmd, k.Tenant); err != nil {
		return nil, err
	}
	return a.handOver(ctx, in.op(), &k, secret, body.WrapSeconds)
}

// oldEnd returns when the old key of a rotation expires. overlap is in seconds; nil =
// defaultOverlap. With 0 the end is a minute ago, so that the key is invalid at once,
// even on nodes whose clocks are behind.
func oldEnd(now time.Time, overlap *int64) time.Time {
	switch {
	case overlap == nil:
		return now.Add(defaultOverlap)
	case *overlap == 0:
		return now.Add(-time.Minute)
	}
	return now.Add(time.Duration(*overlap) * time.Second)
}

func (a *API) revokeKey(ctx context.Context, in *keyInput) (*reply[wire.Key], error) {
	return a.changeKey(ctx, in, "revoke key", &command.RevokeKey{ID: bulkhead.KeyID(in.ID)})
}

func (a *API) suspendKey(suspended bool) func(context.Context, *keyInput) (*reply[wire.Key], error) {
	return func(ctx context.Context, in *keyInput) (*reply[wire.Key], error) {
		k, _ := a.cfg.Cluster.State().View().Key(bulkhead.KeyID(in.ID))
		return a.changeKey(ctx, in, "suspend or resume key", &command.SetSuspended{Tenant: k.Tenant, Key: k.ID, Suspended: suspended})
	}
}

// changeKey returns the key as it is when every node acts on the change.
func (a *API) changeKey(ctx context.Context, in *keyInput, what string, cmd command.Command) (*reply[wire.Key], error) {
	if _, err := a.propose(ctx, what, in.op(), cmd); err != nil {
		return nil, err
	}
	v := a.cfg.Cluster.State().View()
	k, _ := v.Key(bulkhead.KeyID(in.ID))
	if err := a.await(ctx, what, []bulkhead.TenantID{k.Tenant}); err != nil {
		return nil, err
	}
	shown := keyOf(v, &k)
	noteAfter(ctx, shown)
	return answer(shown), nil
}

// handOver returns the response with the new key, or with a link to it if wrapSeconds
// is not 0. If the link cannot be stored, it revokes the key, since nobody has it.
func (a *API) handOver(ctx context.Context, op string, k *command.Key, secret string, wrapSeconds int64) (*reply[wire.KeyCreated], error) {
	v := a.cfg.Cluster.State().View()
	if made, ok := v.Key(k.ID); ok {
		k = &made // with what the state machine filled in
	}
	noteAfter(ctx, keyOf(v, k))
	out := answer(wire.KeyCreated{ID: k.ID, Key: secret, KeyExpiresAt: timeOf(k.ExpiresAt)})
	if wrapSeconds == 0 {
		return out, nil
	}
	link, err := a.wrap(ctx, op, k, secret, time.Duration(wrapSeconds)*time.Second)
	if err == nil {
		out.Body.Key = ""
		out.Body.LinkToken, out.Body.Link, out.Body.ExpiresAt = link.Token(), linkPath+"#"+link.Token(), time.Now().Add(time.Duration(wrapSeconds)*time.Second).UTC().Truncate(time.Millisecond)
		return out, nil
	}
	if _, failed := a.propose(context.WithoutCancel(ctx), "revoke unwrapped key", partOp(op, "give up"), &command.RevokeKey{ID: k.ID}, k.Tenant); failed != nil {
		a.cfg.Log.Error("a key that nobody has is not revoked", zap.String("key", string(k.ID)), zap.Error(failed))
	}
	return nil, a.fail("wrap key", err)
}
