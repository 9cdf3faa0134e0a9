package gpuslice

import (
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/gpu/gputest"
)

const small, half = "1g.18gb", "3g.71gb"

// instances returns what the only card has.
func (s *site) instances() []gpu.Instance {
	s.Helper()
	inv, err := s.sim.Inventory(s.Context())
	if err != nil {
		s.Fatal(err)
	}
	return inv.GPUs[0].Instances
}

// one checks that the card has the instance of a claim and no other.
func (s *site) one(claim string) gpu.Instance {
	s.Helper()
	b := s.expect(claim, "ready", "")
	is := s.instances()
	if len(is) != 1 || is[0].Start != b.Placement.Start || is[0].ID != b.Placement.ID || is[0].UUID == "" {
		s.Fatalf("the card has %+v; want one at %+v", is, b.Placement)
	}
	return is[0]
}

func (s *site) release(claim string) {
	s.Helper()
	s.propose(&command.Apply{Delete: []manifest.Ref{claimID{"acme", claim}.ref()}})
}

func (s *site) card() string {
	inv, err := s.sim.Inventory(s.Context())
	if err != nil {
		s.Fatal(err)
	}
	return inv.GPUs[0].UUID
}

// TestReconcile leads a card through what can be observed there, against what is wanted.
func TestReconcile(t *testing.T) {
	for _, test := range []struct {
		name string
		run  func(*site)
	}{
		{"nothing there, bound: it is created", func(s *site) {
			i := s.one("a")
			if got := s.mustAcquire("a", "tiny"); got.UUID != i.UUID || len(got.Devices) != len(i.Devices) {
				s.Errorf("lent %+v; want %+v", got, i)
			}
		}},
		{"half an instance, bound: it is completed", func(s *site) {
			s.release("a")
			s.settle()
			s.sim.FailNext(gputest.CreateCI, gpu.ErrTimeout)
			s.apply(claim("acme", "a", manifest.SliceClaim{Profile: small}))
			s.expect("a", "bound", "")
			time.Sleep(2 * time.Second)
			s.one("a")
		}},
		{"half an instance, and completing fails: it begins again", func(s *site) {
			s.release("a")
			s.settle()
			for range 2 {
				s.sim.FailNext(gputest.CreateCI, gpu.ErrNoCapacity)
			}
			s.apply(claim("acme", "a", manifest.SliceClaim{Profile: small}))
			time.Sleep(1500 * time.Millisecond)
			s.expect("a", "lost", "exhausted")
			s.sim.FailNext(gputest.DestroyGI, gpu.ErrInUse) // proves that it is destroyed
			time.Sleep(20 * time.Second)
			s.one("a")
		}},
		{"half an instance, not bound: it is destroyed", func(s *site) {
			s.sim.FailNext(gputest.DestroyGI, gpu.ErrTimeout)
			s.release("a")
			s.settle()
			if is := s.instances(); len(is) != 1 || is[0].UUID != "" {
				s.Fatalf("the card has %+v; want half an instance", is)
			}
			time.Sleep(2 * time.Second)
			s.none()
		}},
		{"as wanted, ours: it is adopted by the next supervisor", func(s *site) {
			before := s.one("a")
			s.halt()
			s.start()
			if after := s.one("a"); after.UUID != before.UUID {
				s.Errorf("%s became %s", before.UUID, after.UUID)
			}
		}},
		{"as wanted, not ours: it is reported", func(s *site) {
			got := s.mustAcquire("a", "tiny")
			s.sim.RemoveUnused(s.card())
			foreign, err := s.sim.CreateForeign(got.Placement)
			if err != nil {
				s.Fatal(err)
			}
			s.loses(got)
			s.expect("a", "lost", "another program")
			got.Release(false)
			s.expect("a", "lost", "of another program occupies its placement")
			s.release("a")
			s.settle()
			if is := s.instances(); len(is) != 1 || is[0].UUID != foreign.UUID {
				s.Errorf("the card has %+v; want %+v", is, foreign)
			}
		}},
		{"destroyed by others: it is made again when its server has ended", func(s *site) {
			got := s.mustAcquire("a", "tiny")
			s.sim.RemoveUnused(s.card())
			s.loses(got)
			s.none()
			got.Release(false)
			s.one("a")
		}},
		{"foreign: it counts as taken, and is not touched", func(s *site) {
			s.release("a")
			s.settle()
			inv, _ := s.sim.Inventory(s.Context())
			p := inv.GPUs[0].Profiles[4]
			if _, err := s.sim.CreateForeign(gpu.SlicePlacement{GPU: s.card(), ID: p.ID, Size: p.Size}); err != nil {
				s.Fatal(err)
			}
			s.settle()
			s.apply(claim("acme", "a", manifest.SliceClaim{Profile: small}))
			s.expect("a", "pending", "no card has room")
			s.sim.RemoveUnused(s.card())
			s.one("a")
		}},
		{"ours, another profile is wanted: the old one goes first", func(s *site) {
			got := s.mustAcquire("a", "tiny")
			s.apply(claim("acme", "a", manifest.SliceClaim{Profile: "7g.141gb"}))
			s.loses(got)
			s.expect("a", "pending", "no card has room")
			if is := s.instances(); len(is) != 1 || is[0].UUID != got.UUID {
				s.Errorf("the card has %+v; want %s until its server has ended", is, got.UUID)
			}
			got.Release(false)
			s.one("a")
		}},
		{"wanted again while its server ends: it waits for itself", func(s *site) {
			s.apply(claim("acme", "a", manifest.SliceClaim{Profile: "7g.141gb"}))
			s.one("a")
			got := s.mustAcquire("a", "tiny")
			for _, suspended := range []bool{true, false} {
				s.propose(&command.SetSuspended{Tenant: "acme", Suspended: suspended})
				s.settle()
			}
			s.expect("a", "pending", "no card has room")
			got.Release(false)
			s.one("a")
		}},
		{"a server uses its slice: its load is known", func(s *site) {
			defer s.sim.Use(s.one("a").UUID, 1<<30)()
			time.Sleep(pollInterval)
			s.settle()
			if l := s.Loads(); len(l) != 1 || l[0].Claim != "a" || l[0].MemoryBytes != 1<<30 {
				s.Errorf("loads %+v", l)
			}
		}},
		{"not wanted any more when its turn comes: it is not created", func(s *site) {
			b := s.expect("a", "ready", "")
			s.halt()
			s.release("a")
			s.sim.RemoveUnused(s.card())
			h := &reservation{claimID: claimID{"acme", "a"}, Placement: *b.Placement, Retired: true}
			s.execute(s.Context(), step{reservation: h, fence: s.cluster.st.View().Index()})
			s.none()
			s.start()
		}},
		{"in use: the place stays taken", func(s *site) {
			end := s.sim.Use(s.one("a").UUID, 1)
			s.release("a")
			s.apply(claim("acme", "b", manifest.SliceClaim{Profile: "7g.141gb"}))
			s.expect("b", "pending", "no card has room")
			time.Sleep(10 * time.Minute)
			s.expect("b", "pending", "no card has room")
			if o, _ := s.storedOffer(); len(o.GPUs[0].Instances) != 1 {
				s.Errorf("nobody sees the instance that is stuck: %+v", o.GPUs[0])
			}
			end()
			time.Sleep(5 * time.Minute)
			s.one("b")
		}},
		{"the card fails: lost, until the node is stopped and started", func(s *site) {
			got := s.mustAcquire("a", "tiny")
			time.Sleep(pollInterval / 2)
			s.sim.ReportEvent(gpu.Event{GPU: s.card(), XID: 79, Fatal: true, Detail: "GPU has fallen off the bus"})
			s.loses(got)
			b := s.expect("a", "lost", "out of service (XID 79")
			got.Release(false)
			s.sim.Reboot() // the card works again
			s.sim.SetMIG(true)
			time.Sleep(time.Hour)
			s.expect("a", "lost", "out of service")
			if len(s.books) > 0 {
				s.Errorf("charged %+v; nobody saw the card work after the first look", s.books)
			}
			s.halt()
			s.start()
			if again := s.expect("a", "ready", ""); *again.Placement != *b.Placement {
				s.Errorf("was at %+v, is at %+v", b.Placement, again.Placement)
			}
		}},
		{"the card fails: a crash does not bring it back, a new boot does", func(s *site) {
			s.sim.ReportEvent(gpu.Event{GPU: s.card(), XID: 79, Fatal: true})
			s.expect("a", "lost", "out of service")
			s.crash(func() {})
			s.expect("a", "lost", "out of service")
			s.crash(func() { s.sim.Reboot(); s.sim.SetMIG(true) })
			s.one("a")
		}},
		{"the driver does not answer: servers go on, and nobody pays", func(s *site) {
			got := s.mustAcquire("a", "tiny")
			for range 10 { // pauses grow from 1 s to 5 min
				s.sim.FailNext(gputest.List, gpu.ErrTimeout)
			}
			time.Sleep(15 * time.Minute)
			if got.isRevoked() {
				s.Error("the server has lost its slice")
			}
			s.halt()
			s.start()
			if total := s.paid("a")["tiny"]; total == 0 || total > 300_000 {
				s.Errorf("charged %d ms of 15 min; the driver was silent for 12", total)
			}
		}},
		{"a whole card: ready without an instance, unless MIG mode is on", func(s *site) {
			s.apply(claim("acme", "b", manifest.SliceClaim{GPU: "whole"}))
			s.expect("b", "pending", "")
			s.release("a")
			s.none()
			if err := s.sim.SetMIG(false); err != nil {
				s.Fatal(err)
			}
			time.Sleep(pollInterval)
			s.expect("b", "ready", "")
			got := s.mustAcquire("b", "tiny")
			if got.UUID != s.card() || len(got.Devices) != 4 {
				s.Errorf("lent %+v", got)
			}
			if err := s.sim.SetMIG(true); err != nil {
				s.Fatal(err)
			}
			time.Sleep(pollInterval)
			s.loses(got)
			s.expect("b", "lost", "is in MIG mode")
		}},
		{"given back, and wanted again at once", func(s *site) {
			for range 20 {
				s.mustAcquire("a", "tiny").Release(true)
			}
			s.mustAcquire("a", "tiny")
			s.one("a")
		}},
		{"the card fails without an event: looking finds it", func(s *site) {
			got := s.mustAcquire("a", "tiny")
			s.sim.FailGPU(s.card(), "no answer")
			time.Sleep(pollInterval + maxFaults*time.Second)
			s.loses(got)
			s.expect("a", "lost", "no answer")
		}},
		{"reboot: the same place, once MIG mode is on", func(s *site) {
			s.apply(claim("acme", "b", manifest.SliceClaim{Profile: half}))
			a, b := s.expect("a", "ready", ""), s.expect("b", "ready", "")
			s.halt()
			s.sim.Reboot()
			s.start()
			s.expect("a", "lost", "bulkhead gpu prepare")
			if err := s.sim.SetMIG(true); err != nil {
				s.Fatal(err)
			}
			time.Sleep(pollInterval)
			if x, y := s.expect("a", "ready", ""), s.expect("b", "ready", ""); *x.Placement != *a.Placement || *y.Placement != *b.Placement {
				s.Errorf("were at %+v and %+v, are at %+v and %+v", a.Placement, b.Placement, x.Placement, y.Placement)
			}
		}},
		{"an empty inventory is an error", func(s *site) {
			got := s.mustAcquire("a", "tiny")
			s.Manager.recordInventory(gpu.Inventory{Driver: "x"}, nil)
			s.settle()
			if got.isRevoked() {
				s.Error("the server lost its slice")
			}
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			inBubble(t, func(s *site) {
				s.apply(claim("acme", "a", manifest.SliceClaim{Profile: small}))
				s.settle()
				test.run(s)
			}, "H200")
		})
	}
}

func (s *site) none() {
	s.Helper()
	s.settle()
	if is := s.instances(); len(is) > 0 {
		s.Fatalf("the card has %+v; want nothing", is)
	}
}
