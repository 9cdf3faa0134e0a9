package systemtest

import (
	"errors"
	"fmt"
	"strconv"
)

// The provider's charge for a prompt grows from step to step, at last far beyond what a
// gateway can expect of its bytes.
var surplusCharges = [...]int64{400, 2000, 10_000, 50_000}

const (
	surplusLimit    = 150_000 // tokens a day
	surplusConns    = 4
	surplusRequests = 8 // of each step
)

// surplus lets the provider charge more than was reserved, and compares its bill with the
// books and the limit: over by what was in flight, and no more.
func (b *bench) surplus(n *node) error {
	const name = "surplus"
	key, err := n.tenant("exact-"+name, b.mockURL+"/v1", fmt.Sprintf(`{daily: {tokens: %d}}`, surplusLimit))
	if err != nil {
		return err
	}
	if err := n.wake(key); err != nil {
		return err
	}
	var x exact
	for _, charge := range surplusCharges {
		r, err := b.load(spot{}, "-url", n.url(), "-key", key, "-prompt", "0", "-max-tokens", strconv.Itoa(exactOutput), "-mix", "-timeout", "60s", "-d", "60s",
			"-mock", fmt.Sprintf("i=%d o=%d c=1 l=5 k=%s", charge, exactOutput, name), "-c", strconv.Itoa(surplusConns), "-n", strconv.Itoa(surplusRequests))
		if err != nil {
			return err
		}
		x.count(r)
	}
	if err := b.countBooks(n, "exact-"+name, name, &x); err != nil {
		return err
	}
	fmt.Printf("a provider that charges more than was reserved, %d at once: limit %d tokens, charged %d, booked %d, %d served, %d refused\n",
		surplusConns, surplusLimit, x.charged, x.used, x.ok, x.refused)
	return x.judgeSurplus()
}

func (x *exact) judgeSurplus() error {
	most := surplusCharges[len(surplusCharges)-1] + exactOutput
	switch {
	case x.other > 0:
		return fmt.Errorf("surplus: %d answers that are neither served nor refused", x.other)
	case x.used != x.charged:
		return fmt.Errorf("surplus: the provider charged %d tokens, %d are booked", x.charged, x.used)
	case x.used > surplusLimit+surplusConns*most:
		return fmt.Errorf("surplus: %d tokens used of %d, more than what was in flight explains", x.used, surplusLimit)
	case x.refused == 0 || x.used < surplusLimit-2*most:
		return errors.New("surplus: the limit was not reached")
	}
	return nil
}
