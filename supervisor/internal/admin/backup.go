package admin

import (
	"bufio"
	"context"
	"crypto/sha256"
	"errors"
	"hash"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/danielgtaylor/huma/v2"
	"go.uber.org/zap"
)

// Snapshots saves and restores backups of the replicated state.
type Snapshots interface {
	// SaveSnapshot writes a snapshot to w. It contains the whole state, but neither the cluster key nor the
	// tenants' key shares.
	SaveSnapshot(ctx context.Context, w io.Writer) error
	// DrillSnapshot reads a snapshot and reports the effects that restoring it would have.
	DrillSnapshot(ctx context.Context, r io.Reader) (wire.SnapshotDrill, error)
	// RestoreSnapshot reads and verifies the whole snapshot, and then replaces the state of all members with it.
	// The tenants' epochs (the fencing tokens of their workers) are not rolled back, so a worker that has been
	// replaced stays locked out.
	RestoreSnapshot(ctx context.Context, r io.Reader) error
}

// Limits on the upload of a snapshot.
const (
	maxSnapshotBytes      = 8 << 30
	snapshotUploadTimeout = 30 * time.Minute
)

var errNoSnapshots = huma.Error501NotImplemented("this node does not support snapshots")

// backupHandlers serves the operations on snapshots, key shares (per-tenant decryption secrets) and the cluster key,
// which together make up a complete backup.
type backupHandlers struct {
	*handlerBase
	snapshots        Snapshots
	tenantKeyShares  KeyShares
	reencryptSecrets func(ctx context.Context) (wire.Rekeyed, error)
}

func (h *backupHandlers) register(api *API) {
	save := get("save-snapshot", "/cluster/snapshot")
	registerOperation(api, save.withBinaryResponse("The snapshot."),
		authzResourceFuncForPlatform[noInput]("the replicated state"), h.saveSnapshot)

	restore := put("restore-snapshot", "/cluster/snapshot")
	registerOperation(api, restore.withBinaryRequest("The snapshot."),
		authzResourceFuncForPlatform[restoreSnapshotInput]("the replicated state"), h.restoreSnapshot)

	drill := post("drill-snapshot", "/cluster/snapshot/drill")
	registerOperation(api, drill.withBinaryRequest("The snapshot."),
		authzResourceFuncForPlatform[SnapshotUpload]("a snapshot"), h.dryRunSnapshotRestore)

	escrow := post("save-shares", "/cluster/shares/escrow")
	registerOperation(api, escrow.withBinaryResponse("An age-encrypted file."), authzResourceForKeyShareBackup, h.backUpTenantKeyShares)

	registerOperation(api, put("restore-shares", "/cluster/shares"),
		authzResourceFuncForPlatform[restoreKeySharesInput](keySharesAuditObjectName), h.restoreTenantKeyShares)
	registerOperation(api, post("rekey-cluster", "/cluster/rekey"),
		authzResourceFuncForPlatform[WriteInput]("cluster key"), h.reencryptSecretsWithNewClusterKey)
}

func (h *backupHandlers) reencryptSecretsWithNewClusterKey(ctx context.Context, _ *WriteInput) (*response[wire.Rekeyed], error) {
	if h.reencryptSecrets == nil {
		return nil, huma.Error501NotImplemented("this node has no cluster key")
	}
	result, err := h.reencryptSecrets(ctx)
	if err != nil {
		return nil, h.toHTTPError("change the cluster key", err)
	}
	authz.CallerFrom(ctx).SetAuditAfter(result)
	return respond(result), nil
}

// saveSnapshot streams a snapshot to the client. If that fails midway, it aborts the connection, so that the
// client cannot mistake a truncated file for a complete one.
func (h *backupHandlers) saveSnapshot(ctx context.Context, _ *noInput) (*huma.StreamResponse, error) {
	if h.snapshots == nil {
		return nil, errNoSnapshots
	}
	return &huma.StreamResponse{Body: func(resp huma.Context) {
		resp.SetHeader("Content-Type", mediaTypeBinary)
		if err := h.snapshots.SaveSnapshot(ctx, resp.BodyWriter()); err != nil {
			h.log.Error("save snapshot", zap.Error(err))
			panic(http.ErrAbortHandler)
		}
	}}, nil
}

// SnapshotUpload is the input of an operation whose body is a snapshot, which is streamed instead of being
// read into memory. It is exported because huma fills only exported embedded fields.
type SnapshotUpload struct {
	WriteInput
	body io.Reader
}

// Resolve implements huma.Resolver.
func (in *SnapshotUpload) Resolve(ctx huma.Context) []error {
	err := ctx.SetReadDeadline(time.Now().Add(snapshotUploadTimeout))
	if err != nil && !errors.Is(err, http.ErrNotSupported) {
		return []error{err}
	}
	in.body = http.MaxBytesReader(nil, io.NopCloser(ctx.BodyReader()), maxSnapshotBytes)
	return in.WriteInput.Resolve(ctx)
}

// hashOfSnapshotAndCurrentState returns a hash of a snapshot and of the objects and API keys in view, which restoring it
// would overwrite. Clients use it to confirm that neither has changed since the dry run. The snapshot's bytes
// must have been written to snapshotHash.
func hashOfSnapshotAndCurrentState(snapshotHash hash.Hash, view *state.View) string {
	return hashID(sha256.Size, "bulkhead/restore-plan", string(snapshotHash.Sum(nil)), view.InventoryDigest(""))
}

func (h *backupHandlers) dryRunSnapshotRestore(ctx context.Context, in *SnapshotUpload) (*response[wire.SnapshotDrill], error) {
	if h.snapshots == nil {
		return nil, errNoSnapshots
	}

	// Read the state before the dry run, so that the hash that the user later confirms cannot cover a change that
	// the dry run did not see.
	view := h.stateSnapshot()
	snapshotHash := sha256.New()
	body := io.TeeReader(in.body, snapshotHash)
	drill, err := h.snapshots.DrillSnapshot(ctx, body)
	if err == nil {
		_, err = io.Copy(io.Discard, body)
	}
	if err != nil {
		return nil, h.toHTTPError("drill snapshot", err)
	}

	drill.PlanDigest = hashOfSnapshotAndCurrentState(snapshotHash, view)
	return respond(drill), nil
}

type restoreSnapshotInput struct {
	SnapshotUpload
	PlanDigest string `query:"plan_digest" maxLength:"64" doc:"Restore only if the snapshot and the current objects and keys are those of the drill that returned this digest."`
}

// restoreSnapshot replaces the replicated state with the uploaded snapshot. It continues if the client
// disconnects, so that no member is left with the old state.
func (h *backupHandlers) restoreSnapshot(ctx context.Context, in *restoreSnapshotInput) (*response[wire.SnapshotRestored], error) {
	const action = "restore snapshot"
	if h.snapshots == nil {
		return nil, errNoSnapshots
	}

	body := &digestCheckingSnapshotReader{
		body:                bufio.NewReader(in.body),
		hash:                sha256.New(),
		view:                h.stateSnapshot,
		confirmedDryRunHash: in.PlanDigest,
	}
	err := h.snapshots.RestoreSnapshot(context.WithoutCancel(ctx), body)
	if body.changedSinceDryRun.Load() {
		// The reader cut the upload short because the confirmed hash no longer matched. Report that cause.
		err = state.PlanChangedError()
	}
	if err != nil {
		return nil, h.toHTTPError(action, err)
	}

	h.log.Warn("a snapshot was restored", zap.Uint64("index", h.stateSnapshot().Index()))
	if err := h.awaitTenantConfigOnAllNodes(ctx, action, h.stateSnapshot().Tenants()...); err != nil {
		return nil, err
	}
	out := wire.SnapshotRestored{Index: h.stateSnapshot().Index()}
	authz.CallerFrom(ctx).SetAuditAfter(out)
	return respond(out), nil
}

// digestCheckingSnapshotReader reads an uploaded snapshot. Before it returns the last bytes, it checks that the
// snapshot and the cluster state still match the plan digest that the user confirmed, and fails otherwise. The
// check comes last because the state can change during an upload, which can take minutes.
type digestCheckingSnapshotReader struct {
	body *bufio.Reader
	hash hash.Hash
	view func() *state.View
	// confirmedDryRunHash is the hash that the user confirmed after a dry run. If it is empty, nothing is checked.
	confirmedDryRunHash string
	// changedSinceDryRun is set if confirmedDryRunHash did not match. It is atomic because Read may run in a goroutine that
	// forwards the snapshot to the leader.
	changedSinceDryRun atomic.Bool
}

func (r *digestCheckingSnapshotReader) Read(p []byte) (int, error) {
	n, err := r.body.Read(p)
	if n == 0 || r.confirmedDryRunHash == "" {
		return n, err
	}
	r.hash.Write(p[:n])

	_, peekErr := r.body.Peek(1)
	if peekErr == nil {
		return n, err
	}
	if !errors.Is(peekErr, io.EOF) {
		return 0, peekErr
	}
	if hashOfSnapshotAndCurrentState(r.hash, r.view()) != r.confirmedDryRunHash {
		r.changedSinceDryRun.Store(true)
		return 0, state.PlanChangedError()
	}
	return n, err
}
