package spawn

import (
	"fmt"
	"os"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"golang.org/x/sys/unix"
)

// serverSlots is the distance of a tenant's slot of uids for model servers from
// its slot for workers.
const serverSlots = 1 << 24

// startServer starts a portal, which the supervisor then tells what to serve.
func (s *server) startServer(id uint64, r serverRequest, files []*os.File) error {
	if !bulkhead.ValidName(r.Tenant) || !bulkhead.ValidName(r.Name) {
		return fmt.Errorf("%q of %q is not a model of a tenant", r.Name, r.Tenant)
	}
	trees, err := s.host.openTrees(r.Trees)
	defer closeAll(trees)
	if err != nil {
		return err
	}
	g, err := s.groups.make(fmt.Sprintf("%s.%d", r.Tenant, id), r.Limits)
	if err != nil {
		return fmt.Errorf("make the cgroup: %w", err)
	}
	c := &child{id: id, tenant: r.Tenant, group: g, limits: r.Limits, portal: true, cleanup: func() {}}
	log, socket := files[0], files[1]
	err = s.spawnChild(c, childSpec{
		binary: s.worker, dir: "/", slot: r.Slot + serverSlots, group: g,
		argv:  []string{"bulkhead-worker", control.InitCommand, "tenant=" + r.Tenant, "model=" + r.Name},
		env:   []string{runtimeEnv()},
		files: append([]*os.File{s.null, log, log, socket}, trees...),
	})
	if err != nil {
		g.remove()
		return err
	}
	// Loading a model takes minutes: it gets no weight beyond its own for that.
	return s.settleIn(c, func() error { return g.settle(r.Limits) })
}

// openTrees opens mounts for a portal whose uid may not walk to them. Where it
// shares the supervisor's uid, it does so itself.
func (h host) openTrees(paths []string) (trees []*os.File, err error) {
	if !h.ownUIDs {
		return nil, nil
	}
	for _, path := range paths {
		fd, err := unix.OpenTree(unix.AT_FDCWD, path, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_RECURSIVE)
		if err != nil {
			return trees, fmt.Errorf("open the mounts of %s: %w", path, err)
		}
		trees = append(trees, os.NewFile(uintptr(fd), path))
	}
	return trees, nil
}
