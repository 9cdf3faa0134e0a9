package manifest

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

const (
	maxCommandArgs         = 64
	maxCommandArgBytes     = 1024 // length of one argument of the model server's command
	maxModelServerIdleTime = 30 * 24 * time.Hour
)

// Model is a hosted model: a sandboxed model server that runs on a slice, a share of a node's CPU,
// memory and GPU that the tenant has reserved. Routes, prices and reports treat it as a provider with
// the object's name.
type Model struct {
	Claim         string `json:"claim" doc:"Name of the tenant's SliceClaim that the server runs on."`
	Engine        string `json:"engine" doc:"llama.cpp, vllm or command."`
	Command       Argv   `json:"command,omitempty" doc:"For engine command: the absolute path and arguments of any server that implements OpenAI's API. {weights} is replaced with the weights directory, {socket} with the Unix socket to listen on, and {threads} with the slice's number of cores."`
	Port          int    `json:"port,omitempty" doc:"For engine command: the TCP port on which the server listens in its own network namespace, if it does not use {socket}."`
	Weights       string `json:"weights,omitempty" doc:"Name of the Weights object; see bulkhead weights add."`
	Context       int64  `json:"context,omitempty" doc:"Context window in tokens. Default: the engine's default."`
	Idle          *Idle  `json:"idle,omitempty" doc:"When to stop a server that receives no requests. Default: never."`
	MinReady      int    `json:"min_ready,omitempty" doc:"If 1, the server starts before the first request and is never stopped for being idle."`
	Free          bool   `json:"free,omitempty" doc:"Requests cost 0 unless a price book has a price for the model, so that budgets do not reject it as unpriced. The time for which the slice is held is still recorded."`
	ColdStartWait string `json:"cold_start_wait,omitempty" doc:"Maximum time that a request waits for the server to start before it fails with 503. Default: 2m."`
}

// Argv is a program and its arguments. Unlike other string lists in a spec, its order matters.
type Argv []string

// Idle configures when a model server that receives no requests is stopped.
type Idle struct {
	SleepAfter   string `json:"sleep_after,omitempty" doc:"Idle time after which the server is stopped. It keeps its slice."`
	ReleaseAfter string `json:"release_after,omitempty" doc:"Idle time after which the slice is released too. It is then no longer billed, and other claims can use it."`
}

// ColdStart returns how long a request waits for the server to start.
func (m *Model) ColdStart() time.Duration {
	d, err := time.ParseDuration(cmp.Or(m.ColdStartWait, "2m"))
	if err != nil {
		return 0 // unreachable: Check rejects invalid durations
	}
	return d
}

// IdleTimes returns the idle time after which the server is stopped and the idle time after which
// its reserved CPU, memory and GPU are released. Zero means never.
func (m *Model) IdleTimes() (sleep, release time.Duration) {
	if m.Idle == nil || m.MinReady > 0 {
		return 0, 0
	}
	sleep, _ = time.ParseDuration(m.Idle.SleepAfter) // Check rejects invalid durations
	release, _ = time.ParseDuration(m.Idle.ReleaseAfter)
	if release > 0 && (sleep == 0 || sleep > release) {
		sleep = release
	}
	return sleep, release
}

// Summary describes the object in a few words for listings. It implements Spec.
func (m *Model) Summary() string { return m.Engine + " " + m.Weights + " on " + m.Claim }

func (m *Model) check(c *objectChecker) {
	c.checkName("spec.claim", m.Claim, bulkhead.ValidName, "use the name of a SliceClaim")
	switch m.Engine {
	case "llama.cpp", "vllm":
		c.checkName("spec.weights", m.Weights, ValidWeights, weightsNameHint)
		if len(m.Command) > 0 || m.Port != 0 {
			c.addProblem("spec.command", `command and port require "engine: command"`)
		}
	case "command":
		m.checkCommand(c)
	default:
		c.addProblem("spec.engine", fmt.Sprintf("%.40q is not an engine; use llama.cpp, vllm or command", m.Engine))
	}
	c.checkTokenCount("spec.context", m.Context)
	if m.MinReady < 0 || m.MinReady > 1 {
		c.addProblem("spec.min_ready", "must be 0 or 1")
	}
	c.checkOptionalDuration("spec.cold_start_wait", m.ColdStartWait, 0, maxConfigurableTimeout)
	if i := m.Idle; i != nil {
		for field, d := range map[string]string{"sleep_after": i.SleepAfter, "release_after": i.ReleaseAfter} {
			c.checkOptionalDuration("spec.idle."+field, d, time.Second, maxModelServerIdleTime)
		}
	}
}

func (m *Model) checkCommand(c *objectChecker) {
	if len(m.Command) == 0 || len(m.Command) > maxCommandArgs || !strings.HasPrefix(m.Command[0], "/") {
		c.addProblem("spec.command", fmt.Sprintf("must be an absolute path followed by at most %d arguments", maxCommandArgs-1))
	}
	for i, a := range m.Command {
		if len(a) > maxCommandArgBytes || strings.Contains(a, "\x00") {
			c.addProblem(fmt.Sprintf("spec.command[%d]", i), fmt.Sprintf("must have at most %d bytes and no NUL byte", maxCommandArgBytes))
		}
	}
	if m.Port < 0 || m.Port > 65535 {
		c.addProblem("spec.port", "must be between 1 and 65535")
	}
}

func (m *Model) checkReferences(c *referenceChecker, from Ref) {
	if !c.knownRefs[Ref{Kind: KindSliceClaim, Tenant: from.Tenant, Name: m.Claim}] {
		c.addProblem(from, "spec.claim", fmt.Sprintf("tenant %q has no SliceClaim %q", from.Tenant, m.Claim))
	}
	if m.Weights != "" && !c.existsForTenantOrPlatform(KindWeights, from.Tenant, m.Weights) {
		c.addProblem(from, "spec.weights", missingReferenceMessage("Weights", from.Tenant, m.Weights)+"; see bulkhead weights add")
	}
	if c.existsForTenantOrPlatform(KindProvider, from.Tenant, from.Name) {
		c.addProblem(from, "metadata.name",
			"is already the name of a provider of the tenant; hosted models and providers share one namespace")
	}
}
