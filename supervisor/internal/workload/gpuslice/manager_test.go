package gpuslice

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

func TestGPUSliceServesOneModelServerAndIsRevokedWhenItsClaimIsDeleted(t *testing.T) {
	withFixture(t, func(s *fixture) {
		s.apply(claim("acme", "a", manifest.SliceClaim{}))
		s.expectBinding("a", "ready", "")
		got := s.mustAcquire("a", "tiny")
		if got.Placement.CPUMilli != 2000 || got.Placement.MemoryBytes != 4<<30 {
			t.Errorf("lent %+v", got.Placement)
		}
		if _, err := s.acquire("a", "other"); !isUnavailable(err, "model tiny runs on it") {
			t.Errorf("lent twice: %v", err)
		}
		got.Release(true)
		s.expectBinding("a", "pending", reasonSliceReleasedByModel)
		got = s.mustAcquire("a", "other")
		s.expectBinding("a", "ready", "")
		s.propose(&command.SetSuspended{Tenant: "acme", Suspended: true})
		s.expectRevoked(got)
		if _, err := s.acquire("a", "other"); !isUnavailable(err, reasonSuspended) {
			t.Errorf("lent to a suspended tenant: %v", err)
		}
		got.Release(false)
		s.expectBinding("a", "pending", reasonSuspended)
		s.propose(&command.SetSuspended{Tenant: "acme", Suspended: false})
		got = s.mustAcquire("a", "other")
		s.propose(&command.Apply{Delete: []manifest.Ref{claimID{"acme", "a"}.ref()}})
		s.expectRevoked(got)
		if _, err := s.acquire("a", "other"); !isUnavailable(err, "no such SliceClaim") {
			t.Errorf("lent without a claim: %v", err)
		}
	})
}

func isUnavailable(err error, why string) bool {
	var e *bulkhead.Error
	return errors.As(err, &e) && e.Code == bulkhead.CodeSliceUnavailable && strings.Contains(e.Err.Error(), why)
}

func TestRevokedGPUSliceOccupiesCapacityUntilItsServerReleasesIt(t *testing.T) {
	withFixture(t, func(s *fixture) {
		s.apply(claim("acme", "a", manifest.SliceClaim{CPU: 6}))
		got := s.mustAcquire("a", "tiny")
		s.apply(claim("acme", "b", manifest.SliceClaim{CPU: 4}))
		s.expectBinding("b", "pending", "")
		s.apply(claim("acme", "a", manifest.SliceClaim{CPU: 1}))
		s.expectRevoked(got)
		s.expectBinding("a", "ready", "")
		s.expectBinding("b", "pending", "")
		got.Release(false)
		s.expectBinding("a", "ready", "")
		s.expectBinding("b", "ready", "")
	})
}

func TestGPUSliceTimeIsBilledToTheMillisecond(t *testing.T) {
	withFixture(t, func(s *fixture) {
		s.apply(claim("acme", "a", manifest.SliceClaim{}))
		s.waitIdle()
		time.Sleep(3 * time.Second)
		got := s.mustAcquire("a", "tiny")
		time.Sleep(200*time.Second + 123*time.Millisecond)
		got.Release(true)
		time.Sleep(time.Hour)
		total, sequences := map[string]int64{}, map[string]bool{}
		for _, h := range s.charges {
			total[h.Model] += h.Millis
			sequence, _, _ := h.ParseID()
			sequences[sequence] = true
		}
		if len(sequences) != 1 {
			t.Errorf("sequences %v; want one, because the worker stores each forever", sequences)
		}
		if total[""]+total["tiny"] != 203_123 || total["tiny"] < 200_123 {
			t.Errorf("charged %v ms; want 203123, at least 200123 of them to tiny", total)
		}
	})
}

// While a node has no lease, its tenants may have moved to another node, so it must not allocate or bill GPU
// slices. Model servers that are already running keep their slices.
func TestNodeWithoutClusterLeaseNeitherAllocatesNorBillsGPUSlices(t *testing.T) {
	withFixture(t, func(s *fixture) {
		s.apply(claim("acme", "a", manifest.SliceClaim{}))
		got := s.mustAcquire("a", "tiny")
		time.Sleep(25 * time.Second)
		s.SetServing(false)
		s.apply(claim("acme", "b", manifest.SliceClaim{}))
		time.Sleep(8 * time.Second)
		s.expectBinding("b", "", "")
		if got.isRevoked() {
			t.Error("the server has lost its slice")
		}
		s.SetServing(true)
		s.expectBinding("b", "ready", "")
		time.Sleep(25 * time.Second)
		got.Release(true)
		time.Sleep(time.Minute)
		total := s.chargedMillis("a")["tiny"]
		if total < 35_000 || total > 50_000 { // The range is wide because slice time is measured only every 10 s.
			t.Errorf("charged %d ms; want the 50 s with a lease, less the unmeasured ends", total)
		}
	})
}

func TestFailedBillingOfGPUTimeIsRetriedAfterRestart(t *testing.T) {
	withFixture(t, func(s *fixture) {
		s.setChargeError(errChargeRefused)
		s.apply(claim("acme", "a", manifest.SliceClaim{}))
		time.Sleep(3 * time.Minute)
		s.stop()
		if paid := s.chargedMillis("a"); len(paid) > 0 {
			t.Fatalf("charged %v", paid)
		}
		s.setChargeError(nil)
		s.start()
		if total := s.chargedMillis("a")[""]; total != 180_000 {
			t.Errorf("charged %d ms; want 180000", total)
		}
	})
}
