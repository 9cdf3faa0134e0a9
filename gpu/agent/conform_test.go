package agent

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/gpu/gputest"
)

// runConformance checks that a driver meets the contract of [gpu.Driver]. open returns a driver with
// one healthy, empty GPU in MIG mode, and the Sim behind it. If that Sim is nil, the fault injection
// tests are skipped.
func runConformance(t *testing.T, open func(*testing.T) (gpu.Driver, *gputest.Sim)) {
	for _, test := range []struct {
		name string
		sim  bool
		run  func(*driverFixture)
	}{
		{"inventory", false, (*driverFixture).testInventory},
		{"every place", false, (*driverFixture).testEveryPlacement},
		{"ensure twice is once", false, (*driverFixture).testEnsureIsIdempotent},
		{"what does not exist", false, (*driverFixture).testUnsupportedPlacement},
		{"no room", false, (*driverFixture).testFullGPU},
		{"removal", false, (*driverFixture).testRemoval},
		{"an older binding", false, (*driverFixture).testStaleFencingToken},
		{"cancelled", false, (*driverFixture).testCanceledContext},
		{"half an instance", true, (*driverFixture).testGPUInstanceWithoutComputeInstance},
		{"a response is lost", true, (*driverFixture).testResponseLostAfterMIGChange},
		{"in use", true, (*driverFixture).testInstanceInUse},
		{"reboot", true, (*driverFixture).testReboot},
		{"without the right", true, (*driverFixture).testPermissionDenied},
		{"a lost card", true, (*driverFixture).testFailedGPU},
		{"events", true, (*driverFixture).testEvents},
	} {
		t.Run(test.name, func(t *testing.T) {
			d, s := open(t)
			if test.sim && s == nil {
				t.Skip("needs a driver with a Sim behind it")
			}
			b := &driverFixture{T: t, driver: d, sim: s}
			for _, c := range b.readInventory().GPUs {
				if c.MIG && c.Fault == "" && b.gpu.UUID == "" {
					b.gpu = c
				}
			}
			if b.gpu.UUID == "" || len(b.gpu.Instances) > 0 {
				t.Fatal("the node has no sound, empty card in MIG mode")
			}
			test.run(b)
		})
	}
}

// driverFixture holds the driver under test and the GPU that the test may partition.
type driverFixture struct {
	*testing.T
	driver gpu.Driver
	sim    *gputest.Sim
	gpu    gpu.Device
}

func (b *driverFixture) readInventory() gpu.Inventory {
	b.Helper()
	inv, err := b.driver.Inventory(b.Context())
	if err != nil {
		b.Fatal(err)
	}
	return inv
}

// currentGPU returns the current state of the GPU.
func (b *driverFixture) currentGPU() gpu.Device {
	b.Helper()
	for _, c := range b.readInventory().GPUs {
		if c.UUID == b.gpu.UUID {
			return c
		}
	}
	b.Fatalf("%s is not in the inventory any more", b.gpu.UUID)
	return gpu.Device{}
}

// wantInstances checks that the GPU has exactly these instances.
func (b *driverFixture) wantInstances(want ...gpu.Instance) {
	b.Helper()
	same := func(a, b gpu.Instance) bool {
		return a.ID == b.ID && a.Start == b.Start && a.Size == b.Size && a.UUID == b.UUID && slices.Equal(a.Devices, b.Devices)
	}
	slices.SortFunc(want, func(a, b gpu.Instance) int { return a.Start - b.Start })
	if got := b.currentGPU().Instances; !slices.EqualFunc(got, want, same) {
		b.Fatalf("the card has %+v; want %+v", got, want)
	}
}

func (b *driverFixture) wantError(err, kind error) {
	b.Helper()
	if !errors.Is(err, kind) {
		b.Fatalf("got %v; want %v", err, kind)
	}
}

func (b *driverFixture) ensureInstance(p gpu.SlicePlacement) gpu.Instance {
	b.Helper()
	i, err := b.driver.Ensure(b.Context(), p, 1)
	if err != nil {
		b.Fatal(err)
	}
	if i.ID != p.ID || i.Start != p.Start || i.Size != p.Size || !strings.HasPrefix(i.UUID, "MIG-") || len(i.Devices) == 0 {
		b.Fatalf("asked for %+v, got %+v", p, i)
	}
	return i
}

func (b *driverFixture) removeInstance(i gpu.Instance) {
	b.Helper()
	if err := b.driver.Remove(b.Context(), b.placementOf(i), i.UUID, 1); err != nil {
		b.Fatal(err)
	}
}

func (b *driverFixture) placementOf(i gpu.Instance) gpu.SlicePlacement {
	return gpu.SlicePlacement{GPU: b.gpu.UUID, ID: i.ID, Start: i.Start, Size: i.Size}
}

// allPlacements returns every position at which the GPU can have a MIG instance, grouped by MIG profile.
func (b *driverFixture) allPlacements() (all []gpu.SlicePlacement) {
	for _, p := range b.gpu.Profiles {
		for _, start := range p.Starts {
			all = append(all, gpu.SlicePlacement{GPU: b.gpu.UUID, Profile: p.Name, ID: p.ID, Start: start, Size: p.Size})
		}
	}
	return all
}

func (b *driverFixture) testInventory() {
	inv := b.readInventory()
	if inv.Boot == "" || inv.Driver == "" || !slices.IsSortedFunc(inv.GPUs, func(a, b gpu.Device) int { return strings.Compare(a.UUID, b.UUID) }) {
		b.Errorf("want a boot id, a version and cards in order: %+v", inv)
	}
	for _, p := range b.gpu.Profiles {
		end := slices.Max(p.Starts) + p.Size
		if p.Name == "" || p.Compute < 1 || p.Compute > b.gpu.Compute || p.MemoryBytes < 1<<30 || p.Max < 1 || end > b.gpu.Memory {
			b.Errorf("profile %+v does not fit on a card of %d and %d slices", p, b.gpu.Compute, b.gpu.Memory)
		}
	}
	load, err := b.driver.Sample(b.Context(), []string{"MIG-gone", b.gpu.UUID})
	if err != nil || len(load) != 2 || load[0] != (gpu.Sample{UUID: "MIG-gone", MemoryBytes: -1, Busy: -1}) || load[1].UUID != b.gpu.UUID {
		b.Errorf("load of a device that is gone, and of the card: %+v, %v", load, err)
	}
}

func (b *driverFixture) testEveryPlacement() {
	seen := map[string]bool{}
	for _, p := range b.allPlacements() {
		i := b.ensureInstance(p)
		if seen[i.UUID] {
			b.Errorf("%s is used again", i.UUID)
		}
		seen[i.UUID] = true
		b.wantInstances(i)
		b.removeInstance(i)
		b.wantInstances()
	}
}

func (b *driverFixture) testEnsureIsIdempotent() {
	p := b.allPlacements()[0]
	i := b.ensureInstance(p)
	if again := b.ensureInstance(p); again.UUID != i.UUID {
		b.Errorf("%s became %s", i.UUID, again.UUID)
	}
	b.wantInstances(i)
}

func (b *driverFixture) testUnsupportedPlacement() {
	p := b.allPlacements()[0]
	for _, change := range []func(*gpu.SlicePlacement){
		func(p *gpu.SlicePlacement) { p.Start = b.gpu.Memory },
		func(p *gpu.SlicePlacement) { p.Start = -1 },
		func(p *gpu.SlicePlacement) { p.ID = 99 },
		func(p *gpu.SlicePlacement) { p.Size += 2 },
		func(p *gpu.SlicePlacement) { *p = gpu.SlicePlacement{GPU: p.GPU} },
	} {
		q := p
		change(&q)
		_, err := b.driver.Ensure(b.Context(), q, 1)
		b.wantError(err, gpu.ErrUnsupported)
	}
	p.GPU = "GPU-unknown"
	_, err := b.driver.Ensure(b.Context(), p, 1)
	b.wantError(err, gpu.ErrAbsent)
	b.wantInstances()
}

// testFullGPU fills the GPU with MIG instances one by one. After each, it tries to create an instance at
// every position, to check that the driver accepts only those that fit.
func (b *driverFixture) testFullGPU() {
	var have []gpu.Instance
	for _, p := range b.allPlacements() {
		room := !slices.ContainsFunc(have, func(i gpu.Instance) bool { return p.Start < i.Start+i.Size && i.Start < p.Start+p.Size })
		i, err := b.driver.Ensure(b.Context(), p, 1)
		if room != (err == nil) {
			b.Fatalf("%+v beside %+v: %v", p, have, err)
		}
		if err != nil {
			b.wantError(err, gpu.ErrNoCapacity)
			continue
		}
		have = append(have, i)
	}
	b.wantInstances(have...)
	for _, p := range b.gpu.Profiles {
		if p.Max == 1 && len(p.Starts) > 1 {
			b.removeInstance(have[0])
			b.removeInstance(have[1])
			at := gpu.SlicePlacement{GPU: b.gpu.UUID, ID: p.ID, Start: have[0].Start, Size: p.Size}
			b.ensureInstance(at)
			at.Start = have[1].Start
			_, err := b.driver.Ensure(b.Context(), at, 1)
			b.wantError(err, gpu.ErrNoCapacity)
			return
		}
	}
}

func (b *driverFixture) testRemoval() {
	first, second := b.ensureInstance(b.allPlacements()[0]), b.ensureInstance(b.allPlacements()[1])
	b.wantError(b.driver.Remove(b.Context(), b.placementOf(first), second.UUID, 1), gpu.ErrStale)
	b.wantError(b.driver.Remove(b.Context(), b.placementOf(first), "", 1), gpu.ErrStale)
	b.wantInstances(first, second)
	b.removeInstance(first)
	b.removeInstance(first)
	b.wantInstances(second)
}

func (b *driverFixture) testStaleFencingToken() {
	p := b.allPlacements()[0]
	i, err := b.driver.Ensure(b.Context(), p, 7)
	if err != nil {
		b.Fatal(err)
	}
	_, err = b.driver.Ensure(b.Context(), p, 6)
	b.wantError(err, gpu.ErrStale)
	b.wantError(b.driver.Remove(b.Context(), p, i.UUID, 6), gpu.ErrStale)
	b.wantInstances(i)
	if err := b.driver.Remove(b.Context(), p, i.UUID, 7); err != nil {
		b.Error(err)
	}
}

func (b *driverFixture) testCanceledContext() {
	ctx, cancel := context.WithCancel(b.Context())
	cancel()
	_, err := b.driver.Inventory(ctx)
	b.wantError(err, context.Canceled)
	_, err = b.driver.Ensure(ctx, b.allPlacements()[0], 1)
	b.wantError(err, context.Canceled)
	b.wantError(b.driver.Watch(ctx, func(gpu.Event) {}), context.Canceled)
	b.wantInstances()
}
