package admin

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"net/http"

	"filippo.io/age"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/problem"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/shares"
	"github.com/danielgtaylor/huma/v2"
	"go.uber.org/zap"
)

// KeyShares saves and restores the tenants' key shares: the per-tenant secrets that are needed to decrypt a
// tenant's data. Snapshots do not contain them.
type KeyShares interface {
	// Save returns a file with the key shares of all existing tenants, encrypted to recipient, and the
	// number of shares in it.
	Save(ctx context.Context, recipient age.Recipient) (file []byte, count int, err error)
	// Restore stores a batch of key shares that is sealed to the cluster's public key, and returns the
	// result for each share. If it returns an error, it has stored none.
	Restore(ctx context.Context, sealed []byte) ([]shares.Restored, error)
}

// keySharesAuditObjectName names the key shares (the per-tenant decryption secrets) in audit events.
const keySharesAuditObjectName = "the tenants' key shares"

var errNoKeyShares = huma.Error501NotImplemented("this node does not store key shares")

type saveKeySharesInput struct{ Body wire.SaveShares }

// keyShareBackupAuditDetail is recorded in the audit log when the tenants' key shares (their decryption secrets) are
// backed up.
type keyShareBackupAuditDetail struct {
	Recipient string `json:"recipient"`
	Tenants   int    `json:"tenants,omitempty"`
	SHA256    string `json:"sha256,omitempty"` // hash of the encrypted backup file
}

func parseAgeRecipient(in *saveKeySharesInput) (age.Recipient, error) {
	recipient, err := shares.ParseRecipient(in.Body.Recipient)
	if err != nil {
		return nil, problem.InvalidParam("body.recipient", err.Error())
	}
	return recipient, nil
}

func authzResourceForKeyShareBackup(_ context.Context, in *saveKeySharesInput) (authz.Resource, error) {
	_, err := parseAgeRecipient(in)
	return authz.Resource{Object: keySharesAuditObjectName, After: keyShareBackupAuditDetail{Recipient: in.Body.Recipient}}, err
}

func (h *backupHandlers) backUpTenantKeyShares(ctx context.Context, in *saveKeySharesInput) (*huma.StreamResponse, error) {
	if h.tenantKeyShares == nil {
		return nil, errNoKeyShares
	}
	recipient, err := parseAgeRecipient(in)
	if err != nil {
		return nil, err
	}
	file, count, err := h.tenantKeyShares.Save(ctx, recipient)
	if err != nil {
		return nil, h.toHTTPError("save key shares", err)
	}

	sum := sha256.Sum256(file)
	authz.CallerFrom(ctx).SetAuditAfter(keyShareBackupAuditDetail{
		Recipient: in.Body.Recipient,
		Tenants:   count,
		SHA256:    hex.EncodeToString(sum[:]),
	})
	h.log.Warn("key shares were saved to a file", zap.Int("tenants", count), zap.String("recipient", in.Body.Recipient))

	return &huma.StreamResponse{Body: func(resp huma.Context) {
		resp.SetHeader("Content-Type", mediaTypeBinary)
		if _, err := resp.BodyWriter().Write(file); err != nil {
			panic(http.ErrAbortHandler)
		}
	}}, nil
}

type restoreKeySharesInput struct{ Body wire.RestoreShares }

// keyShareRestoreAuditDetail is recorded in the audit log when the tenants' key shares (their decryption secrets) are
// restored from a backup.
type keyShareRestoreAuditDetail struct {
	Tenants []string `json:"tenants"`
	Refused []string `json:"refused,omitempty"`
}

func (h *backupHandlers) restoreTenantKeyShares(ctx context.Context, in *restoreKeySharesInput) (*response[wire.SharesRestored], error) {
	if h.tenantKeyShares == nil {
		return nil, errNoKeyShares
	}
	results, err := h.tenantKeyShares.Restore(ctx, in.Body.Sealed)
	if err != nil {
		return nil, h.toHTTPError("restore key shares", err)
	}

	out := wire.SharesRestored{Shares: make([]wire.RestoredShare, 0, len(results))}
	var detail keyShareRestoreAuditDetail
	for _, result := range results {
		tenant := string(result.Tenant)
		out.Shares = append(out.Shares, wire.RestoredShare{Tenant: tenant, ID: result.ID, Error: result.Error})
		if result.Error == "" {
			detail.Tenants = append(detail.Tenants, tenant)
		} else {
			detail.Refused = append(detail.Refused, tenant)
		}
	}
	authz.CallerFrom(ctx).SetAuditAfter(detail)
	return respond(out), nil
}
