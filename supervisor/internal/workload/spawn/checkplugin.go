package spawn

import (
	"debug/elf"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// CheckPlugin runs a plugin binary in a sandbox like the production one and has it describe
// itself. The error explains to the plugin's author why it cannot run on this node.
func (s *Spawner) CheckPlugin(name, digest string, binary *os.File) error {
	program, err := elf.NewFile(binary)
	if err != nil {
		return errors.New("it is not a complete Linux binary (ELF)")
	}
	if slices.ContainsFunc(program.Progs, func(p *elf.Prog) bool { return p.Type == elf.PT_INTERP }) {
		return errors.New("it needs shared libraries, which its sandbox does not have: build it with CGO_ENABLED=0")
	}
	machines := map[string]elf.Machine{"amd64": elf.EM_X86_64, "arm64": elf.EM_AARCH64}
	if program.Machine != machines[runtime.GOARCH] {
		return fmt.Errorf("it is built for %v and this node is %s: build it with GOARCH=%s",
			program.Machine, runtime.GOARCH, runtime.GOARCH)
	}
	result, err := s.call(request{Op: opDescribePlugin, Plugin: &pluginRequest{Name: name, Digest: digest}}, binary)
	if err != nil {
		return fmt.Errorf("it exits during startup: %.500q", err.Error())
	}
	var info struct{ Endpoints []string }
	if json.Unmarshal(result.reply.Output, &info) != nil {
		return fmt.Errorf("it writes %.200q to its standard output, which is reserved for the plugin protocol", result.reply.Output)
	}
	for _, e := range info.Endpoints {
		if bulkhead.FindEndpoint(e) == nil {
			return fmt.Errorf("it serves the endpoint %.64q, which this node does not support", e)
		}
	}
	return nil
}

// describePlugin runs a plugin in describe mode and replies with its output.
func (s *server) describePlugin(id uint64, r pluginRequest, binary *os.File) error {
	image, err := s.acquirePluginImage(binary, r.Digest)
	if err != nil {
		return err
	}
	defer s.releasePluginImage(r.Digest)
	// BULKHEAD_DESCRIBE makes sdk.Serve print the plugin's description and exit.
	start, err := json.Marshal(control.PluginStart{Name: r.Name, Env: []string{"BULKHEAD_DESCRIBE=1"}, Sandbox: control.Sandbox{
		Namespaces: s.host.hasNamespaces, Landlock: true, Seccomp: true, DataDir: pluginSocketDirName,
		MemoryBytes: fallbackMemoryLimitBytes,
	}})
	if err != nil {
		return err
	}
	output, err := s.runAndCapture(s.host, s.scratchDir, pluginSocketDirName,
		[]string{"bulkhead-worker", control.PluginCommand}, start, image)
	if err == nil {
		s.sendReply(id, reply{Output: output})
	}
	return err
}
