package daemon

import (
	"context"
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
)

// Classes of blobs, besides weights.Class. Each is also a subdirectory of the data directory.
const (
	pluginBlobClass = "plugins" // plugin binaries
	usageBlobClass  = "usage"   // archived usage and receipts; see packages archive and proof
	auditBlobClass  = "audit"   // archived records of the audit log
)

const (
	day = 24 * time.Hour

	// replacedUsageFileRetention is how long a replaced usage file is kept, because a snapshot that is restored
	// may refer to it.
	replacedUsageFileRetention = 3 * day

	// weightCopyPruneInterval is how often the tenants' unused private copies of model weights are deleted.
	weightCopyPruneInterval = time.Minute
)

// blobStores holds the files that are replicated to every node, because any node may have to run
// any tenant.
type blobStores struct {
	plugins            *blob.Store
	weights            *blob.Store
	usage              *blob.Store
	audit              *blob.Store
	tenantWeightCopies *weights.Store // each tenant's private copies of model weight files; not replicated
}

// openBlobStores opens all stores except that of the audit log, which openAuditBlobs opens earlier.
func (n *Node) openBlobStores() error {
	n.blobs.plugins = n.openBlobStore(blob.Config{
		Class:         pluginBlobClass,
		Mode:          0o500,
		ScrubInterval: time.Hour,
		Referenced:    n.referencedPlugins,
	})
	n.blobs.weights = n.openBlobStore(blob.Config{
		Class:         weights.Class,
		Mode:          0o400,
		ScrubInterval: 7 * day, // only weekly, because verifying the checksums reads many gigabytes
		Referenced:    n.referencedWeights,
		OwnerAllowed:  n.mayOwnModelWeights,
	})
	n.blobs.usage = n.openBlobStore(blob.Config{
		Class:         usageBlobClass,
		Mode:          0o400,
		ScrubInterval: day,
		Retention:     replacedUsageFileRetention,
		Referenced:    n.referencedUsageFiles,
		OwnerAllowed:  n.tenantMayOwnFiles,
	})

	var err error
	n.blobs.tenantWeightCopies, err = weights.Open(weights.Config{Dir: n.cfg.DataDir, View: n.view, CheckSpace: n.checkSpace})
	return err
}

// openAuditBlobs opens the store of archived audit records. Damaged files are kept as evidence.
func (n *Node) openAuditBlobs() {
	n.blobs.audit = n.openBlobStore(blob.Config{
		Class:         auditBlobClass,
		Mode:          0o400,
		ScrubInterval: 7 * day,
		KeepDamaged:   true,
		Referenced:    n.referencedAuditFiles,
	})
}

// openBlobStore completes cfg with the settings that all classes share, and opens the store.
func (n *Node) openBlobStore(cfg blob.Config) *blob.Store {
	cfg.Node = n.cfg.NodeID
	cfg.Dir = filepath.Join(n.cfg.DataDir, cfg.Class)
	cfg.IsCurrent = n.canServe
	cfg.Members = n.memberIDs
	cfg.CheckSpace = n.checkSpace
	cfg.Transport = n.transport
	cfg.Log = n.log.Named("blobs")
	return blob.Open(cfg)
}

// referencedPlugins returns the plugin binaries that the state refers to, by file name.
func (n *Node) referencedPlugins() map[string]blob.Item {
	files := map[string]blob.Item{}
	for _, object := range n.view().Objects(manifest.KindPlugin) {
		plugin := object.Spec.(*manifest.Plugin)
		files[plugin.SHA256] = blob.Item{Size: plugin.Size, Object: wire.PluginItem(plugin.SHA256)}
	}
	return files
}

// referencedWeights returns the files of model weights that the state refers to, by path.
func (n *Node) referencedWeights() map[string]blob.Item {
	files := map[string]blob.Item{}
	for _, object := range n.view().Objects(manifest.KindWeights) {
		owner := weights.OwnerDir(object.Tenant)
		if !n.mayOwnModelWeights(owner) {
			continue
		}
		for _, file := range object.Spec.(*manifest.Weights).Files {
			files[path.Join(owner, file.SHA256)] = blob.Item{Size: file.Size, Object: wire.WeightsItem(object.Tenant, object.Name)}
		}
	}
	return files
}

// referencedAuditFiles returns the archived files of the audit log, by file name.
func (n *Node) referencedAuditFiles() map[string]blob.Item {
	files := map[string]blob.Item{}
	for _, file := range n.audit.store.ArchivedFiles() {
		files[file.SHA256] = blob.Item{Size: file.Size, Object: wire.AuditFileItem(file.SHA256)}
	}
	return files
}

// referencedUsageFiles returns the archives of receipts and usage that the state refers to, by path.
func (n *Node) referencedUsageFiles() map[string]blob.Item {
	files := map[string]blob.Item{}
	view := n.view()
	for _, receipts := range view.ReceiptArchives("") {
		owner := string(receipts.Tenant)
		if receipts.File != "" && n.tenantMayOwnFiles(owner) {
			files[path.Join(owner, receipts.File)] = blob.Item{
				Size:   receipts.Size,
				Object: wire.ReceiptsItem(receipts.Tenant, receipts.First),
			}
		}
	}
	for _, usage := range view.UsageArchives("") {
		owner := string(usage.Tenant)
		if n.tenantMayOwnFiles(owner) {
			files[path.Join(owner, usage.File)] = blob.Item{Size: usage.Size, Object: wire.UsageItem(usage.Tenant, usage.Month)}
		}
	}
	return files
}

// tenantMayOwnFiles reports whether the tenant exists and its data is not being destroyed.
func (n *Node) tenantMayOwnFiles(tenant string) bool {
	view := n.view()
	t, ok := view.Tenant(bulkhead.TenantID(tenant))
	return ok && !tenants.Erasing(view, t)
}

// mayOwnModelWeights reports whether model weight files may be kept for owner: it must be the platform, or a
// tenant that exists and is not being erased.
func (n *Node) mayOwnModelWeights(owner string) bool {
	return owner == weights.OwnerDir("") || n.tenantMayOwnFiles(owner)
}

// replicatedStores returns the stores that are replicated between nodes.
func (s *blobStores) replicatedStores() []*blob.Store {
	return []*blob.Store{s.plugins, s.weights, s.usage, s.audit}
}

// registerHandlers registers the handlers with which other nodes fetch blobs.
func (s *blobStores) registerHandlers() {
	for _, store := range s.replicatedStores() {
		store.Register()
	}
}

// missingFiles returns the names of the replicated files that are missing or damaged on this node.
func (s *blobStores) missingFiles() []string {
	var items []string
	for _, store := range s.replicatedStores() {
		items = append(items, store.Missing()...)
	}
	return items
}

// start starts the tasks that keep the stores in line with the state. watch subscribes to its changes.
func (s *blobStores) start(tasks taskGroup, watch func() (<-chan struct{}, func()), log *zap.Logger) {
	for _, store := range s.replicatedStores() {
		tasks.start(func(ctx context.Context) {
			changed, stop := watch()
			defer stop()
			store.Run(ctx, changed)
		})
	}
	tasks.start(func(ctx context.Context) {
		ticker := time.NewTicker(weightCopyPruneInterval)
		defer ticker.Stop()
		for {
			if err := s.tenantWeightCopies.Prune(); err != nil {
				log.Warn("deleting unused clones of weights failed", zap.Error(err))
			}
			select {
			case <-ticker.C:
			case <-ctx.Done():
				return
			}
		}
	})
}
