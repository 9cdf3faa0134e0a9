package controller

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/placement"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/prometheus/client_golang/prometheus"
)

// Nodes send only changed tenant reports. The leader must still end up with all of them, despite size limits,
// lost responses and a new leader.
func TestLeaderLearnsEveryTenantsStatusAlthoughNodesSendOnlyChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		truth := map[bulkhead.TenantID]TenantReport{}
		for i := range maxTenantReportsPerLeaseRenewal + 100 {
			id := bulkhead.TenantID(fmt.Sprintf("t%04d", i))
			truth[id] = TenantReport{Tenant: id, InFlight: i, Position: &placement.Position{Epoch: 1, Seq: uint64(i)}}
		}
		d := reportTracker{collect: func() (list []TenantReport, _ []string) {
			for _, r := range truth {
				list = append(list, r)
			}
			return list, nil
		}}
		renew := func(r *reportStore, id string, lost bool) int {
			time.Sleep(reportCollectInterval)
			in := renewLeaseRequest{Boot: "b"}
			d.addChangedReports(&in)
			r.record("n1", id, in)
			if !lost {
				d.acknowledge(id, in)
			}
			return len(in.Reports)
		}
		check := func(r *reportStore) {
			t.Helper()
			for id, want := range truth {
				p := placement.Tenant{ID: id}
				r.addReportedTenantStatus(&p)
				if p.Positions["n1"] != *want.Position || p.Busy != (want.InFlight > 0) {
					t.Fatalf("%s: %+v, want %+v", id, p, want)
				}
			}
		}
		first := newReportStore()
		for range 4 {
			if n := renew(first, "first", false); n > maxTenantReportsPerLeaseRenewal {
				t.Fatalf("%d reports in one renewal", n)
			}
		}
		check(first)
		if n := renew(first, "first", false); n != 0 {
			t.Errorf("%d reports though nothing changed", n)
		}
		truth["t0001"] = TenantReport{Tenant: "t0001", Position: &placement.Position{Epoch: 2, Seq: 9}}
		delete(truth, "t0002")
		if n := renew(first, "first", true); n != 2 { // the response is lost
			t.Errorf("%d reports of two changes", n)
		}
		if n := renew(first, "first", false); n != 2 {
			t.Errorf("%d reports after a lost response, want the same two", n)
		}
		check(first)
		p := placement.Tenant{ID: "t0002"}
		first.addReportedTenantStatus(&p)
		if len(p.Positions) != 0 {
			t.Errorf("the leader still lists a deleted replica: %v", p.Positions)
		}
		second := newReportStore()
		for range 5 {
			renew(second, "second", false)
		}
		check(second)
	})
}

func TestListOfFailingUpstreamsFollowsTheNodesLatestReport(t *testing.T) {
	r := newReportStore()
	report := func(targets ...string) {
		r.record("n1", "x", renewLeaseRequest{Boot: "b", TermID: "x", Reports: []TenantReport{{Tenant: "acme", CoolingDown: targets}}})
	}
	report("main/small", "main/big")
	if got := r.upstreamsInCooldown("n1"); !slices.Equal(got, []string{"acme/main/big", "acme/main/small"}) || r.upstreamsInCooldown("n2") != nil {
		t.Errorf("in cooldown: %q", got)
	}
	report()
	if len(r.upstreamsInCooldown("n1")) != 0 {
		t.Error("a recovered target is still listed as in cooldown")
	}
	if (TenantReport{CoolingDown: []string{"a/b"}}).equal(TenantReport{}) {
		t.Error("a change is not reported")
	}
}

func TestTenantLoadIsASlowMovingAverage(t *testing.T) {
	r := newReportStore()
	report := func(inFlight int) {
		r.record("n1", "x", renewLeaseRequest{Boot: "b", TermID: "x", Reports: []TenantReport{{Tenant: "acme", InFlight: inFlight}}})
	}
	load := func() float64 {
		p := placement.Tenant{ID: "acme"}
		r.addReportedTenantStatus(&p)
		return p.Load
	}
	now := time.Hour
	r.updateLoads(now)
	report(10)
	r.updateLoads(now + time.Second)
	if load() != 10 {
		t.Errorf("load %v after the first report, want 10", load())
	}
	report(0)
	for i := range 60 {
		r.updateLoads(now + time.Duration(i+2)*time.Second)
	}
	if l := load(); l < 8 || l >= 10 {
		t.Errorf("load %v a minute after the last request", l)
	}
}

func TestFollowerReturnsClusterStatusWithAndWithoutLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 3, 12)
		f.run()
		time.Sleep(10 * time.Second)
		f.nodes["n3"].crash()
		time.Sleep(10 * time.Second)
		st := f.nodes["n2"].controller.Status(t.Context())
		if st.ID != "testing" || st.Node != "n2" || st.Leader != "n1" || st.Level != 1 || len(st.Nodes) != 3 {
			t.Fatalf("status %+v", st)
		}
		n1, n3 := st.Nodes[0], st.Nodes[2]
		if !n1.Alive || !n1.Leader || !n1.Voter || n1.LeaseLeftMS < 2000 || n1.LastContactMS > 600 || n1.FsyncP99MS != 3 || n1.Tenants != 6 {
			t.Errorf("leader %+v", n1)
		}
		if n3.Alive || n3.LeaseLeftMS != 0 || n3.LastContactMS < 9000 || n3.Tenants != 0 {
			t.Errorf("dead node %+v", n3)
		}
		f.elect("")
		st = f.nodes["n2"].controller.Status(t.Context())
		if st.Leader != "" || len(st.Nodes) != 3 || st.Nodes[0].Alive {
			t.Errorf("status without a leader %+v", st)
		}
	})
}

func TestClusterStatusListsStateThatDiffersFromLeaderUntilChecksumsMatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 3, 0)
		f.run()
		at := func(index uint64, keys uint32) []state.Checksums {
			return []state.Checksums{{Index: index, Sections: []state.SectionChecksum{{Name: "keys", Sum: keys}, {Name: "usage", Sum: 1}}}}
		}
		for _, c := range []struct {
			leaders, theirs []state.Checksums
			want            []string
		}{
			{at(4096, 7), nil, nil}, {at(4096, 7), at(4096, 7), nil},
			{at(4096, 7), at(8192, 8), nil}, // the leader has no checksum for this index yet
			{append(at(4096, 7), at(8192, 7)...), at(8192, 8), []string{"keys"}},
			{at(12288, 7), at(8192, 8), []string{"keys"}},
			{at(12288, 7), at(12288, 7), nil},
		} {
			f.withLock(func() { f.nodes["n1"].checksums, f.nodes["n3"].checksums = c.leaders, c.theirs })
			time.Sleep(5 * time.Second)
			for _, n := range f.nodes["n2"].controller.Status(t.Context()).Nodes {
				var want []string
				if n.ID == "n3" {
					want = c.want
				}
				if !slices.Equal(n.StateDiffers, want) {
					t.Errorf("%s differs in %v, want %v", n.ID, n.StateDiffers, want)
				}
			}
		}
	})
}

func TestOnlyLeaderExportsMembershipMetrics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 3, 0)
		f.mustApply(&command.Apply{Upsert: extraTenants("a")})
		f.run()
		time.Sleep(10 * time.Second)
		read := func(id string) (lines []string) {
			reg := prometheus.NewPedanticRegistry()
			if err := reg.Register(f.nodes[id].agent.Collector()); err != nil {
				t.Fatal(err)
			}
			families, err := reg.Gather()
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range families {
				lines = append(lines, fmt.Sprint(strings.TrimPrefix(m.GetName(), "bulkhead_cluster_"), "=", m.GetMetric()[0].GetGauge().GetValue()))
			}
			return lines
		}
		leader := read("n1")
		for _, want := range []string{"nodes=3", "nodes_alive=3", "unplaced_tenants=0", "is_leader=1", "has_leader=1"} {
			if !slices.Contains(leader, want) {
				t.Errorf("the leader does not show %s: %v", want, leader)
			}
		}
		if other := read("n2"); !slices.Contains(other, "is_leader=0") || len(other) != 2 {
			t.Errorf("another node shows %v", other)
		}
	})
}
