package daemon

import (
	"context"
	"encoding/hex"
	"io"

	"github.com/bulkhead-ai/bulkhead/cluster"
	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/member"
)

// OfflineOps implements cli.ClusterOps: the cluster commands that work on a stopped node.
type OfflineOps struct {
	Version string // version of the build
}

var _ cli.ClusterOps = OfflineOps{}

// Init implements cli.ClusterOps.
func (o OfflineOps) Init(ctx context.Context, cfg configs.Server) (cli.InitResult, error) {
	id, err := o.setup(cfg).Init(ctx)
	return cli.InitResult{ID: id, Node: cfg.NodeID, Addr: cfg.Cluster.Advertise}, err
}

// Join implements cli.ClusterOps.
func (o OfflineOps) Join(ctx context.Context, cfg configs.Server, token string, peers []string) error {
	return o.setup(cfg).Join(ctx, token, peers)
}

// Recover implements cli.ClusterOps.
func (o OfflineOps) Recover(_ context.Context, cfg configs.Server, voters []string) error {
	return o.setup(cfg).Recover(voters)
}

// NextKey implements cli.ClusterOps.
func (o OfflineOps) NextKey(cfg configs.Server) ([]byte, error) { return o.setup(cfg).NextKey() }

// InspectSnapshot implements cli.ClusterOps.
func (o OfflineOps) InspectSnapshot(r io.Reader) (wire.SnapshotInfo, error) {
	info, err := cluster.InspectSnapshot(r)
	if err != nil {
		return wire.SnapshotInfo{}, err
	}
	return wireSnapshotInfo(info), nil
}

func (o OfflineOps) setup(cfg configs.Server) member.Setup {
	return member.Setup{Config: cfg, Version: o.Version}
}

// wireSnapshotInfo converts the description of a snapshot to its form in the admin API.
func wireSnapshotInfo(info cluster.SnapshotInfo) wire.SnapshotInfo {
	return wire.SnapshotInfo{
		Cluster: info.ClusterID,
		Version: info.Version,
		Index:   info.Index,
		Size:    info.Size,
		SHA256:  hex.EncodeToString(info.SHA256[:]),
		Tenants: info.Tenants,
		Keys:    info.Keys,
		TakenAt: info.Time,
	}
}
