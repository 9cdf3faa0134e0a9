package systemtest

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"
)

// aftermath is how long a watch goes on after what it is for.
const aftermath = 500 * time.Millisecond

// loss is what one node's death meant for a tenant of that node and for a
// tenant of another.
type loss struct {
	again     time.Duration // until an answer to a request sent after the death
	failed    troubles      // of the tenant, requests under way at its death included
	before    spell         // of the neighbour
	meanwhile spell         // of the neighbour
}

// The tenants of the failovers: one that goes where it is sent, and one of each
// node that stays there.
const (
	roaming  = "roaming"
	resident = "resident-"
)

// failovers prints what deaths of nodes cost, and answers how many requests of
// neighbours failed.
func (f *fleet) failovers(b *bench) (failed int, err error) {
	for _, s := range f.nodes {
		if err := f.tenant(b, resident+s.id, "standard", s); err != nil {
			return 0, err
		}
	}
	fmt.Println("\nkill -9 of a node with all its processes: until a request to another node, sent after the kill, is answered, ms;")
	fmt.Println("beside it a tenant of a third node at 50 requests/s: its longest wait meanwhile, and that against its p99 before")
	fmt.Printf("%-34s %3s %8s %8s %8s | %9s %8s %7s %9s\n", "killed", "n", "p50", "max", "failed", "longest", "p99 bef.", "ratio", "failed")
	for _, k := range []struct {
		name string
		pick func(*fleet) (*node, error)
		n    int
	}{
		{"a follower that owns the tenant", (*fleet).underFollower, b.rounds(8, 2)},
		{"the leader that owns the tenant", (*fleet).underLeader, b.rounds(8, 1)},
	} {
		var losses []loss
		for range k.n {
			victim, err := k.pick(f)
			if err != nil {
				return failed, err
			}
			l, err := f.lose(b, victim)
			if err != nil {
				return failed, fmt.Errorf("%s: %w", k.name, err)
			}
			losses = append(losses, l)
		}
		failed += printLosses(k.name, losses)
	}
	fmt.Println("reference, kill -9: the tenants of a lost node back after 4-5 s expected (lease 4 s, take-over, start), others untouched;")
	fmt.Println("the next admin write after 0.95 s (p50), 1.3 s (max)")
	return failed, nil
}

// rounds is how often something is measured.
func (b *bench) rounds(long, short int) int {
	if b.short {
		return short
	}
	return long
}

func printLosses(name string, losses []loss) (failed int) {
	var again []time.Duration
	var longest, before, ratios []float64
	var lost, near troubles
	for _, l := range losses {
		again = append(again, l.again)
		lost.add(l.failed)
		near.add(l.before.failed)
		near.add(l.meanwhile.failed)
		long, p99 := quantile(l.meanwhile.waits, 1), quantile(l.before.waits, 0.99)
		longest, before, ratios = append(longest, long), append(before, p99), append(ratios, long/p99)
	}
	slices.Sort(again)
	fmt.Printf("%-34s %3d %8.0f %8.0f %8d | %9.2f %8.2f %7.2f %9d\n", name, len(losses), quantile(again, 0.5), quantile(again, 1), lost.sum(),
		slices.Max(longest), middle(before), middle(ratios), near.sum())
	if lost.sum()+near.sum() > 0 {
		fmt.Printf("  failed: of the tenant %v, of the neighbour %v\n", lost, near)
	}
	return near.sum()
}

// middle of some figures.
func middle(of []float64) float64 {
	slices.Sort(of)
	return (of[(len(of)-1)/2] + of[len(of)/2]) / 2
}

// underFollower makes the node that owns the roaming tenant a follower.
func (f *fleet) underFollower() (*node, error) { return f.lead(false) }

// underLeader makes the node that owns the roaming tenant the leader.
func (f *fleet) underLeader() (*node, error) { return f.lead(true) }

// lead returns the roaming tenant's node once it leads, or does not.
func (f *fleet) lead(leads bool) (*node, error) {
	owner, err := f.owner(roaming, f.keys[roaming])
	if err != nil {
		return nil, err
	}
	next := owner
	if !leads {
		next = f.others(owner)[0]
	}
	return owner, within(fleetPatience, func() error {
		leader, err := f.leader()
		if err != nil || (leader == owner) == leads {
			return err
		}
		return errors.Join(fmt.Errorf("%s leads", leader.id), f.order("transfer", next.id))
	})
}

// lose kills a node, waits until a tenant of it is served again, and makes the
// cluster whole.
func (f *fleet) lose(b *bench, victim *node) (l loss, err error) {
	others := f.others(victim)
	via, beside := others[0], others[1]
	lost, err := b.startWatch(via, f.keys[roaming])
	if err != nil {
		return l, err
	}
	defer lost.stop()
	near, err := b.startWatch(beside, f.keys[resident+beside.id])
	if err != nil {
		return l, err
	}
	defer near.stop()
	from := time.Now()
	if _, err := lost.await(from); err != nil {
		return l, err
	}
	time.Sleep(b.warmUp())
	_, err = victim.Freeze()
	killed := time.Now()
	if err := errors.Join(err, victim.kill()); err != nil {
		return l, err
	}
	if l.again, err = lost.await(killed); err != nil {
		return l, err
	}
	time.Sleep(aftermath)
	end := time.Now()
	lost.stop()
	near.stop()
	return l, errors.Join(l.count(lost, near, from.Add(b.warmUp()/4), killed, end), victim.serve(), f.settle(0))
}

// warmUp is how long a watch goes on before what it is for.
func (b *bench) warmUp() time.Duration {
	if b.short {
		return time.Second
	}
	return 4 * time.Second
}

// count sums both watches up.
func (l *loss) count(lost, near *watch, from, killed, end time.Time) error {
	all, err := lost.read()
	if err != nil {
		return err
	}
	l.failed = between(all, killed, end).failed
	if all, err = near.read(); err != nil {
		return err
	}
	l.before, l.meanwhile = between(all, from, killed), between(all, killed, end)
	if len(l.before.waits) == 0 || len(l.meanwhile.waits) == 0 {
		return errors.New("the neighbour was not answered once")
	}
	return nil
}

// planned prints what an operator's own steps cost.
func (f *fleet) planned(b *bench) error {
	fmt.Println("\nplanned steps: longest waits, ms")
	fmt.Printf("%-34s %3s %8s %8s %8s %8s\n", "step", "n", "p50", "max", "failed", "usual")
	if err := f.drains(b); err != nil {
		return err
	}
	if err := f.transfers(b); err != nil {
		return err
	}
	fmt.Println("reference: leadership transfer 7 ms p50, 14 ms max; a drain fails no request")
	return nil
}

// drains moves all tenants off a node, again and again, while one of them is asked.
func (f *fleet) drains(b *bench) error {
	var longest []time.Duration
	var usual []float64
	var failed troubles
	for range b.rounds(8, 1) {
		from, err := f.owner(roaming, f.keys[roaming])
		if err != nil {
			return err
		}
		w, err := b.startWatch(f.others(from)[0], f.keys[roaming])
		if err != nil {
			return err
		}
		defer w.stop()
		time.Sleep(b.warmUp())
		began := time.Now()
		if err := f.order("drain", from.id, "--wait", "--timeout", "50s"); err != nil {
			return err
		}
		time.Sleep(aftermath)
		end := time.Now()
		w.stop()
		all, err := w.read()
		if err != nil {
			return err
		}
		during := between(all, began, end)
		longest = append(longest, time.Duration(quantile(during.waits, 1)*float64(time.Millisecond)))
		failed.add(during.failed)
		usual = append(usual, quantile(between(all, time.Time{}, began).waits, 0.5))
		if err := f.order("drain", from.id, "--off"); err != nil {
			return err
		}
	}
	slices.Sort(longest)
	fmt.Printf("%-34s %3d %8.2f %8.2f %8d %8.2f\n", "drain: a request of a tenant", len(longest), quantile(longest, 0.5), quantile(longest, 1), failed.sum(), middle(usual))
	return nil
}

// transfers hands leadership on while keys are made through a node.
func (f *fleet) transfers(b *bench) error {
	w := f.startWriter(f.nodes[0])
	defer w.stop()
	var longest []time.Duration
	time.Sleep(b.warmUp())
	usual := quantile(w.take().waits, 0.5)
	var failed troubles
	for range b.rounds(8, 3) {
		w.take()
		if err := f.order("transfer"); err != nil {
			return err
		}
		time.Sleep(aftermath)
		during := w.take()
		failed.add(during.failed)
		longest = append(longest, time.Duration(quantile(during.waits, 1)*float64(time.Millisecond)))
		time.Sleep(aftermath)
	}
	slices.Sort(longest)
	fmt.Printf("%-34s %3d %8.2f %8.2f %8d %8.2f\n", "leadership: an admin write", len(longest), quantile(longest, 0.5), quantile(longest, 1), failed.sum(), usual)
	return nil
}

// writer makes keys through one node, one after the other.
type writer struct {
	mu    sync.Mutex
	now   spell
	end   chan struct{}
	ended sync.WaitGroup
}

func (f *fleet) startWriter(via *node) *writer {
	w := &writer{end: make(chan struct{})}
	w.ended.Go(func() {
		for {
			select {
			case <-w.end:
				return
			case <-time.After(2 * time.Millisecond):
			}
			began := time.Now()
			resp, err := via.request(http.MethodPost, via.admin()+"/admin/v1/keys", via.token, `{"tenant":"`+roaming+`","project":"p","env":"prod","service_account":"s"}`)
			if err == nil {
				err = resp.Body.Close()
			}
			w.note(time.Since(began), err)
		}
	})
	return w
}

func (w *writer) note(took time.Duration, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil {
		w.now.failed.add(troubles{err.Error(): 1})
	}
	w.now.waits = append(w.now.waits, took)
}

// take returns what was written since it was last called.
func (w *writer) take() spell {
	w.mu.Lock()
	defer w.mu.Unlock()
	sp := w.now
	w.now = spell{}
	slices.Sort(sp.waits)
	return sp
}

func (w *writer) stop() {
	close(w.end)
	w.ended.Wait()
}
