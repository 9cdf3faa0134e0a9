package models

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/spawn"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// weightsDir is where a server finds its weights; see spawn.ServerSpec.
const weightsDir = "/weights"

// job is what an engine is told about the server that it becomes.
type job struct {
	name    string // of the model
	spec    *manifest.Model
	weights *manifest.Weights
	place   gpu.SlicePlacement
}

// threads returns the number of cores of the slice. Engines must know it: with more threads
// than cores they spin for each other.
func (j *job) threads() string { return strconv.FormatInt(max(j.place.CPUMilli/1000, 1), 10) }

// gguf returns the path of the model's first GGUF file, which leads to its other parts.
func (j *job) gguf() string {
	first := ""
	for _, f := range j.weights.Files {
		if strings.HasSuffix(f.Name, ".gguf") && !strings.HasPrefix(f.Name, "mmproj") && (first == "" || f.Name < first) {
			first = f.Name
		}
	}
	return weightsDir + "/" + cmp.Or(first, "model.gguf")
}

// command returns a server's program with its arguments, its environment, and the folders
// of the host that it must be able to read. folders are those of the node's configuration.
//
// Options that only some versions of an engine have are given as variables, which the others
// ignore. None may reach for files or models elsewhere, and none logs requests.
func (j *job) command(folders []string) (argv, env, read []string, err error) {
	length := strconv.FormatInt(j.spec.Context, 10)
	switch j.spec.Engine {
	case "llama.cpp":
		argv = []string{"llama-server", "-m", j.gguf(), "--host", control.ModelSocket, "--alias", j.name, "-t", j.threads(), "-c", length}
		if j.place.GPU != "" {
			argv = append(argv, "-ngl", "999")
		}
		env = []string{
			"LLAMA_OFFLINE=1", "LLAMA_ARG_UI=0", "LLAMA_ARG_NO_WEBUI=1", "LLAMA_ARG_ENDPOINT_SLOTS=0",
			fmt.Sprintf("LLAMA_ARG_CACHE_RAM=%d", j.place.MemoryBytes>>23), // MiB: an eighth of the slice
		}
	case "vllm":
		argv = []string{"vllm", "serve", weightsDir, "--uds", control.ModelSocket, "--served-model-name", j.name}
		if j.spec.Context > 0 {
			argv = append(argv, "--max-model-len", length)
		}
		env = []string{"HF_HUB_OFFLINE=1", "TRANSFORMERS_OFFLINE=1", "VLLM_NO_USAGE_STATS=1", "OMP_NUM_THREADS=" + j.threads()}
	default:
		fill := strings.NewReplacer("{weights}", weightsDir, "{socket}", control.ModelSocket, "{threads}", j.threads())
		for _, a := range j.spec.Command {
			argv = append(argv, fill.Replace(a))
		}
	}
	argv[0], read, err = find(argv[0], folders)
	return argv, env, read, err
}

// ofSystem reports whether every server can read the path.
func ofSystem(path string) bool { return below(path, "/usr") || below(path, "/bin") }

func below(path, folder string) bool {
	return strings.HasPrefix(filepath.Clean(path), filepath.Clean(folder)+"/")
}

// find returns the path of a program, and the folders that belong to it. One without a path
// is looked for in the configured folders, then on the node's PATH.
func find(program string, folders []string) (path string, read []string, err error) {
	if ofSystem(program) {
		return program, nil, nil
	}
	for _, folder := range folders {
		if below(program, folder) {
			return program, []string{folder}, nil
		}
		for _, path := range []string{filepath.Join(folder, "bin", program), filepath.Join(folder, program)} {
			if _, err := os.Stat(path); err == nil {
				return path, []string{folder}, nil
			}
		}
	}
	if path, err = exec.LookPath(program); err == nil {
		path, err = filepath.EvalSymlinks(path)
	}
	if err != nil || filepath.IsAbs(program) {
		return "", nil, fmt.Errorf("%s is neither below /usr, nor in a folder of the node's setting `engines`, nor on its PATH", program)
	}
	if ofSystem(path) {
		return path, nil, nil
	}
	bin := filepath.Dir(path)
	for _, folder := range []string{bin, filepath.Join(filepath.Dir(bin), "lib")} {
		if _, err := os.Stat(folder); err == nil {
			read = append(read, folder)
		}
	}
	return path, read, nil
}

// maxThreads bounds the processes and threads of one model server.
const maxThreads = 4096

// start starts a process in its sandbox. Its output goes to s.output.
func (s *server) start(ctx context.Context, p plan) (*spawn.Process, error) {
	j := &job{name: s.id.Model, spec: p.spec, weights: p.weights, place: s.slice.Place}
	argv, env, read, err := j.command(s.m.cfg.Engines)
	if err != nil {
		return nil, err
	}
	spec := spawn.ServerSpec{
		Tenant: s.id.Tenant, Slot: p.slot, Name: s.id.Model, Argv: argv, Env: env, Read: read,
		Devices: s.slice.Devices, Port: p.spec.Port,
		Limits: spawn.Limits{MemoryBytes: j.place.MemoryBytes, CPUPercent: j.place.CPUMilli / 10, Pids: maxThreads},
	}
	if p.spec.Weights != "" {
		if spec.Weights, err = s.m.cfg.Weights.Open(ctx, s.id.Tenant, p.spec.Weights, s.m.cfg.Spawner.ServerUID(p.slot)); err != nil {
			return nil, err
		}
	}
	out, log, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("pipe for the output of the server: %w", err)
	}
	defer log.Close()
	spec.Log = log
	fmt.Fprintf(&s.output, "--- %s: %s\n", time.Now().UTC().Format(time.RFC3339), argv)
	s.m.live.Go(func() {
		defer out.Close()
		_, _ = io.Copy(&s.output, out) // until the last process has closed it
	})
	return s.m.cfg.Spawner.StartServer(spec)
}
