package gpu_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/gpu/gputest"
)

// The test node has two GPUs. One is in MIG mode, and the tenants "fraud" and "hr" have instances at its
// memory slices 1 and 5. The other is allocated as a whole.
func TestErrorExplainsWhyGPURequestDoesNotFitAndWhatWouldHelp(t *testing.T) {
	cut, whole := gputest.Devices("n1", "H200")[0], gputest.Devices("n2", "A30")[0]
	whole.MIG, whole.Profiles = false, nil
	slice := func(tenant, claim string, start int) gpu.Allocation {
		return gpu.Allocation{Tenant: tenant, Claim: claim, SlicePlacement: gpu.SlicePlacement{GPU: cut.UUID, Profile: "1g.18gb", Start: start, Size: 1, Resources: gpu.Resources{CPUMilli: 2000}}}
	}
	two := []gpu.Allocation{slice("fraud", "scoring", 1), slice("hr", "search", 5)}
	for name, test := range map[string]struct {
		want   gpu.Request
		taken  []gpu.Allocation
		change func(*gpu.Inventory)
		at     string // expected profile and start; empty if the request does not fit
		reason string
		never  bool
	}{
		"it fits":           {at: "1g.18gb@0", want: gpu.Request{Profile: "1g.18gb"}, taken: two},
		"memory":            {at: "1g.35gb@6", want: gpu.Request{VRAM: 32 << 30}, taken: two},
		"the other card":    {at: "@0", want: gpu.Request{Whole: true}, taken: two},
		"no GPU wanted":     {at: "@0", want: gpu.Request{Resources: gpu.Resources{CPUMilli: 8000}}},
		"its own slice":     {at: "3g.71gb@4", want: gpu.Request{Tenant: "hr", Claim: "search", Profile: "3g.71gb"}, taken: two},
		"alone beside self": {at: "1g.18gb@0", want: gpu.Request{Tenant: "fraud", Profile: "1g.18gb", Exclusive: true}, taken: two[:1]},
		"the host is small": {want: gpu.Request{Resources: gpu.Resources{CPUMilli: 9000}}, never: true,
			reason: "the node gives model servers 8 cores and 0 GiB of memory"},
		"the host is full": {want: gpu.Request{Resources: gpu.Resources{CPUMilli: 5000}}, taken: two,
			reason: "the node has 4 cores and 0 GiB of memory left for model servers: would fit after slices of other claims ended"},
		"one must move": {want: gpu.Request{Profile: "3g.71gb"}, taken: two,
			reason: "no GPU has room for 3g.71gb: would fit after search of tenant hr moved"},
		"all must end": {want: gpu.Request{Profile: "7g.141gb"}, taken: two,
			reason: "no GPU has room for 7g.141gb: would fit after scoring of tenant fraud and search of tenant hr ended"},
		"alone": {want: gpu.Request{Tenant: "fraud", Profile: "1g.18gb", Exclusive: true}, taken: two,
			reason: "no GPU has room for 1g.18gb without other tenants: would fit after search of tenant hr ended"},
		"in nobody's name": {want: gpu.Request{Profile: "7g.141gb"}, taken: two,
			change: func(inv *gpu.Inventory) { inv.GPUs[0].Instances = []gpu.Instance{{Start: 2, Size: 1}} },
			reason: "no GPU has room for 7g.141gb: would fit without the MIG instances that belong to no claim"},
		"unknown": {want: gpu.Request{Profile: "1g.5gb"}, never: true,
			reason: "no GPU of the node offers 1g.5gb: there are 1g.18gb, 1g.18gb+me, 1g.35gb, 2g.35gb, 3g.71gb, 4g.71gb, 7g.141gb, whole GPUs"},
		"too much memory": {want: gpu.Request{VRAM: 200 << 30}, never: true,
			change: func(inv *gpu.Inventory) { inv.GPUs = inv.GPUs[1:] },
			reason: "no GPU of the node offers a slice with 200 GiB: there are whole GPUs"},
		"failed": {want: gpu.Request{Profile: "1g.18gb"},
			change: func(inv *gpu.Inventory) { inv.GPUs[0].Fault, inv.GPUs[0].Profiles = "XID 79", nil },
			reason: "no GPU of the node offers 1g.18gb: there are " + cut.UUID + ", which takes no slices (XID 79), whole GPUs"},
		"none": {want: gpu.Request{Profile: "1g.18gb"}, never: true,
			change: func(inv *gpu.Inventory) { inv.GPUs = nil },
			reason: "the node has no GPU"},
	} {
		t.Run(name, func(t *testing.T) {
			inv := gpu.Inventory{Host: gpu.Resources{CPUMilli: 8000}, GPUs: []gpu.Device{cut, whole}}
			if test.change != nil {
				test.change(&inv)
			}
			p, err := gpu.Fit(inv, test.taken, test.want)
			if test.at != "" {
				if at := fmt.Sprintf("%s@%d", p.Profile, p.Start); err != nil || at != test.at || p.Resources != test.want.Resources {
					t.Errorf("got %+v, %v; want %s", p, err, test.at)
				}
				return
			}
			var m *gpu.FitError
			if !errors.As(err, &m) || m.Error() != test.reason || m.Permanent != test.never {
				t.Errorf("got  %v, never %v\nwant %s, never %v", err, m != nil && m.Permanent, test.reason, test.never)
			}
		})
	}
}
