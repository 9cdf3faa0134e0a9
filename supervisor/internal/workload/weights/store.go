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

// Class is the name of DIR/weights, and of the class of its files.
const Class = "weights"

// platform is the folder of the files for all tenants. No tenant has such a name.
const platform = "_platform"

// OwnerDir returns the folder of a tenant's files below DIR/weights; that of the files for
// all tenants if tenant is empty.
//
// Tenants do not share files, even equal ones: otherwise who knows the SHA-256 of another
// tenant's file could have it, or learn that it exists.
func OwnerDir(tenant bulkhead.TenantID) string {
	if tenant == "" {
		return platform
	}
	return string(tenant)
}

// Store makes the tenants' clones on this node. Its methods may be called concurrently.
type Store struct {
	files  string // DIR/weights
	clones string // DIR/clones
	view   func() *state.View
	room   func(bytes int64) error
}

// Config configures a Store. All fields are required.
type Config struct {
	Dir        string                  // the node's data folder
	View       func() *state.View      // returns the current state
	CheckSpace func(bytes int64) error // returns an error if the disk is too full for so many bytes more
}

// Open returns the store of a node. It deletes clones that a crash has left unfinished.
func Open(cfg Config) (*Store, error) {
	s := &Store{files: filepath.Join(cfg.Dir, Class), clones: filepath.Join(cfg.Dir, "clones"), view: cfg.View, room: cfg.CheckSpace}
	for _, d := range []string{s.files, s.clones} {
		if err := os.MkdirAll(d, 0o700); err != nil {
			return nil, fmt.Errorf("open weights: %w", err)
		}
	}
	unfinished, err := filepath.Glob(filepath.Join(s.clones, "*", unfinishedPrefix+"*"))
	for _, d := range unfinished {
		err = errors.Join(err, os.RemoveAll(d))
	}
	if err != nil {
		return nil, fmt.Errorf("open weights: %w", err)
	}
	return s, nil
}

// Open returns a folder with the tenant's own clone of the files of the Weights name, which
// are the tenant's or the platform's. Only uid can read it, and nobody can write it unless
// uid changes its mode: it must be mounted read-only. The first call for the same files and
// uid makes the clone, which takes minutes where files must be copied. The clone stays until
// Tidy or Forget deletes it.
//
// The error is a *bulkhead.Error of kind Unavailable while this node has not got all files.
func (s *Store) Open(ctx context.Context, tenant bulkhead.TenantID, name string, uid int) (string, error) {
	if !bulkhead.ValidName(string(tenant)) {
		return "", fmt.Errorf("open weights of tenant %q: not a name", tenant)
	}
	owner, spec, err := find(s.view(), tenant, name)
	if err != nil {
		return "", err
	}
	dir := filepath.Join(s.clones, string(tenant), digest(spec)+"."+strconv.Itoa(uid))
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return dir, err
	}
	if err := s.clone(ctx, filepath.Join(s.files, OwnerDir(owner)), dir, spec, uid); err != nil {
		return "", fmt.Errorf("clone weights %s for %s: %w", name, tenant, err)
	}
	if _, _, err := find(s.view(), tenant, name); err != nil { // Forget may have come before the clone
		return "", errors.Join(err, os.RemoveAll(dir))
	}
	return dir, nil
}

// find returns the weights that a tenant means by a name, and whose they are. It fails if there
// are none, or the tenant ends.
func find(view *state.View, tenant bulkhead.TenantID, name string) (bulkhead.TenantID, *manifest.Weights, error) {
	if t, ok := view.Tenant(tenant); !ok || t.Erasing {
		return "", nil, bulkhead.NewError(bulkhead.CodeTenantNotFound, "The tenant does not exist.")
	}
	for _, owner := range []bulkhead.TenantID{tenant, ""} {
		if o, _, ok := view.Object(manifest.Ref{Kind: manifest.KindWeights, Tenant: owner, Name: name}); ok {
			return owner, o.Spec.(*manifest.Weights), nil
		}
	}
	return "", nil, bulkhead.NewError(bulkhead.CodeObjectNotFound, fmt.Sprintf("There are no weights %.63q.", name))
}

// digest names the content of weights: 32 hex digits.
func digest(w *manifest.Weights) string {
	raw, err := json.Marshal(w.Files)
	if err != nil {
		panic("internal error: " + err.Error())
	}
	sum := sha256.Sum256(raw)
	return hex.EncodeToString(sum[:16])
}

// Prune deletes the clones of weights that no Model of their tenant names any more. Servers
// that have their files open keep them.
func (s *Store) Prune() error {
	clones, err := filepath.Glob(filepath.Join(s.clones, "*", "*.*"))
	if err != nil {
		return fmt.Errorf("tidy clones of weights: %w", err)
	}
	view := s.view() // younger than each of the clones
	used := map[string]bool{}
	for _, o := range view.Objects(manifest.KindModel) {
		if _, w, err := find(view, o.Tenant, o.Spec.(*manifest.Model).Weights); err == nil {
			used[filepath.Join(string(o.Tenant), digest(w))] = true
		}
	}
	for _, dir := range clones {
		tenant, name := filepath.Base(filepath.Dir(dir)), filepath.Base(dir)
		content, _, _ := strings.Cut(name, ".")
		if strings.HasPrefix(name, unfinishedPrefix) || used[filepath.Join(tenant, content)] {
			continue
		}
		err = errors.Join(err, os.RemoveAll(dir))
	}
	if err != nil {
		return fmt.Errorf("tidy clones of weights: %w", err)
	}
	return nil
}

// DeleteTenant deletes all clones of a tenant on this node, durably.
func (s *Store) DeleteTenant(tenant bulkhead.TenantID) error {
	if !bulkhead.ValidName(string(tenant)) {
		return fmt.Errorf("delete clones of tenant %q: not a name", tenant)
	}
	err := os.RemoveAll(filepath.Join(s.clones, string(tenant)))
	if err == nil {
		err = durable.SyncDir(s.clones)
	}
	if err != nil {
		return fmt.Errorf("delete clones of %s: %w", tenant, err)
	}
	return nil
}
