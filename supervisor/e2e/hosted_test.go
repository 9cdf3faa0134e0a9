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

// startHosting starts a node that has the tests' model server among its engines.
func startHosting(t *testing.T) *node {
	t.Helper()
	n := startServer(t, "engines: ["+programDir()+"]")
	n.hosts()
	return n
}

// hosts skips the story where the machine cannot confine model servers.
func (n *node) hosts() {
	n.t.Helper()
	if l := n.doctor()["userns"]; !l.On {
		n.t.Skip("model servers need namespaces: ", l.Detail)
	}
}

// host makes a tenant with the hosted model `story`, whose weights are a text with the
// tenant's name. options are arguments of the server, more is appended to the Model's spec.
func (n *node) host(tenant, options, more string) testbed.APIKey {
	n.t.Helper()
	k := n.createTenant(tenant, "{}", nil)
	n.mustRun("", "weights", "add", "story", n.file("story.txt", "the story of "+tenant), "--tenant", tenant, "--reason", "test")
	n.serve(tenant, options, more)
	return k
}

func (n *node) serve(tenant, options, more string) {
	n.t.Helper()
	n.apply(`kind: SliceClaim
metadata: {name: small, tenant: %[1]s}
spec: {cpu: 1, memory: 128MiB}
---
kind: Model
metadata: {name: story, tenant: %[1]s}
spec: {claim: small, engine: command, command: [%[2]s, %[3]s "{socket}", "{weights}"], weights: story%[4]s}
---
kind: Route
metadata: {name: story, tenant: %[1]s}
spec: {targets: [{provider: story, model: story}]}
`, tenant, program("modelserver"), options, more)
}

// modelState is what `gpu models` says of the tenant's model.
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

// TestHostedModels: two tenants at once have servers of their own, which the first request
// starts. No one reaches the other's, and the end of one costs its own requests only.
func TestHostedModels(t *testing.T) {
	t.Parallel()
	n := startHosting(t)
	keys := map[string]testbed.APIKey{"bank": n.host("bank", "", ""), "shop": n.host("shop", `"-load", "200ms",`, "")}
	var asking sync.WaitGroup
	for tenant, k := range keys {
		asking.Go(func() {
			c, user := n.openAIClient(k.Key), []openai.ChatCompletionMessageParamUnion{openai.UserMessage("tell")}
			got, err := c.Chat.Completions.New(context.Background(), openai.ChatCompletionNewParams{Model: "story", Messages: user})
			if err != nil || got.Choices[0].Message.Content != "the story of "+tenant {
				t.Errorf("%s got %+v, %v", tenant, got, err)
			}
			s := c.Chat.Completions.NewStreaming(context.Background(), openai.ChatCompletionNewParams{Model: "story", Messages: user})
			var acc openai.ChatCompletionAccumulator
			for s.Next() {
				acc.AddChunk(s.Current())
			}
			if err := s.Err(); err != nil || acc.Choices[0].Message.Content != "the story of "+tenant {
				t.Errorf("%s, streamed: %+v, %v", tenant, acc.Choices, err)
			}
		})
	}
	asking.Wait()
	if t.Failed() {
		return
	}
	if row := n.waitForUsage("bank", 2); row.Served != 2 || row.InputTokens != 6 || row.OutputTokens != 4 {
		t.Errorf("booked %+v", row)
	}
	if a := n.post(keys["bank"].Key, "slots", `{"model":"story"}`); a.Status != http.StatusNotFound || a.ErrorCode() != "unknown_url" {
		t.Errorf("a route that servers have and clients may not use: %s", a)
	}

	n.apply("kind: SliceClaim\nmetadata: {name: own, tenant: bank}\nspec: {cpu: 1, memory: 128MiB}\n---\nkind: Model\nmetadata: {name: secret, tenant: bank}\n" +
		"spec: {claim: own, engine: llama.cpp, weights: story}\n")
	if r := n.run("kind: Route\nmetadata: {name: theirs, tenant: shop}\nspec: {targets: [{provider: secret, model: m}]}\n", "apply", "-f", "-"); r.ExitCode == 0 {
		t.Error("a tenant's route leads to another tenant's model")
	}

	slow := make(chan testbed.Response, 1)
	go func() {
		a, _ := n.Send(context.Background(), keys["shop"].Key, "chat/completions", chatBodyFor("story", "slow"))
		slow <- a
	}()
	if a := n.post(keys["bank"].Key, "chat/completions", chatBodyFor("story", "crash")); a.Status != 502 {
		t.Errorf("the request that ends its server: %s", a)
	}
	n.chat(200, keys["bank"].Key, chatBodyFor("story", "again"))
	killProcess(t, n.onlyProcess("bulkhead-worker init tenant=bank model=story"))
	n.chat(200, keys["bank"].Key, chatBodyFor("story", "again"))
	if a := <-slow; a.Status != 200 {
		t.Errorf("the neighbour's request: %s", a)
	}
	if out := n.mustRun("", "gpu", "models", "--tenant", "bank", "--log", "story"); strings.Count(out, "listening") != 3 {
		t.Errorf("output of bank's servers:\n%s", out)
	}
}

// TestHostedModelLife: an unused server sleeps and wakes; a change waits for running
// requests; a restart of the node costs a cold start; a failure has its reason.
func TestHostedModelLife(t *testing.T) {
	t.Parallel()
	n := startHosting(t)
	k := n.host("bank", "", ", idle: {sleep_after: 1s}")
	n.chat(200, k.Key, chatBodyFor("story", "x"))
	eventually(t, "the server sleeps", func() error {
		if state, _ := n.modelState("bank"); state != "asleep" {
			return errors.New(state)
		}
		return nil
	})
	n.chat(200, k.Key, chatBodyFor("story", "wake"))

	slow := make(chan testbed.Response, 1)
	go func() {
		a, _ := n.Send(context.Background(), k.Key, "chat/completions", chatBodyFor("story", "slow"))
		slow <- a
	}()
	eventually(t, "the request runs", func() error {
		if out := n.mustRun("", "gpu", "models", "--tenant", "bank", "-o", "json"); !strings.Contains(out, `"requests": 1`) {
			return errors.New(out)
		}
		return nil
	})
	n.serve("bank", "", "")
	n.chat(200, k.Key, chatBodyFor("story", "x"))
	if a := <-slow; a.Status != 200 {
		t.Errorf("the request that ran during the change: %s", a)
	}

	n.stop()
	n.start()
	n.chat(200, k.Key, chatBodyFor("story", "x"))

	n.serve("bank", `"-die",`, "")
	if a := n.chat(503, k.Key, chatBodyFor("story", "x")); a.ErrorCode() != "model_failed" || a.Header.Get("Retry-After") == "" {
		t.Errorf("a server that does not start: %s", a)
	}
	if state, reason := n.modelState("bank"); state != "failed" && state != "starting" || state == "failed" && !strings.Contains(reason, "exit 3") {
		t.Errorf("%s: %s", state, reason)
	}
	n.serve("bank", `"-load", "1h",`, ", cold_start_wait: 100ms")
	if a := n.chat(503, k.Key, chatBodyFor("story", "x")); a.ErrorCode() != "model_starting" {
		t.Errorf("a server that starts: %s", a)
	}
	n.apply("kind: Provider\nmetadata: {name: echo, tenant: bank}\nspec: {adapter: echo}\n---\nkind: Route\nmetadata: {name: story, tenant: bank}\n" +
		"spec: {targets: [{provider: story, model: story}, {provider: echo, model: echo}]}\n")
	if a := n.chat(200, k.Key, chatBodyFor("story", "x")); a.Header.Get("X-Bulkhead-Route") != "echo/echo" {
		t.Errorf("with another target: %v", a.Header)
	}
}

// TestHostedModelsInACluster: the server is on the node that runs the tenant; any node answers
// for it. When that node dies, another one hosts the model.
func TestHostedModelsInACluster(t *testing.T) {
	longParallelTest(t)
	f := startCluster(t, 3, "engines: ["+programDir()+"]")
	f.nodes[0].hosts()
	k := f.nodes[0].host("bank", "", "")
	for _, n := range f.nodes {
		n.chat(200, k.Key, chatBodyFor("story", "x"))
		if state, _ := n.modelState("bank"); state != "ready" {
			t.Errorf("%s says that the model is %s", n.memberID(), state)
		}
	}
	owner := f.workerNode("bank")
	survivor := f.others(owner)[0]
	owner.kill()
	eventually(t, "another node hosts the model", func() error {
		if a := survivor.post(k.Key, "chat/completions", chatBodyFor("story", "x")); a.Status != 200 || !strings.Contains(a.Body, "the story of bank") {
			return errors.New(a.String())
		}
		return nil
	})
}

// TestRealModelServer: llama-server loads a model and answers inside the tenant's walls.
func TestRealModelServer(t *testing.T) {
	t.Parallel()
	server, err := exec.LookPath(cmp.Or(os.Getenv("LLAMA_SERVER"), "llama-server"))
	if err != nil {
		t.Skip("needs llama.cpp's llama-server on the PATH or in LLAMA_SERVER: ", err)
	}
	n := newNode(t)
	prefix := filepath.Dir(filepath.Dir(server)) // with the libraries beside bin
	n.configure(fmt.Sprintf("engines: [%s]", prefix))
	n.start()
	n.hosts()
	k := n.createTenant("bank", "{}", nil)
	toy := filepath.Join(n.Dir, "toy.gguf")
	if out, err := exec.Command(program("toygguf"), toy).CombinedOutput(); err != nil {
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
	c := n.openAIClient(k.Key)
	got, err := c.Chat.Completions.New(context.Background(), openai.ChatCompletionNewParams{
		Model: "toy", MaxTokens: openai.Int(8), Messages: []openai.ChatCompletionMessageParamUnion{openai.UserMessage("once upon a time")},
	})
	if err != nil || got.Usage.CompletionTokens != 8 || got.Choices[0].Message.Content == "" {
		t.Fatalf("got %+v, %v\n%s", got, err, n.mustRun("", "gpu", "models", "--tenant", "bank", "--log", "toy"))
	}
}
