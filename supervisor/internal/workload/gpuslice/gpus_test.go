package gpuslice

import (
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/gpu/gputest"
)

const smallMIGProfile, halfGPUMIGProfile = "1g.18gb", "3g.71gb"

// instances returns the MIG instances of the node's only GPU.
func (s *fixture) instances() []gpu.Instance {
	s.Helper()
	inv, err := s.gpuSimulator.Inventory(s.Context())
	if err != nil {
		s.Fatal(err)
	}
	return inv.GPUs[0].Instances
}

// expectOnlyInstance checks that the GPU has the instance of claim and no other, and returns it.
func (s *fixture) expectOnlyInstance(claim string) gpu.Instance {
	s.Helper()
	b := s.expectBinding(claim, "ready", "")
	instances := s.instances()
	if len(instances) != 1 || instances[0].Start != b.Placement.Start || instances[0].ID != b.Placement.ID || instances[0].UUID == "" {
		s.Fatalf("the GPU has %+v; want one at %+v", instances, b.Placement)
	}
	return instances[0]
}

func (s *fixture) deleteClaim(claim string) {
	s.Helper()
	s.propose(&command.Apply{Delete: []manifest.Ref{claimID{"acme", claim}.ref()}})
}

func (s *fixture) gpuUUID() string {
	inv, err := s.gpuSimulator.Inventory(s.Context())
	if err != nil {
		s.Fatal(err)
	}
	return inv.GPUs[0].UUID
}

// reconcileCases are scenarios that start with the claim "a" ready on a small MIG instance.
var reconcileCases = []struct {
	name string
	run  func(*fixture)
}{
	{"missing instance is created", func(s *fixture) {
		i := s.expectOnlyInstance("a")
		if got := s.mustAcquire("a", "tiny"); got.UUID != i.UUID || len(got.Devices) != len(i.Devices) {
			s.Errorf("lent %+v; want %+v", got, i)
		}
	}},
	{"partial instance is completed", func(s *fixture) {
		s.deleteClaim("a")
		s.waitIdle()
		s.gpuSimulator.FailNext(gputest.CreateCI, gpu.ErrTimeout)
		s.apply(claim("acme", "a", manifest.SliceClaim{Profile: smallMIGProfile}))
		s.expectBinding("a", "bound", "")
		time.Sleep(2 * time.Second)
		s.expectOnlyInstance("a")
	}},
	{"partial instance that cannot be completed is recreated", func(s *fixture) {
		s.deleteClaim("a")
		s.waitIdle()
		for range 2 {
			s.gpuSimulator.FailNext(gputest.CreateCI, gpu.ErrNoCapacity)
		}
		s.apply(claim("acme", "a", manifest.SliceClaim{Profile: smallMIGProfile}))
		time.Sleep(1500 * time.Millisecond)
		s.expectBinding("a", "lost", "the placement is taken")
		// The half-created MIG instance must be destroyed before a new one is created; make that fail once.
		s.gpuSimulator.FailNext(gputest.DestroyGI, gpu.ErrInUse)
		time.Sleep(20 * time.Second)
		s.expectOnlyInstance("a")
	}},
	{"partial instance without a claim is destroyed", func(s *fixture) {
		s.gpuSimulator.FailNext(gputest.DestroyGI, gpu.ErrTimeout)
		s.deleteClaim("a")
		s.waitIdle()
		if is := s.instances(); len(is) != 1 || is[0].UUID != "" {
			s.Fatalf("the GPU has %+v; want half an instance", is)
		}
		time.Sleep(2 * time.Second)
		s.expectNoInstances()
	}},
	{"instance is adopted after a restart", func(s *fixture) {
		before := s.expectOnlyInstance("a")
		s.stop()
		s.start()
		if after := s.expectOnlyInstance("a"); after.UUID != before.UUID {
			s.Errorf("%s became %s", before.UUID, after.UUID)
		}
	}},
	{"foreign instance in the claim's placement is reported and kept", func(s *fixture) {
		got := s.mustAcquire("a", "tiny")
		s.gpuSimulator.RemoveUnused(s.gpuUUID())
		foreign, err := s.gpuSimulator.CreateForeign(got.Placement)
		if err != nil {
			s.Fatal(err)
		}
		s.expectRevoked(got)
		s.expectBinding("a", "lost", "another program")
		got.Release(false)
		s.expectBinding("a", "lost", "of another program occupies its placement")
		s.deleteClaim("a")
		s.waitIdle()
		if is := s.instances(); len(is) != 1 || is[0].UUID != foreign.UUID {
			s.Errorf("the GPU has %+v; want %+v", is, foreign)
		}
	}},
	{"destroyed instance is recreated after its server exits", func(s *fixture) {
		got := s.mustAcquire("a", "tiny")
		s.gpuSimulator.RemoveUnused(s.gpuUUID())
		s.expectRevoked(got)
		s.expectNoInstances()
		got.Release(false)
		s.expectOnlyInstance("a")
	}},
	{"foreign instance occupies capacity", func(s *fixture) {
		s.deleteClaim("a")
		s.waitIdle()
		inv, _ := s.gpuSimulator.Inventory(s.Context())
		p := inv.GPUs[0].Profiles[4]
		if _, err := s.gpuSimulator.CreateForeign(gpu.SlicePlacement{GPU: s.gpuUUID(), ID: p.ID, Size: p.Size}); err != nil {
			s.Fatal(err)
		}
		s.waitIdle()
		s.apply(claim("acme", "a", manifest.SliceClaim{Profile: smallMIGProfile}))
		s.expectBinding("a", "pending", "no GPU has room")
		s.gpuSimulator.RemoveUnused(s.gpuUUID())
		s.expectOnlyInstance("a")
	}},
	{"profile change destroys the old instance first", func(s *fixture) {
		got := s.mustAcquire("a", "tiny")
		s.apply(claim("acme", "a", manifest.SliceClaim{Profile: "7g.141gb"}))
		s.expectRevoked(got)
		s.expectBinding("a", "pending", "no GPU has room")
		if is := s.instances(); len(is) != 1 || is[0].UUID != got.UUID {
			s.Errorf("the GPU has %+v; want %s until its server has ended", is, got.UUID)
		}
		got.Release(false)
		s.expectOnlyInstance("a")
	}},
	{"rebound claim waits for its previous server", func(s *fixture) {
		s.apply(claim("acme", "a", manifest.SliceClaim{Profile: "7g.141gb"}))
		s.expectOnlyInstance("a")
		got := s.mustAcquire("a", "tiny")
		for _, suspended := range []bool{true, false} {
			s.propose(&command.SetSuspended{Tenant: "acme", Suspended: suspended})
			s.waitIdle()
		}
		s.expectBinding("a", "pending", "no GPU has room")
		got.Release(false)
		s.expectOnlyInstance("a")
	}},
	{"load of a used slice is reported", func(s *fixture) {
		defer s.gpuSimulator.Use(s.expectOnlyInstance("a").UUID, 1<<30)()
		time.Sleep(pollInterval)
		s.waitIdle()
		if l := s.Loads(); len(l) != 1 || l[0].Claim != "a" || l[0].MemoryBytes != 1<<30 {
			s.Errorf("loads %+v", l)
		}
	}},
	{"instance of a retired reservation is not created", func(s *fixture) {
		b := s.expectBinding("a", "ready", "")
		s.stop()
		s.deleteClaim("a")
		s.gpuSimulator.RemoveUnused(s.gpuUUID())
		h := &reservation{claimID: claimID{"acme", "a"}, Placement: *b.Placement, Retired: true}
		s.applyMIGChange(s.Context(), migChange{reservation: h, fencingIndex: s.cluster.st.View().Index()})
		s.expectNoInstances()
		s.start()
	}},
	{"instance that is in use keeps its placement occupied", func(s *fixture) {
		end := s.gpuSimulator.Use(s.expectOnlyInstance("a").UUID, 1)
		s.deleteClaim("a")
		s.apply(claim("acme", "b", manifest.SliceClaim{Profile: "7g.141gb"}))
		s.expectBinding("b", "pending", "no GPU has room")
		time.Sleep(10 * time.Minute)
		s.expectBinding("b", "pending", "no GPU has room")
		if o, _ := s.advertisedInventory(); len(o.GPUs[0].Instances) != 1 {
			s.Errorf("the offer does not show the stuck instance: %+v", o.GPUs[0])
		}
		end()
		time.Sleep(5 * time.Minute)
		s.expectOnlyInstance("b")
	}},
	{"failed GPU stays out of service until a clean restart", func(s *fixture) {
		got := s.mustAcquire("a", "tiny")
		time.Sleep(pollInterval / 2)
		s.gpuSimulator.ReportEvent(gpu.Event{GPU: s.gpuUUID(), XID: 79, Fatal: true, Detail: "GPU has fallen off the bus"})
		s.expectRevoked(got)
		b := s.expectBinding("a", "lost", "out of service (XID 79")
		got.Release(false)
		s.gpuSimulator.Reboot() // The GPU works again.
		s.gpuSimulator.SetMIG(true)
		time.Sleep(time.Hour)
		s.expectBinding("a", "lost", "out of service")
		if len(s.charges) > 0 {
			s.Errorf("charged %+v; the GPU was not seen healthy after the first poll", s.charges)
		}
		s.stop()
		s.start()
		if again := s.expectBinding("a", "ready", ""); *again.Placement != *b.Placement {
			s.Errorf("was at %+v, is at %+v", b.Placement, again.Placement)
		}
	}},
	{"failed GPU stays out of service after a crash but not after a reboot", func(s *fixture) {
		s.gpuSimulator.ReportEvent(gpu.Event{GPU: s.gpuUUID(), XID: 79, Fatal: true})
		s.expectBinding("a", "lost", "out of service")
		s.crash(func() {})
		s.expectBinding("a", "lost", "out of service")
		s.crash(func() { s.gpuSimulator.Reboot(); s.gpuSimulator.SetMIG(true) })
		s.expectOnlyInstance("a")
	}},
	{"driver outage keeps servers running and is not charged", func(s *fixture) {
		got := s.mustAcquire("a", "tiny")
		for range 10 { // The backoff grows from 1 s to 5 min.
			s.gpuSimulator.FailNext(gputest.List, gpu.ErrTimeout)
		}
		time.Sleep(15 * time.Minute)
		if got.isRevoked() {
			s.Error("the server has lost its slice")
		}
		s.stop()
		s.start()
		if total := s.chargedMillis("a")["tiny"]; total == 0 || total > 300_000 {
			s.Errorf("charged %d ms of 15 min; the driver was silent for 12", total)
		}
	}},
	{"whole GPU is ready without an instance unless MIG mode is on", func(s *fixture) {
		s.apply(claim("acme", "b", manifest.SliceClaim{GPU: "whole"}))
		s.expectBinding("b", "pending", "")
		s.deleteClaim("a")
		s.expectNoInstances()
		if err := s.gpuSimulator.SetMIG(false); err != nil {
			s.Fatal(err)
		}
		time.Sleep(pollInterval)
		s.expectBinding("b", "ready", "")
		got := s.mustAcquire("b", "tiny")
		if got.UUID != s.gpuUUID() || len(got.Devices) != 4 {
			s.Errorf("lent %+v", got)
		}
		if err := s.gpuSimulator.SetMIG(true); err != nil {
			s.Fatal(err)
		}
		time.Sleep(pollInterval)
		s.expectRevoked(got)
		s.expectBinding("b", "lost", "is in MIG mode")
	}},
	{"relinquished slice can be acquired again immediately", func(s *fixture) {
		for range 20 {
			s.mustAcquire("a", "tiny").Release(true)
		}
		s.mustAcquire("a", "tiny")
		s.expectOnlyInstance("a")
	}},
	{"GPU failure without an event is found by polling", func(s *fixture) {
		got := s.mustAcquire("a", "tiny")
		s.gpuSimulator.FailGPU(s.gpuUUID(), "not responding")
		time.Sleep(pollInterval + maxConsecutivePollsWithGPUFault*time.Second)
		s.expectRevoked(got)
		s.expectBinding("a", "lost", "not responding")
	}},
	{"placements are restored after a reboot once MIG mode is on", func(s *fixture) {
		s.apply(claim("acme", "b", manifest.SliceClaim{Profile: halfGPUMIGProfile}))
		a, b := s.expectBinding("a", "ready", ""), s.expectBinding("b", "ready", "")
		s.stop()
		s.gpuSimulator.Reboot()
		s.start()
		s.expectBinding("a", "lost", "bulkhead gpu prepare")
		if err := s.gpuSimulator.SetMIG(true); err != nil {
			s.Fatal(err)
		}
		time.Sleep(pollInterval)
		if x, y := s.expectBinding("a", "ready", ""), s.expectBinding("b", "ready", ""); *x.Placement != *a.Placement || *y.Placement != *b.Placement {
			s.Errorf("were at %+v and %+v, are at %+v and %+v", a.Placement, b.Placement, x.Placement, y.Placement)
		}
	}},
	{"an empty inventory is an error", func(s *fixture) {
		got := s.mustAcquire("a", "tiny")
		s.recordInventory(gpu.Inventory{Driver: "x"}, nil)
		s.waitIdle()
		if got.isRevoked() {
			s.Error("the server lost its slice")
		}
	}},
}

func TestMIGInstancesAreCreatedAndRemovedToMatchRequestedGPUSlices(t *testing.T) {
	for _, test := range reconcileCases {
		t.Run(test.name, func(t *testing.T) {
			withFixture(t, func(s *fixture) {
				s.apply(claim("acme", "a", manifest.SliceClaim{Profile: smallMIGProfile}))
				s.waitIdle()
				test.run(s)
			}, "H200")
		})
	}
}

func (s *fixture) expectNoInstances() {
	s.Helper()
	s.waitIdle()
	if instances := s.instances(); len(instances) > 0 {
		s.Fatalf("the GPU has %+v; want nothing", instances)
	}
}
