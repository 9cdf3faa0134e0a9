package systemtest

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// fleet is a cluster of nodes, set up as an operator does it.
type fleet struct {
	dir     string // of keys, configurations and logs
	program string // of the command line
	token   string
	nodes   []*node
	keys    map[string]string // of tenants
	next    int               // number of the next node that joins
	exits   int               // nodes that ended unasked
}

const (
	fleetSize = 3
	// fleetPatience bounds a wait for the cluster, settlePatience one for it to be whole
	// again; both are about hanging, not speed.
	fleetPatience  = 60 * time.Second
	settlePatience = 10 * time.Minute
)

// newFleet makes what the nodes share.
func newFleet(bin, dir string) (*fleet, error) {
	var key [32]byte
	rand.Read(key[:])
	f := &fleet{dir: dir, program: filepath.Join(bin, "bulkhead"), token: "bha_" + strings.ToLower(rand.Text()+rand.Text()), keys: map[string]string{}}
	return f, errors.Join(
		os.MkdirAll(dir, 0o700),
		os.WriteFile(filepath.Join(dir, "cluster.key"), fmt.Appendf(nil, "%x\n", key), 0o600),
		os.WriteFile(filepath.Join(dir, "admin.token"), []byte(f.token+"\n"), 0o600))
}

// name gives a node an id that none had before, and its configuration; more are
// further sections.
func (f *fleet) name(n *node, more string) error {
	f.next++
	n.id, n.token = fmt.Sprintf("node-%d", f.next), f.token
	n.config, n.log = filepath.Join(f.dir, n.id+".yaml"), filepath.Join(f.dir, n.id+".log")
	return os.WriteFile(n.config, fmt.Appendf(nil, `node_id: %[1]s
data_dir: %[2]s
listen: %[3]s:%[4]s
allow_plain: true
admin: {listen: "%[3]s:%[5]s", token_file: %[7]s/admin.token}
cluster: {name: rig, listen: "%[3]s:%[6]s", key_file: %[7]s/cluster.key}
node: {labels: {seat: %[1]s}}
isolation: {mode: best-effort}
%[8]s
`, n.id, n.data, n.ip, n.port[0], n.port[1], n.port[2], f.dir, more), 0o600)
}

// take makes an empty node the beginning of the cluster or a member of it, and
// starts it.
func (f *fleet) take(n *node) error {
	args := []string{"cluster", "init", "--config", n.config}
	if f.next > 1 {
		var token []byte
		if err := within(fleetPatience, func() (err error) {
			token, err = f.cli("", "cluster", "token")
			return err
		}); err != nil {
			return err
		}
		args = []string{"cluster", "join", "--config", n.config, "--token", strings.TrimSpace(string(token))}
	}
	// On the node's own host.
	if _, err := output(spot{Host: n.at.Host}.command(n.program, args...), f.token, f.addrs(), ""); err != nil {
		return err
	}
	return n.start()
}

// cli runs the command line, against the nodes in random order.
func (f *fleet) cli(stdin string, args ...string) ([]byte, error) {
	return output(exec.Command(f.program, args...), f.token, f.addrs(), stdin)
}

func (f *fleet) addrs() string {
	var out []string
	for _, n := range shuffled(f.nodes) {
		out = append(out, n.admin())
	}
	return strings.Join(out, ",")
}

// order gives the cluster an order, again while it says that it cannot take any
// now: a leader that is new may know of no live voter yet.
func (f *fleet) order(args ...string) error {
	return within(fleetPatience, func() error {
		_, err := f.cli("", append([]string{"cluster"}, args...)...)
		return err
	})
}

// close ends every node.
func (f *fleet) close() {
	var ending sync.WaitGroup
	for _, n := range f.nodes {
		ending.Go(n.stop)
	}
	ending.Wait()
}

func (f *fleet) status() (s testbed.ClusterStatus, err error) {
	raw, err := f.cli("", "cluster", "status", "-o", "json")
	if err != nil {
		return s, err
	}
	return s, json.Unmarshal(raw, &s)
}

// settle starts what ended by itself and waits until the cluster is whole: every
// member a live voter that lacks few records at most, every tenant placed, every
// journal with as many copies as it should have. Before that the next loss may cost
// more than a node.
func (f *fleet) settle(few int64) error {
	return within(settlePatience, func() error {
		for _, n := range f.nodes {
			if n.wanted && !n.Running() {
				f.exits++
				if err := n.start(); err != nil {
					return err
				}
			}
		}
		s, err := f.status()
		if err != nil {
			return err
		}
		voters := map[string]bool{}
		for _, n := range s.Nodes {
			voters[n.ID] = n.Voter && n.Alive
			if n.ReplicaLag > few { // a copy that is being mended counts as a voter's, and is of no use yet
				return fmt.Errorf("%s lacks %d records of journals: %+v", n.ID, n.ReplicaLag, s)
			}
		}
		for _, n := range f.nodes {
			if (n.wanted || n.Running()) && !voters[n.id] {
				return fmt.Errorf("%s is no live voter: %+v", n.id, s)
			}
		}
		if s.Leader == "" || len(s.Unassigned) > 0 {
			return fmt.Errorf("no leader, or tenants without a node: %+v", s)
		}
		if s.UnderReplicated > 0 {
			return fmt.Errorf("%d journals lack copies: %+v", s.UnderReplicated, s)
		}
		return nil
	})
}

// owner is the node where the tenant's worker runs; it is started if it does not.
func (f *fleet) owner(tenant, key string) (owner *node, err error) {
	err = within(fleetPatience, func() error {
		if err := f.nodes[0].wake(key); err != nil {
			return err
		}
		for _, n := range f.nodes {
			if len(n.find(workerTitle+tenant)) == 1 {
				owner = n
				return nil
			}
		}
		return fmt.Errorf("no node runs the worker of %s", tenant)
	})
	return owner, err
}

// others are the nodes but one.
func (f *fleet) others(but *node) []*node {
	return slices.DeleteFunc(slices.Clone(f.nodes), func(n *node) bool { return n == but })
}

// leader is the node that leads.
func (f *fleet) leader() (leader *node, err error) {
	err = within(fleetPatience, func() error {
		s, err := f.status()
		if err != nil {
			return err
		}
		i := slices.IndexFunc(f.nodes, func(n *node) bool { return n.id == s.Leader })
		if i < 0 {
			return fmt.Errorf("no leader: %+v", s)
		}
		leader = f.nodes[i]
		return nil
	})
	return leader, err
}

// pids of the nodes, as the generator wants them.
func (f *fleet) pids() string {
	var out []string
	for _, n := range f.nodes {
		out = append(out, n.pid())
	}
	return strings.Join(out, ",")
}
