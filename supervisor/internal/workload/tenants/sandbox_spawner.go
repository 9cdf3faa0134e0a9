package tenants

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/spawn"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// SandboxSpawner implements Spawner with package spawn.
type SandboxSpawner struct {
	Spawner *spawn.Spawner
	// PluginPath returns the path of a registered plugin's binary.
	PluginPath func(adapter, digest string) string
	// OnDigestMismatch is called whenever a plugin is refused because its binary is not the registered one.
	OnDigestMismatch func(adapter, digest string)
	// WorkerLimits and PluginLimits limit the cgroup of a worker and that of a plugin.
	WorkerLimits, PluginLimits spawn.Limits
}

// WorkerBinary returns the path of bulkhead-worker, which is installed next to this program.
func WorkerBinary() (string, error) {
	self, err := os.Executable()
	if err != nil {
		return "", fmt.Errorf("find this program: %w", err)
	}
	return filepath.Join(filepath.Dir(self), "bulkhead-worker"), nil
}

// Worker implements Spawner.
func (s *SandboxSpawner) Worker(_ context.Context, spec WorkerSpec) (Process, error) {
	p, err := s.Spawner.StartWorker(spawn.WorkerSpec{
		Tenant: spec.Tenant, Slot: spec.Slot, Dir: spec.Dir, Limits: s.WorkerLimits,
		Log: spec.Log, Control: spec.Control, Requests: spec.Requests, Queries: spec.Queries, Broker: spec.Broker,
		Replica: spec.Replica, Lease: spec.Lease,
	})
	if err != nil {
		return nil, err
	}
	return &spawnedProcess{s.Spawner, p}, nil
}

// Plugin implements Spawner.
func (s *SandboxSpawner) Plugin(_ context.Context, spec PluginSpec) (Plugin, error) {
	worker, ok := spec.Worker.(*spawnedProcess)
	if !ok {
		return nil, errors.New("internal error: the plugin's worker was started by another spawner")
	}
	p, stdout, stderr, err := s.Spawner.StartPlugin(spawn.PluginSpec{
		Worker: worker.Process, Name: spec.Adapter, Path: s.PluginPath(spec.Adapter, spec.Digest),
		Digest: spec.Digest, Env: spec.Env, Limits: s.PluginLimits,
	})
	if errors.Is(err, spawn.ErrDigestMismatch) {
		s.OnDigestMismatch(spec.Adapter, spec.Digest)
		return nil, &control.BrokerError{Op: control.OpPluginStart, Code: control.CodeDenied, Detail: spawn.ErrDigestMismatch.Error()}
	}
	if err != nil {
		return nil, err
	}
	return &spawnedPlugin{spawnedProcess{s.Spawner, p}, stdout, stderr}, nil
}

// spawnedProcess implements Process for a process of package spawn.
type spawnedProcess struct {
	spawner *spawn.Spawner
	*spawn.Process
}

// Exit implements Process.
func (p *spawnedProcess) Exit() string { return p.Process.Exit().String() }

// Ready implements Process. It ignores an error, which means that the spawner or the
// process is gone; Done reports that.
func (p *spawnedProcess) Ready() { _ = p.spawner.MarkReady(p.Process) }

// spawnedPlugin implements Plugin for a process of package spawn.
type spawnedPlugin struct {
	spawnedProcess
	stdout, stderr *os.File
}

// Pipes implements Plugin.
func (p *spawnedPlugin) Pipes() (stdout, stderr *os.File) { return p.stdout, p.stderr }

// Connect implements Plugin.
func (p *spawnedPlugin) Connect(_ context.Context, name string) (*os.File, error) {
	return p.spawner.ConnectPlugin(p.Process, name)
}
