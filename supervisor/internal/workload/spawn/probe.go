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

// hostFeatures lists the isolation features that this host allows for children.
type hostFeatures struct {
	hasPerTenantUIDs bool // each tenant has its own UID
	hasNamespaces    bool // children get a user namespace and all other namespaces
}

var errNotRoot = errors.New("only root can give each tenant a uid of its own")

// probeHost finds the strongest isolation that this host allows by starting trial workers. Trying is
// the only reliable way, because the result depends on kernel settings, security modules and
// container runtimes. It returns the sandbox layers that the successful worker reported, with a
// reason for each layer that is off. It fails if not even an unisolated worker can run.
func (s *server) probeHost(r initRequest) (hostFeatures, []control.Layer, error) {
	noUIDs, noNamespaces := errNotRoot, errors.New("not configured")
	root := os.Geteuid() == 0
	info, err := s.workerBinary.Stat()
	if err != nil {
		return hostFeatures{}, nil, fmt.Errorf("stat the worker binary: %w", err)
	}
	runnable := info.Mode()&0o001 != 0
	if root && !runnable {
		noUIDs = errors.New("only its owner may run bulkhead-worker: chmod 755 it")
	}
	for _, h := range []hostFeatures{{true, true}, {false, true}, {true, false}, {false, false}} {
		uidsUnavailable := h.hasPerTenantUIDs && (!root || !runnable)
		namespacesDisabled := h.hasNamespaces && r.NoNamespaces
		if uidsUnavailable || namespacesDisabled {
			continue
		}
		var layers []control.Layer
		layers, err = s.runTrialWorker(h, r.ScratchDir)
		if err == nil {
			explainMissingSandboxLayers(layers, noUIDs, noNamespaces)
			return h, layers, nil
		}
		if h.hasPerTenantUIDs {
			noUIDs = err
		}
		if h.hasNamespaces {
			noNamespaces = err
		}
	}
	return hostFeatures{}, nil, fmt.Errorf("no worker can run here: %w", err)
}

// explainMissingSandboxLayers adds the reasons for missing UID and namespace layers. The worker only sees that
// they are missing; the errors that caused it occurred in the spawner.
func explainMissingSandboxLayers(layers []control.Layer, noUIDs, noNamespaces error) {
	for i := range layers {
		switch l := &layers[i]; {
		case l.On:
		case l.Name == "uid":
			l.Detail = describeFailure(noUIDs, whyNoTenantUIDs())
		case control.IsNamespace(l.Name):
			l.Detail = describeFailure(noNamespaces, whyNoNamespaces())
		}
	}
}

// runTrialWorker starts a trial worker with the features h, and returns the sandbox layers that the
// worker reports after it has confined itself.
func (s *server) runTrialWorker(h hostFeatures, scratch string) ([]control.Layer, error) {
	sandbox, err := json.Marshal(control.Sandbox{Namespaces: h.hasNamespaces, Landlock: true, Seccomp: true, DataDir: dataDirName})
	if err != nil {
		return nil, err
	}
	output, err := s.runAndCapture(h, scratch, dataDirName, []string{"bulkhead-worker", control.ProbeCommand, string(sandbox)}, nil)
	if err != nil {
		return nil, err
	}
	var layers []control.Layer
	if err := json.Unmarshal(output, &layers); err != nil {
		return nil, fmt.Errorf("parse the sandbox layers of the trial worker: %w", err)
	}
	return layers, nil
}

const (
	maxCapturedOutputBytes = 16 << 10         // bytes of stdout and of stderr that runAndCapture reads
	outputCaptureTimeout   = 30 * time.Second // runAndCapture kills a process that runs longer
)

// runAndCapture runs the worker binary with the features h in a temporary directory below scratch,
// and returns its stdout. If the process fails, the error contains its stderr. The process may
// write to the subdirectory writableDir. It can read input from descriptor 3, and extraFiles get
// the following descriptors.
func (s *server) runAndCapture(
	h hostFeatures, scratch, writableDir string, argv []string, input []byte, extraFiles ...*os.File,
) ([]byte, error) {
	dir, err := os.MkdirTemp(scratch, "bulkhead-probe-")
	if err != nil {
		return nil, fmt.Errorf("use the data directory (--data, or data_dir in the configuration file): %w", err)
	}
	defer os.RemoveAll(dir)
	if err := h.prepareDir(dir, writableDir, 0); err != nil {
		return nil, err
	}
	pipes, err := openPipes()
	if err != nil {
		return nil, err
	}
	defer pipes.close()
	if _, err := pipes.startMessage[1].Write(input); err != nil {
		return nil, err
	}
	p, err := s.forkOnDedicatedThread(h, childSpec{
		binary: s.workerBinary, dir: dir, cgroup: cgroup{}, argv: argv, env: []string{runtimeEnv()},
		files: append([]*os.File{s.devNull, pipes.stdout[1], pipes.stderr[1], pipes.startMessage[0]}, extraFiles...),
	})
	for _, f := range []*os.File{pipes.stdout[1], pipes.stderr[1], pipes.startMessage[1]} {
		f.Close()
	}
	if err != nil {
		return nil, fmt.Errorf("clone: %w", err)
	}

	killTimer := time.AfterFunc(outputCaptureTimeout, func() { _ = p.Kill() })
	defer killTimer.Stop()
	var stderr []byte
	var readers sync.WaitGroup
	readers.Go(func() { stderr, _ = io.ReadAll(io.LimitReader(pipes.stderr[0], maxCapturedOutputBytes)) })
	output, _ := io.ReadAll(io.LimitReader(pipes.stdout[0], maxCapturedOutputBytes))
	readers.Wait()
	if state, err := p.Wait(); err != nil || !state.Success() {
		return nil, errors.New(cmp.Or(strings.TrimSpace(string(stderr)), fmt.Sprint(state)))
	}
	return output, nil
}

// forkOnDedicatedThread runs h.fork on the forking thread and returns its result.
func (s *server) forkOnDedicatedThread(h hostFeatures, spec childSpec) (p *os.Process, err error) {
	done := make(chan struct{})
	s.forkQueue <- func() {
		p, err = h.fork(spec)
		close(done)
	}
	<-done
	return p, err
}
