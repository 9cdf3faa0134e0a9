package gpuslice

import (
	"context"
	"errors"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/gpu"
)

// calm ends all troubles, and gives the node the time that its longest pause takes.
func (w *world) calm() {
	w.arm(0, false)
	w.servers.Wait()
	w.mu.Lock()
	w.refuse = false
	w.mu.Unlock()
	for uuid, at := range w.foreign {
		if err := w.sim.Remove(context.Background(), at, uuid, w.cluster.st.View().Index()); err != nil && !errors.Is(err, gpu.ErrStale) {
			w.fault("%v", err) // stale: it was destroyed before
		}
	}
	time.Sleep(15 * time.Minute)
}

// compare checks that each claim has what it wants or a true reason, and that there is
// nothing else.
func (w *world) compare() {
	inv, err := w.sim.Inventory(context.Background())
	if err != nil {
		w.fault("%v", err)
		return
	}
	inv.Host = w.cfg.Host
	view, want := w.cluster.st.View(), 0
	for _, o := range view.Objects(manifest.KindSliceClaim) {
		b := w.binding(view, claimID{o.Tenant, o.Name})
		_, fits := gpu.TryFit(inv, view.GPUAllocations("n1"), state.ClaimRequest(o))
		switch {
		case b.State == "ready" && b.Placement.GPU != "":
			want++
			found := false
			for _, in := range inv.GPUs[0].Instances {
				found = found || in.ID == b.Placement.ID && in.Start == b.Placement.Start && in.UUID != ""
			}
			if !found {
				w.fault("%s is ready, and has no instance", o.Name)
			}
		case b.State == "ready", b.Reason == reasonRelinquished, b.State == "pending" && !fits:
		default:
			w.fault("%s is %q: %s", o.Name, b.State, b.Reason)
		}
	}
	if got := inv.GPUs[0].Instances; len(got) != want {
		w.fault("the card has %+v; want %d instances", got, want)
	}
}

// audit checks the books: no place is paid for by two claims at a time, nor while its
// supervisor was dead.
func (w *world) audit() {
	w.mu.Lock()
	places, deaths := w.places, w.deaths
	var all []booked
	for _, book := range w.books {
		all = append(all, book...)
	}
	w.mu.Unlock()
	at := func(b booked) (p gpu.SlicePlacement) {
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
				w.fault("%+v goes on after the death at %s", a, d.Format("15:04:05.000"))
			}
		}
		for _, b := range all[:i] {
			p, q := at(a), at(b)
			same := p.GPU != "" && p.GPU == q.GPU && p.Start < q.Start+q.Size && q.Start < p.Start+p.Size
			if same && a.From < b.From+b.Millis && b.From < a.From+a.Millis {
				w.fault("%+v and %+v pay for one place", a, b)
			}
		}
	}
}
