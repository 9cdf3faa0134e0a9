package egress

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// closedConnCleanupInterval is how often the supervisor closes its duplicate descriptors of connections that a
// worker has closed. It affects only how long their descriptors stay open, not when the provider sees the
// connection close.
const closedConnCleanupInterval = 5 * time.Second

// Limits on a plugin request: environment variables, their total size, and a socket name's length.
const (
	maxPluginEnvVars   = 16
	maxPluginEnvBytes  = 32 << 10
	maxSocketNameBytes = 64
)

// Plugins manages the plugin processes of one worker. The worker receives the code of a
// *control.BrokerError, and CodeFailed for any other error. Implementations must be safe for
// concurrent use.
type Plugins interface {
	// StartPlugin starts the adapter of one of the tenant's providers.
	StartPlugin(ctx context.Context, provider string, env []string) (id uint64, stdout, stderr *os.File, err error)
	// ConnectPlugin connects to a socket by its name in the plugin's directory.
	ConnectPlugin(ctx context.Context, id uint64, name string) (*os.File, error)
	// KillPlugin kills a plugin. It is not an error if the plugin has already exited.
	KillPlugin(id uint64) error
}

// Serve handles the broker requests of one worker until the socket closes or ctx ends. It returns
// an error only if the worker violates the protocol. Before it returns, it shuts down all of the
// worker's connections and waits for its goroutines. plugins may be nil. At most one call of
// Serve may run per Tenant.
func (t *Tenant) Serve(ctx context.Context, conn *control.BrokerConn, plugins Plugins) error {
	ctx, cancel := context.WithCancel(ctx)
	defer t.revokeAll()
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	defer conn.Close()

	s := &workerSession{tenant: t, conn: conn, plugins: plugins}
	defaultSlots := make(chan struct{}, maxConcurrentRequests)
	hostedSlots := make(chan struct{}, maxConcurrentHostedModelRequests)
	running.Go(func() { t.reapClosedConnsPeriodically(ctx) })
	for {
		req, err := conn.ReadRequest()
		if err != nil {
			return readError(err)
		}
		t.requestCount.Add(1)
		slots := defaultSlots
		if target, _ := t.Target(req.Provider); target.Hosted {
			slots = hostedSlots
		}
		select {
		case slots <- struct{}{}:
		default:
			s.reject(req.ID, control.CodeBusy, errors.New("too many requests at once"))
			continue
		}
		running.Go(func() {
			defer func() { <-slots }()
			s.handle(ctx, req)
		})
	}
}

func (t *Tenant) reapClosedConnsPeriodically(ctx context.Context) {
	tick := time.NewTicker(closedConnCleanupInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			t.reapClosedConns()
		}
	}
}

func readError(err error) error {
	if errors.Is(err, control.ErrFrame) {
		return fmt.Errorf("broker socket: %w", err)
	}
	return nil // The worker has exited, or Serve was canceled.
}

// workerSession holds the state of Tenant.Serve while it handles one worker's requests for connections and plugins.
type workerSession struct {
	tenant  *Tenant
	conn    *control.BrokerConn
	plugins Plugins
}

func (s *workerSession) handle(ctx context.Context, req control.BrokerRequest) {
	var err error
	switch req.Op {
	case control.OpDial:
		err = s.dial(ctx, req)
	case control.OpPluginStart:
		err = s.startPlugin(ctx, req)
	case control.OpPluginConnect:
		err = s.connectPlugin(ctx, req)
	case control.OpPluginKill:
		err = s.killPlugin(req)
	default:
		err = &control.BrokerError{Op: "request", Code: control.CodeNotFound, Detail: "no such operation"}
	}
	if err != nil {
		s.reject(req.ID, errorCode(err), err)
	}
}

// reject counts a failed request and sends the error to the worker. A send error is ignored,
// because it means that the worker is gone, which Serve notices too.
func (s *workerSession) reject(id uint64, code string, err error) {
	switch code {
	case control.CodeDenied, control.CodeNotFound:
		s.tenant.deniedRequests.Add(1)
	case control.CodeBusy:
		s.tenant.throttledRequests.Add(1)
	default:
		s.tenant.failedRequests.Add(1)
	}
	_ = s.conn.SendResponse(control.BrokerResponse{ID: id, Code: code, Detail: errorDetail(err)})
}

// errorDetail returns the detail text that the worker receives for err. Resolver and dial errors
// contain internal addresses, so only texts written by Bulkhead are passed on.
func errorDetail(err error) string {
	var denied *DeniedError
	var broker *control.BrokerError
	var model *bulkhead.Error
	switch {
	case errors.As(err, &model): // The message is safe for clients; the wrapped error is not.
		return model.Message
	case errors.As(err, &denied):
		return denied.Reason
	case errors.As(err, &broker):
		return broker.Detail
	}
	return ""
}

func (s *workerSession) dial(ctx context.Context, req control.BrokerRequest) error {
	target, ok := s.tenant.Target(req.Provider)
	dialable := target.Host != "" || target.Hosted
	if !ok || !dialable {
		return &control.BrokerError{Op: req.Op, Code: control.CodeNotFound, Detail: "no such provider in the policy"}
	}
	if !s.tenant.reserveConn() {
		return &control.BrokerError{Op: req.Op, Code: control.CodeBusy, Detail: "dial rate or open connections"}
	}
	conn, err := s.tenant.cfg.connect(ctx, req.Provider, target)
	if err != nil {
		s.tenant.cancelReservation()
		return err
	}
	defer conn.Close()
	return s.passToWorker(req, conn, target)
}

// passToWorker sends the connected socket to the worker. The duplicate is registered first, so
// that the connection can be revoked from the moment the worker has it.
func (s *workerSession) passToWorker(req control.BrokerRequest, conn *os.File, target Target) error {
	lent, err := newRevocableConn(conn, req.Provider, target)
	if err != nil {
		s.tenant.cancelReservation()
		return err
	}
	if !s.tenant.registerConn(lent) {
		s.tenant.cancelReservation()
		lent.revoke()
		return &control.BrokerError{Op: req.Op, Code: control.CodeNotFound, Detail: "the policy changed"}
	}
	s.tenant.connsPassedToWorker.Add(1)
	_ = s.conn.SendResponse(control.BrokerResponse{ID: req.ID}, conn) // fails only when the worker is gone
	return nil
}

func (s *workerSession) startPlugin(ctx context.Context, req control.BrokerRequest) error {
	target, ok := s.tenant.Target(req.Provider)
	if !ok || !target.Plugin || s.plugins == nil {
		return &control.BrokerError{Op: req.Op, Code: control.CodeNotFound, Detail: "no plugin for this provider"}
	}
	if err := checkPluginEnv(req.Env); err != nil {
		return &control.BrokerError{Op: req.Op, Code: control.CodeDenied, Detail: err.Error()}
	}
	id, stdout, stderr, err := s.plugins.StartPlugin(ctx, req.Provider, req.Env)
	if err != nil {
		return err
	}
	defer closeAll(stdout, stderr)
	if err := s.conn.SendResponse(control.BrokerResponse{ID: req.ID, Plugin: id}, stdout, stderr); err != nil {
		_ = s.plugins.KillPlugin(id) // The worker never learned the plugin's ID.
	}
	return nil
}

func (s *workerSession) connectPlugin(ctx context.Context, req control.BrokerRequest) error {
	if s.plugins == nil {
		return &control.BrokerError{Op: req.Op, Code: control.CodeNotFound, Detail: "no such plugin"}
	}
	if !validSocketName(req.Path) {
		return &control.BrokerError{Op: req.Op, Code: control.CodeDenied, Detail: "not a socket name"}
	}
	file, err := s.plugins.ConnectPlugin(ctx, req.Plugin, req.Path)
	if err != nil {
		return err
	}
	defer file.Close()
	_ = s.conn.SendResponse(control.BrokerResponse{ID: req.ID}, file)
	return nil
}

func (s *workerSession) killPlugin(req control.BrokerRequest) error {
	if s.plugins == nil {
		return &control.BrokerError{Op: req.Op, Code: control.CodeNotFound, Detail: "no such plugin"}
	}
	if err := s.plugins.KillPlugin(req.Plugin); err != nil {
		return err
	}
	_ = s.conn.SendResponse(control.BrokerResponse{ID: req.ID})
	return nil
}

// checkPluginEnv allows the variables of go-plugin's handshake and rejects those that affect the dynamic
// linker or the Go runtime.
func checkPluginEnv(env []string) error {
	size := 0
	for _, kv := range env {
		name, value, ok := strings.Cut(kv, "=")
		if !ok || name == "" || strings.Trim(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_") != "" || strings.ContainsRune(value, 0) {
			return errors.New("malformed environment")
		}
		if strings.HasPrefix(name, "LD_") || strings.HasPrefix(name, "GO") {
			return fmt.Errorf("environment variable %s", name)
		}
		size += len(kv)
	}
	if len(env) > maxPluginEnvVars || size > maxPluginEnvBytes {
		return errors.New("environment too large")
	}
	return nil
}

func validSocketName(s string) bool {
	return s != "" && len(s) <= maxSocketNameBytes && s[0] != '.' && !strings.ContainsAny(s, "/\x00")
}

func closeAll(files ...*os.File) {
	for _, f := range files {
		if f != nil {
			f.Close()
		}
	}
}
