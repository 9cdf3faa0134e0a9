package cli_test

import (
	"encoding/json"
	"net/url"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
)

func TestTenantCreatePrintsAKeyAndNeverOverwritesATenant(t *testing.T) {
	t.Parallel()
	s, f := startNode(t)
	create := []string{"tenant", "create", "search", "--owner", "owner@example.com", "--monthly-budget", "500"}
	var created map[string]string
	if err := json.Unmarshal([]byte(s.mustRun(append(create, "-o", "json")...)), &created); err != nil {
		t.Fatal(err)
	}
	key, _ := f.Cluster.State().View().Key(bulkhead.KeyID(created["id"]))
	if !strings.HasPrefix(created["key"], "bh_") || key.Env != "prod" || key.Service != "app" {
		t.Errorf("output %v, key %+v", created, key)
	}

	s.mustFail(cli.ExitFailure, "tenant search already exists", create...)
	s.mustFail(cli.ExitFailure, "tenant search already exists", "tenant", "create", "search", "--owner", "other@example.com")
	tenant, _ := f.Cluster.State().View().Tenant("search")
	if tenant.Spec.Owner != "owner@example.com" || tenant.Spec.CostCenter != "search" || tenant.Spec.Limits.Monthly.Cost.String() != "500.00" {
		t.Errorf("tenant: %+v", tenant.Spec)
	}
	s.mustFail(cli.ExitUsage, "--owner: ", "tenant", "create", "x", "--owner", "nobody")
	s.mustFail(cli.ExitUsage, "without a currency", "tenant", "create", "x", "--owner", "a@example.com", "--monthly-budget", "$5")
}

func TestSnippetHasTheAddressOfTheInferenceAPI(t *testing.T) {
	t.Parallel()
	f := admintest.Start(t, nil, nil, func(cfg *admin.Config) { cfg.InferenceAddr = "[::]:9090" })
	adminURL, err := url.Parse(f.URL)
	if err != nil {
		t.Fatal(err)
	}
	newShell(t, f.URL).mustPrint([]string{"tenant", "create", "search", "--owner", "owner@example.com"},
		"OPENAI_BASE_URL=http://"+adminURL.Hostname()+":9090/v1\n", "OPENAI_API_KEY=bh_", "bulkhead provider add")
}

func TestKeyCreateDefaultsOnlyWhereThereIsOneObviousChoice(t *testing.T) {
	t.Parallel()
	s, _ := startNode(t)
	s.mustRun("tenant", "create", "search", "--owner", "owner@example.com", "--daily-budget", "5")
	create := []string{"key", "create", "--tenant", "search"}
	s.mustPrint(create, "project main, environment prod and service account app", "bh_")
	s.mustPrint(append(create, "--personal", "--owner", "dev@example.com"), "environment test")

	s.stdin = `kind: Project
metadata: {name: faq, tenant: search}
spec: {environments: {eu: {class: prod}, us: {class: prod}}}
---
kind: ServiceAccount
metadata: {name: bot, tenant: search, project: faq}
spec: {owner: dev@example.com}
---
kind: ServiceAccount
metadata: {name: crawler, tenant: search, project: faq}
spec: {owner: dev@example.com}
`
	s.mustRun("apply", "-f", "-")
	s.mustFail(cli.ExitUsage, "--project is required: choose faq or main", create...)
	s.mustFail(cli.ExitUsage, "--env is required: choose eu or us; --service-account is required: choose bot or crawler",
		append(create, "--project", "faq")...)
	s.mustPrint(append(create, "--service-account", "bot", "--env", "eu"), "project faq")
	s.mustFail(cli.ExitFailure, "ghost", "key", "create", "--tenant", "ghost")
}
