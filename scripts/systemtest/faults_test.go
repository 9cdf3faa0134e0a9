package systemtest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// fault is one way to hurt a member. It returns when the cause is gone; that the
// cluster is whole again is for settle to see.
type fault struct {
	name  string
	hurt  func(m *node) error
	needs func() string // why it cannot be had; nil = it can
}

func (f fault) missing() string {
	if f.needs == nil {
		return ""
	}
	return f.needs()
}

func (c *campaign) faults() []fault {
	return []fault{
		{name: "kill", hurt: c.killNode},
		{name: "kill-supervisor", hurt: c.killSupervisor},
		{name: "freeze", hurt: c.freezeNode},
		{name: "restart", hurt: c.restart},
		{name: "clock", hurt: c.clock},
		{name: "cut-off", hurt: func(m *node) error { return c.lasting(1, 15, partition(m.at.Host, c.otherHosts(m)...)) }},
		{name: "partition", hurt: func(m *node) error { return c.lasting(1, 15, partition(m.at.Host, c.anyOther(m))) }},
		{name: "deaf", hurt: func(m *node) error { return c.lasting(1, 15, deafen(m.at.Host, c.otherHosts(m)...)) }},
		{name: "half-deaf", hurt: func(m *node) error { return c.lasting(1, 15, deafen(m.at.Host, c.anyOther(m))) }},
		{name: "isolate", hurt: func(m *node) error { return c.lasting(1, 15, isolate(m.at.Host)) }},
		{name: "unplug", hurt: func(m *node) error { return c.lasting(1, 15, unplug(m.at.Host)) }},
		{name: "reset", hurt: c.resets},
		{name: "power-cut", hurt: c.powerCut},
		{name: "full-disk", hurt: c.fullDisk},
		{name: "slow-disk", hurt: c.slowDisk, needs: noSlowDisks},
		{name: "failing-disk", hurt: c.failingDisk},
		{name: "bit-flip", hurt: c.bitFlip},
		{name: "wipe", hurt: c.wipe},
		{name: "old-disk", hurt: c.oldDisk},
		{name: "transfer", hurt: c.transfer},
		{name: "drain", hurt: c.drain},
		{name: "upgrade", hurt: c.upgrade, needs: c.lacksBuild},
	}
}

func (c *campaign) faultNames() (names []string) {
	for _, f := range c.faults() {
		names = append(names, f.name)
	}
	return names
}

func (c *campaign) faultNamed(name string) (fault, bool) {
	i := slices.Index(c.faultNames(), name)
	if i < 0 {
		return fault{}, false
	}
	return c.faults()[i], true
}

// hurt does one fault after the other, each on a random member, and lets the
// cluster become whole in between: two at once may cost the majority, which is no
// failure of the cluster.
func (c *campaign) hurt(faults int) error {
	var pool []fault
	for _, f := range c.faults() {
		if f.missing() == "" && (len(c.only) == 0 || c.only[f.name]) {
			pool = append(pool, f)
		}
	}
	if len(pool) == 0 {
		return errors.New("none of the faults can be had here")
	}
	for i := range faults {
		if !c.last.IsZero() && time.Now().After(c.last) {
			fmt.Printf("cluster: the time is up after %d faults\n", i)
			break
		}
		f := pool[c.rng.IntN(len(pool))]
		if i < len(pool) && faults >= len(pool) {
			f = pool[i] // each at least once
		}
		m := c.nodes[c.rng.IntN(len(c.nodes))]
		fmt.Printf("cluster: %s fault %d of %d: %s on %s\n", time.Now().Format(time.TimeOnly), i+1, faults, f.name, m.id)
		from := time.Now()
		c.traffic.avoid.Store(&m.ip)
		err := errors.Join(f.hurt(m), heal())
		if err != nil {
			return fmt.Errorf("fault %d, %s on %s: %w\n%s", i+1, f.name, m.id, err, m.tail())
		}
		if err := c.settle(settledLag); err != nil {
			return fmt.Errorf("after fault %d, %s on %s, the cluster does not become whole: %w\n%s", i+1, f.name, m.id, err, m.tail())
		}
		c.traffic.avoid.Store(nil)
		c.pause(1, 3)
		c.hits[f.name]++
		gap, tenant := c.traffic.longestOutage(from, time.Now())
		c.outages[f.name] = append(c.outages[f.name], gap)
		if gap > outageBound {
			return fmt.Errorf("fault %d, %s on %s: tenant %s was not served for %s", i+1, f.name, m.id, tenant, gap)
		}
	}
	return nil
}

// outageBound is far above what an outage takes: it is about tenants that never
// come back.
const outageBound = 90 * time.Second

// pause waits a random time between two numbers of seconds.
func (c *campaign) pause(least, most int) {
	time.Sleep(time.Duration(1000*least+c.rng.IntN(1000*(most-least)+1)) * time.Millisecond)
}

// lasting lets a fault of the network last a while, if it could be made.
func (c *campaign) lasting(least, most int, err error) error {
	if err == nil {
		c.pause(least, most)
	}
	return err
}

func (c *campaign) otherHosts(m *node) (out []string) {
	for _, o := range c.others(m) {
		out = append(out, o.at.Host)
	}
	return out
}

func (c *campaign) anyOther(m *node) string {
	all := c.otherHosts(m)
	return all[c.rng.IntN(len(all))]
}

func (c *campaign) killNode(m *node) error {
	if err := m.kill(); err != nil {
		return err
	}
	c.pause(0, 12)
	return m.start()
}

// killSupervisor leaves it to the system that nothing of the node outlives it.
func (c *campaign) killSupervisor(m *node) error {
	m.end()
	c.pause(0, 12)
	return m.start()
}

// freezeNode stops everything of a node, as a virtual machine that is not
// scheduled, and lets it go on as if nothing had happened.
func (c *campaign) freezeNode(m *node) error {
	stopped, err := m.Freeze()
	c.pause(1, 20)
	for _, pid := range stopped {
		syscall.Kill(pid, syscall.SIGCONT)
	}
	return err
}

func (c *campaign) restart(m *node) error {
	m.stop()
	c.pause(0, 5)
	return m.start()
}

// clock starts the node with clocks that say another time since boot.
func (c *campaign) clock(m *node) error {
	m.stop()
	m.at.Ahead = time.Duration(c.rng.IntN(1000)) * time.Hour
	return m.start()
}

// resets breaks the connections between a node and the others again and again.
func (c *campaign) resets(m *node) error {
	for range 3 + c.rng.IntN(5) {
		if err := reset(m.at.Host, c.otherHosts(m)...); err != nil {
			return err
		}
		time.Sleep(200 * time.Millisecond)
		if err := heal(); err != nil {
			return err
		}
		time.Sleep(300 * time.Millisecond)
	}
	return nil
}

func (c *campaign) powerCut(m *node) error {
	if _, err := m.Freeze(); err != nil {
		return err
	}
	cut := filepath.Join(c.b.dir, m.at.Host+".cut")
	if err := errors.Join(m.disk.cut(cut), m.kill()); err != nil {
		return err
	}
	if err := m.disk.put(cut, false); err != nil {
		return err
	}
	c.pause(0, 8)
	return m.start()
}

// fullDisk lasts until the node's tenants are served where there is room.
func (c *campaign) fullDisk(m *node) error {
	if err := m.disk.fill(); err != nil {
		return err
	}
	err := within(leavePatience, func() error {
		v, err := c.status()
		if err != nil {
			return err
		}
		for _, n := range v.Nodes {
			if n.ID == m.id && n.Tenants > 0 {
				return fmt.Errorf("%d tenants stay on the full disk of %s", n.Tenants, m.id)
			}
		}
		return nil
	})
	c.pause(2, 15)
	return errors.Join(err, m.disk.free())
}

// leavePatience bounds how long tenants may take to leave a full disk; it is
// about hanging, not speed.
const leavePatience = 2 * time.Minute

func (c *campaign) slowDisk(m *node) error {
	if err := m.disk.slow(1 + c.rng.IntN(20)); err != nil {
		return err
	}
	c.pause(2, 15)
	return m.disk.slow(0)
}

func (c *campaign) failingDisk(m *node) error {
	if err := m.disk.fail(); err != nil {
		return err
	}
	c.pause(1, 10)
	if err := m.kill(); err != nil {
		return err
	}
	if err := m.disk.remount(); err != nil {
		return err
	}
	return m.start()
}

// bitFlip damages what is only a replica: the node is away for long enough that
// all its tenants are elsewhere. It is over when the damage was found and mended:
// until then another loss would be a second one.
func (c *campaign) bitFlip(m *node) error {
	if err := m.kill(); err != nil {
		return err
	}
	c.pause(8, 12)
	where, err := m.disk.flip(c.rng, func(path string) bool {
		return strings.HasPrefix(path, "data/tenants/") && strings.Contains(path, "/journal/")
	})
	if err != nil {
		return err
	}
	fmt.Println("cluster: flipped a bit:", where)
	if err := m.start(); err != nil {
		return err
	}
	return within(settlePatience, func() error {
		mended, err := where.mended()
		if err == nil && !mended {
			err = fmt.Errorf("the flipped bit is not mended: %s", where)
		}
		return err
	})
}

// wipe replaces a node by an empty machine.
func (c *campaign) wipe(m *node) error {
	if err := m.kill(); err != nil {
		return err
	}
	if err := m.disk.wipe(); err != nil {
		return err
	}
	return c.replace(m)
}

// replace removes a member that is gone and lets its host, empty, join as another.
func (c *campaign) replace(m *node) error {
	os.Remove(m.backup)
	m.backup, m.at.Ahead = "", 0
	old := m.id
	if err := c.order("remove", old, "--reason", "its disk is gone"); err != nil {
		return err
	}
	return c.bring(m)
}

// oldDisk takes a copy of a node's disk and, when it is there already, puts it in
// as an operator does who restores yesterday's image. The node must refuse it,
// say so, and be of no harm; then it is replaced.
func (c *campaign) oldDisk(m *node) error {
	if m.backup == "" {
		return c.backUp(m)
	}
	if err := m.kill(); err != nil {
		return err
	}
	if err := m.disk.put(m.backup, true); err != nil {
		return err
	}
	mark, err := os.Stat(m.log)
	if err != nil {
		return err
	}
	if err := m.start(); err != nil {
		return err
	}
	select {
	case <-m.Exited:
	case <-time.After(startTimeout):
		return errors.New("a node on yesterday's disk goes on")
	}
	b, err := os.ReadFile(m.log)
	if err != nil {
		return err
	}
	if said := string(b[mark.Size():]); !strings.Contains(said, "disk_rolled_back") && !strings.Contains(said, "rolled back") {
		return fmt.Errorf("a node on yesterday's disk ended and did not say why: %s", said)
	}
	m.wanted = false
	if err := m.disk.wipe(); err != nil {
		return err
	}
	return c.replace(m)
}

func (c *campaign) backUp(m *node) error {
	stopped, err := m.Freeze()
	backup := filepath.Join(c.b.dir, m.at.Host+".backup")
	if err == nil {
		err = m.disk.cut(backup)
	}
	for _, pid := range stopped {
		syscall.Kill(pid, syscall.SIGCONT)
	}
	m.backup = backup
	if err != nil {
		return err
	}
	// The image must be of another day: what the node is known to hold is noted every
	// five seconds.
	c.pause(8, 10)
	return c.oldDisk(m)
}

func (c *campaign) transfer(*node) error { return c.order("transfer") }

func (c *campaign) drain(m *node) error {
	return c.drained(m, func() error { c.pause(1, 3); return nil })
}

// drained does something with a node that serves nobody meanwhile.
func (c *campaign) drained(m *node, do func() error) error {
	if err := c.order("drain", m.id, "--wait", "--timeout", "2m"); err != nil {
		return err
	}
	if err := do(); err != nil {
		return err
	}
	return c.order("drain", m.id, "--off")
}

// upgrade takes a node to the other build as an operator does, or back, so that
// the builds are mixed most of the time.
func (c *campaign) upgrade(m *node) error {
	return c.drained(m, func() error {
		m.stop()
		if from := filepath.Dir(m.program); from == c.other {
			m.program = filepath.Join(c.b.bin, "bulkhead")
		} else {
			m.program = filepath.Join(c.other, "bulkhead")
		}
		return m.start()
	})
}

func (c *campaign) lacksBuild() string {
	if c.other == "" {
		return "no other build was given (-other)"
	}
	return ""
}

func TestFaultsHaveNames(t *testing.T) {
	t.Parallel()
	c := &campaign{}
	seen := map[string]bool{}
	for _, name := range c.faultNames() {
		if f, ok := c.faultNamed(name); !ok || f.name != name || f.hurt == nil || seen[name] {
			t.Errorf("fault %q", name)
		}
		seen[name] = true
	}
	if _, ok := c.faultNamed("boredom"); ok || len(seen) < 20 {
		t.Errorf("%d faults", len(seen))
	}
}
