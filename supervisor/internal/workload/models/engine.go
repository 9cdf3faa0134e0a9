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

// weightsDir is the directory of the weights inside a server's sandbox; see spawn.ServerSpec.
const weightsDir = "/weights"

// launchSpec holds the inputs from which a model server's command line is built.
type launchSpec struct {
	name      string // name of the model
	spec      *manifest.Model
	weights   *manifest.Weights
	placement gpu.SlicePlacement
}

// threadCountArg returns the number of cores in the slice. Engines must be given this number, because
// with more threads than cores they waste time spinning.
func (j *launchSpec) threadCountArg() string {
	return strconv.FormatInt(max(j.placement.CPUMilli/1000, 1), 10)
}

// ggufPath returns the path of the model's first GGUF file, from which the engine finds the others.
func (j *launchSpec) ggufPath() string {
	first := ""
	for _, f := range j.weights.Files {
		if strings.HasSuffix(f.Name, ".gguf") && !strings.HasPrefix(f.Name, "mmproj") && (first == "" || f.Name < first) {
			first = f.Name
		}
	}
	return weightsDir + "/" + cmp.Or(first, "model.gguf")
}

// command returns a server's command line, its environment, and the host directories that it must
// be able to read. engineDirs is Config.Engines.
//
// Options that only some versions of an engine support are passed as environment variables, which
// other versions ignore. The options keep engines from downloading files and from logging requests.
func (j *launchSpec) command(engineDirs []string) (argv, env, read []string, err error) {
	length := strconv.FormatInt(j.spec.Context, 10)
	switch j.spec.Engine {
	case "llama.cpp":
		argv = []string{
			"llama-server", "-m", j.ggufPath(), "--host", control.ModelSocket, "--alias", j.name, "-t", j.threadCountArg(), "-c", length,
		}
		if j.placement.GPU != "" {
			argv = append(argv, "-ngl", "999")
		}
		env = []string{
			"LLAMA_OFFLINE=1", "LLAMA_ARG_UI=0", "LLAMA_ARG_NO_WEBUI=1", "LLAMA_ARG_ENDPOINT_SLOTS=0",
			fmt.Sprintf("LLAMA_ARG_CACHE_RAM=%d", j.placement.MemoryBytes>>23), // an eighth of the slice's memory, in MiB
		}
	case "vllm":
		argv = []string{"vllm", "serve", weightsDir, "--uds", control.ModelSocket, "--served-model-name", j.name}
		if j.spec.Context > 0 {
			argv = append(argv, "--max-model-len", length)
		}
		env = []string{"HF_HUB_OFFLINE=1", "TRANSFORMERS_OFFLINE=1", "VLLM_NO_USAGE_STATS=1", "OMP_NUM_THREADS=" + j.threadCountArg()}
	default:
		fill := strings.NewReplacer("{weights}", weightsDir, "{socket}", control.ModelSocket, "{threads}", j.threadCountArg())
		for _, a := range j.spec.Command {
			argv = append(argv, fill.Replace(a))
		}
	}
	argv[0], read, err = findProgram(argv[0], engineDirs)
	return argv, env, read, err
}

// isSystemPath reports whether path is in a system directory, which every sandbox can read.
func isSystemPath(path string) bool { return isUnder(path, "/usr") || isUnder(path, "/bin") }

func isUnder(path, dir string) bool {
	return strings.HasPrefix(filepath.Clean(path), filepath.Clean(dir)+"/")
}

// findProgram returns the path of a program and the directories that it needs. A bare name is
// looked up in engineDirs and then on the node's PATH.
func findProgram(program string, engineDirs []string) (path string, read []string, err error) {
	if isSystemPath(program) {
		return program, nil, nil
	}
	for _, dir := range engineDirs {
		if isUnder(program, dir) {
			return program, []string{dir}, nil
		}
		for _, path := range []string{filepath.Join(dir, "bin", program), filepath.Join(dir, program)} {
			if _, err := os.Stat(path); err == nil {
				return path, []string{dir}, nil
			}
		}
	}
	path, err = exec.LookPath(program)
	if err == nil {
		path, err = filepath.EvalSymlinks(path)
	}
	if err != nil || filepath.IsAbs(program) {
		return "", nil, fmt.Errorf("%s is not under /usr, in a directory of the node's `engines` setting, or on its PATH", program)
	}
	if isSystemPath(path) {
		return path, nil, nil
	}
	bin := filepath.Dir(path)
	for _, dir := range []string{bin, filepath.Join(filepath.Dir(bin), "lib")} {
		if _, err := os.Stat(dir); err == nil {
			read = append(read, dir)
		}
	}
	return path, read, nil
}

// maxModelServerThreads bounds the processes and threads of one model server.
const maxModelServerThreads = 4096

// start starts a process in its sandbox. Its output goes to s.output.
func (s *server) start(ctx context.Context, p desiredServerConfig) (*spawn.Process, error) {
	j := &launchSpec{name: s.id.Model, spec: p.spec, weights: p.weights, placement: s.slice.Placement}
	argv, env, read, err := j.command(s.manager.cfg.Engines)
	if err != nil {
		return nil, err
	}
	spec := spawn.ServerSpec{
		Tenant: s.id.Tenant, Slot: p.tenantUIDOffset, Name: s.id.Model, Argv: argv, Env: env, Read: read,
		Devices: s.slice.Devices, Port: p.spec.Port,
		Limits: spawn.Limits{MemoryBytes: j.placement.MemoryBytes, CPUPercent: j.placement.CPUMilli / 10, Pids: maxModelServerThreads},
	}
	if p.spec.Weights != "" {
		uid := s.manager.cfg.Spawner.ServerUID(p.tenantUIDOffset)
		spec.Weights, err = s.manager.cfg.Weights.Open(ctx, s.id.Tenant, p.spec.Weights, uid)
		if err != nil {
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
	s.manager.goroutines.Go(func() {
		defer out.Close()
		_, _ = io.Copy(&s.output, out) // Copy until every process has closed the pipe.
	})
	return s.manager.cfg.Spawner.StartServer(spec)
}
