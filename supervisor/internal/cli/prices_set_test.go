package cli_test

import (
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
)

const pricedProvidersManifest = `kind: Tenant
metadata: {name: acme}
spec: {owner: o@acme.example, cost_center: CC-1, limits: {daily: {cost: "5"}}}
---
kind: Provider
metadata: {name: openai}
spec: {preset: openai}
---
kind: Provider
metadata: {name: main}
spec: {adapter: echo, models: [m]}
---
kind: Provider
metadata: {name: local, tenant: acme}
spec: {adapter: echo, models: [org/llama], free: true}
`

func TestSettingOnePriceKeepsAllOthers(t *testing.T) {
	t.Parallel()
	s, _ := startNode(t)
	s.mustRun("apply", "-f", s.tempFile("providers.yaml", pricedProvidersManifest+"---\n"+priceBookManifest))

	s.mustPrint(strings.Fields("prices set openai/gpt-5 --input 1 --output 8 --dry-run -o yaml"), `revision: "1"`, "model: m", "model: gpt-5")
	s.mustPrint(strings.Fields("prices set openai/gpt-5 --input 1 --output 8 --cache-read 0.1"),
		"spec.prices[openai/gpt-5]: (none) -> input 1.00, cache_read 0.10, output 8.00; added, overrides the catalog\n")
	s.mustPrint(strings.Fields("prices set openai/gpt-5 --output 9"), "-> input 1.00, cache_read 0.10, output 9.00; changed")
	s.mustPrint(strings.Fields("prices set openai/gpt-5 --tier flex --input 0.5 --output 4"), "(none) -> input 0.50, output 4.00 (tier flex)")
	// The stored price of this model is per 1,000 tokens.
	s.mustPrint(strings.Fields("prices set main/m --output 4000"), "input 1000.00, output 3000.00 -> input 1000.00, output 4000.00")
	s.mustPrint(strings.Fields("prices set local/org/llama --tenant acme --input 2 --output 2"), "+ PriceBook acme/default")

	s.mustPrint(strings.Fields("prices list --tenant acme -o csv"),
		"\n,openai,gpt-5,,1.00,0.10,9.00,USD,default@5#2,\n", "\n,main,m,,1000.00,1000.00,4000.00,USD,default@5,\n",
		"\nacme,local,org/llama,,2.00,2.00,2.00,USD,acme/default@1,\n", "\nacme,local,*,,0.00,0.00,0.00,USD,free,\n")
	s.mustPrint(strings.Fields("prices list openai/gpt-4o-mini -o json"), `"source": "catalog@`)
	s.mustPrint(strings.Fields("prices show catalog#1"), "name: catalog", "per: 1000000")
	s.mustPrint(strings.Fields("prices unset openai/gpt-5"), "removed, falls back to the catalog")

	s.mustFail(cli.ExitFailure, "no price book of the platform has a price for openai/gpt-5", "prices", "unset", "openai/gpt-5")
	s.mustFail(cli.ExitFailure, "only the catalog of its own release", "prices", "show", "catalog@2020-01-01")
	s.mustFail(cli.ExitFailure, "not the tenant's own", "prices", "set", "main/m", "--tenant", "acme", "--input", "0", "--output", "0")
	s.mustFail(cli.ExitUsage, "--output", "prices", "set", "main/new", "--input", "1")
	s.mustFail(cli.ExitUsage, "PROVIDER/MODEL", "prices", "set", "gpt-5", "--input", "1", "--output", "1")
	s.mustFail(cli.ExitUsage, "expected an amount", "prices", "set", "main/m", "--input", "$1")
	s.mustFail(cli.ExitUsage, "at most 6 decimal places", "prices", "set", "main/m", "--input", "0.0000001")
}

func TestRemovingPriceInUseNeedsConfirmation(t *testing.T) {
	t.Parallel()
	s, _ := startNode(t)
	s.mustRun("apply", "-f", s.tempFile("providers.yaml", pricedProvidersManifest+"---\n"+priceBookManifest))

	for _, command := range [][]string{
		{"prices", "unset", "main/m"},
		{"delete", "pricebook", "default"},
		{"pricebook", "delete", "default"},
		{"apply", "-f", s.tempFile("other.yaml", strings.Replace(priceBookManifest, "model: m", "model: other", 1))},
	} {
		status, _, errs := s.run(command...)
		if status != cli.ExitUsage || !strings.Contains(errs, "! removes prices that are in use from Provider main (m)") {
			t.Errorf("%v: exit %d\n%s", command, status, errs)
		}
	}
	s.mustPrint(strings.Fields("delete pricebook default --dry-run"), "spec.prices[main/m]", "dry run")
	s.mustPrint(strings.Fields("prices list main/m"), "default@1")

	status, _, errs := s.run("delete", "pricebook", "default", "--yes")
	if status != cli.ExitOK || !strings.Contains(errs, "warning: Provider main: no price for m") {
		t.Errorf("exit %d\n%s", status, errs)
	}
}
