package replica

import (
	"fmt"
	"testing"
	"time"
)

// TestTailReachesTheOwner: an owner that nobody hears goes on; another node takes over;
// the first comes back. What it had written alone arrives whole where the new owner's
// worker looks, before the first node's copy is cut.
func TestTailReachesTheOwner(t *testing.T) {
	r := newRig(t, 3)
	o, err := r.own(0, OwnerConfig{})
	must(t, err)
	must(t, o.write(2, 100))
	must(t, o.catchUp("n1"))
	must(t, o.catchUp("n2"))
	voters := r.voters()
	r.nodes[1].stop()
	r.nodes[2].stop()
	want := map[record]bool{}
	for range 200 { // several segments
		r.ids++
		must(t, o.p.write([]uint64{r.ids}, 1500))
		want[record{o.p.epoch, r.ids}] = true
	}
	must(t, o.p.sync())
	o.close()
	r.nodes[0].stop()
	r.nodes[1].start()
	r.nodes[2].start()
	next, err := r.own(1, OwnerConfig{Voters: voters})
	must(t, err)
	r.nodes[0].start()

	here, err := Disk().OpenDir(r.nodes[1].journalDir(), false)
	must(t, err)
	defer here.Close()
	var name string
	eventually(t, "the tail arrives", func() error {
		names, err := tails(here)
		if len(names) != 1 {
			return fmt.Errorf("%v, %v", names, err)
		}
		name = names[0]
		return nil
	})
	got := readTail(here, name)
	for r := range want {
		if !got[r] {
			t.Errorf("record %v is not in it", r)
		}
	}
	must(t, here.Remove(name))
	must(t, next.write(1, 0))
	must(t, next.catchUp("n0"))
	r.sameFiles(0, 1, 2)
}

func eventually(t *testing.T, what string, f func() error) {
	t.Helper()
	err := f()
	for end := time.Now().Add(time.Minute); err != nil && time.Now().Before(end); err = f() {
		time.Sleep(20 * time.Millisecond)
	}
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}

// A copy of which not even the beginning can be read is replaced by a good one; there
// is nothing to keep of it.
func TestTakeOverWithADamagedBeginning(t *testing.T) {
	r := newRig(t, 3)
	o, err := r.own(0, OwnerConfig{})
	must(t, err)
	for range 5 {
		must(t, o.write(1, 700))
	}
	must(t, o.catchUp("n1"))
	must(t, o.catchUp("n2"))
	o.close()
	voters := r.voters()
	n := r.nodes[1]
	n.stop()
	change(t, n.segments(t)[0], func(b []byte) { b[30] ^= 4 })
	n.start()
	o, err = r.own(1, OwnerConfig{Voters: voters})
	must(t, err)
	o.close()
}
