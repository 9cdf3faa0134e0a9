package gputest

import (
	"context"
	"fmt"
	"slices"

	"github.com/bulkhead-ai/bulkhead/gpu"
)

// Step is a point inside a call to a [Sim] at which a test can inject a fault.
type Step string

// The steps, in the order in which calls reach them.
const (
	List      Step = "list"       // Inventory: before the GPUs are listed
	CreateGI  Step = "create gi"  // Ensure: before the GPU instance is created
	CreateCI  Step = "create ci"  // Ensure: after the GPU instance and before the compute instance is created
	DestroyGI Step = "destroy gi" // Remove: after the compute instance and before the GPU instance is destroyed
	Respond   Step = "respond"    // Ensure and Remove: after the change and before the call returns
)

// OnNext registers do to run the next time that a call reaches the step. If do returns an error, the
// call fails there. Hooks for the same step run on successive calls. do may call methods of the Sim.
func (s *Sim) OnNext(at Step, do func() error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faultHooksByStep[at] = append(s.faultHooksByStep[at], do)
}

// FailNext makes the next call that reaches the step fail with err.
func (s *Sim) FailNext(at Step, err error) { s.OnNext(at, func() error { return err }) }

// runFaultHook runs the next fault injection function that OnNext has registered for the step at, if any.
// s.mu must be held and is released while the function runs.
func (s *Sim) runFaultHook(ctx context.Context, at Step) error {
	if len(s.faultHooksByStep[at]) > 0 {
		do, boots := s.faultHooksByStep[at][0], s.bootCount
		s.faultHooksByStep[at] = s.faultHooksByStep[at][1:]
		s.mu.Unlock()
		err := do()
		s.mu.Lock()
		if err != nil {
			return err
		}
		if s.bootCount != boots {
			return gpu.ErrLost
		}
	}
	return ctx.Err()
}

// Reboot simulates a reboot. All MIG instances and processes disappear, failed GPUs work again, and GPUs
// of NVIDIA's Hopper generation or later leave MIG mode.
func (s *Sim) Reboot() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bootCount++
	s.highestFencingToken = 0
	for _, c := range s.gpus {
		c.faultReason = ""
		c.instances, c.processes = nil, nil
		c.MIG = c.MIG && c.isAmpere
	}
}

// SetMIG sets the MIG mode of all GPUs, as root does at boot. It fails if a GPU whose mode would change
// has instances or processes.
func (s *Sim) SetMIG(on bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.gpus {
		if c.MIG != on && len(c.instances)+len(c.processes) > 0 {
			return fmt.Errorf("set MIG mode of %s: %w", c.UUID, gpu.ErrInUse)
		}
		c.MIG = on
	}
	return nil
}

// CreateForeign creates a MIG instance at p, as a program other than Bulkhead might.
func (s *Sim) CreateForeign(p gpu.SlicePlacement) (gpu.Instance, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c, err := s.findModifiableGPU(p, s.highestFencingToken)
	if err != nil {
		return gpu.Instance{}, err
	}
	i, err := s.createInstance(c, p)
	if err != nil {
		return gpu.Instance{}, err
	}
	s.addComputeInstance(c, i)
	return c.describeInstance(i), nil
}

// RemoveUnused destroys the unused instances of the GPU with the given UUID, as another program might.
func (s *Sim) RemoveUnused(gpuUUID string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.gpus {
		if c.UUID == gpuUUID {
			c.instances = slices.DeleteFunc(c.instances, func(i *simInstance) bool { return !c.isInUse(i.uuid) })
			s.emitEvent(gpu.Event{GPU: gpuUUID, Changed: true})
		}
	}
}

// Use simulates a process that uses memory on a MIG device or GPU until end is called. It panics if
// there is no device with the given UUID.
func (s *Sim) Use(uuid string, memory int64) (end func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.gpus, func(c *simGPU) bool { return c.hasDevice(uuid) })
	if i < 0 {
		panic("gputest: no device " + uuid)
	}
	c, p := s.gpus[i], &process{uuid, memory}
	c.processes = append(c.processes, p)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		c.processes = slices.DeleteFunc(c.processes, func(q *process) bool { return q == p })
	}
}

// DenyAccess removes the caller's permission to list and change MIG instances.
func (s *Sim) DenyAccess() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.accessDenied = true
}

// FailGPU makes a GPU fail until the next reboot, without sending an event.
func (s *Sim) FailGPU(gpuUUID, why string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.gpus {
		if c.UUID == gpuUUID {
			c.faultReason = why
		}
	}
}

// ReportEvent sends e to the callers of Watch. A fatal event first makes the GPU fail.
func (s *Sim) ReportEvent(e gpu.Event) {
	if e.Fatal {
		s.FailGPU(e.GPU, fmt.Sprintf("XID %d", e.XID))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.emitEvent(e)
}
