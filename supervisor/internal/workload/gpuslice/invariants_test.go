package gpuslice

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/gpu"
)

// stopFaults ends all injected faults and waits for longer than the Manager's longest backoff.
func (w *crashTestEnv) stopFaults() {
	w.scheduleKill(0, false)
	w.servers.Wait()
	w.mu.Lock()
	w.rejectCharges = false
	w.mu.Unlock()
	for uuid, at := range w.otherProgramsMIGInstances {
		if err := w.gpuSimulator.Remove(context.Background(), at, uuid, w.cluster.st.View().Index()); err != nil && !errors.Is(err, gpu.ErrStale) {
			w.reportViolation("%v", err) // ErrStale means that the instance has already been destroyed.
		}
	}
	time.Sleep(15 * time.Minute)
}

// checkConverged checks that each claim has its slice or a valid reason not to, and that the GPU
// has no other instances.
func (w *crashTestEnv) checkConverged() {
	inv, err := w.gpuSimulator.Inventory(context.Background())
	if err != nil {
		w.reportViolation("%v", err)
		return
	}
	inv.Host = w.cfg.Host
	view, want := w.cluster.st.View(), 0
	for _, o := range view.Objects(manifest.KindSliceClaim) {
		b := w.storedSliceBinding(view, claimID{o.Tenant, o.Name})
		_, fits := gpu.TryFit(inv, view.GPUAllocations("n1"), state.ClaimRequest(o))
		switch {
		case b.State == "ready" && b.Placement.GPU != "":
			want++
			found := slices.ContainsFunc(inv.GPUs[0].Instances, func(in gpu.Instance) bool {
				return in.ID == b.Placement.ID && in.Start == b.Placement.Start && in.UUID != ""
			})
			if !found {
				w.reportViolation("%s is ready, and has no instance", o.Name)
			}
		case b.State == "ready", b.Reason == reasonSliceReleasedByModel, b.State == "pending" && !fits:
		default:
			w.reportViolation("%s is %q: %s", o.Name, b.State, b.Reason)
		}
	}
	if got := inv.GPUs[0].Instances; len(got) != want {
		w.reportViolation("the GPU has %+v; want %d instances", got, want)
	}
}

// checkCharges checks that no placement is charged to two claims at once, and that no charged
// interval spans a supervisor crash.
func (w *crashTestEnv) checkCharges() {
	w.mu.Lock()
	places, deaths := w.placements, w.crashTimes
	var all []recordedCharge
	for _, sequenceCharges := range w.charges {
		all = append(all, sequenceCharges...)
	}
	w.mu.Unlock()
	at := func(b recordedCharge) (p gpu.SlicePlacement) {
		for _, bound := range places[b.Claim] {
			if !bound.at.After(time.UnixMilli(b.From)) {
				p = bound.SlicePlacement
			}
		}
		return p
	}
	for i, a := range all {
		for _, d := range deaths {
			if ms := d.UnixMilli(); a.From < ms && ms < a.From+a.Millis {
				w.reportViolation("%+v continues after the crash at %s", a, d.Format("15:04:05.000"))
			}
		}
		for _, b := range all[:i] {
			p, q := at(a), at(b)
			same := p.GPU != "" && p.GPU == q.GPU && p.Start < q.Start+q.Size && q.Start < p.Start+p.Size
			if same && a.From < b.From+b.Millis && b.From < a.From+a.Millis {
				w.reportViolation("%+v and %+v are charged for the same placement", a, b)
			}
		}
	}
}
