package spawn

import (
	"fmt"
	"os"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"golang.org/x/sys/unix"
)

// modelServerUIDOffset is added to a tenant's Unix UID for its model servers, so that they do not run
// with the UID of the tenant's worker.
const modelServerUIDOffset = 1 << 24

// startServer starts a sandbox init process. The supervisor then sends it the model server to run.
func (s *server) startServer(id uint64, r serverRequest, files []*os.File) error {
	if !bulkhead.ValidName(r.Tenant) || !bulkhead.ValidName(r.Name) {
		return fmt.Errorf("invalid model name %q or tenant name %q", r.Name, r.Tenant)
	}
	mounts, err := s.host.openMounts(r.Mounts)
	defer closeAll(mounts)
	if err != nil {
		return err
	}
	g, err := s.cgroups.create(fmt.Sprintf("%s.%d", r.Tenant, id), r.Limits)
	if err != nil {
		return fmt.Errorf("create cgroup: %w", err)
	}
	c := &child{id: id, tenant: r.Tenant, cgroup: g, limits: r.Limits, isSandboxInit: true, cleanup: func() {}}
	log, socket := files[0], files[1]
	err = s.spawnChild(c, childSpec{
		binary: s.workerBinary, dir: "/", tenantUIDOffset: r.Slot + modelServerUIDOffset, cgroup: g,
		argv:  []string{"bulkhead-worker", control.InitCommand, "tenant=" + r.Tenant, "model=" + r.Name},
		env:   []string{runtimeEnv()},
		files: append([]*os.File{s.devNull, log, log, socket}, mounts...),
	})
	if err != nil {
		g.remove()
		return err
	}
	// Loading a model takes minutes, so the server gets no startup boost.
	s.joinCgroupAndReply(c, func() error { return g.endStartupCPUBoost(r.Limits) })
	return nil
}

// openMounts opens detached mounts of paths for a sandbox init process, whose UID may not be able
// to reach them. It returns nil if that process has the supervisor's UID and can mount them itself.
func (h hostFeatures) openMounts(paths []string) (mounts []*os.File, err error) {
	if !h.hasPerTenantUIDs {
		return nil, nil
	}
	for _, path := range paths {
		fd, err := unix.OpenTree(unix.AT_FDCWD, path, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_RECURSIVE)
		if err != nil {
			return mounts, fmt.Errorf("open the mounts of %s: %w", path, err)
		}
		mounts = append(mounts, os.NewFile(uintptr(fd), path))
	}
	return mounts, nil
}
