//go:build linux

package weights

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/durable"
)

// Class is the blob store class of weight files, and the name of their directory below Config.Dir.
const Class = "weights"

// platformWeightsDir is the directory of the weights that all tenants can use. It is not a valid tenant name.
const platformWeightsDir = "_platform"

// OwnerDir returns the name of the directory below DIR/weights that holds a tenant's files, or the
// platform's files if tenant is empty.
//
// Tenants do not share files, even identical ones. Otherwise anyone who knows the SHA-256 of
// another tenant's file could obtain it, or learn that it exists.
func OwnerDir(tenant bulkhead.TenantID) string {
	if tenant == "" {
		return platformWeightsDir
	}
	return string(tenant)
}

// Store manages the clones on this node, which are the tenants' private copies of model weight files. It is
// safe for concurrent use.
type Store struct {
	weightsDir      string // directory of the original weight files: weights in Config.Dir
	tenantCopiesDir string // directory of the tenants' private copies: clones in Config.Dir
	view            func() *state.View
	checkSpace      func(bytes int64) error
}

// Config configures a Store. All fields are required.
type Config struct {
	Dir        string                  // the node's data directory
	View       func() *state.View      // returns the current state
	CheckSpace func(bytes int64) error // returns an error if the disk cannot take that many more bytes
}

// Open returns the store of a node. It deletes clones that a crash has left unfinished.
func Open(cfg Config) (*Store, error) {
	s := &Store{
		weightsDir:      filepath.Join(cfg.Dir, Class),
		tenantCopiesDir: filepath.Join(cfg.Dir, "clones"),
		view:            cfg.View,
		checkSpace:      cfg.CheckSpace,
	}
	for _, d := range []string{s.weightsDir, s.tenantCopiesDir} {
		if err := os.MkdirAll(d, 0o700); err != nil {
			return nil, fmt.Errorf("open weights: %w", err)
		}
	}
	unfinished, err := filepath.Glob(filepath.Join(s.tenantCopiesDir, "*", unfinishedCopyDirPrefix+"*"))
	for _, d := range unfinished {
		err = errors.Join(err, os.RemoveAll(d))
	}
	if err != nil {
		return nil, fmt.Errorf("open weights: %w", err)
	}
	return s, nil
}

// Open returns a directory with the tenant's clone of the Weights object name, which belongs to the
// tenant or to the platform. Only uid can read the files. It could also change their mode, so the
// directory must be mounted read-only. The first call for a set of files and a uid creates the
// clone, which can take minutes without reflinks. The clone stays until Prune or DeleteTenant
// removes it.
//
// The error is a *bulkhead.Error of kind Unavailable while some files are missing on this node.
func (s *Store) Open(ctx context.Context, tenant bulkhead.TenantID, name string, uid int) (string, error) {
	if !bulkhead.ValidName(string(tenant)) {
		return "", fmt.Errorf("open weights: invalid tenant name %q", tenant)
	}
	owner, spec, err := findWeights(s.view(), tenant, name)
	if err != nil {
		return "", err
	}
	dir := filepath.Join(s.tenantCopiesDir, string(tenant), digest(spec)+"."+strconv.Itoa(uid))
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return dir, err
	}
	if err := s.clone(ctx, filepath.Join(s.weightsDir, OwnerDir(owner)), dir, spec, uid); err != nil {
		return "", fmt.Errorf("clone weights %s for %s: %w", name, tenant, err)
	}
	if _, _, err := findWeights(s.view(), tenant, name); err != nil { // DeleteTenant may have run while the clone was being created.
		return "", errors.Join(err, os.RemoveAll(dir))
	}
	return dir, nil
}

// findWeights resolves name to the tenant's own Weights or else the platform's, and returns their
// owner too. It fails if there are none, or if the tenant is deleted or being erased.
func findWeights(view *state.View, tenant bulkhead.TenantID, name string) (bulkhead.TenantID, *manifest.Weights, error) {
	if t, ok := view.Tenant(tenant); !ok || t.Erasing {
		return "", nil, bulkhead.NewError(bulkhead.CodeTenantNotFound, "The tenant does not exist.")
	}
	for _, owner := range []bulkhead.TenantID{tenant, ""} {
		if o, _, ok := view.Object(manifest.Ref{Kind: manifest.KindWeights, Tenant: owner, Name: name}); ok {
			return owner, o.Spec.(*manifest.Weights), nil
		}
	}
	return "", nil, bulkhead.NewError(bulkhead.CodeObjectNotFound, fmt.Sprintf("Weights %.63q were not found.", name))
}

// digest returns 32 hex digits that identify the names and contents of w's files.
func digest(w *manifest.Weights) string {
	raw, err := json.Marshal(w.Files)
	if err != nil {
		panic("internal error: " + err.Error())
	}
	sum := sha256.Sum256(raw)
	return hex.EncodeToString(sum[:16])
}

// Prune deletes the clones that no Model of their tenant references anymore. Servers that have the
// files open can keep using them.
func (s *Store) Prune() error {
	clones, err := filepath.Glob(filepath.Join(s.tenantCopiesDir, "*", "*.*"))
	if err != nil {
		return fmt.Errorf("prune clones of weights: %w", err)
	}
	view := s.view() // Read the state after listing, so that it is newer than every listed clone.
	used := map[string]bool{}
	for _, o := range view.Objects(manifest.KindModel) {
		if _, w, err := findWeights(view, o.Tenant, o.Spec.(*manifest.Model).Weights); err == nil {
			used[filepath.Join(string(o.Tenant), digest(w))] = true
		}
	}
	for _, dir := range clones {
		tenant, name := filepath.Base(filepath.Dir(dir)), filepath.Base(dir)
		content, _, _ := strings.Cut(name, ".")
		if strings.HasPrefix(name, unfinishedCopyDirPrefix) || used[filepath.Join(tenant, content)] {
			continue
		}
		err = errors.Join(err, os.RemoveAll(dir))
	}
	if err != nil {
		return fmt.Errorf("prune clones of weights: %w", err)
	}
	return nil
}

// DeleteTenant durably deletes all of a tenant's private copies of model weights on this node.
func (s *Store) DeleteTenant(tenant bulkhead.TenantID) error {
	if !bulkhead.ValidName(string(tenant)) {
		return fmt.Errorf("delete clones: invalid tenant name %q", tenant)
	}
	err := os.RemoveAll(filepath.Join(s.tenantCopiesDir, string(tenant)))
	if err == nil {
		err = durable.SyncDir(s.tenantCopiesDir)
	}
	if err != nil {
		return fmt.Errorf("delete clones of %s: %w", tenant, err)
	}
	return nil
}
