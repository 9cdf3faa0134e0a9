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

// State is the lifecycle state of a model server; see the package comment.
type State string

// States of a model server.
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
	Requests int // number of running requests
	Waiting  int // requests that wait for the server
}

// server manages one hosted model. It runs at most one process at a time.
type server struct {
	manager *Manager
	id      modelID
	output  outputBuffer
	close   context.CancelCauseFunc // stops the server permanently

	// Only the goroutine of run uses these fields.
	slice *gpuslice.Slice // acquired slice, which is kept across restarts; nil if there is none
	// Name of the SliceClaim, the tenant's request for GPU resources, that provides the slice.
	claimName              string
	gpuReservationReleased bool // true if the resources reserved for this model were freed for other models

	mu          sync.Mutex // protects the following fields
	desired     desiredServerConfig
	state       State
	stateReason string
	stateSince  time.Time
	changed     chan struct{}           // closed and replaced to wake the goroutines that wait for a change
	stopProcess context.CancelCauseFunc // stops the current process
	process     *spawn.Process          // the process that accepts requests; nil if there is none
	// Duplicated socket descriptors, one per running request, to detect when it ends.
	runningRequestSocketFDs []int
	pendingDials            int       // number of requests that are connecting
	lastUsed                time.Time // when the server last had a request
	waitingRequests         int       // number of requests that wait for the server to become ready

	restarts              restartPolicy
	retryAt               time.Time       // earliest time of the next start
	missingSliceOrWeights bool            // the last start lacked its slice or weights; a request retries it without waiting for retryAt
	inCrashLoop           bool            // restarts are suspended until the Model or its weights change
	failedStarts          int             // number of failed starts
	startErr              *bulkhead.Error // error that requests get for the last failure
}

func (m *Manager) newServer(id modelID, p desiredServerConfig) *server {
	ctx, cancel := context.WithCancelCause(context.Background())
	now := time.Now()
	s := &server{
		manager: m, id: id, close: cancel, desired: p, state: Asleep, stateSince: now, lastUsed: now,
		changed: make(chan struct{}), stopProcess: func(error) {},
	}
	m.goroutines.Go(func() { s.run(ctx) })
	return s
}

// notifyChanged wakes all goroutines that wait on s.changed. s.mu must be held.
func (s *server) notifyChanged() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// setState records a new state. The process p is nil in every state except Ready.
func (s *server) setState(state State, reason string, p *spawn.Process) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state != state || s.stateReason != reason {
		s.manager.cfg.Log.Info("hosted model changed state", zap.String("tenant", string(s.id.Tenant)), zap.String("model", s.id.Model),
			zap.String("state", string(state)), zap.String("reason", reason))
		s.stateSince = time.Now()
	}
	s.state, s.stateReason = state, reason
	s.process = p
	s.notifyChanged()
}

// update applies a new configuration. If the Model or its weights have changed, it stops the
// current process and resets the restart policy.
func (s *server) update(p desiredServerConfig) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.generation == s.desired.generation {
		return
	}
	s.desired, s.process = p, nil
	s.restarts = restartPolicy{}
	s.retryAt = time.Time{}
	s.inCrashLoop = false
	s.stopProcess(errModelChanged)
	s.notifyChanged()
}

// connect waits until a process is ready and returns a connection to it.
func (s *server) connect(ctx context.Context) (*os.File, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	deadline, failedStarts := time.Now().Add(s.desired.spec.ColdStart()), s.failedStarts
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	s.waitingRequests++
	s.lastUsed = time.Now()
	defer func() { s.waitingRequests-- }()
	if s.missingSliceOrWeights {
		s.retryAt = time.Time{}
	}
	// Wake the goroutine in s.run, unless an earlier waiting request has already done so.
	if s.waitingRequests == 1 || s.missingSliceOrWeights {
		s.notifyChanged()
	}
	for {
		if s.failedStarts > failedStarts || s.inCrashLoop || s.retryAt.After(deadline) {
			return nil, s.startErr
		}
		changed, timeout := s.changed, fallbackWakeupInterval
		if s.process != nil {
			if conn := s.dial(ctx); conn != nil {
				return conn, nil
			}
			timeout = redialDelay // The process has exited, or its accept queue is full.
		}
		s.mu.Unlock()
		select {
		case <-changed:
		case <-time.After(timeout):
		case <-ctx.Done():
		}
		s.mu.Lock()
		if err := ctx.Err(); err != nil {
			return nil, bulkhead.CodeModelStarting.Err().WithCause(err)
		}
	}
}

// dial returns a connection to the process for one request, or nil if it cannot connect. s.mu must
// be held, and is released while connecting.
func (s *server) dial(ctx context.Context) *os.File {
	p := s.process
	s.pendingDials++
	s.mu.Unlock()
	conn, err := s.manager.cfg.Spawner.ConnectServer(ctx, p)
	s.mu.Lock()
	s.pendingDials--
	if err != nil {
		return nil
	}
	if err := s.trackConn(conn); err != nil {
		conn.Close()
		return nil
	}
	return conn
}

// redialDelay is the time between two attempts to connect to a ready process.
const redialDelay = 50 * time.Millisecond

// fallbackWakeupInterval is used in place of an infinite timeout, where a goroutine only waits to be notified
// of a change.
const fallbackWakeupInterval = time.Hour

func (s *server) status() Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	return Status{
		Model:    s.id.Model,
		State:    s.state,
		Reason:   s.stateReason,
		Since:    s.stateSince,
		Requests: s.runningRequests(),
		Waiting:  s.waitingRequests,
	}
}

// Reasons for which a process is stopped. They appear in the model's status.
var (
	errModelChanged = errors.New("its Model or weights have changed")
	errIdle         = errors.New("it was idle")
	errSliceRevoked = errors.New("it has lost its slice")
	errModelRemoved = errors.New("the model no longer belongs on this node")
	errShuttingDown = errors.New("the node is shutting down")
)

// trackConn keeps a duplicate of a request's socket. Workers use one connection per request to a
// hosted model, so the open sockets are the running requests. s.mu must be held.
func (s *server) trackConn(conn *os.File) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	s.lastUsed = time.Now()
	var dupErr error
	err = raw.Control(func(fd uintptr) {
		var dup int
		dup, dupErr = unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0)
		if dupErr == nil {
			s.runningRequestSocketFDs = append(s.runningRequestSocketFDs, dup)
		}
	})
	return errors.Join(err, dupErr)
}

// runningRequests releases the closed sockets and returns the number of open ones. s.mu must be held.
func (s *server) runningRequests() int {
	if len(s.runningRequestSocketFDs) > 0 {
		s.lastUsed = time.Now()
	}
	s.runningRequestSocketFDs = slices.DeleteFunc(s.runningRequestSocketFDs, func(fd int) bool {
		if !egress.IsSocketClosed(fd) {
			return false
		}
		unix.Close(fd)
		return true
	})
	return len(s.runningRequestSocketFDs)
}

// closeConns closes all tracked sockets after the process has exited.
func (s *server) closeConns() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, fd := range s.runningRequestSocketFDs {
		unix.Close(fd)
	}
	s.runningRequestSocketFDs = nil
}
