package agent

import (
	"context"
	"time"

	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/gpu/gputest"
)

// The part of conform that needs a Sim behind the driver.

func (b *bench) half() {
	p := b.places()[0]
	b.sim.FailNext(gputest.CreateCI, gpu.ErrNoCapacity)
	_, err := b.d.Ensure(b.Context(), p, 1)
	b.refused(err, gpu.ErrNoCapacity)
	b.is(gpu.Instance{ID: p.ID, Start: p.Start, Size: p.Size})
	i := b.ensure(p)
	b.is(i)

	b.sim.FailNext(gputest.DestroyGI, gpu.ErrInUse)
	b.refused(b.d.Remove(b.Context(), p, i.UUID, 1), gpu.ErrInUse)
	b.is(gpu.Instance{ID: p.ID, Start: p.Start, Size: p.Size})
	b.remove(gpu.Instance{ID: p.ID, Start: p.Start, Size: p.Size})
	b.is()
}

func (b *bench) lostAnswer() {
	p := b.places()[0]
	b.sim.FailNext(gputest.Respond, gpu.ErrTimeout)
	_, err := b.d.Ensure(b.Context(), p, 1)
	b.refused(err, gpu.ErrTimeout)
	i := b.ensure(p)
	b.is(i)
	b.sim.FailNext(gputest.Respond, gpu.ErrTimeout)
	b.refused(b.d.Remove(b.Context(), p, i.UUID, 1), gpu.ErrTimeout)
	b.remove(i)
	b.is()
}

func (b *bench) inUse() {
	i := b.ensure(b.places()[0])
	end := b.sim.Use(i.UUID, 5<<30)
	b.refused(b.d.Remove(b.Context(), b.place(i), i.UUID, 1), gpu.ErrInUse)
	b.is(i)
	if load, err := b.d.Sample(b.Context(), []string{i.UUID}); err != nil || len(load) != 1 || load[0].MemoryBytes != 5<<30 {
		b.Errorf("load of an instance with 5 GiB in use: %+v, %v", load, err)
	}
	end()
	b.remove(i)
	b.is()
}

func (b *bench) reboot() {
	p, boot := b.places()[0], b.look().Boot
	before := b.ensure(p)
	b.sim.Reboot()
	if b.look().Boot == boot {
		b.Error("the boot id is the same after a reboot")
	}
	b.is()
	if !b.now().MIG {
		_, err := b.d.Ensure(b.Context(), p, 1)
		b.refused(err, gpu.ErrUnsupported)
		if err := b.sim.SetMIG(true); err != nil {
			b.Fatal(err)
		}
	}
	if after := b.ensure(p); after.UUID == before.UUID {
		b.Errorf("%s came back", before.UUID)
	}
}

func (b *bench) denied() {
	i := b.ensure(b.places()[0])
	b.sim.DenyAccess()
	_, err := b.d.Ensure(b.Context(), b.places()[1], 1)
	b.refused(err, gpu.ErrDenied)
	b.refused(b.d.Remove(b.Context(), b.place(i), i.UUID, 1), gpu.ErrDenied)
	if b.now().Fault == "" {
		b.Error("a card whose instances nobody may list looks free")
	}
}

func (b *bench) lost() {
	i := b.ensure(b.places()[0])
	b.sim.FailGPU(b.card.UUID, "it has fallen off the bus")
	if b.now().Fault == "" {
		b.Error("the card looks sound")
	}
	_, err := b.d.Ensure(b.Context(), b.places()[0], 1)
	b.refused(err, gpu.ErrLost)
	b.refused(b.d.Remove(b.Context(), b.place(i), i.UUID, 1), gpu.ErrLost)
}

func (b *bench) events() {
	ctx, cancel := context.WithCancel(b.Context())
	events, ended := make(chan gpu.Event), make(chan error)
	go func() {
		ended <- b.d.Watch(ctx, func(e gpu.Event) {
			select {
			case events <- e:
			case <-ctx.Done():
			}
		})
	}()
	want := gpu.Event{GPU: b.card.UUID, XID: 79, Fatal: true, Detail: "GPU has fallen off the bus"}
	for again := time.NewTicker(10 * time.Millisecond); ; { // nobody knows when the watch has begun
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
	if b.now().Fault == "" {
		b.Error("the card looks sound after a fatal event")
	}
	cancel()
	b.refused(<-ended, context.Canceled)
}
