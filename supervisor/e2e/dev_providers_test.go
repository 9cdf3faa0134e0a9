package e2e_test

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// startDevNodeWithFakeKey starts bulkhead dev in an environment whose only provider key is a fake one. The tests that
// use it must send no inference request.
func startDevNodeWithFakeKey(t *testing.T, flags ...string) *node {
	t.Helper()
	n := newNode(t)
	n.Command = func(program string, args ...string) *exec.Cmd {
		env := []string{"-i", "PATH=" + os.Getenv("PATH"), "TMPDIR=" + n.TempDir, "OPENAI_API_KEY=sk-fake", program}
		return exec.Command("env", slices.Concat(env, args)...)
	}
	n.ConfigureDev(flags...)
	n.start()
	return n
}

func TestDevSetsUpAProviderFromTheEnvironment(t *testing.T) {
	longParallelTest(t)
	for _, nodes := range []string{"1", "3"} {
		t.Run(nodes+" nodes", func(t *testing.T) {
			if testing.Short() && nodes != "1" {
				t.Skip("starts a cluster")
			}
			n := startDevNodeWithFakeKey(t, "--nodes", nodes, "--ignore-provider-keys=false")
			if models := n.mustRun("", "models", "--tenant", "acme"); !strings.Contains(models, "gpt-4o-mini") {
				t.Errorf("the provider's models are missing:\n%s", models)
			}
		})
	}
}

func TestNodesOfTestsAndOfTheDemoIgnoreProviderKeys(t *testing.T) {
	if testing.Short() {
		t.Skip("starts two nodes")
	}
	t.Parallel()
	for name, flags := range map[string][]string{"test": nil, "demo": {"--demo", "--ignore-provider-keys=false"}} {
		t.Run(name, func(t *testing.T) {
			n := startDevNodeWithFakeKey(t, flags...)
			if providers := n.mustRun("", "list", "providers", "-o", "yaml"); strings.Contains(providers, "credential") {
				t.Errorf("a provider has a credential:\n%s", providers)
			}
		})
	}
}
