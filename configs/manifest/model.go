package manifest

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

const (
	maxArguments = 64
	maxArgument  = 1024 // bytes
	maxReady     = 30 * 24 * time.Hour
)

// Model is a hosted model: a model server of the tenant's own, on its slice, inside its
// walls. Routes, prices and reports see a provider with the name of the object.
type Model struct {
	Claim         string `json:"claim" doc:"Name of the tenant's SliceClaim that the server runs on."`
	Engine        string `json:"engine" doc:"llama.cpp, vllm or command."`
	Command       Argv   `json:"command,omitempty" doc:"Engine command: any server with OpenAI's API, as its absolute path and arguments. {weights} stands for the folder of the weights, {socket} for the unix socket to listen on, {threads} for the cores of the slice."`
	Port          int    `json:"port,omitempty" doc:"Engine command: TCP port that the server listens on, on its own loopback, instead of {socket}."`
	Weights       string `json:"weights,omitempty" doc:"Name of the Weights; see bulkhead weights add."`
	Context       int64  `json:"context,omitempty" doc:"Context window in tokens; default: the engine's."`
	Idle          *Idle  `json:"idle,omitempty" doc:"What happens to an unused server; default: nothing."`
	MinReady      int    `json:"min_ready,omitempty" doc:"1: the server runs before the first request, and never sleeps."`
	ColdStartWait string `json:"cold_start_wait,omitempty" doc:"Longest time that a request waits for the server to start, default 2m; then it gets 503."`
}

// Argv is a program with its arguments: unlike the other lists of texts, in their order.
type Argv []string

// Idle says what happens to a model server that gets no requests.
type Idle struct {
	SleepAfter   string `json:"sleep_after,omitempty" doc:"The server ends; it holds its slice."`
	ReleaseAfter string `json:"release_after,omitempty" doc:"The slice is given back, too: nobody pays for it, and others may take it."`
}

// ColdStart returns how long a request waits for the server to start.
func (m *Model) ColdStart() time.Duration {
	d, err := time.ParseDuration(cmp.Or(m.ColdStartWait, "2m"))
	if err != nil {
		return 0 // Check has refused it
	}
	return d
}

// IdleTimes returns how long a server without requests runs, and how long it holds its
// slice. 0 = for ever.
func (m *Model) IdleTimes() (sleep, release time.Duration) {
	if m.Idle == nil || m.MinReady > 0 {
		return 0, 0
	}
	sleep, _ = time.ParseDuration(m.Idle.SleepAfter) // Check has refused what does not parse
	release, _ = time.ParseDuration(m.Idle.ReleaseAfter)
	if release > 0 && (sleep == 0 || sleep > release) {
		sleep = release
	}
	return sleep, release
}

// Summary implements Spec.
func (m *Model) Summary() string { return m.Engine + " " + m.Weights + " on " + m.Claim }

func (m *Model) check(c *object) {
	c.name("spec.claim", m.Claim, bulkhead.ValidName, "want the name of a SliceClaim")
	switch m.Engine {
	case "llama.cpp", "vllm":
		c.name("spec.weights", m.Weights, ValidWeights, weightsRule)
		if len(m.Command) > 0 || m.Port != 0 {
			c.add("spec.command", "only the engine command has a command and a port")
		}
	case "command":
		m.checkCommand(c)
	default:
		c.add("spec.engine", fmt.Sprintf("%.40q is no engine; one of llama.cpp, vllm, command", m.Engine))
	}
	c.tokens("spec.context", m.Context)
	if m.MinReady < 0 || m.MinReady > 1 {
		c.add("spec.min_ready", "want 0 or 1")
	}
	c.optional("spec.cold_start_wait", m.ColdStartWait, 0, maxTimeout)
	if i := m.Idle; i != nil {
		for field, d := range map[string]string{"sleep_after": i.SleepAfter, "release_after": i.ReleaseAfter} {
			c.optional("spec.idle."+field, d, time.Second, maxReady)
		}
	}
}

func (m *Model) checkCommand(c *object) {
	if len(m.Command) == 0 || len(m.Command) > maxArguments || m.Command[0] == "" || m.Command[0][0] != '/' {
		c.add("spec.command", fmt.Sprintf("want an absolute path and at most %d arguments", maxArguments-1))
	}
	for i, a := range m.Command {
		if len(a) > maxArgument || strings.Contains(a, "\x00") {
			c.add(fmt.Sprintf("spec.command[%d]", i), fmt.Sprintf("want at most %d bytes, none of them zero", maxArgument))
		}
	}
	if m.Port < 0 || m.Port > 65535 {
		c.add("spec.port", "want 1 to 65535")
	}
}

func (m *Model) refer(c *set, from Ref) {
	if !c.seen[Ref{Kind: KindSliceClaim, Tenant: from.Tenant, Name: m.Claim}] {
		c.add(from, "spec.claim", fmt.Sprintf("tenant %q has no SliceClaim %q", from.Tenant, m.Claim))
	}
	if m.Weights != "" && !c.visible(KindWeights, from.Tenant, m.Weights) {
		c.add(from, "spec.weights", fmt.Sprintf("no Weights %q of tenant %q or for all; see bulkhead weights add", m.Weights, from.Tenant))
	}
	if c.visible(KindProvider, from.Tenant, from.Name) {
		c.add(from, "metadata.name", "a provider that the tenant sees has this name; a Model is a provider, too")
	}
}
