package agent

import (
	"context"
	"time"

	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/gpu/gputest"
)

// This file holds the conformance tests that inject faults and so need a driver that is backed by the
// GPU simulator, gputest.Sim.

func (b *driverFixture) testGPUInstanceWithoutComputeInstance() {
	p := b.allPlacements()[0]
	b.sim.FailNext(gputest.CreateCI, gpu.ErrNoCapacity)
	_, err := b.driver.Ensure(b.Context(), p, 1)
	b.wantError(err, gpu.ErrNoCapacity)
	b.wantInstances(gpu.Instance{ID: p.ID, Start: p.Start, Size: p.Size})
	i := b.ensureInstance(p)
	b.wantInstances(i)

	b.sim.FailNext(gputest.DestroyGI, gpu.ErrInUse)
	b.wantError(b.driver.Remove(b.Context(), p, i.UUID, 1), gpu.ErrInUse)
	b.wantInstances(gpu.Instance{ID: p.ID, Start: p.Start, Size: p.Size})
	b.removeInstance(gpu.Instance{ID: p.ID, Start: p.Start, Size: p.Size})
	b.wantInstances()
}

func (b *driverFixture) testResponseLostAfterMIGChange() {
	p := b.allPlacements()[0]
	b.sim.FailNext(gputest.Respond, gpu.ErrTimeout)
	_, err := b.driver.Ensure(b.Context(), p, 1)
	b.wantError(err, gpu.ErrTimeout)
	i := b.ensureInstance(p)
	b.wantInstances(i)
	b.sim.FailNext(gputest.Respond, gpu.ErrTimeout)
	b.wantError(b.driver.Remove(b.Context(), p, i.UUID, 1), gpu.ErrTimeout)
	b.removeInstance(i)
	b.wantInstances()
}

func (b *driverFixture) testInstanceInUse() {
	i := b.ensureInstance(b.allPlacements()[0])
	end := b.sim.Use(i.UUID, 5<<30)
	b.wantError(b.driver.Remove(b.Context(), b.placementOf(i), i.UUID, 1), gpu.ErrInUse)
	b.wantInstances(i)
	if load, err := b.driver.Sample(b.Context(), []string{i.UUID}); err != nil || len(load) != 1 || load[0].MemoryBytes != 5<<30 {
		b.Errorf("load of an instance with 5 GiB in use: %+v, %v", load, err)
	}
	end()
	b.removeInstance(i)
	b.wantInstances()
}

func (b *driverFixture) testReboot() {
	p, boot := b.allPlacements()[0], b.readInventory().Boot
	before := b.ensureInstance(p)
	b.sim.Reboot()
	if b.readInventory().Boot == boot {
		b.Error("the boot id is the same after a reboot")
	}
	b.wantInstances()
	if !b.currentGPU().MIG {
		_, err := b.driver.Ensure(b.Context(), p, 1)
		b.wantError(err, gpu.ErrUnsupported)
		if err := b.sim.SetMIG(true); err != nil {
			b.Fatal(err)
		}
	}
	if after := b.ensureInstance(p); after.UUID == before.UUID {
		b.Errorf("%s came back", before.UUID)
	}
}

func (b *driverFixture) testPermissionDenied() {
	i := b.ensureInstance(b.allPlacements()[0])
	b.sim.DenyAccess()
	_, err := b.driver.Ensure(b.Context(), b.allPlacements()[1], 1)
	b.wantError(err, gpu.ErrDenied)
	b.wantError(b.driver.Remove(b.Context(), b.placementOf(i), i.UUID, 1), gpu.ErrDenied)
	if b.currentGPU().Fault == "" {
		b.Error("a card whose instances nobody may list looks free")
	}
}

func (b *driverFixture) testFailedGPU() {
	i := b.ensureInstance(b.allPlacements()[0])
	b.sim.FailGPU(b.gpu.UUID, "it has fallen off the bus")
	if b.currentGPU().Fault == "" {
		b.Error("the card looks sound")
	}
	_, err := b.driver.Ensure(b.Context(), b.allPlacements()[0], 1)
	b.wantError(err, gpu.ErrLost)
	b.wantError(b.driver.Remove(b.Context(), b.placementOf(i), i.UUID, 1), gpu.ErrLost)
}

func (b *driverFixture) testEvents() {
	ctx, cancel := context.WithCancel(b.Context())
	events, ended := make(chan gpu.Event), make(chan error)
	go func() {
		ended <- b.driver.Watch(ctx, func(e gpu.Event) {
			select {
			case events <- e:
			case <-ctx.Done():
			}
		})
	}()
	want := gpu.Event{GPU: b.gpu.UUID, XID: 79, Fatal: true, Detail: "GPU has fallen off the bus"}
	for again := time.NewTicker(10 * time.Millisecond); ; { // repeat, because the start of the watch is not observable
		select {
		case <-again.C:
			b.sim.ReportEvent(want)
			continue
		case e := <-events:
			again.Stop()
			if e != want {
				b.Errorf("got %+v; want %+v", e, want)
			}
		}
		break
	}
	if b.currentGPU().Fault == "" {
		b.Error("the card looks sound after a fatal event")
	}
	cancel()
	b.wantError(<-ended, context.Canceled)
}
