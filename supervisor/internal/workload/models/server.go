package models

import (
	"context"
	"errors"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/egress"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/gpuslice"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/spawn"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"
)

// State is what a model server is doing; see the package comment.
type State string

// The states.
const (
	Asleep   State = "asleep"
	Starting State = "starting"
	Loading  State = "loading"
	Ready    State = "ready"
	Stopping State = "stopping"
	Failed   State = "failed"
)

// Status describes a hosted model on this node.
type Status struct {
	Model    string
	State    State
	Reason   string // why it is in this state; may be empty
	Since    time.Time
	Requests int // that the server answers now
	Waiting  int // requests that wait for the server
}

// server is a hosted model: one process after the other.
type server struct {
	m      *Manager
	id     modelID
	output output
	close  context.CancelCauseFunc // ends it for good
	slice  *gpuslice.Slice         // of run, as the next two; it outlives processes; nil = none
	claim  string                  // whose slice it is or would be
	free   bool                    // the slice was given back

	mu        sync.Mutex // of all below
	plan      plan
	state     State
	reason    string
	since     time.Time
	changed   chan struct{}           // closed and replaced at each change that somebody may wait for
	interrupt context.CancelCauseFunc // ends the present process
	process   *spawn.Process          // that takes requests; nil = none
	conns     []int                   // duplicates of the connections of its requests
	dialing   int                     // requests that are getting a connection
	used      time.Time               // when it last had a request
	waiting   int                     // requests that wait for it

	restarts restarts
	pause    time.Time       // no start before
	lacks    bool            // a slice or weights: no start before pause, but for a request
	final    bool            // no start before the object changes
	missed   int             // starts that failed
	refusal  *bulkhead.Error // why the last one did
}

func (m *Manager) newServer(id modelID, p plan) *server {
	ctx, cancel := context.WithCancelCause(context.Background())
	now := time.Now()
	s := &server{
		m: m, id: id, close: cancel, plan: p, state: Asleep, since: now, used: now,
		changed: make(chan struct{}), interrupt: func(error) {},
	}
	m.live.Go(func() { s.run(ctx) })
	return s
}

// touch wakes all who wait for a change. s.mu is held.
func (s *server) touch() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// enter notes a new state. Only in Ready there is a process.
func (s *server) enter(state State, reason string, p *spawn.Process) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state != state || s.reason != reason {
		s.m.cfg.Log.Info("hosted model", zap.String("tenant", string(s.id.Tenant)), zap.String("model", s.id.Model),
			zap.String("state", string(state)), zap.String("reason", reason))
		s.since = time.Now()
	}
	s.state, s.reason, s.process = state, reason, p
	s.touch()
}

// change puts a new plan in force. If it is for another server, the present one ends, and
// failures are forgotten.
func (s *server) change(p plan) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.generation == s.plan.generation {
		return
	}
	s.plan, s.process = p, nil
	s.restarts, s.pause, s.final = restarts{}, time.Time{}, false
	s.interrupt(errChanged)
	s.touch()
}

// connect returns a connection to the process. It waits for one that is ready.
func (s *server) connect(ctx context.Context) (*os.File, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	deadline, missed := time.Now().Add(s.plan.spec.ColdStart()), s.missed
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	s.waiting, s.used = s.waiting+1, time.Now()
	defer func() { s.waiting-- }()
	if s.lacks {
		s.pause = time.Time{}
	}
	if s.waiting == 1 || s.lacks { // else run knows that a process is wanted
		s.touch()
	}
	for {
		if s.missed > missed || s.final || s.pause.After(deadline) {
			return nil, s.refusal
		}
		changed, again := s.changed, never
		if s.process != nil {
			if conn := s.dial(ctx); conn != nil {
				return conn, nil
			}
			again = busyPause // it has ended, or has no room for another connection
		}
		s.mu.Unlock()
		select {
		case <-changed:
		case <-time.After(again):
		case <-ctx.Done():
		}
		s.mu.Lock()
		if err := ctx.Err(); err != nil {
			return nil, bulkhead.NewError(bulkhead.CodeModelStarting, bulkhead.CodeModelStarting.Message()).WithCause(err)
		}
	}
}

// dial returns a connection to the process for one request, or nil if it takes none. s.mu is
// held, but for the time of the call.
func (s *server) dial(ctx context.Context) *os.File {
	p := s.process
	s.dialing++
	s.mu.Unlock()
	conn, err := s.m.cfg.Spawner.ConnectServer(ctx, p)
	s.mu.Lock()
	s.dialing--
	if err != nil {
		return nil
	}
	if err := s.hold(conn); err != nil {
		conn.Close()
		return nil
	}
	return conn
}

// busyPause is the time between two tries to connect to a process that is ready.
const busyPause = 50 * time.Millisecond

// never is the time between two looks at something that tells of its changes.
const never = time.Hour

func (s *server) status() Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	return Status{Model: s.id.Model, State: s.state, Reason: s.reason, Since: s.since, Requests: s.running(), Waiting: s.waiting}
}

// Why a process ends.
var (
	errChanged = errors.New("its object has changed")
	errUnused  = errors.New("nobody used it")
	errLost    = errors.New("it has lost its slice")
	errGone    = errors.New("the model does not belong on this node")

	errStopping = errors.New("the node stops")
)

// hold keeps a duplicate of a request's connection: workers use one for each request of a
// hosted model, so a server is busy while one is open. s.mu is held.
func (s *server) hold(conn *os.File) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	s.used = time.Now()
	var dupErr error
	err = raw.Control(func(fd uintptr) {
		var dup int
		if dup, dupErr = unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0); dupErr == nil {
			s.conns = append(s.conns, dup)
		}
	})
	return errors.Join(err, dupErr)
}

// running returns the number of requests that run. s.mu is held.
func (s *server) running() int {
	if len(s.conns) > 0 {
		s.used = time.Now()
	}
	s.conns = slices.DeleteFunc(s.conns, func(fd int) bool {
		if !egress.IsSocketClosed(fd) {
			return false
		}
		unix.Close(fd)
		return true
	})
	return len(s.conns)
}

// forget closes all duplicates: the process is gone, and with it the requests.
func (s *server) forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, fd := range s.conns {
		unix.Close(fd)
	}
	s.conns = nil
}
