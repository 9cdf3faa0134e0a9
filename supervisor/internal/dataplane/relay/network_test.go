package relay

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"sync"
	"testing"

	"github.com/hashicorp/yamux"
)

// plainNetwork carries streams over bare yamux sessions on loopback, one per pair of nodes. As in
// yamux, Close ends only the sending side of a stream. Calls are direct function calls.
type plainNetwork struct {
	tb testing.TB

	mu                sync.Mutex
	endpoints         map[string]*plainEndpoint
	sessions          map[[2]string]*yamux.Session // keyed by source and destination node
	disconnectedNodes map[string]bool
	running           sync.WaitGroup
}

func newPlainNetwork(tb testing.TB) *plainNetwork {
	f := &plainNetwork{tb: tb, endpoints: map[string]*plainEndpoint{}, sessions: map[[2]string]*yamux.Session{}, disconnectedNodes: map[string]bool{}}
	tb.Cleanup(f.running.Wait)
	return f
}

type plainEndpoint struct {
	network        *plainNetwork
	id             string
	mu             sync.Mutex
	streamHandlers map[string]func(ctx context.Context, peer string, c net.Conn)
	callHandlers   map[string]func(ctx context.Context, peer string, in json.RawMessage) (any, error)
}

func (f *plainNetwork) attach(id string) endpoint {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := &plainEndpoint{network: f, id: id, streamHandlers: map[string]func(context.Context, string, net.Conn){},
		callHandlers: map[string]func(context.Context, string, json.RawMessage) (any, error){}}
	f.endpoints[id] = p
	return p
}

func (f *plainNetwork) disconnect(id string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.disconnectedNodes[id] = true
	for pair, s := range f.sessions {
		if pair[0] == id || pair[1] == id {
			s.Close()
			delete(f.sessions, pair)
		}
	}
}

// openStreams returns the number of open streams from one node to another.
func (f *plainNetwork) openStreams(from, to string) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	if s := f.sessions[[2]string{from, to}]; s != nil {
		return s.NumStreams()
	}
	return 0
}

// reconnect reverses disconnect.
func (f *plainNetwork) reconnect(id string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.disconnectedNodes[id] = false
}

func (p *plainEndpoint) HandleStream(service string, h func(context.Context, string, net.Conn)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.streamHandlers[service] = h
}

func (p *plainEndpoint) HandleCall(method string, h func(context.Context, string, json.RawMessage) (any, error)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.callHandlers[method] = h
}

func (p *plainEndpoint) Call(ctx context.Context, node, method string, in, out any) error {
	p.network.mu.Lock()
	other, down := p.network.endpoints[node], p.network.disconnectedNodes[node] || p.network.disconnectedNodes[p.id]
	p.network.mu.Unlock()
	if down || other == nil {
		return errDisconnected
	}
	other.mu.Lock()
	h := other.callHandlers[method]
	other.mu.Unlock()
	var raw json.RawMessage
	if err := toRawJSON(in, &raw); err != nil {
		return err
	}
	got, err := h(ctx, p.id, raw)
	if err != nil {
		return err
	}
	if err := toRawJSON(got, &raw); err != nil {
		return err
	}
	return json.Unmarshal(raw, out)
}

func (p *plainEndpoint) Open(_ context.Context, node, service string) (net.Conn, error) {
	s, err := p.network.session(p.id, node)
	if err != nil {
		return nil, err
	}
	c, err := s.OpenStream()
	if err != nil {
		return nil, err
	}
	_, err = c.Write([]byte(service + "\n"))
	return c, err
}

func (f *plainNetwork) session(from, to string) (*yamux.Session, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.disconnectedNodes[from] || f.disconnectedNodes[to] || f.endpoints[to] == nil {
		return nil, errDisconnected
	}
	if s := f.sessions[[2]string{from, to}]; s != nil && !s.IsClosed() {
		return s, nil
	}
	a, b, err := connPair()
	if err != nil {
		return nil, err
	}
	conf := yamux.DefaultConfig()
	conf.LogOutput = io.Discard
	conf.EnableKeepAlive = false
	conf.AcceptBacklog = 1024
	there, err := yamux.Server(b, conf)
	if err != nil {
		return nil, err
	}
	s, err := yamux.Client(a, conf)
	if err != nil {
		return nil, err
	}
	f.sessions[[2]string{from, to}] = s
	f.running.Go(func() { f.endpoints[to].serve(from, there) })
	return s, nil
}

// plainStream exposes yamux's Close, which is a half-close, as CloseWrite.
type plainStream struct{ *yamux.Stream }

func (s plainStream) CloseWrite() error { return s.Close() }

func (p *plainEndpoint) serve(peer string, s *yamux.Session) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var running sync.WaitGroup
	for {
		c, err := s.AcceptStream()
		if err != nil {
			break
		}
		running.Go(func() {
			service := make([]byte, 0, 16)
			for b := make([]byte, 1); ; service = append(service, b[0]) {
				if _, err := io.ReadFull(c, b); err != nil {
					return
				}
				if b[0] == '\n' {
					break
				}
			}
			p.mu.Lock()
			h := p.streamHandlers[string(service)]
			p.mu.Unlock()
			h(ctx, peer, plainStream{c})
		})
	}
	s.Close()
	cancel()
	running.Wait()
}

func connPair() (net.Conn, net.Conn, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, nil, err
	}
	defer l.Close()
	a, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		return nil, nil, err
	}
	b, err := l.Accept()
	return a, b, err
}
