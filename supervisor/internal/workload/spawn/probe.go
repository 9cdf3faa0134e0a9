package spawn

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// host is what this host gives to children.
type host struct {
	ownUIDs    bool // tenants have uids of their own
	namespaces bool // user namespace and all others
}

var errNotRoot = errors.New("only root can give each tenant a uid of its own")

// probe finds out by trying which way of making workers this host allows: what
// a kernel allows depends on settings, security modules and containers in ways
// that no file tells. The layers are those of a worker that was made that way
// and locked itself down; one that is off says why. The error says why not even
// a plain process can be a worker.
func (s *server) probe(r initRequest) (host, []control.Layer, error) {
	noUIDs, noNamespaces := errNotRoot, errors.New("not configured")
	root := os.Geteuid() == 0
	info, err := s.worker.Stat()
	if err != nil {
		return host{}, nil, fmt.Errorf("look at the worker binary: %w", err)
	}
	runnable := info.Mode()&0o001 != 0
	if root && !runnable {
		noUIDs = errors.New("only its owner may run bulkhead-worker: chmod 755 it")
	}
	for _, h := range []host{{true, true}, {false, true}, {true, false}, {false, false}} {
		if h.ownUIDs && !(root && runnable) || h.namespaces && r.NoNamespaces {
			continue
		}
		var layers []control.Layer
		if layers, err = s.try(h, r.ScratchDir); err == nil {
			explain(layers, noUIDs, noNamespaces)
			return h, layers, nil
		}
		if h.ownUIDs {
			noUIDs = err
		}
		if h.namespaces {
			noNamespaces = err
		}
	}
	return host{}, nil, fmt.Errorf("no worker can run here: %w", err)
}

// explain sets the reasons of the layers that a process cannot know itself: it
// sees that it lacks them, the spawner knows what was refused.
func explain(layers []control.Layer, noUIDs, noNamespaces error) {
	for i := range layers {
		switch l := &layers[i]; {
		case l.On:
		case l.Name == "uid":
			l.Detail = reason(noUIDs, againstUIDs())
		case control.IsNamespace(l.Name):
			l.Detail = reason(noNamespaces, againstNamespaces())
		}
	}
}

// try has a worker that is made in the way of h lock itself down, and returns the layers
// that it reports.
func (s *server) try(h host, scratch string) ([]control.Layer, error) {
	box, err := json.Marshal(control.Sandbox{Namespaces: h.namespaces, Landlock: true, Seccomp: true, DataDir: dataName})
	if err != nil {
		return nil, err
	}
	said, err := s.capture(h, scratch, dataName, []string{"bulkhead-worker", control.ProbeCommand, string(box)}, nil)
	if err != nil {
		return nil, err
	}
	var layers []control.Layer
	if err := json.Unmarshal(said, &layers); err != nil {
		return nil, fmt.Errorf("read the layers of a first worker: %w", err)
	}
	return layers, nil
}

const (
	captured    = 16 << 10 // bytes of output that capture reads: who writes more is killed
	captureTime = 30 * time.Second
)

// capture starts a worker binary in a new place below scratch, in the way of h, and returns
// its standard output when it has ended well. Else the error has its standard error. folder is
// the one that it may write to, orders can be read from descriptor 3, and more follow that.
func (s *server) capture(h host, scratch, folder string, argv []string, orders []byte, more ...*os.File) ([]byte, error) {
	dir, err := os.MkdirTemp(scratch, "bulkhead-probe-")
	if err != nil {
		return nil, fmt.Errorf("use the data folder (--data, or data_dir in the node's file): %w", err)
	}
	defer os.RemoveAll(dir)
	if err := h.prepareDir(dir, folder, 0); err != nil {
		return nil, err
	}
	pipes, err := openPipes()
	if err != nil {
		return nil, err
	}
	defer pipes.close()
	if _, err := pipes.start[1].Write(orders); err != nil {
		return nil, err
	}
	p, err := s.forkHere(h, childSpec{
		binary: s.worker, dir: dir, group: group{}, argv: argv, env: []string{runtimeEnv()},
		files: append([]*os.File{s.null, pipes.out[1], pipes.err[1], pipes.start[0]}, more...),
	})
	for _, f := range []*os.File{pipes.out[1], pipes.err[1], pipes.start[1]} {
		f.Close()
	}
	if err != nil {
		return nil, fmt.Errorf("clone: %w", err)
	}
	late := time.AfterFunc(captureTime, func() { _ = p.Kill() })
	defer late.Stop()
	var complaint []byte
	var readers sync.WaitGroup
	readers.Go(func() { complaint, _ = io.ReadAll(io.LimitReader(pipes.err[0], captured)) })
	said, _ := io.ReadAll(io.LimitReader(pipes.out[0], captured))
	readers.Wait()
	if state, err := p.Wait(); err != nil || !state.Success() {
		return nil, errors.New(cmp.Or(strings.TrimSpace(string(complaint)), fmt.Sprint(state)))
	}
	return said, nil
}

// forkHere forks on the forking thread and waits for it.
func (s *server) forkHere(h host, b childSpec) (p *os.Process, err error) {
	done := make(chan struct{})
	s.forks <- func() {
		p, err = h.fork(b)
		close(done)
	}
	<-done
	return p, err
}
