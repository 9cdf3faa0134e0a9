package gpu_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/gpu/gputest"
)

// migPosition is one possible position of a MIG instance on a GPU with seven compute slices. The tests use
// these positions as an independent model of the hardware.
type migPosition struct {
	profile    string
	id         int
	start      int
	memoryMask uint8 // bit set of memory slices
}

// handWrittenMIGPositions lists MIG instance positions by hand, so that it shares no arithmetic with the code under
// test.
var handWrittenMIGPositions = [...]migPosition{
	{"1g.18gb", 0, 0, 0b0000_0001}, {"1g.18gb", 0, 1, 0b0000_0010}, {"1g.18gb", 0, 2, 0b0000_0100}, {"1g.18gb", 0, 3, 0b0000_1000},
	{"1g.18gb", 0, 4, 0b0001_0000}, {"1g.18gb", 0, 5, 0b0010_0000}, {"1g.18gb", 0, 6, 0b0100_0000},
	{"1g.35gb", 9, 0, 0b0000_0011}, {"1g.35gb", 9, 2, 0b0000_1100}, {"1g.35gb", 9, 4, 0b0011_0000}, {"1g.35gb", 9, 6, 0b1100_0000},
	{"2g.35gb", 1, 0, 0b0000_0011}, {"2g.35gb", 1, 2, 0b0000_1100}, {"2g.35gb", 1, 4, 0b0011_0000},
	{"3g.71gb", 2, 0, 0b0000_1111}, {"3g.71gb", 2, 4, 0b1111_0000},
	{"4g.71gb", 3, 0, 0b0000_1111},
	{"7g.141gb", 4, 0, 0b1111_1111},
}

// allMIGLayouts returns every possible way to partition a GPU.
func allMIGLayouts() (all []migLayout) {
	for set := range 1 << len(handWrittenMIGPositions) {
		var l migLayout
		for i, s := range handWrittenMIGPositions {
			if set>>i&1 == 0 {
				continue
			}
			if l.memoryMask&s.memoryMask != 0 {
				l.slots = nil
				break
			}
			l.memoryMask |= s.memoryMask
			l.slots = append(l.slots, s)
		}
		if set == 0 || l.slots != nil {
			all = append(all, l)
		}
	}
	return all
}

type migLayout struct {
	memoryMask uint8
	slots      []migPosition
}

// countFreeMIGPositions returns how many of the possible MIG instance positions do not overlap the occupied GPU
// memory slices in the bit set memory.
func countFreeMIGPositions(memory uint8) (n int) {
	for _, s := range handWrittenMIGPositions {
		if memory&s.memoryMask == 0 {
			n++
		}
	}
	return n
}

func TestNewMIGInstanceGoesWhereItBlocksFewestOtherPositions(t *testing.T) {
	all := allMIGLayouts()
	if len(all) != 723 {
		t.Fatalf("%d layouts; want 723", len(all))
	}
	for _, l := range all {
		sim := gputest.New("n1", "H200")
		inv, err := sim.Inventory(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		device := inv.GPUs[0]
		place := func(s migPosition) gpu.SlicePlacement {
			i := slices.IndexFunc(device.Profiles, func(p gpu.Profile) bool { return p.Name == s.profile })
			return gpu.SlicePlacement{GPU: device.UUID, Profile: s.profile, ID: s.id, Start: s.start, Size: device.Profiles[i].Size}
		}
		for _, s := range l.slots {
			if _, err := sim.CreateForeign(place(s)); err != nil {
				t.Fatalf("%v: %+v: %v", l, s, err)
			}
		}
		if inv, err = sim.Inventory(t.Context()); err != nil {
			t.Fatal(err)
		}
		// Remove the MIG profile with media engines (ID 7), which handWrittenMIGPositions lacks.
		inv.GPUs[0].Profiles = slices.DeleteFunc(slices.Clone(inv.GPUs[0].Profiles), func(p gpu.Profile) bool { return p.ID == 7 })

		leastBlocked := map[string]int{} // fewest blocked placements for each profile
		for _, s := range handWrittenMIGPositions {
			room := l.memoryMask&s.memoryMask == 0
			if lost := countFreeMIGPositions(l.memoryMask) - countFreeMIGPositions(l.memoryMask|s.memoryMask); room && (leastBlocked[s.profile] == 0 || lost < leastBlocked[s.profile]) {
				leastBlocked[s.profile] = lost
			}
			made, err := sim.Ensure(t.Context(), place(s), 1)
			if slices.Contains(l.slots, s) {
				continue // the instance already exists
			}
			if room != (err == nil) || !room && !errors.Is(err, gpu.ErrNoCapacity) {
				t.Errorf("beside %v: create %+v: %v", l.slots, s, err)
			}
			if err == nil {
				if err := sim.Remove(t.Context(), place(s), made.UUID, 1); err != nil {
					t.Fatal(err)
				}
			}
		}
		for _, s := range handWrittenMIGPositions {
			got, ok := gpu.TryFit(inv, nil, gpu.Request{Tenant: "t", Claim: "c", Profile: s.profile})
			if ok != (leastBlocked[s.profile] > 0) {
				t.Errorf("beside %v: %s: %v", l.slots, s.profile, ok)
			}
			if !ok {
				continue
			}
			i := slices.IndexFunc(handWrittenMIGPositions[:], func(s migPosition) bool { return s.id == got.ID && s.start == got.Start })
			if lost := countFreeMIGPositions(l.memoryMask) - countFreeMIGPositions(l.memoryMask|handWrittenMIGPositions[i].memoryMask); lost != leastBlocked[s.profile] {
				t.Errorf("beside %v: %s at %d makes %d places impossible; another one only %d", l.slots, s.profile, got.Start, lost, leastBlocked[s.profile])
			}
		}
	}
}
