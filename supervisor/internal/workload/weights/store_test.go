package weights_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/weights"
)

// node is a Store with its own cluster state and data directory.
type node struct {
	t        *testing.T
	dir      string
	state    *state.State
	spaceErr error // result of CheckSpace
	*weights.Store
}

func newNode(t *testing.T) *node { return newNodeIn(t, t.TempDir()) }

func newNodeIn(t *testing.T, dir string) *node {
	t.Helper()
	n := &node{t: t, dir: dir, state: state.New()}
	n.open()
	tenant := &manifest.Tenant{Owner: "owner@bank.example", CostCenter: "CC-1"}
	for _, name := range []string{"fraud", "legal"} {
		n.apply(manifest.Object{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: name}, Spec: tenant})
	}
	return n
}

func (n *node) open() {
	n.t.Helper()
	var err error
	n.Store, err = weights.Open(weights.Config{Dir: n.dir, View: n.state.View, CheckSpace: func(int64) error { return n.spaceErr }})
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) propose(cmd command.Command) {
	n.t.Helper()
	index := n.state.Index() + 1
	raw, err := state.Encode(cmd, fmt.Sprintf("test-%d", index), time.UnixMilli(int64(index)))
	if err != nil {
		n.t.Fatal(err)
	}
	env, err := state.Decode(raw)
	if err != nil {
		n.t.Fatal(err)
	}
	if _, err := n.state.Apply(index, env); err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) apply(objects ...manifest.Object) {
	n.t.Helper()
	n.propose(&command.Apply{Upsert: objects})
}

// addWeights applies a Weights object of one file and stores the file on this node.
func (n *node) addWeights(tenant bulkhead.TenantID, name string, content []byte) {
	n.t.Helper()
	sum := sha256.Sum256(content)
	digest := hex.EncodeToString(sum[:])
	dir := filepath.Join(n.dir, "weights", weights.OwnerDir(tenant))
	if err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(filepath.Join(dir, digest), content, 0o400)); err != nil {
		n.t.Fatal(err)
	}
	n.apply(manifest.Object{Ref: manifest.Ref{Kind: manifest.KindWeights, Tenant: tenant, Name: name},
		Spec: &manifest.Weights{Files: []manifest.WeightFile{{Name: "model.gguf", SHA256: digest, Size: int64(len(content))}}}})
}

// applyModel applies a Model of the tenant that uses the named weights.
func (n *node) applyModel(tenant bulkhead.TenantID, weights string) {
	n.t.Helper()
	n.apply(
		manifest.Object{Ref: manifest.Ref{Kind: manifest.KindSliceClaim, Tenant: tenant, Name: "c"}, Spec: &manifest.SliceClaim{}},
		manifest.Object{
			Ref:  manifest.Ref{Kind: manifest.KindModel, Tenant: tenant, Name: "m"},
			Spec: &manifest.Model{Claim: "c", Engine: "llama.cpp", Weights: weights},
		})
}

func (n *node) mustOpen(tenant bulkhead.TenantID, name string, uid int) string {
	n.t.Helper()
	dir, err := n.Open(n.t.Context(), tenant, name, uid)
	if err != nil {
		n.t.Fatal(err)
	}
	return dir
}

// listTenantWeightCopies returns the names in a tenant's directory of clones.
func (n *node) listTenantWeightCopies(tenant string) (names []string) {
	n.t.Helper()
	entries, err := os.ReadDir(filepath.Join(n.dir, "clones", tenant))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		n.t.Fatal(err)
	}
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

func inode(t *testing.T, path string) uint64 {
	t.Helper()
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	return info.Sys().(*syscall.Stat_t).Ino
}

// A tenant's own weights take precedence over the platform's, and a second Open reuses the clone.
func TestEachTenantGetsItsOwnCopyOfModelWeights(t *testing.T) {
	n := newNode(t)
	n.addWeights("", "llama", []byte("for all"))
	n.addWeights("fraud", "llama", []byte("of fraud"))
	uid := os.Getuid()
	seen := map[uint64]string{}
	for tenant, want := range map[bulkhead.TenantID]string{"fraud": "of fraud", "legal": "for all"} {
		file := filepath.Join(n.mustOpen(tenant, "llama", uid), "model.gguf")
		got, err := os.ReadFile(file)
		if err != nil || string(got) != want {
			t.Errorf("%s reads %q, %v; want %q", tenant, got, err, want)
		}
		if other := seen[inode(t, file)]; other != "" {
			t.Errorf("%s has the same file as %s", tenant, other)
		}
		seen[inode(t, file)] = string(tenant)
		if again := filepath.Join(n.mustOpen(tenant, "llama", uid), "model.gguf"); again != file || seen[inode(t, again)] != string(tenant) {
			t.Errorf("%s has %s, then %s", tenant, file, again)
		}
		if info, err := os.Stat(file); err != nil || info.Mode() != 0o400 {
			t.Errorf("mode %v, %v; want 0400", info.Mode(), err)
		}
	}
}

func TestCopyOfWeightsIsOwnedByModelServerUID(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root: files are given to another uid")
	}
	n := newNode(t)
	n.addWeights("", "llama", []byte("x"))
	info, err := os.Stat(filepath.Join(n.mustOpen("fraud", "llama", 700123), "model.gguf"))
	if err != nil || info.Sys().(*syscall.Stat_t).Uid != 700123 || info.Mode() != 0o400 {
		t.Errorf("%+v, %v", info, err)
	}
}

func TestFailedOpenLeavesNoCopyOfWeightsBehind(t *testing.T) {
	n := newNode(t)
	n.addWeights("", "llama", []byte("x"))
	stopped, stop := context.WithCancel(t.Context())
	stop()
	lost := filepath.Join(n.dir, "weights", "_platform")
	for name, c := range map[string]struct {
		ctx           context.Context
		tenant        bulkhead.TenantID
		weights       string
		before, after func()
		want          error
		code          bulkhead.Code
	}{
		"no tenant":    {tenant: "nobody", weights: "llama", code: bulkhead.CodeTenantNotFound},
		"evil tenant":  {tenant: "../x", weights: "llama"},
		"no weights":   {tenant: "fraud", weights: "gpt", code: bulkhead.CodeObjectNotFound},
		"evil weights": {tenant: "fraud", weights: "../llama", code: bulkhead.CodeObjectNotFound},
		"not yet here": {tenant: "fraud", weights: "llama", code: bulkhead.CodeWeightsMissing,
			before: func() { must(t, os.Rename(lost, lost+"-")) }, after: func() { must(t, os.Rename(lost+"-", lost)) }},
		"full disk": {tenant: "fraud", weights: "llama", want: syscall.ENOSPC,
			before: func() { n.spaceErr = syscall.ENOSPC }, after: func() { n.spaceErr = nil }},
		"stopped": {ctx: stopped, tenant: "fraud", weights: "llama", want: context.Canceled},
	} {
		t.Run(name, func(t *testing.T) {
			if c.before != nil {
				c.before()
				defer c.after()
			}
			if c.ctx == nil {
				c.ctx = t.Context()
			}
			dir, err := n.Open(c.ctx, c.tenant, c.weights, os.Getuid())
			wrongErr := c.want != nil && !errors.Is(err, c.want)
			wrongCode := err != nil && c.code != "" && bulkhead.AsError(err).Code != c.code
			if err == nil || wrongErr || wrongCode {
				t.Errorf("%q, %v; want %v %v", dir, err, c.want, c.code)
			}
			if left := n.listTenantWeightCopies("fraud"); len(left) > 0 {
				t.Errorf("left: %q", left)
			}
		})
	}
	n.mustOpen("fraud", "llama", os.Getuid())
}

// Other tenants' copies can use up the space that was free when this copy started.
func TestCopyingModelWeightsStopsWhenDiskFillsUp(t *testing.T) {
	n := newNode(t)
	n.addWeights("", "llama", make([]byte, 65<<20))
	asked := 0
	store, err := weights.Open(weights.Config{Dir: n.dir, View: n.state.View, CheckSpace: func(int64) error {
		asked++
		if asked > 1 {
			return syscall.ENOSPC
		}
		return nil
	}})
	must(t, err)
	_, err = store.Open(t.Context(), "fraud", "llama", os.Getuid())
	if asked == 0 {
		t.Skip("this file system copies nothing")
	}
	if left := n.listTenantWeightCopies("fraud"); !errors.Is(err, syscall.ENOSPC) || len(left) > 0 {
		t.Errorf("%v; left: %q", err, left)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestPartialCopyOfWeightsIsIgnoredAndRemoved(t *testing.T) {
	n := newNode(t)
	n.addWeights("", "llama", []byte("whole"))
	half := filepath.Join(n.dir, "clones", "fraud", ".new-1234")
	must(t, os.MkdirAll(half, 0o700))
	must(t, os.WriteFile(filepath.Join(half, "model.gguf"), []byte("wh"), 0o400))
	if dir := n.mustOpen("fraud", "llama", os.Getuid()); dir == half {
		t.Error("the unfinished clone was given out")
	}
	n.open()
	if left := n.listTenantWeightCopies("fraud"); len(left) != 1 || left[0] == ".new-1234" {
		t.Errorf("left: %q", left)
	}
}

func TestPruneRemovesCopiesOfWeightsThatNoModelUses(t *testing.T) {
	n := newNode(t)
	n.addWeights("", "llama", []byte("one"))
	n.applyModel("fraud", "llama")
	n.applyModel("legal", "llama")
	for _, tenant := range []bulkhead.TenantID{"fraud", "legal"} {
		n.mustOpen(tenant, "llama", os.Getuid())
	}
	stays := func(tenant string, want int) {
		t.Helper()
		must(t, n.Prune())
		if got := n.listTenantWeightCopies(tenant); len(got) != want {
			t.Errorf("%s has the clones %q, want %d", tenant, got, want)
		}
	}
	stays("fraud", 1)
	stays("legal", 1)
	n.propose(&command.Apply{Delete: []manifest.Ref{{Kind: manifest.KindModel, Tenant: "legal", Name: "m"}}})
	stays("fraud", 1)
	stays("legal", 0)
	n.addWeights("fraud", "llama", []byte("another")) // The name now refers to the tenant's own weights.
	stays("fraud", 0)
}

func TestDeleteTenantRemovesOnlyThatTenantsCopiesOfWeights(t *testing.T) {
	n := newNode(t)
	n.addWeights("fraud", "own", bytes.Repeat([]byte("secret "), 100))
	n.addWeights("legal", "own", []byte("x"))
	for _, tenant := range []bulkhead.TenantID{"fraud", "legal"} {
		n.mustOpen(tenant, "own", os.Getuid())
	}
	for range 2 { // DeleteTenant is idempotent.
		must(t, n.DeleteTenant("fraud"))
	}
	err := filepath.WalkDir(filepath.Join(n.dir, "clones"), func(path string, d os.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			if content, err := os.ReadFile(path); err != nil || bytes.Contains(content, []byte("secret")) {
				t.Errorf("%s is left (%v)", path, err)
			}
		}
		return err
	})
	must(t, err)
	n.mustOpen("legal", "own", os.Getuid())
	for _, evil := range []bulkhead.TenantID{"", "..", "_platform"} {
		if n.DeleteTenant(evil) == nil {
			t.Errorf("DeleteTenant(%q) succeeded", evil)
		}
	}
}
