package daemon

import (
	"bytes"
	"context"
	"fmt"
	"path/filepath"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/member"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/shares"

	"go.uber.org/zap"
)

// rekeyBatchSize is the maximum number of secrets in one Rekey command.
const rekeyBatchSize = 500

// loadClusterKey reads the cluster key. If create is set, a missing key file is created.
func (n *Node) loadClusterKey(create bool) error {
	n.keySource = seal.Source{File: n.cfg.Cluster.KeyFile, Credential: n.cfg.Cluster.KeyCredential}
	if create {
		n.keySource = seal.Source{File: n.cfg.Cluster.KeyFile, Create: true}
	}
	key, err := n.keySource.Load()
	if err == nil {
		n.secretBox, err = seal.New(n.cfg.Cluster.Name, key)
		clear(key)
	}
	if err != nil {
		return &configs.InvalidError{Err: err}
	}
	return nil
}

// checkClusterKey returns a *configs.InvalidError if the cluster key does not open the secrets
// in the state. It tries the key of the certificate authority, which every cluster has.
func (n *Node) checkClusterKey() error {
	info, _ := n.view().Cluster()
	if _, err := n.secretBox.Reseal(member.CAContext(info.ID), info.CAKey); err != nil {
		return configs.Invalidf("the cluster key or cluster.name does not match the data in %s; "+
			"use the key and the name with which the cluster was created", n.cfg.DataDir)
	}
	return nil
}

// keyShares groups the components that store the tenants' key shares and exchange them between nodes. A key
// share is a per-tenant secret that is needed to decrypt the tenant's data key.
type keyShares struct {
	store    *shares.Store
	exchange *shares.Exchange
	ring     *shares.Ring
}

// openKeyShares opens this node's store of key shares.
func (n *Node) openKeyShares() error {
	log := n.log.Named("shares")
	store, err := shares.Open(filepath.Join(n.cfg.DataDir, "shares"), log)
	if err != nil {
		return err
	}
	n.onClose(func() {
		if err := store.Close(); err != nil {
			log.Warn("closing the key shares failed", zap.Error(err))
		}
	})

	exchange, err := shares.NewExchange(shares.Config{Node: n.cfg.NodeID, Store: store, Cluster: n.cluster, Peers: n.transport, Log: log})
	if err != nil {
		return err
	}
	n.onClose(exchange.Close)
	n.keyShares = &keyShares{store: store, exchange: exchange, ring: shares.NewRing(n.secretBox, exchange)}
	return nil
}

// handleReloadKey handles callReloadKey. It reads the cluster key again and returns its public key.
func (n *Node) handleReloadKey(context.Context, struct{}) ([]byte, error) {
	key, err := n.keySource.Load()
	if err == nil {
		err = n.secretBox.Load(key)
		clear(key)
	}
	if err != nil {
		return nil, bulkhead.NewError(bulkhead.CodeClusterKeyDiffers, "Node "+n.cfg.NodeID+": "+err.Error()+".")
	}
	return n.secretBox.PublicKey(), nil
}

// rekey makes every node reload the cluster key, and then seals every secret in the state with the
// first key of the key file. That key must be the same on all nodes. rekey may be repeated.
func (n *Node) rekey(ctx context.Context) (wire.Rekeyed, error) {
	var result wire.Rekeyed
	ownKey, err := n.handleReloadKey(ctx, struct{}{})
	if err != nil {
		return result, err
	}
	for _, node := range n.memberIDs() {
		var key []byte
		if err := n.transport.Call(ctx, node, callReloadKey, struct{}{}, &key); err != nil {
			return result, err
		}
		if !bytes.Equal(key, ownKey) {
			return result, bulkhead.NewError(bulkhead.CodeClusterKeyDiffers,
				"The first line of the cluster key differs between nodes "+node+" and "+n.cfg.NodeID+".")
		}
	}

	for {
		secrets, err := n.resealSecrets(ctx, n.view())
		if err != nil || len(secrets) == 0 {
			return result, err
		}
		secrets = secrets[:min(len(secrets), rekeyBatchSize)]
		if _, err := n.cluster.Propose(ctx, &command.Rekey{Secrets: secrets}); err != nil {
			return result, fmt.Errorf("store secrets under the new key: %w", err)
		}
		result.Secrets += len(secrets)
	}
}

// resealSecrets returns the secrets of view that are sealed with an older cluster key, together with
// their form under the current key. It fails if none of the node's keys opens a secret.
func (n *Node) resealSecrets(ctx context.Context, view *state.View) ([]command.ResealedSecret, error) {
	var secrets []command.ResealedSecret
	var firstErr error
	add := func(owner string, old, resealed []byte, err error) {
		if err != nil && firstErr == nil {
			firstErr = bulkhead.NewError(bulkhead.CodeClusterKeyDiffers,
				"No key of this node opens the secret of "+owner+".").WithCause(err)
		}
		if resealed != nil {
			secrets = append(secrets, command.ResealedSecret{Old: old, New: resealed})
		}
	}

	if info, ok := view.Cluster(); ok {
		resealed, err := n.secretBox.Reseal(member.CAContext(info.ID), info.CAKey)
		add("the certificate authority", info.CAKey, resealed, err)
	}
	for _, id := range view.Tenants() {
		if t, _ := view.Tenant(id); len(t.DataKey) > 0 {
			rewrapped, err := n.secretBox.RewrapDataKey(ctx, id, t.DataKey, t.ShareID)
			add("tenant "+string(id), t.DataKey, rewrapped, err)
		}
	}
	for _, object := range view.AllObjects() {
		if holder, ok := object.Spec.(manifest.CredentialHolder); ok && holder.Secret() != nil {
			sealed := holder.Secret().Sealed
			resealed, err := n.secretBox.Reseal(seal.CredentialContext(object.Tenant, object.SecretName()), sealed)
			add(object.String(), sealed, resealed, err)
		}
	}
	return secrets, firstErr
}
