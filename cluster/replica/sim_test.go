package replica

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"go.uber.org/zap"
)

const simNodeCount = 3

// errSafetyViolation marks a lost or conflicting record, as opposed to any other failure of a run.
var errSafetyViolation = errors.New("safety violation")

func violationf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", errSafetyViolation, fmt.Sprintf(format, args...))
}

// mutant is a deliberate bug in the simulated nodes, which the simulation must detect.
type mutant string

const (
	noMutant mutant = ""
	// injects no bug, but makes the same random choices as a run that injects one
	mutantWithoutBug      mutant = "none"
	mutantForgetsPromise  mutant = "no fencing promise"
	acksWithoutQuorum     mutant = "acknowledged by one"
	mutantSkipsSync       mutant = "skipped fsync"
	prefersLongestJournal mutant = "longest copy"
	ignoresDiskID         mutant = "ignored replica identity"
)

// sim is one run of the fault simulation. Three nodes run the real Store on simulated disks and a
// simulated network. A few fields stand in for the Raft state, and fake workers write numbered
// records. A seed determines all random choices.
type sim struct {
	rng                   *rand.Rand
	mutant                mutant
	net                   *simNet
	nodes                 [simNodeCount]*simNode
	segmentSize           int64 // size of a segment in bytes
	injectsDiskCorruption bool  // this run corrupts one disk instead of wiping disks
	diskCorrupted         bool  // the disk has been corrupted

	mu                   sync.Mutex // guards epoch, replicaSet, loseNextPromoteReply and finishedFailovers
	epoch                bulkhead.Epoch
	replicaSet           Replicas
	loseNextPromoteReply bool             // the next Promote succeeds but returns an error
	finishedFailovers    []failoverResult // finished failovers that runUntilIdleAndCheck has not processed yet
	shuttingDown         bool
	workers              []*simWorker
	ackedBySeq           map[uint64]record // acknowledged records by sequence number
	maxAckedSeq          uint64
	failoverHistory      []failoverResult              // all successful failovers
	syncedByNode         [simNodeCount]map[record]bool // records synced on each disk since it was last wiped
	// records that workers read from the files in which truncated records are saved
	recoveredRecords map[record]bool
	lastRecordID     uint64 // ID of the latest record written
	trace            func(string, ...any)

	recordCount, failoverCount, faultCount int
}

// failoverResult is the outcome of one Store.Failover call.
type failoverResult struct {
	node       *simNode
	bootCount  int
	epoch      bulkhead.Epoch
	replicaSet Replicas
	pos        Position
	records    map[uint64]record
	base       Point
	err        error
}

type simNode struct {
	s                *sim
	index            int
	id               string
	disk             *memDisk
	view             *processDiskView
	store            *Store
	ctx              context.Context // canceled when the simulated process is killed
	cancel           context.CancelFunc
	up               bool
	bootCount        int // increases with each start of the node
	pendingFailovers int // number of failovers in progress
	tasks            sync.WaitGroup
	worker           *simWorker
}

func newSim(seed uint64, m mutant, trace func(string, ...any)) *sim {
	s := &sim{rng: rand.New(rand.NewPCG(seed, 1)), mutant: m, ackedBySeq: map[uint64]record{}, recoveredRecords: map[record]bool{}, trace: trace}
	s.net = &simNet{s: s}
	s.segmentSize = []int64{4 << 10, 8 << 10, 64 << 10}[s.rng.IntN(3)]
	s.injectsDiskCorruption = m == noMutant && s.rng.IntN(3) == 0
	for i := range s.nodes {
		s.nodes[i] = &simNode{s: s, index: i, id: fmt.Sprintf("n%d", i), disk: newMemDisk()}
		s.nodes[i].disk.syncLagsOneCall = m == mutantSkipsSync
		s.syncedByNode[i] = map[record]bool{}
		s.nodes[i].start()
		s.replicaSet.Voters = append(s.replicaSet.Voters, s.nodes[i].replica())
	}
	return s
}

// traceLogger returns a logger for the Store if -sim.seed is set, and nil otherwise.
func (n *simNode) traceLogger() *zap.Logger {
	if *simSeed == 0 {
		return nil
	}
	return zap.NewExample(zap.Fields(zap.String("on", n.id)))
}

func (n *simNode) replica() command.Replica {
	return command.Replica{Node: n.id, DiskID: n.store.DiskID()}
}

func (n *simNode) start() {
	n.view = n.disk.newProcessView()
	k, err := OpenStore(StoreConfig{Node: n.id, MetaDir: "meta", MinFree: -1, FS: n.view, Log: n.traceLogger(),
		Dir: func(bulkhead.TenantID) string { return "journal" }, Open: n.dial, Fence: n.fence,
		RateLimit: RateLimit{Rate: -1}})
	if err != nil {
		panic(err)
	}
	if n.s.mutant == prefersLongestJournal {
		k.prefersReplica = func(a, b Position) bool { return a.Seq > b.Seq }
	}
	n.s.net.mu.Lock()
	defer n.s.net.mu.Unlock()
	n.store, n.up = k, true
	n.bootCount++
	n.ctx, n.cancel = context.WithCancel(context.Background())
}

// kill simulates a crash of the node's process, which closes its files and connections.
func (n *simNode) kill() {
	if !n.up {
		return
	}
	n.s.net.mu.Lock()
	n.up = false
	n.s.net.mu.Unlock()
	n.view.kill()
	n.cancel()
	if n.worker != nil {
		n.worker.kill()
	}
	n.s.net.disconnect(func(c *simConn) bool { return c.fromNode == n.index || c.toNode == n.index })
	n.tasks.Wait()
	n.store.Close() // writes nothing, because the killed process can no longer access the disk
}

func (n *simNode) fence(_ context.Context, _ bulkhead.TenantID, e bulkhead.Epoch) (bool, error) {
	n.s.mu.Lock()
	w := n.worker
	n.s.mu.Unlock()
	if w != nil && w.epoch < e {
		w.kill()
	}
	return false, nil
}

// startFailover starts a failover to the node in a new epoch.
func (s *sim) startFailover(n *simNode) {
	s.mu.Lock()
	s.epoch++
	t := failoverResult{node: n, bootCount: n.bootCount, epoch: s.epoch, replicaSet: Replicas{slices.Clone(s.replicaSet.Voters), slices.Clone(s.replicaSet.Learners)}}
	s.mu.Unlock()
	n.pendingFailovers++
	n.tasks.Go(func() {
		t.pos, t.err = n.store.Failover(n.ctx, FailoverRequest{Tenant: tenant, Epoch: t.epoch, Voters: t.replicaSet.Voters})
		if t.err == nil {
			if dir, err := n.view.OpenDir("journal", false); err == nil {
				t.records, t.base, _, t.err = readRecords(dir)
			} else {
				t.err = err
			}
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.finishedFailovers = append(s.finishedFailovers, t)
	})
}

// finishFailover checks that a failover kept all acknowledged records, and starts its worker.
func (s *sim) finishFailover(t failoverResult) error {
	t.node.pendingFailovers--
	if t.err != nil || !t.node.up || t.node.bootCount != t.bootCount {
		s.trace("failover %d on %s: %v", t.epoch, t.node.id, t.err)
		return nil
	}
	s.failoverCount++
	s.trace("failover %d on %s up to %d", t.epoch, t.node.id, t.pos.Seq)
	for seq, r := range s.ackedBySeq {
		mustBePresent := r.epoch < t.epoch && seq > t.base.Seq
		if mustBePresent && t.records[seq] != r {
			return violationf("epoch %d begins on %s without acknowledged record %d of epoch %d", t.epoch, t.node.id, seq, r.epoch)
		}
	}
	s.failoverHistory = append(s.failoverHistory, t)
	n := t.node
	dir, err := n.view.OpenDir("journal", false)
	if err != nil {
		return err
	}
	here, there := net.Pipe()
	w := &simWorker{
		n:                          n,
		epoch:                      t.epoch,
		sock:                       newChunkSocket(here),
		replicaSetUpdates:          make(chan Replicas, 16),
		writtenBySeq:               map[uint64]record{},
		ackSeqRequiredToDeleteFile: map[string]uint64{},
	}
	w.writer, err = openJournalWriter(dir, t.epoch, s.segmentSize, func(p control.JournalChunk) { w.sock.queue <- p })
	if err != nil {
		w.sock.Close()
		if errors.Is(err, ErrBusy) {
			// a newer epoch has already begun, so the Store holds the directory lock and no worker can start
			return nil
		}
		return fmt.Errorf("epoch %d: worker cannot open the journal after failover: %w", t.epoch, err)
	}
	s.mu.Lock()
	n.worker = w
	s.workers = append(s.workers, w)
	w.replicaSetUpdates <- s.replicaSet // the replica set may have changed since the epoch began
	s.mu.Unlock()
	n.tasks.Go(func() {
		err := n.store.Replicate(n.ctx, OwnerConfig{Tenant: tenant, Epoch: t.epoch, Voters: t.replicaSet.Voters, Learners: t.replicaSet.Learners,
			WorkerConn: there, Promote: func(_ context.Context, _ []command.Replica, want Replicas) (Replicas, error) {
				return s.promote(t.epoch, want)
			}, Updates: w.replicaSetUpdates})
		w.kill()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.trace("owner %d on %s ended: %v", t.epoch, n.id, err)
	})
	n.tasks.Go(func() {
		for {
			seq, err := control.ReadAck(here)
			if err != nil {
				return
			}
			w.mu.Lock()
			w.quorumSeq = seq
			w.mu.Unlock()
		}
	})
	return s.write(w, 1)
}

func (s *sim) promote(epoch bulkhead.Epoch, want Replicas) (Replicas, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if epoch != s.epoch {
		return Replicas{}, errors.New("refused: not the tenant's epoch")
	}
	s.replicaSet = want
	if s.loseNextPromoteReply {
		s.loseNextPromoteReply = false
		return Replicas{}, errors.New("outcome unknown")
	}
	s.trace("promoted: %v", want)
	return want, nil
}

// runUntilIdleAndCheck runs all goroutines until they block, checks the invariants and processes finished failovers.
func (s *sim) runUntilIdleAndCheck() error {
	for {
		synctest.Wait()
		if err := s.checkAckedRecords(); err != nil {
			return err
		}
		s.mu.Lock()
		events := s.finishedFailovers
		s.finishedFailovers = nil
		s.workers = slices.DeleteFunc(s.workers, func(w *simWorker) bool { return w.killed })
		s.mu.Unlock()
		if s.mutant == mutantForgetsPromise {
			s.clearPromisedEpochs()
		}
		if len(events) == 0 {
			return nil
		}
		for _, t := range events {
			if err := s.finishFailover(t); err != nil {
				return err
			}
		}
	}
}

// clearPromisedEpochs injects the bug mutantForgetsPromise: it makes all idle nodes forget the newest epoch
// that they accepted, so that they accept writes from old workers again.
func (s *sim) clearPromisedEpochs() {
	for _, n := range s.nodes {
		if n.up && n.pendingFailovers == 0 && n.store.replicas[tenant] != nil {
			if b := n.store.replicas[tenant]; b.localWriterEpoch == 0 {
				b.promise.epoch = 0
			}
		}
	}
}

// step performs one random action: a delivery, a write, a sync, a delay, a failover or a fault.
func (s *sim) step() error {
	n := s.nodes[s.rng.IntN(simNodeCount)]
	switch x := s.rng.IntN(1000); {
	case x < 560:
		if queues := s.net.readyQueues(); len(queues) > 0 {
			s.net.deliver(queues[s.rng.IntN(len(queues))])
		}
	case x < 740:
		if len(s.workers) > 0 {
			return s.write(s.workers[s.rng.IntN(len(s.workers))], 1+s.rng.IntN(3))
		}
	case x < 860:
		if len(s.workers) > 0 {
			w := s.workers[s.rng.IntN(len(s.workers))]
			w.mu.Lock()
			defer w.mu.Unlock()
			if !w.killed {
				return w.writer.sync()
			}
		}
	case x < 900:
		time.Sleep(time.Duration(s.rng.IntN(400)) * time.Millisecond)
	case x < 905:
		time.Sleep(time.Duration(s.rng.IntN(22)) * time.Second)
	case x < 925:
		if n.up {
			s.startFailover(n)
		}
	default:
		return s.injectFault(n, x)
	}
	return nil
}

func (s *sim) run(steps int) (err error) {
	defer s.shutDown()
	s.startFailover(s.nodes[0])
	for range steps {
		if err := s.runUntilIdleAndCheck(); err != nil {
			return err
		}
		if err := s.step(); err != nil {
			return err
		}
	}
	if err := s.runUntilIdleAndCheck(); err != nil {
		return err
	}
	if s.mutant != noMutant {
		return nil
	}
	return s.healAndCheckLiveness()
}

func (s *sim) shutDown() {
	s.net.mu.Lock()
	s.shuttingDown = true
	s.net.mu.Unlock()
	for _, n := range s.nodes {
		n.kill()
	}
	s.net.disconnect(func(*simConn) bool { return true })
	s.net.tasks.Wait()
}
