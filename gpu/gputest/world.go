package gputest

import (
	"context"
	"fmt"
	"slices"

	"github.com/bulkhead-ai/bulkhead/gpu"
)

// Step is a moment in the work of a [Sim] at which a test can step in.
type Step string

// The steps, in the order in which calls reach them.
const (
	List      Step = "list"       // Inventory: before it looks
	CreateGI  Step = "create gi"  // Ensure: before the GPU instance is made
	CreateCI  Step = "create ci"  // Ensure: the GPU instance exists, and nothing can run in it
	DestroyGI Step = "destroy gi" // Remove: the GPU instance is left, and nothing can run in it
	Respond   Step = "answer"     // Ensure and Remove: the change is made, the caller does not know it
)

// OnNext calls do when the step is reached for the next time; its error ends the call there.
// Several are taken one after the other. do may use the Sim.
func (s *Sim) OnNext(at Step, do func() error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.next[at] = append(s.next[at], do)
}

// FailNext makes the step fail when it is reached for the next time.
func (s *Sim) FailNext(at Step, err error) { s.OnNext(at, func() error { return err }) }

func (s *Sim) step(ctx context.Context, at Step) error {
	if len(s.next[at]) > 0 {
		do, boots := s.next[at][0], s.boots
		s.next[at] = s.next[at][1:]
		s.mu.Unlock()
		err := do()
		s.mu.Lock()
		if err != nil {
			return err
		}
		if s.boots != boots {
			return gpu.ErrLost
		}
	}
	return ctx.Err()
}

// Reboot starts the node anew: all instances and their processes are gone, failed cards work
// again, and cards since Hopper have left MIG mode.
func (s *Sim) Reboot() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.boots++
	s.fence = 0
	for _, c := range s.cards {
		c.fault, c.instances, c.processes = "", nil, nil
		c.MIG = c.MIG && c.ampere
	}
}

// SetMIG changes the mode of all cards, as root does at boot. It is refused while a card has
// instances or processes.
func (s *Sim) SetMIG(on bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.cards {
		if c.MIG != on && len(c.instances)+len(c.processes) > 0 {
			return fmt.Errorf("set MIG mode of %s: %w", c.UUID, gpu.ErrInUse)
		}
		c.MIG = on
	}
	return nil
}

// CreateForeign creates an instance as another program of the node would.
func (s *Sim) CreateForeign(p gpu.SlicePlacement) (gpu.Instance, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c, err := s.writable(p, s.fence)
	if err != nil {
		return gpu.Instance{}, err
	}
	i, err := s.create(c, p)
	if err != nil {
		return gpu.Instance{}, err
	}
	s.fill(c, i)
	return c.instance(i), nil
}

// RemoveUnused destroys the instances of a card that no process uses, as another program would.
func (s *Sim) RemoveUnused(card string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.cards {
		if c.UUID == card {
			c.instances = slices.DeleteFunc(c.instances, func(i *simInstance) bool { return !c.used(i.uuid) })
			s.emit(gpu.Event{GPU: card, Changed: true})
		}
	}
}

// Use starts a process that uses memory of an instance, or of a whole card, until it is
// ended. It panics if there is no such device.
func (s *Sim) Use(uuid string, memory int64) (end func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.cards, func(c *simCard) bool { return c.has(uuid) })
	if i < 0 {
		panic("gputest: no device " + uuid)
	}
	c, p := s.cards[i], &process{uuid, memory}
	c.processes = append(c.processes, p)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		c.processes = slices.DeleteFunc(c.processes, func(q *process) bool { return q == p })
	}
}

// DenyAccess takes the right to list and change instances from the driver's caller.
func (s *Sim) DenyAccess() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.denied = true
}

// FailGPU makes a card fail without an event: nothing of it answers until the next reboot.
func (s *Sim) FailGPU(card, why string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.cards {
		if c.UUID == card {
			c.fault = why
		}
	}
}

// ReportEvent sends an event of a card to those who watch. A fatal one makes the card fail first.
func (s *Sim) ReportEvent(e gpu.Event) {
	if e.Fatal {
		s.FailGPU(e.GPU, fmt.Sprintf("XID %d", e.XID))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.emit(e)
}
