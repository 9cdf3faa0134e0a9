//go:build linux

package control

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// BrokerError is the error for a broker request that the peer refused or could not carry out.
type BrokerError struct {
	Op     string
	Code   string // see BrokerResponse.Code
	Detail string // meant for the operator's log; only ClientError may expose it to a client
}

func (e *BrokerError) Error() string {
	if e.Detail == "" {
		return "broker " + e.Op + ": " + e.Code
	}
	return "broker " + e.Op + ": " + e.Code + ": " + e.Detail
}

// Retry-After values for a hosted model that is starting or has failed.
const (
	retryAfterModelStarting = 5 * time.Second
	retryAfterModelFailed   = 30 * time.Second
)

// ClientError converts e to an error for the API client if e reports that a hosted model (one that Bulkhead runs
// itself) is unavailable. It returns nil for all other failures, whose details clients must not see.
func (e *BrokerError) ClientError() *bulkhead.Error {
	code := bulkhead.Code(e.Code)
	if code.Kind() != bulkhead.Unavailable {
		return nil
	}
	clientErr := bulkhead.NewError(code, e.Detail)
	clientErr.RetryAfter = retryAfterModelFailed
	if code == bulkhead.CodeModelStarting {
		clientErr.RetryAfter = retryAfterModelStarting
	}
	return clientErr.WithCause(e)
}

// Timeout implements net.Error. It reports whether a deadline passed.
func (e *BrokerError) Timeout() bool { return e.Code == CodeTimeout }

// Temporary implements net.Error. It reports whether a later attempt may succeed.
func (e *BrokerError) Temporary() bool { return e.Code == CodeBusy || e.Code == CodeTimeout }

// Broker is the client side of a broker socket. A worker uses it to call the supervisor, and the
// supervisor uses it to call the init process of a model server's sandbox. It is safe for concurrent
// use, and a canceled call leaks no descriptor.
type Broker struct {
	conn         *BrokerConn
	readLoopDone chan struct{} // closed when readLoop has returned

	mu               sync.Mutex
	lastID           uint64                       // ID of the most recent request
	pendingCallsByID map[uint64]chan brokerResult // calls that await a response, by request ID; each channel has capacity 1
	err              error                        // the error that ended readLoop
}

// brokerResult is a response together with the descriptors that were attached to it.
type brokerResult struct {
	response BrokerResponse
	files    []*os.File
}

// NewBroker returns a client that takes ownership of conn, and starts reading responses from it.
func NewBroker(conn *BrokerConn) *Broker {
	b := &Broker{conn: conn, readLoopDone: make(chan struct{}), pendingCallsByID: make(map[uint64]chan brokerResult)}
	go b.readLoop()
	return b
}

// Close closes the broker socket and waits for the reader goroutine. Pending calls fail.
func (b *Broker) Close() error {
	err := b.conn.Close()
	<-b.readLoopDone
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

// Dial returns a connection to the named provider of the tenant configuration, which may be a hosted
// model. If the supervisor refuses or fails to connect, the error is a *BrokerError.
func (b *Broker) Dial(ctx context.Context, provider string) (net.Conn, error) {
	result, err := b.call(ctx, BrokerRequest{Op: OpDial, Provider: provider}, 1)
	if err != nil {
		return nil, err
	}
	conn, err := fileConn(OpDial, result.files[0])
	if err != nil {
		return nil, err
	}
	stream, ok := conn.(streamConn)
	if !ok {
		conn.Close()
		return nil, fmt.Errorf("broker %s: %w: descriptor is a %s socket, want a stream", OpDial, ErrFrame, conn.LocalAddr().Network())
	}
	return &upstreamConn{stream}, nil
}

// streamConn is a connection that supports half-close, such as a TCP or Unix stream socket.
type streamConn interface {
	net.Conn
	CloseRead() error
	CloseWrite() error
}

// upstreamConn is a connection whose descriptor the supervisor also holds, so that it can revoke the
// connection. Closing only the worker's descriptor would not end the connection, and the provider
// would keep generating and charging for a canceled stream.
type upstreamConn struct{ streamConn }

// Close shuts the connection down in both directions and then closes the descriptor.
func (c *upstreamConn) Close() error {
	_ = c.CloseWrite() // fails with ENOTCONN if the provider has already closed the connection
	_ = c.CloseRead()
	return c.streamConn.Close()
}

// StartPlugin starts a plugin process for the provider's adapter. env holds go-plugin's handshake
// variables. The returned pipes reach EOF when the process exits.
func (b *Broker) StartPlugin(ctx context.Context, provider string, env []string) (id uint64, stdout, stderr *os.File, err error) {
	result, err := b.call(ctx, BrokerRequest{Op: OpPluginStart, Provider: provider, Env: env}, 2)
	if err != nil {
		return 0, nil, nil, err
	}
	return result.response.Plugin, result.files[0], result.files[1], nil
}

// ConnectPlugin connects to a Unix socket of the plugin with the given ID. path is relative to the
// plugin's socket directory.
func (b *Broker) ConnectPlugin(ctx context.Context, id uint64, path string) (net.Conn, error) {
	result, err := b.call(ctx, BrokerRequest{Op: OpPluginConnect, Plugin: id, Path: path}, 1)
	if err != nil {
		return nil, err
	}
	return fileConn(OpPluginConnect, result.files[0])
}

// KillPlugin terminates a plugin process. It is not an error if the process has already exited.
func (b *Broker) KillPlugin(ctx context.Context, id uint64) error {
	_, err := b.call(ctx, BrokerRequest{Op: OpPluginKill, Plugin: id}, 0)
	return err
}

// call sends req and waits for a successful response that carries exactly wantFiles descriptors.
func (b *Broker) call(ctx context.Context, req BrokerRequest, wantFiles int) (brokerResult, error) {
	results, err := b.registerCall(&req)
	if err != nil {
		return brokerResult{}, fmt.Errorf("broker %s: %w", req.Op, err)
	}
	if err := b.conn.SendRequest(req); err != nil {
		b.abandonCall(req.ID, results)
		return brokerResult{}, fmt.Errorf("broker %s: %w", req.Op, err)
	}
	select {
	case result, ok := <-results:
		return checkBrokerResult(req.Op, result, ok, wantFiles)
	case <-ctx.Done():
		b.abandonCall(req.ID, results)
		return brokerResult{}, fmt.Errorf("broker %s: %w", req.Op, ctx.Err())
	}
}

// registerCall assigns an ID to req and returns the channel that will receive its response.
func (b *Broker) registerCall(req *BrokerRequest) (chan brokerResult, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.err != nil {
		return nil, b.err
	}
	b.lastID++
	req.ID = b.lastID
	results := make(chan brokerResult, 1)
	b.pendingCallsByID[req.ID] = results
	return results, nil
}

// abandonCall stops waiting for a response. If the response has already arrived, it closes its files.
func (b *Broker) abandonCall(id uint64, results chan brokerResult) {
	b.mu.Lock()
	delete(b.pendingCallsByID, id)
	b.mu.Unlock()
	select {
	case result := <-results:
		closeFiles(result.files)
	default:
	}
}

// readLoop delivers responses to their callers until the socket fails or is closed.
func (b *Broker) readLoop() {
	defer close(b.readLoopDone)
	for {
		response, files, err := b.conn.ReadResponse()
		if err != nil {
			b.failPendingCalls(err)
			return
		}
		b.deliverResult(brokerResult{response, files})
	}
}

// deliverResult passes a response to the call that is waiting for it. It sends while holding the lock, so that
// abandonCall finds either the map entry or the response in the channel.
func (b *Broker) deliverResult(result brokerResult) {
	b.mu.Lock()
	defer b.mu.Unlock()
	results, ok := b.pendingCallsByID[result.response.ID]
	if !ok {
		closeFiles(result.files)
		return
	}
	delete(b.pendingCallsByID, result.response.ID)
	results <- result
}

// failPendingCalls closes the socket and makes all pending and future calls fail with err.
func (b *Broker) failPendingCalls(err error) {
	b.conn.Close()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.err = fmt.Errorf("broker connection is closed: %w", err)
	for id, results := range b.pendingCallsByID {
		delete(b.pendingCallsByID, id)
		close(results)
	}
}

// checkBrokerResult converts a failed or malformed response to an error and closes its files. ok is false
// if the socket was closed before a response arrived.
func checkBrokerResult(op string, result brokerResult, ok bool, wantFiles int) (brokerResult, error) {
	if !ok {
		return brokerResult{}, fmt.Errorf("broker %s: %w", op, net.ErrClosed)
	}
	if result.response.Code != "" {
		closeFiles(result.files)
		return brokerResult{}, &BrokerError{Op: op, Code: result.response.Code, Detail: result.response.Detail}
	}
	if len(result.files) != wantFiles {
		closeFiles(result.files)
		return brokerResult{}, fmt.Errorf("broker %s: %w: %d descriptors, want %d", op, ErrFrame, len(result.files), wantFiles)
	}
	return result, nil
}

// fileConn converts a connected socket to a net.Conn and closes f. It works in the sandbox, because
// net.FileConn calls neither socket nor connect.
func fileConn(op string, f *os.File) (net.Conn, error) {
	defer f.Close()
	conn, err := net.FileConn(f)
	if err != nil {
		return nil, fmt.Errorf("broker %s: convert descriptor to a connection: %w", op, err)
	}
	return conn, nil
}
