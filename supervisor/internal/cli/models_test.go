package cli_test

import (
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/providers"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
)

const modelsManifests = `
{kind: Provider, metadata: {name: openai}, spec: {preset: openai}}
---
{kind: Provider, metadata: {name: local}, spec: {adapter: echo, free: true, models: [qwen3]}}
---
kind: PriceBook
metadata: {name: default}
spec: {currency: USD, prices: [{provider: openai, model: gpt-5, per: 1000, input: "0.001", output: "0.008"}]}
---
{kind: Route, metadata: {name: "oai/*"}, spec: {targets: [{provider: openai, model: "*"}]}}
---
{kind: Route, metadata: {name: new}, spec: {targets: [{provider: openai, model: unknown}, {provider: local, model: qwen3}]}}
---
{kind: Tenant, metadata: {name: acme}, spec: {owner: o@acme.example, cost_center: CC-1, limits: {concurrency: 8}}}
---
{kind: Provider, metadata: {name: own, tenant: acme}, spec: {preset: anthropic}}
---
kind: Project
metadata: {name: app, tenant: acme}
spec: {environments: {prod: {models: [gpt-4o-mini, gpt-5]}, test: {models: [claude-haiku-4-5]}}}
---
{kind: Policy, metadata: {name: approved, tenant: acme}, spec: {models: ["gpt-4*", "claude-*"]}}
`

func TestModelsListsCallableModelsWithTheSourceOfEachPrice(t *testing.T) {
	t.Parallel()
	s, _ := startNode(t)
	s.mustRun("apply", "-f", s.tempFile("models.yaml", modelsManifests))
	catalog := "catalog@" + providers.CatalogDate()

	platform := s.mustRun("models", "-o", "csv")
	for _, row := range []string{
		`gpt-4o-mini,openai,gpt-4o-mini,chat,128000,16384,"tools,images,pdf",0.15,0.60,0.075,web_searches=0.01,USD,` + catalog + ",",
		`gpt-5,openai,gpt-5,chat,400000,128000,"tools,images,reasoning",1.00,8.00,1.00,,USD,default@1,`,
		"whisper-1,openai,whisper-1,transcription,,,,,,,audio_seconds=0.0001,USD," + catalog + ",",
		"qwen3,local,qwen3,,,,,0.00,0.00,0.00,,USD,free,",
		"new,openai,unknown,,,,,,,,,USD,unpriced,\nnew,local,qwen3,",
		"oai/*,openai,*,,,,,,,,,USD,by model,",
		"oai/gpt-5,openai,gpt-5,chat,400000,",
	} {
		if !strings.Contains(platform, "\n"+row) {
			t.Errorf("the platform's list lacks the row %s", row)
		}
	}
	if strings.Contains(platform, "claude") {
		t.Error("the platform's list has the models of a tenant's provider")
	}

	_, table, footer := s.run("models", "--tenant", "acme")
	if footer != "Prices are in USD per million tokens.\n" {
		t.Errorf("the footer is %q", footer)
	}
	got := strings.Join(strings.Fields(table), " ")
	want := "MODEL PROVIDER CONTEXT CAPABILITIES INPUT OUTPUT PRICE SOURCE " +
		"claude-haiku-4-5 own 200000 tools,images,reasoning 1.00 5.00 " + catalog +
		" gpt-4o-mini openai 128000 tools,images,pdf 0.15 0.60 " + catalog
	if strings.ReplaceAll(got, "_", " ") != want {
		t.Errorf("the tenant's list is\n%s\nwant\n%s", got, want)
	}

	for format, want := range map[string]string{"wide": "64000", "json": `"input": "1.00"`, "yaml": "price_source: catalog@"} {
		_, out, _ := s.run("models", "--tenant", "acme", "--provider", "own", "-o", format)
		if !strings.Contains(out, want) || strings.Contains(out, "gpt") {
			t.Errorf("-o %s:\n%s", format, out)
		}
	}
	s.mustFail(cli.ExitFailure, "nonesuch", "models", "--tenant", "nonesuch")
}
