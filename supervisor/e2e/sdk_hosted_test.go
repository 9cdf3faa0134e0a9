//go:build sdk

package e2e_test

import (
	"cmp"
	"context"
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
