package e2e_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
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
