package cli_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
)

func TestStatusOfANewClusterNamesTheNextSteps(t *testing.T) {
	t.Parallel()
	s, _ := startNode(t)
	s.mustPrint([]string{"status"}, "Cluster    healthy: 1 node", "Tenants    none", "bulkhead provider add", "bulkhead tenant create")
	if _, out, errs := s.run("cluster", "status"); errs != "" || !strings.Contains(out, "No tenants yet") {
		t.Errorf("cluster status:\n%s%s", out, errs)
	}

	s.mustRun("apply", "-f", s.tempFile("acme.yaml", acmeManifest))
	var report struct {
		Healthy            bool
		Tenants, Providers []string
	}
	out := s.mustRun("status", "-o", "json")
	err := json.Unmarshal([]byte(out), &report)
	if err != nil || !report.Healthy || !slices.Equal(report.Tenants, []string{"acme"}) || !slices.Equal(report.Providers, []string{"acme/main"}) {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestStatusFailsWithoutALeader(t *testing.T) {
	t.Parallel()
	s := shellWithStubLog(t, 1, func(int) any { return wire.ClusterStatus{Nodes: []wire.NodeStatus{{ID: "n1", Voter: true}}} })
	if status, out, _ := s.run("status"); status != cli.ExitFailure || !strings.Contains(out, "Problem    no leader") {
		t.Errorf("exit %d\n%s", status, out)
	}
}

func TestListAndGetWorkForEveryKindAndNoun(t *testing.T) {
	t.Parallel()
	s, _ := startNode(t)
	s.mustRun("apply", "-f", s.tempFile("acme.yaml", acmeManifest))
	for _, kind := range manifest.Kinds() {
		noun := strings.ToLower(string(kind))
		s.mustPrint([]string{"list", kind.SnakeCase()})
		s.mustPrint([]string{noun, "list"})
		s.mustFail(cli.ExitFailure, `"nonesuch" was not found`, noun, "get", "nonesuch")
	}

	var key struct{ ID string }
	if err := json.Unmarshal([]byte(s.mustRun("key", "create", "--tenant", "acme", "-o", "json")), &key); err != nil {
		t.Fatal(err)
	}
	for args, want := range map[string]string{
		"get keys": key.ID, "list key --tenant acme": key.ID, "keys list": key.ID, "get key " + key.ID: key.ID, "key get " + key.ID: key.ID,
		"providers list": "upstream.example", "service-accounts list --tenant acme": "bot", "tenant get acme -o yaml": "kind: Tenant",
		"get nodes": "leader", "list presets": "OPENAI_API_KEY", "alerts list": "RULE",
		"get models": "bulkhead models lists", "get models -o json": "[]",
	} {
		s.mustPrint(strings.Fields(args), want)
	}
	s.mustFail(cli.ExitUsage, "that is a secret key", "get", "key", "bh_secret")
}
