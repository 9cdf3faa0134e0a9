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

// CheckPlugin runs a plugin in a sandbox like that of its later life, where it has to describe
// itself. The error says in words for its author why it cannot run on this node.
func (s *Spawner) CheckPlugin(name, digest string, binary *os.File) error {
	program, err := elf.NewFile(binary)
	if err != nil {
		return errors.New("it is no whole Linux binary (ELF)")
	}
	if slices.ContainsFunc(program.Progs, func(p *elf.Prog) bool { return p.Type == elf.PT_INTERP }) {
		return errors.New("it needs libraries of the system, which its sandbox does not have: build it with CGO_ENABLED=0")
	}
	if machine := map[string]elf.Machine{"amd64": elf.EM_X86_64, "arm64": elf.EM_AARCH64}[runtime.GOARCH]; program.Machine != machine {
		return fmt.Errorf("it is built for %v and this node is %s: build it with GOARCH=%s", program.Machine, runtime.GOARCH, runtime.GOARCH)
	}
	a, err := s.ask(request{Op: opTry, Plugin: &pluginRequest{Name: name, Digest: digest}}, binary)
	if err != nil {
		return fmt.Errorf("it ends at its start: %.500q", err.Error())
	}
	var info struct{ Endpoints []string }
	if json.Unmarshal(a.reply.Said, &info) != nil {
		return fmt.Errorf("it writes %.200q to its standard output, which is not for it to use", a.reply.Said)
	}
	for _, e := range info.Endpoints {
		if bulkhead.FindEndpoint(e) == nil {
			return fmt.Errorf("it serves the endpoint %.64q, which this node does not know", e)
		}
	}
	return nil
}

// tryPlugin answers with what a plugin says of itself.
func (s *server) tryPlugin(id uint64, r pluginRequest, binary *os.File) error {
	image, err := s.seal(binary, r.Digest)
	if err != nil {
		return err
	}
	defer s.unseal(r.Digest)
	// For this variable see sdk.Serve.
	orders, err := json.Marshal(control.PluginStart{Name: r.Name, Env: []string{"BULKHEAD_DESCRIBE=1"}, Sandbox: control.Sandbox{
		Namespaces: s.host.namespaces, Landlock: true, Seccomp: true, DataDir: runName, MemoryBytes: lowMemory,
	}})
	if err != nil {
		return err
	}
	said, err := s.capture(s.host, s.scratch, runName, []string{"bulkhead-worker", control.PluginCommand}, orders, image)
	if err == nil {
		s.answer(id, reply{Said: said})
	}
	return err
}
