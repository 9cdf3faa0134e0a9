package systemtest

import (
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"path/filepath"
	"strings"
	"time"
)

// campaign hurts a cluster of three hosts at random while clients and admins work
// with it, and then holds what everybody saw against each other. Clients, admins
// and the upstream are on a fourth host.
type campaign struct {
	*fleet
	b       *bench
	other   string // folder of another build's programs; "" = there is none
	rng     *mathrand.Rand
	plans   []*plan
	traffic *traffic
	admins  *admins
	only    map[string]bool // faults to use; empty = all
	last    time.Time       // no fault begins later; zero = however late
	hits    map[string]int
	outages map[string][]time.Duration // longest of each fault, by its name
}

func runCluster(bin string, faults int, seed uint64) error {
	if *other != "" && !filepath.IsAbs(*other) {
		return fmt.Errorf("-other %s: want the whole path", *other)
	}
	b, err := newBench(bin, "cluster")
	if err != nil {
		return err
	}
	b.ip = addrOf(clientHost)
	f, err := newFleet(bin, b.dir)
	if err != nil {
		return err
	}
	c := &campaign{
		fleet: f, b: b, other: *other, rng: mathrand.New(mathrand.NewPCG(seed, seed)), only: map[string]bool{},
		hits: map[string]int{}, outages: map[string][]time.Duration{},
	}
	if *limit > 0 {
		c.last = time.Now().Add(*limit)
	}
	for name := range strings.FieldsFuncSeq(*only, func(r rune) bool { return r == ',' }) {
		if _, ok := c.faultNamed(name); !ok {
			return fmt.Errorf("there is no fault %q; one of %s", name, strings.Join(c.faultNames(), ", "))
		}
		c.only[name] = true
	}
	fmt.Printf("cluster: seed %d, %d faults, files in %s\n", seed, faults, b.dir)
	for _, f := range c.faults() {
		if why := f.missing(); why != "" {
			fmt.Printf("cluster: no %s: %s\n", f.name, why)
		}
	}
	fmt.Println("cluster: no jumps of one node's wall clock: the kernel has one for all; boot time and monotonic clocks differ by node")
	err = c.run(faults)
	c.end()
	if err != nil {
		return fmt.Errorf("%w (seed %d; kept: %s)", err, seed, b.dir)
	}
	b.close()
	return nil
}

func (c *campaign) run(faults int) error {
	if err := c.setUp(); err != nil {
		return fmt.Errorf("set up: %w", err)
	}
	c.startTraffic()
	c.startAdmins()
	err := c.hurt(faults)
	c.admins.stop()
	c.traffic.stop()
	if err != nil {
		return err
	}
	c.report()
	return c.verify()
}

// end stops every node and takes the disks off. What it leaves, if a step fails,
// goes with the namespaces.
func (c *campaign) end() {
	c.close()
	c.b.stopPeers()
	for _, m := range c.nodes {
		if err := m.disk.unmount(); err != nil {
			fmt.Println("cluster:", err)
		}
	}
}

// diskSize of each host; the image is sparse.
const diskSize = 1 << 30

// setUp starts the upstream, the three nodes and the tenants.
func (c *campaign) setUp() error {
	var err error
	if c.b.mockURL, _, err = c.b.startPeer(spot{}, "mock", c.upstreamBook()); err != nil {
		return err
	}
	for _, host := range hosts[:fleetSize] {
		d, err := makeDisk(filepath.Join(c.b.dir, host+".img"), filepath.Join(c.b.dir, host), diskSize)
		if err != nil {
			return err
		}
		m := &node{program: c.program, at: spot{Host: host}, ip: addrOf(host), port: [3]string{"8080", "8081", "8082"}, data: filepath.Join(d.dir, "data"), disk: d}
		c.nodes = append(c.nodes, m)
		if err := c.bring(m); err != nil {
			return fmt.Errorf("%s: %w", m.id, err)
		}
	}
	if err := c.settle(settledLag); err != nil {
		return err
	}
	c.plans = campaignPlans()
	return makePlans(c.cli, c.b.bin, c.b.mockURL+"/v1", c.plans)
}

// settledLag is more than what is on its way at any moment under the campaign's
// load.
const settledLag = 2000

// bring makes a host that is empty another member of the cluster.
func (c *campaign) bring(m *node) error {
	return errors.Join(c.name(m, "journal: {segment: 1MiB, quota: 256MiB, min_free: 32MiB}\nlog: {level: info}"), c.take(m))
}

func (c *campaign) upstreamBook() string { return filepath.Join(c.b.dir, "mock.ndjson") }
func (c *campaign) clientBook() string   { return filepath.Join(c.b.dir, "clients.ndjson") }
