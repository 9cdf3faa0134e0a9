package shares

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"filippo.io/age"
	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
	"go.uber.org/zap"
)

// escrowFormat is the value of Escrow.Format.
const escrowFormat = "bulkhead-key-shares-v1"

// maxEscrowFileBytes is the maximum size of a decrypted backup of key shares (an escrow file) in bytes. 100,000 tenants
// need far less.
const maxEscrowFileBytes = 64 << 20

// Escrow is the decrypted content of an escrow file, which is an offline backup of all tenants' key shares.
// Together with a Raft snapshot and the cluster key, the file is a complete backup.
type Escrow struct {
	Format  string    `json:"format"`
	Node    string    `json:"node"` // the node that wrote the file
	SavedAt time.Time `json:"saved_at"`
	Shares  []Entry   `json:"shares"`
}

// Entry is a tenant's key share.
type Entry struct {
	Tenant bulkhead.TenantID `json:"tenant"`
	ID     []byte            `json:"id"`
	Share  []byte            `json:"share"`
}

// Wipe clears the key shares in memory.
func (e *Escrow) Wipe() {
	for i := range e.Shares {
		clear(e.Shares[i].Share)
	}
}

var errInvalidRecipient = errors.New("must be a single age public key (age1...)")

// ParseRecipient parses an age public key (age1...).
func ParseRecipient(s string) (age.Recipient, error) {
	if strings.ContainsAny(s, "\n\r#") || len(s) > 4096 {
		return nil, errInvalidRecipient
	}
	all, err := age.ParseRecipients(strings.NewReader(s))
	if err != nil || len(all) != 1 {
		return nil, errInvalidRecipient
	}
	return all[0], nil
}

// Save returns a backup (escrow) file with the key shares of all tenants that are not being destroyed, encrypted to
// recipient, and the number n of shares in it. It fails if a share is unavailable, since an incomplete backup would
// be noticed too late.
func (r *Ring) Save(ctx context.Context, recipient age.Recipient) (file []byte, n int, err error) {
	x := r.shareExchange
	all := Escrow{Format: escrowFormat, Node: x.cfg.Node, SavedAt: time.Now().UTC().Truncate(time.Second)}
	defer all.Wipe()
	view := x.cfg.Cluster.State().View()
	for _, id := range view.Tenants() {
		t, ok := view.Tenant(id)
		if !ok || len(t.ShareID) == 0 || isMarkedForDestruction(view, id, t.ShareID) {
			continue
		}
		share, err := x.Get(ctx, id, t.ShareID)
		if isDestroyedError(err) && isMarkedForDestruction(x.cfg.Cluster.State().View(), id, t.ShareID) {
			continue // the share was marked for destruction after the list of tenants was read
		}
		if err != nil {
			return nil, 0, fmt.Errorf("save the key share of %s: %w", id, err)
		}
		all.Shares = append(all.Shares, Entry{id, t.ShareID, share})
	}
	plain, err := json.Marshal(all)
	if err != nil {
		return nil, 0, fmt.Errorf("encode key shares: %w", err)
	}
	defer clear(plain)
	var out bytes.Buffer
	w, err := age.Encrypt(&out, recipient)
	if err == nil {
		_, err = w.Write(plain)
	}
	if err == nil {
		err = w.Close()
	}
	if err != nil {
		return nil, 0, fmt.Errorf("encrypt key shares: %w", err)
	}
	return out.Bytes(), len(all.Shares), nil
}

// ReadEscrow decrypts a backup of key shares (an escrow file) and verifies all shares. The caller should call Wipe
// on the result after use.
func ReadEscrow(r io.Reader, identities ...age.Identity) (*Escrow, error) {
	plain, err := age.Decrypt(r, identities...)
	if err != nil {
		return nil, fmt.Errorf("decrypt key shares: %w", err)
	}
	raw, err := io.ReadAll(io.LimitReader(plain, maxEscrowFileBytes+1))
	defer clear(raw)
	if err != nil {
		return nil, fmt.Errorf("decrypt key shares: %w", err)
	}
	if len(raw) > maxEscrowFileBytes {
		return nil, fmt.Errorf("key shares: more than %d bytes", maxEscrowFileBytes)
	}
	var all Escrow
	if err := json.Unmarshal(raw, &all); err != nil || all.Format != escrowFormat {
		all.Wipe()
		return nil, errors.New("key shares: the file was not written by `bulkhead cluster shares save`")
	}
	for _, e := range all.Shares {
		k, err := newTenantShareID(e.Tenant, e.ID)
		if err == nil {
			err = k.verifyShare(e.Share)
		}
		if err != nil {
			all.Wipe()
			return nil, fmt.Errorf("key share of %q: %w", e.Tenant, err)
		}
	}
	return &all, nil
}

// keySharesPerRestoreBatch is the number of key shares that are encrypted together when a backup is restored. It
// keeps a batch within the size limit of seal.Seal.
const keySharesPerRestoreBatch = 200

// RestoreContext is the encryption context for the batches of key shares that are sent to the cluster when a backup
// is restored; see seal.Seal.
const RestoreContext = "key-shares/restore"

// Seal returns the key shares in batches for Ring.Restore, each encrypted to the cluster's public key.
func (e *Escrow) Seal(publicKey []byte) (batches [][]byte, err error) {
	for batch := range slices.Chunk(e.Shares, keySharesPerRestoreBatch) {
		plain, err := json.Marshal(batch)
		if err != nil {
			return nil, fmt.Errorf("encode key shares: %w", err)
		}
		sealed, err := seal.Seal(publicKey, RestoreContext, plain)
		clear(plain)
		if err != nil {
			return nil, fmt.Errorf("seal key shares: %w", err)
		}
		batches = append(batches, sealed)
	}
	return batches, nil
}

// Restored is the result of restoring one key share.
type Restored struct {
	Tenant bulkhead.TenantID
	ID     string // SHA-256 of the key share, hexadecimal
	Error  string // human-readable; empty if a majority of the cluster members has stored the key share
}

// Restore stores a batch of key shares on a majority of the cluster members and returns a result for each share.
// Shares that were destroyed, according to the replicated state or to a member, are refused without affecting the
// others. If Restore returns an error, it has stored nothing.
func (r *Ring) Restore(ctx context.Context, sealed []byte) ([]Restored, error) {
	plain, err := r.clusterKeyBox.Open(RestoreContext, sealed)
	if err != nil {
		return nil, bulkhead.NewError(bulkhead.CodeSealedInvalid, "The key shares are not sealed to this cluster.").WithCause(err)
	}
	defer clear(plain)
	var batch []Entry
	if err := json.Unmarshal(plain, &batch); err != nil {
		return nil, bulkhead.NewError(bulkhead.CodeSealedInvalid, "The sealed value is not a batch of key shares.")
	}
	out := make([]Restored, 0, len(batch))
	for _, e := range batch {
		done := Restored{Tenant: e.Tenant, ID: hex.EncodeToString(e.ID)}
		if err := r.shareExchange.restoreShare(ctx, e); err != nil {
			done.Error = bulkhead.AsError(err).Message
			r.shareExchange.cfg.Log.Warn("a key share was not restored", zap.String("tenant", string(e.Tenant)), zap.Error(err))
		}
		clear(e.Share)
		out = append(out, done)
	}
	return out, nil
}

// restoreShare replicates one key share. It first asks the other cluster members whether they have destroyed the
// share, in which case it is not sent to any of them.
func (x *Exchange) restoreShare(ctx context.Context, e Entry) error {
	k, err := newTenantShareID(e.Tenant, e.ID)
	if err == nil {
		err = k.verifyShare(e.Share)
	}
	if err != nil {
		return bulkhead.NewError(bulkhead.CodeShareInvalid, "The key share does not match its ID.").WithCause(err)
	}
	had := x.cfg.Store.Has(e.Tenant, e.ID)
	if !had {
		share, err := x.fetchShare(ctx, e.Tenant, e.ID)
		clear(share)
		if isDestroyedError(err) {
			return keyShareDestroyedError(err)
		}
	}
	err = x.Replicate(ctx, e.Tenant, e.ID, e.Share)
	if isDestroyedError(err) && !had {
		err = errors.Join(err, x.cfg.Store.Forget(e.Tenant, e.ID))
	}
	return err
}
