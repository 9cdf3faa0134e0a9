package main

import (
	"os/exec"
	"strings"
	"testing"
)

// The provider is a client of the admin API and must not depend on the code behind that API.
func TestProviderDoesNotLinkClusterPackages(t *testing.T) {
	const cluster = "github.com/bulkhead-ai/bulkhead/cluster"

	out, err := exec.Command("go", "list", "-deps", ".").Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	for _, dep := range strings.Fields(string(out)) {
		if dep == cluster || strings.HasPrefix(dep, cluster+"/") {
			t.Errorf("the provider links %s", dep)
		}
	}
}
