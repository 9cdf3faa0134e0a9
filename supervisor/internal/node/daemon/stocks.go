package daemon

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/blob"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/tenants"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/weights"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
)

// rereadWeights is how long after the last time the files of a model are verified again: all of
// them are read for it.
const rereadWeights = 7 * 24 * time.Hour

// usageClass names the files with the usage of closed days and with receipts, and their folder. They are verified
// again every rereadUsage. One that was replaced stays for lingerUsage: a snapshot that is restored
// may name it.
const (
	usageClass  = "usage"
	rereadUsage = 24 * time.Hour
	lingerUsage = 3 * 24 * time.Hour
)

// auditClass names the closed files of the audit trail, and their folder.
const auditClass = "audit"

// tidyEvery is how often clones of weights that no model uses any more are looked for.
const tidyEvery = time.Minute

// stocks are the files that every node has: any node may have to run any tenant.
type stocks struct {
	plugins *blob.Store
	weights *blob.Store
	usage   *blob.Store    // of closed days, and receipts; see packages archive and proof
	audit   *blob.Store    // closed records of the audit trail; opened by openTrail
	clones  *weights.Store // the tenants' own copies of weights, on this node only
}

func (n *Node) openStocks() error {
	n.stocks.plugins = n.stock("plugins", 0o500, time.Hour, n.pluginFiles, nil)
	n.stocks.weights = n.stock(weights.Class, 0o400, rereadWeights, n.weightFiles, n.ownsWeights)
	n.stocks.usage = n.stock(usageClass, 0o400, rereadUsage, n.usageFiles, n.ownsUsage)
	var err error
	if n.stocks.clones, err = weights.Open(weights.Config{Dir: n.cfg.DataDir, View: n.cluster.State().View, CheckSpace: n.spare}); err != nil {
		return err
	}
	return n.openArchive()
}

func (n *Node) stock(class string, mode fs.FileMode, reread time.Duration, wanted func() map[string]blob.Item, owned func(string) bool) *blob.Store {
	cfg := blob.Config{
		Class: class, Node: n.cfg.NodeID, Dir: filepath.Join(n.cfg.DataDir, class), Mode: mode, ScrubInterval: reread,
		Referenced: wanted, OwnerAllowed: owned, IsCurrent: func() bool { return n.ready() == nil }, Members: n.members, CheckSpace: n.spare, Log: n.log.Named("files"),
		KeepDamaged: class == auditClass,
	}
	if class == usageClass {
		cfg.Retention = lingerUsage
	}
	if n.member != nil {
		cfg.Transport = n.member.transport
	}
	return blob.Open(cfg)
}

func (n *Node) pluginFiles() map[string]blob.Item {
	files := map[string]blob.Item{}
	for _, o := range n.cluster.State().View().Objects(manifest.KindPlugin) {
		p := o.Spec.(*manifest.Plugin)
		files[p.SHA256] = blob.Item{Size: p.Size, Object: wire.PluginItem(p.SHA256)}
	}
	return files
}

func (n *Node) weightFiles() map[string]blob.Item {
	files := map[string]blob.Item{}
	for _, o := range n.cluster.State().View().Objects(manifest.KindWeights) {
		owner := weights.OwnerDir(o.Tenant)
		if !n.ownsWeights(owner) {
			continue
		}
		for _, f := range o.Spec.(*manifest.Weights).Files {
			files[path.Join(owner, f.SHA256)] = blob.Item{Size: f.Size, Object: wire.WeightsItem(o.Tenant, o.Name)}
		}
	}
	return files
}

func (n *Node) auditFiles() map[string]blob.Item {
	files := map[string]blob.Item{}
	for _, f := range n.trail.store.ArchivedFiles() {
		files[f.SHA256] = blob.Item{Size: f.Size, Object: wire.AuditFileItem(f.SHA256)}
	}
	return files
}

func (n *Node) usageFiles() map[string]blob.Item {
	files := map[string]blob.Item{}
	for _, a := range n.cluster.State().View().ReceiptArchives("") {
		if a.File != "" && n.ownsUsage(string(a.Tenant)) {
			files[path.Join(string(a.Tenant), a.File)] = blob.Item{Size: a.Size, Object: wire.ReceiptsItem(a.Tenant, a.First)}
		}
	}
	for _, c := range n.cluster.State().View().UsageArchives("") {
		if n.ownsUsage(string(c.Tenant)) {
			files[path.Join(string(c.Tenant), c.File)] = blob.Item{Size: c.Size, Object: wire.UsageItem(c.Tenant, c.Month)}
		}
	}
	return files
}

// ownsUsage reports whether files may be in a tenant's folder: its data is not being destroyed.
func (n *Node) ownsUsage(tenant string) bool {
	view := n.cluster.State().View()
	t, ok := view.Tenant(bulkhead.TenantID(tenant))
	return ok && !tenants.Erasing(view, t)
}

// ownsWeights reports whether files may be in a folder of the weights: that of the platform, or
// of a tenant whose data is not being destroyed.
func (n *Node) ownsWeights(folder string) bool {
	view := n.cluster.State().View()
	t, ok := view.Tenant(bulkhead.TenantID(folder))
	return folder == weights.OwnerDir("") || ok && !tenants.Erasing(view, t)
}

// run keeps the stocks as the state wants them, until ctx ends.
func (s *stocks) run(ctx context.Context, g *errgroup.Group, watch func() (<-chan struct{}, func()), log *zap.Logger) {
	for _, stock := range []*blob.Store{s.plugins, s.weights, s.usage, s.audit} {
		g.Go(func() error {
			changed, stop := watch()
			defer stop()
			stock.Run(ctx, changed)
			return nil
		})
	}
	g.Go(func() error {
		tick := time.NewTicker(tidyEvery)
		defer tick.Stop()
		for {
			if err := s.clones.Prune(); err != nil {
				log.Warn("delete unused clones", zap.Error(err))
			}
			select {
			case <-tick.C:
			case <-ctx.Done():
				return nil
			}
		}
	})
}

// tenantFiles deletes all files of a tenant on this node. It implements erasure.Tenants.
type tenantFiles struct {
	*tenants.Manager
	stocks *stocks
}

// EraseFiles implements erasure.Tenants.
func (f tenantFiles) EraseFiles(ctx context.Context, id bulkhead.TenantID) error {
	if err := f.Manager.EraseFiles(ctx, id); err != nil { // also where the tenant must not be erased
		return err
	}
	return errors.Join(f.stocks.weights.DeleteOwner(weights.OwnerDir(id)), f.stocks.usage.DeleteOwner(string(id)), f.stocks.clones.DeleteTenant(id))
}

// spare returns an error if the disk would have too little room for journals with so many bytes
// more; see room.
func (n *Node) spare(bytes int64) error {
	free, err := freeBytes(n.cfg.DataDir)
	if err == nil && free-bytes < 2*n.minFree() {
		err = bulkhead.NewError(bulkhead.CodeLowSpace, fmt.Sprintf("The disk of the node has no room for %d MiB more.", bytes>>20))
	}
	return err
}
