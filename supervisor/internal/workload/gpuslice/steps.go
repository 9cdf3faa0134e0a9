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

// step is one change of a card: the instance of a holding is created, or removed.
type step struct {
	*holding
	remove *gpu.Instance // nil = create
	fence  uint64
}

// plan compares what the cards have with what the holdings want. It returns at most one step
// for each card, those that make room first, and how long nothing else is due.
func (k *Manager) plan() (steps []step, wait time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	wait = lookEvery
	if k.synced == 0 || k.lease.Load() == 0 {
		return nil, wait // nobody knows what is wanted
	}
	for card := range k.faults {
		if k.failed[card] == "" {
			wait = time.Second // to know soon whether it passes
		}
	}
	busy := map[string]bool{}
	fence := k.cfg.Cluster.State().View().Index()
	for _, h := range k.holdings {
		if h.Place.GPU == "" || busy[h.Place.GPU] {
			continue
		}
		if left := time.Until(h.retry); left > 0 {
			wait = min(wait, left)
			continue
		}
		if s := k.next(h); s != nil {
			s.fence = fence
			steps = append(steps, *s)
			busy[h.Place.GPU] = true
		}
	}
	return steps, wait
}

// next returns the next step of a holding with a card, nil if it has what it wants or can
// only wait. k.mu is held.
func (k *Manager) next(h *holding) *step {
	c := k.card(h.Place.GPU)
	switch {
	case k.failed[c.UUID] != "" && !h.Old:
		k.lose(h, k.failed[c.UUID])
	case c.Fault != "" || k.failed[c.UUID] != "":
		return nil
	case h.Old:
		return k.dismantle(c, h)
	case c.MIG && h.Place.Size == 0:
		k.lose(h, "card "+c.UUID+" is in MIG mode, and the claim has it whole")
	case !c.MIG && h.Place.Size > 0:
		k.lose(h, "card "+c.UUID+" has left MIG mode; `bulkhead gpu prepare`, run as root, brings it back")
	case h.Place.Size == 0:
		h.profile = c.Model
		k.good(h, c.UUID, devices.GPUFiles(c.Minor))
	default:
		return k.build(c, h)
	}
	return nil
}

// dismantle leads an old holding to its end. Instances of others at its place are left
// alone. k.mu is held.
func (k *Manager) dismantle(c gpu.Device, h *holding) *step {
	if h.server != nil {
		return nil // it is ending
	}
	if i := slices.IndexFunc(c.Instances, h.is); i >= 0 {
		return &step{holding: h, remove: &c.Instances[i]}
	}
	h.noted = false
	k.drop(h)
	k.note()
	return nil
}

// build leads a holding to its MIG instance. k.mu is held.
func (k *Manager) build(c gpu.Device, h *holding) *step {
	i := slices.IndexFunc(c.Instances, h.at)
	switch {
	case h.ready && (i < 0 || c.Instances[i].UUID != h.UUID):
		h.noted, h.UUID = false, ""
		k.note()
		k.lose(h, "another program has destroyed its MIG instance")
	case h.server != nil && h.server.ended():
		return nil // first its server ends
	case i < 0:
		return &step{holding: h}
	case !h.is(c.Instances[i]) && k.owns(c.UUID, c.Instances[i]):
		return nil // it is of an old holding, and ends
	case !h.is(c.Instances[i]):
		k.lose(h, "a MIG instance of another program has its place; remove it, or delete the claim and create it again")
	case c.Instances[i].UUID == "" && h.failures >= 2:
		return &step{holding: h, remove: &c.Instances[i]}
	case c.Instances[i].UUID == "":
		return &step{holding: h}
	default:
		k.good(h, c.Instances[i].UUID, c.Instances[i].Devices)
	}
	return nil
}

// good makes a slice ready, or measures that it still is. k.mu is held.
func (k *Manager) good(h *holding, uuid string, devices []string) {
	if !h.ready {
		if h.server != nil {
			return // it has lost the slice, and ends
		}
		h.ready, h.reason, h.failures, h.UUID, h.devices = true, "", 0, uuid, devices
		k.note()
		k.touch()
	}
	k.measure(h, k.now())
}

// take takes a step. What has become of it, the next look says.
func (k *Manager) take(ctx context.Context, s step) {
	wanted, err := k.intend(s)
	switch {
	case err != nil:
	case s.remove != nil:
		err = k.cfg.Driver.Remove(ctx, s.Place, s.remove.UUID, s.fence)
	case wanted:
		_, err = k.cfg.Driver.Ensure(ctx, s.Place, s.fence)
	}
	if err == nil || ctx.Err() != nil {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	s.failures++
	s.retry = time.Now().Add(pause(s.failures))
	why := explain(err, s.remove)
	k.cfg.Log.Warn("change a MIG instance", zap.Stringer("claim", s), zap.String("card", s.Place.GPU),
		zap.Int("start", s.Place.Start), zap.Int("failures", s.failures), zap.String("cause", why))
	switch {
	case errors.Is(err, gpu.ErrLost):
		k.fail(s.Place.GPU, err.Error())
	case s.failures > 1 && !s.Old: // one may pass
		k.lose(s.holding, why)
	}
	k.touch()
}

// intend writes down that an instance may exist from now on, if s creates one. wanted is
// false if its claim does not want it any more.
func (k *Manager) intend(s step) (wanted bool, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if s.remove != nil || s.Old {
		return false, nil
	}
	s.noted, s.UUID = true, ""
	return true, k.save()
}

// explain words an error for people, with what cures it. in is what could not be removed.
func explain(err error, in *gpu.Instance) string {
	switch {
	case errors.Is(err, gpu.ErrDenied):
		return err.Error() + "; `bulkhead gpu prepare`, run as root, gives it"
	case errors.Is(err, gpu.ErrNoCapacity):
		return err.Error() + "; remove the MIG instances of others, or delete the claim and create it again"
	case errors.Is(err, gpu.ErrInUse) && in != nil:
		return err.Error() + ": " + holders(in.Devices)
	}
	return err.Error()
}

// holders names the processes that have one of the capability nodes in /dev open: those of
// an instance are its own, the others belong to the whole card. Processes of other users can
// be seen by root only.
func holders(devices []string) string {
	var found []string
	open, _ := filepath.Glob("/proc/[0-9]*/fd/*") // the pattern is right
	for _, fd := range open {
		target, err := os.Readlink(fd)
		if err != nil || !strings.Contains(target, "/nvidia-caps/") || !slices.Contains(devices, target) {
			continue
		}
		process := filepath.Dir(filepath.Dir(fd))
		name, _ := os.ReadFile(filepath.Join(process, "comm")) // it may have ended
		found = append(found, fmt.Sprintf("pid %s (%s)", filepath.Base(process), strings.TrimSpace(string(name))))
	}
	if len(found) == 0 {
		return "no process that this node can see"
	}
	slices.Sort(found)
	return strings.Join(slices.Compact(found), ", ")
}
