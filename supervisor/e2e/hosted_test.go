package e2e_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"github.com/openai/openai-go/v3"
)

// startModelHostingNode starts a node that is configured to run hosted models with the fake model server.
func startModelHostingNode(t *testing.T) *node {
	t.Helper()
	n := startServer(t, "engines: ["+programDir()+"]")
	n.skipUnlessCanHostModels()
	return n
}

// skipUnlessCanHostModels skips the test if the machine cannot sandbox model servers.
func (n *node) skipUnlessCanHostModels() {
	n.t.Helper()
	if l := n.sandboxLayers()["userns"]; !l.On {
		n.t.Skip("model servers need namespaces: ", l.Detail)
	}
}

// createTenantWithHostedModel creates a tenant with the hosted model "notes", which responds with the text "the
// notes of <tenant>". The parameters options and more are passed to applyHostedModel.
func (n *node) createTenantWithHostedModel(tenant, options, more string) testbed.APIKey {
	n.t.Helper()
	key := n.createTenant(tenant, "{}", nil)
	n.mustRun("", "weights", "add", "notes", n.createFile("notes.txt", "the notes of "+tenant), "--tenant", tenant, "--reason", "test")
	n.applyHostedModel(tenant, options, more)
	return key
}

// applyHostedModel applies the manifests of the hosted model "notes", its CPU and memory reservation
// (SliceClaim) and its route. options holds YAML list items for the server's command line, each followed by a
// comma. more is appended to the model's spec.
func (n *node) applyHostedModel(tenant, options, more string) {
	n.t.Helper()
	n.apply(`kind: SliceClaim
metadata: {name: small, tenant: %[1]s}
spec: {cpu: 1, memory: 128MiB}
---
kind: Model
metadata: {name: notes, tenant: %[1]s}
spec: {claim: small, engine: command, command: [%[2]s, %[3]s "{socket}", "{weights}"], weights: notes%[4]s}
---
kind: Route
metadata: {name: notes, tenant: %[1]s}
spec: {targets: [{provider: notes, model: notes}]}
`, tenant, programPath("modelserver"), options, more)
}

// modelState returns the state of the tenant's only model, as `gpu models` reports it.
func (n *node) modelState(tenant string) (state, reason string) {
	n.t.Helper()
	type models struct {
		Models []struct{ State, Reason string }
	}
	list := decode[models](n.t, n.mustRun("", "gpu", "models", "--tenant", tenant, "-o", "json")).Models
	if len(list) != 1 {
		n.t.Fatalf("models of %s: %+v", tenant, list)
	}
	return list[0].State, list[0].Reason
}

// Each tenant has its own model server, which its first request starts. No tenant can route to
// another's model, and a server's crash fails only its own requests.
func TestHostedModelsAreIsolatedPerTenant(t *testing.T) {
	t.Parallel()
	n := startModelHostingNode(t)
	keys := map[string]testbed.APIKey{"bank": n.createTenantWithHostedModel("bank", "", ""),
		"shop": n.createTenantWithHostedModel("shop", `"-load", "200ms",`, "")}
	var asking sync.WaitGroup
	for tenant, key := range keys {
		asking.Go(func() {
			c, user := n.openAIClient(key.Key), []openai.ChatCompletionMessageParamUnion{openai.UserMessage("tell")}
			got, err := c.Chat.Completions.New(context.Background(), openai.ChatCompletionNewParams{Model: "notes", Messages: user})
			if err != nil || got.Choices[0].Message.Content != "the notes of "+tenant {
				t.Errorf("%s got %+v, %v", tenant, got, err)
			}
			s := c.Chat.Completions.NewStreaming(context.Background(), openai.ChatCompletionNewParams{Model: "notes", Messages: user})
			var acc openai.ChatCompletionAccumulator
			for s.Next() {
				acc.AddChunk(s.Current())
			}
			if err := s.Err(); err != nil || acc.Choices[0].Message.Content != "the notes of "+tenant {
				t.Errorf("%s, streamed: %+v, %v", tenant, acc.Choices, err)
			}
		})
	}
	asking.Wait()
	if t.Failed() {
		return
	}
	if row := n.waitForUsage("bank", 2); row.Served != 2 || row.InputTokens != 6 || row.OutputTokens != 4 {
		t.Errorf("usage is %+v", row)
	}
	resp := n.post(keys["bank"].Key, "slots", `{"model":"notes"}`)
	if resp.Status != http.StatusNotFound || resp.ErrorCode() != "unknown_url" {
		t.Errorf("a model server's internal endpoint: %s", resp)
	}

	n.apply(`kind: SliceClaim
metadata: {name: own, tenant: bank}
spec: {cpu: 1, memory: 128MiB}
---
kind: Model
metadata: {name: secret, tenant: bank}
spec: {claim: own, engine: llama.cpp, weights: notes}
`)
	const foreignRoute = "kind: Route\nmetadata: {name: theirs, tenant: shop}\nspec: {targets: [{provider: secret, model: m}]}\n"
	if result := n.run(foreignRoute, "apply", "-f", "-"); result.ExitCode == 0 {
		t.Error("a tenant's route leads to another tenant's model")
	}

	slow := make(chan testbed.Response, 1)
	go func() {
		resp, _ := n.Send(context.Background(), keys["shop"].Key, "chat/completions", chatBodyFor("notes", "slow"))
		slow <- resp
	}()
	if resp := n.post(keys["bank"].Key, "chat/completions", chatBodyFor("notes", "crash")); resp.Status != 502 {
		t.Errorf("the request that crashes its server: %s", resp)
	}
	n.chat(200, keys["bank"].Key, chatBodyFor("notes", "again"))
	killProcess(t, n.requireSingleProcess("bulkhead-worker init tenant=bank model=notes"))
	n.chat(200, keys["bank"].Key, chatBodyFor("notes", "again"))
	if resp := <-slow; resp.Status != 200 {
		t.Errorf("the neighbor's request: %s", resp)
	}
	if out := n.mustRun("", "gpu", "models", "--tenant", "bank", "--log", "notes"); strings.Count(out, "listening") != 3 {
		t.Errorf("output of bank's servers:\n%s", out)
	}
}

// An idle model server sleeps and wakes. A change of the model waits for running requests, a node
// restart causes only a cold start, and a failed start reports its reason.
func TestSelfHostedModelSleepsWhenIdleRestartsAndReportsFailedStarts(t *testing.T) {
	longParallelTest(t)
	n := startModelHostingNode(t)
	key := n.createTenantWithHostedModel("bank", "", ", idle: {sleep_after: 1s}")
	n.chat(200, key.Key, chatBodyFor("notes", "x"))
	eventually(t, "the server sleeps", func() error {
		if state, _ := n.modelState("bank"); state != "asleep" {
			return errors.New(state)
		}
		return nil
	})
	n.chat(200, key.Key, chatBodyFor("notes", "wake"))

	slow := make(chan testbed.Response, 1)
	go func() {
		resp, _ := n.Send(context.Background(), key.Key, "chat/completions", chatBodyFor("notes", "slow"))
		slow <- resp
	}()
	eventually(t, "the request runs", func() error {
		if out := n.mustRun("", "gpu", "models", "--tenant", "bank", "-o", "json"); !strings.Contains(out, `"requests": 1`) {
			return errors.New(out)
		}
		return nil
	})
	n.applyHostedModel("bank", "", "")
	n.chat(200, key.Key, chatBodyFor("notes", "x"))
	if resp := <-slow; resp.Status != 200 {
		t.Errorf("the request that ran during the change: %s", resp)
	}

	n.stop()
	n.start()
	n.chat(200, key.Key, chatBodyFor("notes", "x"))

	n.applyHostedModel("bank", `"-die",`, "")
	if resp := n.chat(503, key.Key, chatBodyFor("notes", "x")); resp.ErrorCode() != "model_failed" || resp.Header.Get("Retry-After") == "" {
		t.Errorf("a server that does not start: %s", resp)
	}
	state, reason := n.modelState("bank")
	failedWithReason := state == "failed" && strings.Contains(reason, "exit 3")
	if state != "starting" && !failedWithReason {
		t.Errorf("%s: %s", state, reason)
	}
	n.applyHostedModel("bank", `"-load", "1h",`, ", cold_start_wait: 100ms")
	if resp := n.chat(503, key.Key, chatBodyFor("notes", "x")); resp.ErrorCode() != "model_starting" {
		t.Errorf("a server that is still starting: %s", resp)
	}
	n.apply(`kind: Provider
metadata: {name: echo, tenant: bank}
spec: {adapter: echo}
---
kind: Route
metadata: {name: notes, tenant: bank}
spec: {targets: [{provider: notes, model: notes}, {provider: echo, model: echo}]}
`)
	if resp := n.chat(200, key.Key, chatBodyFor("notes", "x")); resp.Header.Get("X-Bulkhead-Route") != "echo/echo" {
		t.Errorf("with another target: %v", resp.Header)
	}
}

// A hosted model runs on its tenant's node and is reachable through every node. When that node
// dies, another one hosts the model.
func TestSelfHostedModelMovesToAnotherNodeWhenItsNodeDies(t *testing.T) {
	longParallelTest(t)
	c := startCluster(t, 3, "engines: ["+programDir()+"]")
	c.nodes[0].skipUnlessCanHostModels()
	key := c.nodes[0].createTenantWithHostedModel("bank", "", "")
	for _, n := range c.nodes {
		n.chat(200, key.Key, chatBodyFor("notes", "x"))
		if state, _ := n.modelState("bank"); state != "ready" {
			t.Errorf("%s reports the model as %s", n.ID, state)
		}
	}
	owner := c.workerNode("bank")
	survivor := c.otherNodes(owner)[0]
	owner.kill()
	eventually(t, "another node hosts the model", func() error {
		resp := survivor.post(key.Key, "chat/completions", chatBodyFor("notes", "x"))
		if resp.Status != 200 || !strings.Contains(resp.Body, "the notes of bank") {
			return errors.New(resp.String())
		}
		return nil
	})
}

func TestLlamaServerRunsInsideTheSandbox(t *testing.T) {
	longParallelTest(t)
	server, err := exec.LookPath(cmp.Or(os.Getenv("LLAMA_SERVER"), "llama-server"))
	if err != nil {
		t.Skip("needs llama.cpp's llama-server on the PATH or in LLAMA_SERVER: ", err)
	}
	n := newNode(t)
	prefix := filepath.Dir(filepath.Dir(server)) // The installation prefix also holds the libraries.
	n.configure(fmt.Sprintf("engines: [%s]", prefix))
	n.start()
	n.skipUnlessCanHostModels()
	key := n.createTenant("bank", "{}", nil)
	toy := filepath.Join(n.Dir, "toy.gguf")
	if out, err := exec.Command(programPath("toygguf"), toy).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	n.mustRun("", "weights", "add", "toy", toy, "--reason", "test")
	n.apply(`kind: SliceClaim
metadata: {name: small, tenant: bank}
spec: {cpu: 1, memory: 512MiB}
---
kind: Model
metadata: {name: toy, tenant: bank}
spec: {claim: small, engine: llama.cpp, weights: toy, context: 512}
---
kind: Route
metadata: {name: toy, tenant: bank}
spec: {targets: [{provider: toy, model: toy}]}
`)
	c := n.openAIClient(key.Key)
	got, err := c.Chat.Completions.New(context.Background(), openai.ChatCompletionNewParams{
		Model: "toy", MaxTokens: openai.Int(8), Messages: []openai.ChatCompletionMessageParamUnion{openai.UserMessage("once upon a time")},
	})
	if err != nil || got.Usage.CompletionTokens != 8 || got.Choices[0].Message.Content == "" {
		t.Fatalf("got %+v, %v\n%s", got, err, n.mustRun("", "gpu", "models", "--tenant", "bank", "--log", "toy"))
	}
}
