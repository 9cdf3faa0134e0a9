package gpuslice

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/gpu/devices"

	"go.uber.org/zap"
)

// migChange is one change to a GPU: the creation or removal of a reservation's MIG instance.
type migChange struct {
	*reservation
	instanceToRemove *gpu.Instance // instance to remove; nil creates one
	fencingIndex     uint64        // index of the cluster state, with which the driver rejects stale requests
}

// planMIGChanges compares the GPUs with the reservations. It returns at most one step per GPU, for the
// oldest reservation that needs one, and the time until the next poll is due.
func (m *Manager) planMIGChanges() (steps []migChange, wait time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	wait = pollInterval
	if m.syncedRaftIndex == 0 || m.currentLeaseNum.Load() == 0 {
		return nil, wait // Change nothing, because the node does not know yet which MIG instances it should have.
	}
	for gpuID := range m.consecutiveFaultsByGPU {
		if m.failedGPUs[gpuID] == "" {
			wait = time.Second // Find out quickly whether the fault is transient.
		}
	}
	busy := map[string]bool{}
	fence := m.cfg.Cluster.State().View().Index()
	for _, r := range m.reservations {
		if r.Placement.GPU == "" || busy[r.Placement.GPU] {
			continue
		}
		if left := time.Until(r.retryAt); left > 0 {
			wait = min(wait, left)
			continue
		}
		if s := m.nextMIGChange(r); s != nil {
			s.fencingIndex = fence
			steps = append(steps, *s)
			busy[r.Placement.GPU] = true
		}
	}
	return steps, wait
}

// nextMIGChange returns the next step for a reservation on a GPU, or nil if it needs none now. It also
// marks the slice as ready or lost. m.mu must be held.
func (m *Manager) nextMIGChange(r *reservation) *migChange {
	c := m.device(r.Placement.GPU)
	switch {
	case m.failedGPUs[c.UUID] != "" && !r.Retired:
		m.markLost(r, m.failedGPUs[c.UUID])
	case c.Fault != "" || m.failedGPUs[c.UUID] != "":
		return nil
	case r.Retired:
		return m.nextMIGTeardownChange(c, r)
	case c.MIG && r.Placement.Size == 0:
		m.markLost(r, "GPU "+c.UUID+" is in MIG mode, but the claim needs the whole GPU")
	case !c.MIG && r.Placement.Size > 0:
		m.markLost(r, "GPU "+c.UUID+" has left MIG mode; run `bulkhead gpu prepare` as root to restore it")
	case r.Placement.Size == 0:
		r.profile = c.Model
		m.markHealthy(r, c.UUID, devices.GPUFiles(c.Minor))
	default:
		return m.nextMIGSetupChange(c, r)
	}
	return nil
}

// nextMIGTeardownChange returns the step that removes a retired reservation's MIG instance, and removes the
// reservation once the instance is gone. Foreign instances are left alone. m.mu must be held.
func (m *Manager) nextMIGTeardownChange(c gpu.Device, r *reservation) *migChange {
	if r.sliceInUse != nil {
		return nil // Wait for the server to exit.
	}
	if i := slices.IndexFunc(c.Instances, r.ownsMIGInstance); i >= 0 {
		return &migChange{reservation: r, instanceToRemove: &c.Instances[i]}
	}
	r.mayHaveMIGInstance = false
	m.removeIfDone(r)
	m.trySaveState()
	return nil
}

// nextMIGSetupChange returns the next step toward a working MIG instance for r, or nil. m.mu must be held.
func (m *Manager) nextMIGSetupChange(c gpu.Device, r *reservation) *migChange {
	i := slices.IndexFunc(c.Instances, r.samePlacement)
	switch {
	case r.ready && (i < 0 || c.Instances[i].UUID != r.UUID):
		r.mayHaveMIGInstance, r.UUID = false, ""
		m.trySaveState()
		m.markLost(r, "another program has destroyed its MIG instance")
	case r.sliceInUse != nil && r.sliceInUse.isRevoked():
		return nil // Wait for the server to exit.
	case i < 0:
		return &migChange{reservation: r}
	case !r.ownsMIGInstance(c.Instances[i]) && m.ownsMIGInstance(c.UUID, c.Instances[i]):
		return nil // The instance belongs to a retired reservation and is being removed.
	case !r.ownsMIGInstance(c.Instances[i]):
		m.markLost(r, "a MIG instance of another program occupies its placement; remove it, or delete the claim and create it again")
	case c.Instances[i].UUID == "" && r.failures >= 2: // An instance without a UUID is only partly created.
		return &migChange{reservation: r, instanceToRemove: &c.Instances[i]}
	case c.Instances[i].UUID == "":
		return &migChange{reservation: r}
	default:
		m.markHealthy(r, c.Instances[i].UUID, c.Instances[i].Devices)
	}
	return nil
}

// markHealthy makes a slice ready if necessary, and meters it up to now. m.mu must be held.
func (m *Manager) markHealthy(r *reservation, uuid string, devices []string) {
	if !r.ready {
		if r.sliceInUse != nil {
			return // Wait for the server whose slice was revoked to exit.
		}
		r.ready = true
		r.unusableReason, r.failures = "", 0
		r.UUID, r.deviceFiles = uuid, devices
		m.trySaveState()
		m.notifyChanged()
	}
	m.recordReservationUsage(r, m.now())
}

// applyMIGChange runs a step on the driver. The next poll observes its result.
func (m *Manager) applyMIGChange(ctx context.Context, s migChange) {
	create, err := m.persistPendingInstanceCreation(s)
	switch {
	case err != nil:
	case s.instanceToRemove != nil:
		err = m.cfg.Driver.Remove(ctx, s.Placement, s.instanceToRemove.UUID, s.fencingIndex)
	case create:
		_, err = m.cfg.Driver.Ensure(ctx, s.Placement, s.fencingIndex)
	}
	if err == nil || ctx.Err() != nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	s.failures++
	s.retryAt = time.Now().Add(backoff(s.failures))
	reason := describeError(err, s.instanceToRemove)
	m.cfg.Log.Warn("failed to change a MIG instance", zap.Stringer("claim", s), zap.String("gpu", s.Placement.GPU),
		zap.Int("start", s.Placement.Start), zap.Int("failures", s.failures), zap.String("cause", reason))
	switch {
	case errors.Is(err, gpu.ErrLost):
		m.failGPU(s.Placement.GPU, err.Error())
	case s.failures > 1 && !s.Retired: // A single failure may be transient.
		m.markLost(s.reservation, reason)
	}
	m.notifyChanged()
}

// persistPendingInstanceCreation records on disk that the step s is about to create a MIG instance,
// so that the instance is recognized after a crash. create is false if s removes an instance,
// or if its reservation has been retired in the meantime.
func (m *Manager) persistPendingInstanceCreation(s migChange) (create bool, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if s.instanceToRemove != nil || s.Retired {
		return false, nil
	}
	s.mayHaveMIGInstance, s.UUID = true, ""
	return true, m.saveState()
}

// describeError returns a driver error together with a remedy for the operator. in is the instance
// that could not be removed, or nil.
func describeError(err error, in *gpu.Instance) string {
	switch {
	case errors.Is(err, gpu.ErrDenied):
		return err.Error() + "; run `bulkhead gpu prepare` as root to grant it"
	case errors.Is(err, gpu.ErrNoCapacity):
		return err.Error() + "; remove the MIG instances of other programs, or delete the claim and create it again"
	case errors.Is(err, gpu.ErrInUse) && in != nil:
		return err.Error() + ": " + processesUsing(in.Devices)
	}
	return err.Error()
}

// processesUsing lists the processes that have one of an instance's capability device files open.
// Only those files are specific to the instance; the others belong to the whole GPU. Only root can
// see the processes of other users.
func processesUsing(devices []string) string {
	var found []string
	open, _ := filepath.Glob("/proc/[0-9]*/fd/*") // Glob fails only for a malformed pattern.
	for _, fd := range open {
		target, err := os.Readlink(fd)
		if err != nil || !strings.Contains(target, "/nvidia-caps/") || !slices.Contains(devices, target) {
			continue
		}
		process := filepath.Dir(filepath.Dir(fd))
		name, _ := os.ReadFile(filepath.Join(process, "comm")) // The process may have exited.
		found = append(found, fmt.Sprintf("pid %s (%s)", filepath.Base(process), strings.TrimSpace(string(name))))
	}
	if len(found) == 0 {
		return "no process that this node can see"
	}
	slices.Sort(found)
	return strings.Join(slices.Compact(found), ", ")
}
