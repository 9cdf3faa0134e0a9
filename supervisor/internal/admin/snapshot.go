package admin

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/danielgtaylor/huma/v2"
	"go.uber.org/zap"
)

// Snapshots saves and restores backups of the replicated state. They exist on
// standalone nodes, too.
type Snapshots interface {
	// SaveSnapshot writes a snapshot to w. It contains the whole state, but neither the
	// cluster key nor the tenants' key shares.
	SaveSnapshot(ctx context.Context, w io.Writer) error
	// DrillSnapshot opens a snapshot beside the state, and says what its restore would do.
	DrillSnapshot(ctx context.Context, r io.Reader) (wire.SnapshotDrill, error)
	// RestoreSnapshot verifies the whole snapshot, then replaces the state of all
	// members with it. Epochs never go back, so that old workers stay shut out.
	RestoreSnapshot(ctx context.Context, r io.Reader) error
}

// maxSnapshot is the maximum size of an uploaded snapshot in bytes.
const maxSnapshot = 8 << 30

type restored struct {
	Index uint64 `json:"index" doc:"last applied command"`
}

func (a *API) snapshotRoutes() {
	save := operation("save-snapshot", http.MethodGet, "/cluster/snapshot", "Download a snapshot of the replicated state: a complete backup but for the cluster key and the tenants' key shares")
	save.Responses = map[string]*huma.Response{"200": {
		Description: "the snapshot",
		Content:     map[string]*huma.MediaType{"application/octet-stream": {}},
	}}
	guarded(a, save, ofPlatform[struct{}]("the replicated state"), a.saveSnapshot)
	restore := operation("restore-snapshot", http.MethodPut, "/cluster/snapshot", "Put every member back to a snapshot")
	restore.RequestBody = &huma.RequestBody{Required: true, Content: map[string]*huma.MediaType{"application/octet-stream": {}}}
	guarded(a, restore, ofPlatform[restoreInput]("the replicated state"), a.restoreSnapshot)
	drill := operation("drill-snapshot", http.MethodPost, "/cluster/snapshot/drill", "Open a snapshot beside the state and say what its restore would do")
	drill.RequestBody = restore.RequestBody
	guarded(a, drill, ofPlatform[restoreInput]("a snapshot"), func(ctx context.Context, in *restoreInput) (*reply[wire.SnapshotDrill], error) {
		if a.cfg.Snapshots == nil {
			return nil, errNoSnapshots()
		}
		d, err := a.cfg.Snapshots.DrillSnapshot(ctx, in.body)
		if err != nil {
			return nil, a.fail("try a snapshot", err)
		}
		return answer(d), nil
	})
	guarded(a, operation("rekey-cluster", http.MethodPost, "/cluster/rekey", "Seal every secret with the first key of the nodes' key files"), ofPlatform[WriteInput]("cluster key"), a.rekey)
}

func (a *API) rekey(ctx context.Context, _ *WriteInput) (*reply[wire.Rekeyed], error) {
	if a.cfg.Rekey == nil {
		return nil, huma.Error501NotImplemented("this node has no cluster key")
	}
	done, err := a.cfg.Rekey(ctx)
	if err != nil {
		return nil, a.fail("change the cluster key", err)
	}
	noteAfter(ctx, done)
	return answer(done), nil
}

// saveSnapshot streams a snapshot to the client. If it fails midway, it breaks the
// connection, so that the client does not take a truncated file for a complete one.
func (a *API) saveSnapshot(ctx context.Context, _ *struct{}) (*huma.StreamResponse, error) {
	if a.cfg.Snapshots == nil {
		return nil, errNoSnapshots()
	}
	return &huma.StreamResponse{Body: func(out huma.Context) {
		out.SetHeader("Content-Type", "application/octet-stream")
		if err := a.cfg.Snapshots.SaveSnapshot(ctx, out.BodyWriter()); err != nil {
			a.cfg.Log.Error("save snapshot", zap.Error(err))
			panic(http.ErrAbortHandler)
		}
	}}, nil
}

func errNoSnapshots() error { return huma.Error501NotImplemented("this node makes no snapshots") }

// restoreInput streams the body instead of reading it into memory.
type restoreInput struct {
	WriteInput
	body io.Reader
}

// Resolve implements huma.Resolver.
func (in *restoreInput) Resolve(ctx huma.Context) []error {
	if err := ctx.SetReadDeadline(time.Now().Add(30 * time.Minute)); err != nil && !errors.Is(err, http.ErrNotSupported) {
		return []error{err}
	}
	in.body = http.MaxBytesReader(nil, io.NopCloser(ctx.BodyReader()), maxSnapshot)
	return in.WriteInput.Resolve(ctx)
}

// restoreSnapshot replaces the replicated state with the uploaded snapshot. It goes on
// if the client disconnects, so that no member is left with the old state.
func (a *API) restoreSnapshot(ctx context.Context, in *restoreInput) (*reply[restored], error) {
	if a.cfg.Snapshots == nil {
		return nil, errNoSnapshots()
	}
	if err := a.cfg.Snapshots.RestoreSnapshot(context.WithoutCancel(ctx), in.body); err != nil {
		return nil, a.fail("restore snapshot", err)
	}
	a.cfg.Log.Warn("a snapshot was restored", zap.Uint64("index", a.cfg.Cluster.State().Index()))
	if err := a.await(ctx, "restore snapshot", a.cfg.Cluster.State().View().Tenants()); err != nil {
		return nil, err
	}
	noteAfter(ctx, restored{Index: a.cfg.Cluster.State().Index()})
	return answer(restored{Index: a.cfg.Cluster.State().Index()}), nil
}
