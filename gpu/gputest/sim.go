package gputest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/gpu/devices"
)

// Sim is a [gpu.Driver] whose GPUs exist only in memory. Its additional methods simulate failures and
// the actions of other programs. It is safe for concurrent use.
type Sim struct {
	mu                  sync.Mutex
	nodeID              string
	gpus                []*simGPU
	bootCount           int
	migDevicesCreated   int // number of MIG devices created so far, used in their UUIDs
	highestFencingToken uint64
	accessDenied        bool
	faultHooksByStep    map[Step][]func() error

	events     []gpu.Event
	eventAdded chan struct{} // closed and replaced when an event is appended
}

var _ gpu.Driver = (*Sim)(nil)

// simGPU is the state of one simulated GPU.
type simGPU struct {
	gpu.Device  // the GPU's fixed properties; faults and MIG instances are in the fields below
	isAmpere    bool
	faultReason string
	instances   []*simInstance
	processes   []*process
}

// process is a simulated process that uses memory on the GPU or MIG device with the given UUID.
type process struct {
	deviceUUID  string
	memoryBytes int64
}

// simInstance is a simulated GPU instance. Its uuid is empty while it has no compute instance.
type simInstance struct {
	id               int // the driver's instance ID, which is reused
	profile          gpu.Profile
	firstMemorySlice int
	uuid             string
}

// New returns a simulated node with one GPU in MIG mode for each model; see [Devices].
func New(node string, models ...string) *Sim {
	s := &Sim{nodeID: node, faultHooksByStep: map[Step][]func() error{}, eventAdded: make(chan struct{})}
	for _, c := range Devices(node, models...) {
		s.gpus = append(s.gpus, &simGPU{Device: c, isAmpere: strings.HasPrefix(c.Model, "NVIDIA A")})
	}
	return s
}

// Inventory implements gpu.Driver.
func (s *Sim) Inventory(ctx context.Context) (gpu.Inventory, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.runFaultHook(ctx, List); err != nil {
		return gpu.Inventory{}, fmt.Errorf("list GPUs: %w", err)
	}
	inv := gpu.Inventory{Boot: fmt.Sprintf("%s-boot-%d", s.nodeID, s.bootCount), Driver: "580.95.05"}
	for _, c := range s.gpus {
		inv.GPUs = append(inv.GPUs, c.describe(s.accessDenied))
	}
	return inv, nil
}

// describe returns the GPU as the driver reports it. If denied is true, its instances cannot be listed.
func (c *simGPU) describe(denied bool) gpu.Device {
	d := c.Device
	switch {
	case c.faultReason != "":
		d.Fault, d.Profiles = c.faultReason, nil
	case !c.MIG:
		d.Profiles = nil
		d.Compute, d.Memory = 0, 0
	case denied:
		d.Fault = "no permission to list its MIG instances"
	default:
		for _, i := range c.instances {
			d.Instances = append(d.Instances, c.describeInstance(i))
		}
	}
	return d
}

func (c *simGPU) describeInstance(i *simInstance) gpu.Instance {
	out := gpu.Instance{ID: i.profile.ID, Start: i.firstMemorySlice, Size: i.profile.Size, UUID: i.uuid}
	if i.uuid != "" {
		out.Devices = devices.InstanceFiles(c.Minor, i.id, 0)
	}
	return out
}

// Ensure implements gpu.Driver.
func (s *Sim) Ensure(ctx context.Context, p gpu.SlicePlacement, fence uint64) (gpu.Instance, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, err := s.ensureInstance(ctx, p, fence)
	if err != nil {
		return gpu.Instance{}, fmt.Errorf("create an instance at %d of %s: %w", p.Start, p.GPU, err)
	}
	return i, nil
}

func (s *Sim) ensureInstance(ctx context.Context, p gpu.SlicePlacement, fence uint64) (none gpu.Instance, err error) {
	c, err := s.findModifiableGPU(p, fence)
	if err != nil {
		return none, err
	}
	i := c.instanceAt(p)
	if i == nil {
		if err := s.runFaultHook(ctx, CreateGI); err != nil {
			return none, err
		}
		if i, err = s.createInstance(c, p); err != nil {
			return none, err
		}
	}
	if i.uuid == "" {
		if err := s.runFaultHook(ctx, CreateCI); err != nil {
			return none, err
		}
		s.addComputeInstance(c, i)
	}
	return c.describeInstance(i), s.runFaultHook(ctx, Respond)
}

// findModifiableGPU returns the GPU that p refers to, or an error if MIG instances cannot be created or
// removed on it now. It also records the fencing token, so that later calls with a lower one fail.
func (s *Sim) findModifiableGPU(p gpu.SlicePlacement, fence uint64) (*simGPU, error) {
	i := slices.IndexFunc(s.gpus, func(c *simGPU) bool { return c.UUID == p.GPU })
	switch {
	case i < 0:
		return nil, gpu.ErrAbsent
	case s.gpus[i].faultReason != "":
		return nil, gpu.ErrLost
	case !s.gpus[i].MIG || p.Size == 0:
		return nil, gpu.ErrUnsupported
	case s.accessDenied:
		return nil, gpu.ErrDenied
	case fence < s.highestFencingToken:
		return nil, gpu.ErrStale
	}
	s.highestFencingToken = fence
	return s.gpus[i], nil
}

// instanceAt returns the instance at placement p, or nil.
func (c *simGPU) instanceAt(p gpu.SlicePlacement) *simInstance {
	for _, i := range c.instances {
		if i.profile.ID == p.ID && i.firstMemorySlice == p.Start {
			return i
		}
	}
	return nil
}

// createInstance creates a GPU instance at p if the hardware would allow it.
func (s *Sim) createInstance(c *simGPU, p gpu.SlicePlacement) (*simInstance, error) {
	k := slices.IndexFunc(c.Profiles, func(q gpu.Profile) bool { return q.ID == p.ID && q.Size == p.Size })
	if k < 0 || !slices.Contains(c.Profiles[k].Starts, p.Start) {
		return nil, gpu.ErrUnsupported
	}
	profile := c.Profiles[k]
	span := func(start, size int) int { return (1<<size - 1) << start }
	var ids, used, compute, same int // ids and used are bit sets of instance IDs and memory slices
	for _, i := range c.instances {
		ids |= 1 << i.id
		used |= span(i.firstMemorySlice, i.profile.Size)
		compute += i.profile.Compute
		if i.profile.ID == p.ID {
			same++
		}
	}
	if used&span(p.Start, p.Size) != 0 || compute+profile.Compute > c.Compute || same == profile.Max {
		return nil, gpu.ErrNoCapacity
	}
	id := 14 // as in the real driver, IDs are unrelated to the placement and are reused
	for ids&(1<<id) != 0 {
		id--
	}
	made := &simInstance{id: id, profile: profile, firstMemorySlice: p.Start}
	c.instances = append(c.instances, made)
	slices.SortFunc(c.instances, func(a, b *simInstance) int { return a.firstMemorySlice - b.firstMemorySlice })
	s.emitEvent(gpu.Event{GPU: c.UUID, Changed: true})
	return made, nil
}

// addComputeInstance creates the compute instance of i, unless it already has one.
func (s *Sim) addComputeInstance(c *simGPU, i *simInstance) {
	if i.uuid == "" {
		s.migDevicesCreated++
		i.uuid = fmt.Sprintf("MIG-%08x-0000-4000-8000-%s", s.migDevicesCreated, c.UUID[len(c.UUID)-12:])
	}
}

// Remove implements gpu.Driver.
func (s *Sim) Remove(ctx context.Context, p gpu.SlicePlacement, uuid string, fence uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	c, err := s.findModifiableGPU(p, fence)
	if err == nil {
		err = s.removeInstance(ctx, c, p, uuid)
	}
	if err != nil {
		return fmt.Errorf("remove the instance at %d of %s: %w", p.Start, p.GPU, err)
	}
	return nil
}

func (s *Sim) removeInstance(ctx context.Context, c *simGPU, p gpu.SlicePlacement, uuid string) error {
	i := c.instanceAt(p)
	if i == nil {
		return nil
	}
	if i.uuid != uuid {
		return gpu.ErrStale
	}
	if i.uuid != "" {
		if c.isInUse(uuid) {
			return gpu.ErrInUse
		}
		i.uuid = ""
	}
	if err := s.runFaultHook(ctx, DestroyGI); err != nil {
		return err
	}
	c.instances = slices.DeleteFunc(c.instances, func(j *simInstance) bool { return j == i })
	s.emitEvent(gpu.Event{GPU: c.UUID, Changed: true})
	return s.runFaultHook(ctx, Respond)
}

// Sample implements gpu.Driver. MIG instances on GPUs older than Hopper do not report Busy.
func (s *Sim) Sample(ctx context.Context, uuids []string) ([]gpu.Sample, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	out := make([]gpu.Sample, len(uuids))
	for i, uuid := range uuids {
		out[i] = gpu.Sample{UUID: uuid, MemoryBytes: -1, Busy: -1}
		for _, c := range s.gpus {
			if c.hasDevice(uuid) {
				out[i] = c.sample(uuid)
			}
		}
	}
	return out, nil
}

// hasDevice reports whether the GPU is healthy and uuid identifies it or one of its MIG devices.
func (c *simGPU) hasDevice(uuid string) bool {
	if c.faultReason != "" || uuid == "" {
		return false
	}
	return uuid == c.UUID || slices.ContainsFunc(c.instances, func(i *simInstance) bool { return i.uuid == uuid })
}

func (c *simGPU) isInUse(uuid string) bool {
	return slices.ContainsFunc(c.processes, func(p *process) bool { return p.deviceUUID == uuid })
}

func (c *simGPU) sample(uuid string) gpu.Sample {
	out := gpu.Sample{UUID: uuid}
	for _, p := range c.processes {
		if p.deviceUUID == uuid {
			out.MemoryBytes += p.memoryBytes
			out.Busy = 1
		}
	}
	if c.isAmpere && uuid != c.UUID {
		out.Busy = -1
	}
	return out
}

// Watch implements gpu.Driver.
func (s *Sim) Watch(ctx context.Context, report func(gpu.Event)) error {
	s.mu.Lock()
	seen := len(s.events)
	s.mu.Unlock()
	for {
		s.mu.Lock()
		events, grown := s.events[seen:], s.eventAdded
		s.mu.Unlock()
		for _, e := range events {
			report(e)
		}
		seen += len(events)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-grown:
		}
	}
}

func (s *Sim) emitEvent(e gpu.Event) {
	s.events = append(s.events, e)
	close(s.eventAdded)
	s.eventAdded = make(chan struct{})
}
