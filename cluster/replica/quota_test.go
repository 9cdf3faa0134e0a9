package replica

import (
	"errors"
	"os"
	"testing"
	"time"
)

// TestWorkerWithoutQuota: the other nodes take no more of a journal than they are configured for,
// whatever its worker writes. One that drops what is old writes for ever.
func TestWorkerWithoutQuota(t *testing.T) {
	const segment, most = 64 << 10, 6 * 64 << 10
	r := newRig(t, 3)
	for _, n := range r.nodes[1:] {
		n.stop()
		n.most = most
		n.start()
	}
	o, err := r.own(0, OwnerConfig{})
	must(t, err)
	for range 100 {
		p := o.p
		p.held, p.oldest = o.acked, p.j.segments[max(0, len(p.j.segments)-4)].First
		must(t, o.write(1, 20<<10))
	}
	must(t, o.catchUp("n1"))
	must(t, o.catchUp("n2"))
	for range 100 { // it drops nothing any more, and does not wait
		r.ids++
		must(t, o.p.write([]uint64{r.ids}, 20<<10))
	}
	for _, n := range r.nodes[1:] {
		for end := time.Now().Add(time.Minute); ; time.Sleep(5 * time.Millisecond) {
			if s := n.k.LocalStatuses(); len(s) == 1 && errors.Is(s[0].Err, ErrLowSpace) {
				break
			} else if time.Now().After(end) {
				t.Fatalf("%s takes everything: %+v", n.id, s)
			}
		}
		files, err := os.ReadDir(n.journalDir())
		must(t, err)
		var taken int64
		for _, f := range files {
			info, err := f.Info()
			must(t, err)
			taken += info.Size()
		}
		if taken > most+segment { // and a spare
			t.Errorf("%s has %d bytes", n.id, taken)
		}
	}
}
