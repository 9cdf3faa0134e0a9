package replica

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

// injectFault injects the fault that x, a random number from 925 to 999, selects.
func (s *sim) injectFault(n *simNode, x int) error {
	s.faultCount++
	switch {
	case x < 940:
		if queues := s.net.readyQueues(); len(queues) > 0 {
			s.net.injectFrameFault(queues[s.rng.IntN(len(queues))], s.rng.IntN(3))
		}
	case x < 950:
		m := s.rng.IntN(simNodeCount)
		s.net.mu.Lock()
		s.net.blockedLinks[n.index][m] = !s.net.blockedLinks[n.index][m]
		s.net.mu.Unlock()
	case x < 956:
		s.net.mu.Lock()
		s.net.blockedLinks = [simNodeCount][simNodeCount]bool{}
		s.net.mu.Unlock()
	case x < 964:
		m := s.rng.IntN(simNodeCount)
		s.net.disconnect(func(c *simConn) bool { return c.fromNode == n.index && c.toNode == m })
	case x < 974:
		if len(s.net.closedStreams) > 0 {
			s.net.replay(s.net.closedStreams[s.rng.IntN(len(s.net.closedStreams))])
		}
	case x < 978:
		s.mu.Lock()
		s.loseNextPromoteReply = true
		s.mu.Unlock()
	case x < 985:
		n.kill()
	case x < 992:
		if n.up {
			n.kill()
			n.disk.powerFail(s.rng)
			s.trace("power cut on %s", n.id)
		}
	case x < 994:
		s.replaceDisk(n)
	case x < 996:
		s.trace("power cut on all")
		for _, n := range s.nodes {
			n.kill()
			n.disk.powerFail(s.rng)
		}
		for _, n := range s.nodes {
			n.start()
		}
	default:
		for _, n := range s.nodes {
			if !n.up && s.rng.IntN(2) == 0 {
				n.start()
				s.trace("start %s", n.id)
			}
		}
	}
	return nil
}

// replaceDisk wipes a node's disk or flips a bit in its newest segment. It does nothing unless
// all replicas are healthy, because a quorum of two survives the loss of only one disk.
func (s *sim) replaceDisk(n *simNode) {
	if s.diskCorrupted {
		return
	}
	for _, m := range s.nodes {
		if !m.up || !slices.Contains(s.replicaSet.Voters, m.replica()) || len(s.replicaSet.Learners) > 0 {
			return
		}
		if b := m.store.replicas[tenant]; b != nil && b.promise.missingRecords {
			return
		}
	}
	old := n.store.DiskID()
	clear(s.syncedByNode[n.index])
	n.kill()
	n.disk.powerFail(s.rng)
	if s.injectsDiskCorruption {
		s.diskCorrupted = true
		s.flipBit(n)
		n.start()
		return
	}
	s.trace("wiped %s", n.id)
	noSync := n.disk.syncLagsOneCall
	n.disk = newMemDisk()
	n.disk.syncLagsOneCall = noSync
	if s.mutant == ignoresDiskID {
		dir, _ := n.disk.newProcessView().OpenDir("meta", true)
		writeFileAtomic(dir, diskIDFile, []byte(old))
	}
	n.start()
	if s.mutant == ignoresDiskID {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.replicaSet.Learners = []command.Replica{n.replica()}
	for _, w := range s.workers {
		select {
		case w.replicaSetUpdates <- s.replicaSet:
		default:
		}
	}
}

func (s *sim) flipBit(n *simNode) {
	dir := n.disk.dirs["journal"]
	if dir == nil {
		return
	}
	names := slices.Sorted(maps.Keys(dir.currentFiles))
	for _, name := range slices.Backward(names) {
		f := dir.currentFiles[name]
		if strings.HasSuffix(name, ".seg") {
			var used []int
			for i, b := range f.data {
				if b != 0 {
					used = append(used, i)
				}
			}
			at := used[s.rng.IntN(len(used))]
			f.data[at] ^= 1 << s.rng.IntN(8)
			f.durable[at] = f.data[at]
			s.trace("flipped a bit at %d of %s on %s", at, name, n.id)
			return
		}
	}
}

// healAndCheckLiveness removes all faults and checks liveness: the tenant must be served again and all
// replicas must be complete. Otherwise a Store that rejects everything would pass.
func (s *sim) healAndCheckLiveness() error {
	s.mu.Lock()
	s.loseNextPromoteReply = false
	s.mu.Unlock()
	s.net.mu.Lock()
	s.net.blockedLinks = [simNodeCount][simNodeCount]bool{}
	s.net.mu.Unlock()
	for _, n := range s.nodes {
		if !n.up {
			n.start()
		}
	}
	for range 40 {
		if len(s.workers) == 0 || s.workers[len(s.workers)-1].epoch != s.epoch {
			s.startFailover(s.nodes[s.rng.IntN(simNodeCount)])
		}
		for range 400 {
			if err := s.runUntilIdleAndCheck(); err != nil {
				return err
			}
			queues := s.net.readyQueues()
			if len(queues) == 0 {
				time.Sleep(200 * time.Millisecond)
				continue
			}
			for _, queue := range queues {
				s.net.deliver(queue)
			}
			for _, w := range s.workers {
				w.mu.Lock()
				if !w.killed {
					if err := w.writer.sync(); err != nil {
						w.mu.Unlock()
						return err
					}
				}
				w.mu.Unlock()
			}
		}
		if s.fullyReplicated() {
			return s.checkNoSyncedRecordLost()
		}
	}
	text := ""
	for _, n := range s.nodes {
		text += fmt.Sprintf("; %s: %+v %+v", n.id, n.store.Statuses(), n.store.LocalStatuses())
	}
	return fmt.Errorf("not served after everything was repaired: epoch %d%s", s.epoch, text)
}

// fullyReplicated reports whether the node that now runs the tenant has replicated all its records to all
// voters.
func (s *sim) fullyReplicated() bool {
	for _, w := range s.workers {
		if w.epoch != s.epoch {
			continue
		}
		st, ok := w.n.store.Status(tenant)
		if !ok || len(s.replicaSet.Learners) > 0 || len(st.Peers) != simNodeCount-1 {
			return false
		}
		if st.Committed != st.Head || w.lastVerifiedAckSeq != st.Head {
			return false
		}
		for _, p := range st.Peers {
			if p.Acked != st.Head || !p.Counted || !p.Voter {
				return false
			}
		}
		return true
	}
	return false
}
