package daemon

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/member"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
)

// callReadKey is the call by which a member reads its cluster key again. It answers the
// public key that follows from it.
const callReadKey = "key/read"

// rekeyBatch is the number of secrets in one command.
const rekeyBatch = 500

func (n *Node) readKey(context.Context, string, json.RawMessage) (any, error) {
	key, err := n.key.Load()
	if err == nil {
		err = n.box.Load(key)
		clear(key)
	}
	if err != nil {
		return nil, bulkhead.NewError(bulkhead.CodeClusterKeyDiffers, "Node "+n.cfg.NodeID+": "+err.Error()+".")
	}
	return n.box.PublicKey(), nil
}

// rekey seals every secret of the state with the first cluster key of the key source, which
// must be the same on every member. It may be repeated.
func (n *Node) rekey(ctx context.Context) (done wire.Rekeyed, err error) {
	if _, err := n.readKey(ctx, "", nil); err != nil {
		return done, err
	}
	for _, m := range n.view().Nodes() {
		var key []byte
		if err := n.member.transport.Call(ctx, m.ID, callReadKey, struct{}{}, &key); err != nil {
			return done, err
		}
		if !bytes.Equal(key, n.box.PublicKey()) {
			return done, bulkhead.NewError(bulkhead.CodeClusterKeyDiffers, "The first line of node "+m.ID+"'s cluster key is not that of node "+n.cfg.NodeID+".")
		}
	}
	for {
		old, err := n.oldSecrets(ctx, n.view())
		if err != nil || len(old) == 0 {
			return done, err
		}
		old = old[:min(len(old), rekeyBatch)]
		if _, err := n.cluster.Propose(ctx, &command.Rekey{Secrets: old}); err != nil {
			return done, fmt.Errorf("store secrets under the new key: %w", err)
		}
		done.Secrets += len(old)
	}
}

// oldSecrets seals with the present cluster key what view has under an older one. It fails
// if a secret opens with none.
func (n *Node) oldSecrets(ctx context.Context, view *state.View) (old []command.ResealedSecret, err error) {
	add := func(of string, was, now []byte, failed error) {
		if failed != nil && err == nil {
			err = bulkhead.NewError(bulkhead.CodeClusterKeyDiffers, "No key of this node opens the secret of "+of+".").WithCause(failed)
		}
		if now != nil {
			old = append(old, command.ResealedSecret{Old: was, New: now})
		}
	}
	if c, ok := view.Cluster(); ok {
		now, err := n.box.Reseal(member.CAContext(c.ID), c.CAKey)
		add("the certificate authority", c.CAKey, now, err)
	}
	for _, id := range view.Tenants() {
		if t, _ := view.Tenant(id); len(t.DataKey) > 0 {
			now, err := n.box.RewrapDataKey(ctx, id, t.DataKey, t.ShareID)
			add("tenant "+string(id), t.DataKey, now, err)
		}
	}
	for _, o := range view.AllObjects() {
		if s, ok := o.Spec.(manifest.CredentialHolder); ok && s.Secret() != nil {
			was := s.Secret().Sealed
			now, err := n.box.Reseal(seal.CredentialContext(o.Tenant, o.SecretName()), was)
			add(o.Ref.String(), was, now, err)
		}
	}
	return old, err
}

// checkKey returns an error with an exit status if the cluster key is not that of the state.
func (n *Node) checkKey() error {
	view, fits := n.view(), true
	if c, ok := view.Cluster(); ok {
		_, err := n.box.Reseal(member.CAContext(c.ID), c.CAKey)
		fits = err == nil
	} else {
		for _, id := range view.Tenants() {
			if t, _ := view.Tenant(id); len(t.DataKey) > 0 {
				_, err := n.box.RewrapDataKey(context.Background(), id, t.DataKey, t.ShareID)
				fits = err == nil
				break
			}
		}
	}
	if fits {
		return nil
	}
	return &exit{errors.New("the cluster key of this node, or cluster.name, is not that of its data"), exitConfig}
}
