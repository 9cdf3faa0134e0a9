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

// conform checks that a driver keeps the promises of [gpu.Driver]. open returns one whose
// node has a sound card in MIG mode, without instances, and the Sim that it changes; nil = it
// changes something else, and what only a Sim can do is left out.
func conform(t *testing.T, open func(*testing.T) (gpu.Driver, *gputest.Sim)) {
	for _, test := range []struct {
		name string
		sim  bool
		run  func(*bench)
	}{
		{"inventory", false, (*bench).inventory},
		{"every place", false, (*bench).everyPlace},
		{"ensure twice is once", false, (*bench).twice},
		{"what does not exist", false, (*bench).unsupported},
		{"no room", false, (*bench).noRoom},
		{"removal", false, (*bench).removal},
		{"an older binding", false, (*bench).stale},
		{"cancelled", false, (*bench).cancelled},
		{"half an instance", true, (*bench).half},
		{"an answer is lost", true, (*bench).lostAnswer},
		{"in use", true, (*bench).inUse},
		{"reboot", true, (*bench).reboot},
		{"without the right", true, (*bench).denied},
		{"a lost card", true, (*bench).lost},
		{"events", true, (*bench).events},
	} {
		t.Run(test.name, func(t *testing.T) {
			d, s := open(t)
			if test.sim && s == nil {
				t.Skip("needs a driver with a Sim behind it")
			}
			b := &bench{T: t, d: d, sim: s}
			for _, c := range b.look().GPUs {
				if c.MIG && c.Fault == "" && b.card.UUID == "" {
					b.card = c
				}
			}
			if b.card.UUID == "" || len(b.card.Instances) > 0 {
				t.Fatal("the node has no sound, empty card in MIG mode")
			}
			test.run(b)
		})
	}
}

// bench is a driver under test and the card that the test may cut.
type bench struct {
	*testing.T
	d    gpu.Driver
	sim  *gputest.Sim
	card gpu.Device
}

func (b *bench) look() gpu.Inventory {
	b.Helper()
	inv, err := b.d.Inventory(b.Context())
	if err != nil {
		b.Fatal(err)
	}
	return inv
}

// now returns the card as it is now.
func (b *bench) now() gpu.Device {
	b.Helper()
	for _, c := range b.look().GPUs {
		if c.UUID == b.card.UUID {
			return c
		}
	}
	b.Fatalf("%s is not in the inventory any more", b.card.UUID)
	return gpu.Device{}
}

// is checks that these are the only instances of the card.
func (b *bench) is(want ...gpu.Instance) {
	b.Helper()
	same := func(a, b gpu.Instance) bool {
		return a.ID == b.ID && a.Start == b.Start && a.Size == b.Size && a.UUID == b.UUID && slices.Equal(a.Devices, b.Devices)
	}
	slices.SortFunc(want, func(a, b gpu.Instance) int { return a.Start - b.Start })
	if got := b.now().Instances; !slices.EqualFunc(got, want, same) {
		b.Fatalf("the card has %+v; want %+v", got, want)
	}
}

func (b *bench) refused(err, kind error) {
	b.Helper()
	if !errors.Is(err, kind) {
		b.Fatalf("got %v; want %v", err, kind)
	}
}

func (b *bench) ensure(p gpu.SlicePlacement) gpu.Instance {
	b.Helper()
	i, err := b.d.Ensure(b.Context(), p, 1)
	if err != nil {
		b.Fatal(err)
	}
	if i.ID != p.ID || i.Start != p.Start || i.Size != p.Size || !strings.HasPrefix(i.UUID, "MIG-") || len(i.Devices) == 0 {
		b.Fatalf("asked for %+v, got %+v", p, i)
	}
	return i
}

func (b *bench) remove(i gpu.Instance) {
	b.Helper()
	if err := b.d.Remove(b.Context(), b.place(i), i.UUID, 1); err != nil {
		b.Fatal(err)
	}
}

func (b *bench) place(i gpu.Instance) gpu.SlicePlacement {
	return gpu.SlicePlacement{GPU: b.card.UUID, ID: i.ID, Start: i.Start, Size: i.Size}
}

// places returns all places of the card, those of one profile after the other.
func (b *bench) places() (all []gpu.SlicePlacement) {
	for _, p := range b.card.Profiles {
		for _, start := range p.Starts {
			all = append(all, gpu.SlicePlacement{GPU: b.card.UUID, Profile: p.Name, ID: p.ID, Start: start, Size: p.Size})
		}
	}
	return all
}

func (b *bench) inventory() {
	inv := b.look()
	if inv.Boot == "" || inv.Driver == "" || !slices.IsSortedFunc(inv.GPUs, func(a, b gpu.Device) int { return strings.Compare(a.UUID, b.UUID) }) {
		b.Errorf("want a boot id, a version and cards in order: %+v", inv)
	}
	for _, p := range b.card.Profiles {
		end := slices.Max(p.Starts) + p.Size
		if p.Name == "" || p.Compute < 1 || p.Compute > b.card.Compute || p.MemoryBytes < 1<<30 || p.Max < 1 || end > b.card.Memory {
			b.Errorf("profile %+v does not fit on a card of %d and %d slices", p, b.card.Compute, b.card.Memory)
		}
	}
	load, err := b.d.Sample(b.Context(), []string{"MIG-gone", b.card.UUID})
	if err != nil || len(load) != 2 || load[0] != (gpu.Sample{UUID: "MIG-gone", MemoryBytes: -1, Busy: -1}) || load[1].UUID != b.card.UUID {
		b.Errorf("load of a device that is gone, and of the card: %+v, %v", load, err)
	}
}

func (b *bench) everyPlace() {
	seen := map[string]bool{}
	for _, p := range b.places() {
		i := b.ensure(p)
		if seen[i.UUID] {
			b.Errorf("%s is used again", i.UUID)
		}
		seen[i.UUID] = true
		b.is(i)
		b.remove(i)
		b.is()
	}
}

func (b *bench) twice() {
	p := b.places()[0]
	i := b.ensure(p)
	if again := b.ensure(p); again.UUID != i.UUID {
		b.Errorf("%s became %s", i.UUID, again.UUID)
	}
	b.is(i)
}

func (b *bench) unsupported() {
	p := b.places()[0]
	for _, change := range []func(*gpu.SlicePlacement){
		func(p *gpu.SlicePlacement) { p.Start = b.card.Memory },
		func(p *gpu.SlicePlacement) { p.Start = -1 },
		func(p *gpu.SlicePlacement) { p.ID = 99 },
		func(p *gpu.SlicePlacement) { p.Size += 2 },
		func(p *gpu.SlicePlacement) { *p = gpu.SlicePlacement{GPU: p.GPU} },
	} {
		q := p
		change(&q)
		_, err := b.d.Ensure(b.Context(), q, 1)
		b.refused(err, gpu.ErrUnsupported)
	}
	p.GPU = "GPU-unknown"
	_, err := b.d.Ensure(b.Context(), p, 1)
	b.refused(err, gpu.ErrAbsent)
	b.is()
}

// noRoom creates one instance after the other, and tries all places beside each set.
func (b *bench) noRoom() {
	var have []gpu.Instance
	for _, p := range b.places() {
		room := !slices.ContainsFunc(have, func(i gpu.Instance) bool { return p.Start < i.Start+i.Size && i.Start < p.Start+p.Size })
		i, err := b.d.Ensure(b.Context(), p, 1)
		if room != (err == nil) {
			b.Fatalf("%+v beside %+v: %v", p, have, err)
		}
		if err != nil {
			b.refused(err, gpu.ErrNoCapacity)
			continue
		}
		have = append(have, i)
	}
	b.is(have...)
	for _, p := range b.card.Profiles {
		if p.Max == 1 && len(p.Starts) > 1 {
			b.remove(have[0])
			b.remove(have[1])
			at := gpu.SlicePlacement{GPU: b.card.UUID, ID: p.ID, Start: have[0].Start, Size: p.Size}
			b.ensure(at)
			at.Start = have[1].Start
			_, err := b.d.Ensure(b.Context(), at, 1)
			b.refused(err, gpu.ErrNoCapacity)
			return
		}
	}
}

func (b *bench) removal() {
	first, second := b.ensure(b.places()[0]), b.ensure(b.places()[1])
	b.refused(b.d.Remove(b.Context(), b.place(first), second.UUID, 1), gpu.ErrStale)
	b.refused(b.d.Remove(b.Context(), b.place(first), "", 1), gpu.ErrStale)
	b.is(first, second)
	b.remove(first)
	b.remove(first)
	b.is(second)
}

func (b *bench) stale() {
	p := b.places()[0]
	i, err := b.d.Ensure(b.Context(), p, 7)
	if err != nil {
		b.Fatal(err)
	}
	_, err = b.d.Ensure(b.Context(), p, 6)
	b.refused(err, gpu.ErrStale)
	b.refused(b.d.Remove(b.Context(), p, i.UUID, 6), gpu.ErrStale)
	b.is(i)
	if err := b.d.Remove(b.Context(), p, i.UUID, 7); err != nil {
		b.Error(err)
	}
}

func (b *bench) cancelled() {
	ctx, cancel := context.WithCancel(b.Context())
	cancel()
	_, err := b.d.Inventory(ctx)
	b.refused(err, context.Canceled)
	_, err = b.d.Ensure(ctx, b.places()[0], 1)
	b.refused(err, context.Canceled)
	b.refused(b.d.Watch(ctx, func(gpu.Event) {}), context.Canceled)
	b.is()
}
