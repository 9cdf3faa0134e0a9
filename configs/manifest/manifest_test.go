package manifest_test

import (
	"bufio"
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

func decode(t *testing.T, text string) []manifest.Object {
	t.Helper()
	objects, err := documents.Objects("x.yaml", strings.NewReader(text))
	if err != nil {
		t.Fatalf("decode:\n%v", err)
	}
	return objects
}

// withSealedCredentials gives every provider credential a dummy ciphertext, because the CLI encrypts
// credentials before it sends objects to the server.
func withSealedCredentials(objects []manifest.Object) []manifest.Object {
	for _, o := range objects {
		if p, ok := o.Spec.(*manifest.Provider); ok && p.Credential != nil {
			p.Credential.Sealed = []byte("sealed")
		}
	}
	return objects
}

const sampleManifestYAML = `
kind: Tenant
metadata: {name: fraud}
spec:
  owner: owner@bank.example
  cost_center: CC-1
  limits:
    requests_per_minute: 600
    burst: 50
    daily: {requests: 20000, tokens: 5000000, cost: "25.00"}
---
kind: Provider
metadata: {name: main, tenant: fraud}
spec:
  adapter: openai
  base_url: http://127.0.0.1:21434/v1
  allow_private: true
  credential: {env: UPSTREAM_KEY}
---
kind: Route
metadata: {name: fast, tenant: fraud}
spec: {targets: [{provider: main, model: tiny}]}
---
kind: Project
metadata: {name: scoring, tenant: fraud}
spec:
  environments:
    prod: {models: [fast]}
    test: {limits: {daily: {cost: 1.00}}}
    sandbox:
---
kind: ServiceAccount
metadata: {name: scorer, tenant: fraud, project: scoring}
spec: {owner: dev@bank.example}
---
kind: PriceBook
metadata: {name: default}
spec:
  currency: USD
  prices:
    - {provider: main, model: tiny, per: 1000000, input: "0.25", output: 2.00, cache_read: "0.025"}
`

func TestReferencesToMissingManifestObjectsAreReported(t *testing.T) {
	const dangling = `
kind: Project
metadata: {name: p, tenant: ghost}
spec: {environments: {prod: {models: [fast, nope]}}}
---
kind: Tenant
metadata: {name: acme}
spec: {owner: a@b, cost_center: CC-1}
---
kind: ServiceAccount
metadata: {name: s, tenant: acme, project: ghost}
spec: {owner: a@b}
---
kind: Provider
metadata: {name: own, tenant: acme}
spec: {adapter: echo}
---
kind: Provider
metadata: {name: custom}
spec: {adapter: special, base_url: "https://x.example"}
---
kind: Provider
metadata: {name: forced}
spec: {adapter: openai, plugin: true, base_url: "https://x.example", credential: {env: X}}
---
kind: Route
metadata: {name: fast}
spec: {targets: [{provider: own, model: m}]}
---
kind: PriceBook
metadata: {name: default}
spec: {currency: USD, prices: [{provider: own, model: m, per: 1, input: 0, output: 0}, {provider: ghost, model: m, per: 1, input: 0, output: 0}]}
---
kind: PriceBook
metadata: {name: default, tenant: acme}
spec: {currency: EUR, prices: [{provider: own, model: m, per: 1, input: 0, output: 0}, {provider: custom, model: m, per: 1, input: 0, output: 0}]}
`
	want := []string{
		`Provider custom: spec.adapter: plugin "special" is not registered; register it with bulkhead plugin add`,
		`Provider forced: spec.adapter: plugin "openai" is not registered; register it with bulkhead plugin add`,
		`Provider forced: spec.credential: has no secret; set its value, or omit the credential`,
		`Route fast: spec.targets[0].provider: the platform has no provider "own"`,
		`Project ghost/p: metadata.tenant: tenant "ghost" does not exist`,
		`Project ghost/p: spec.environments.prod.models[1]: no route "nope" belongs to tenant "ghost" or to the platform`,
		`ServiceAccount acme/ghost/s: metadata.project: project "ghost" of tenant "acme" does not exist`,
		`PriceBook acme/default: spec.currency: must be USD, the billing currency, which the platform's price book "default" sets`,
		`PriceBook acme/default: spec.prices[1].provider: provider "custom" is not the tenant's own`,
	}
	objects := decode(t, dangling)
	for range 5 {
		var got []string
		for _, p := range manifest.Check(objects) {
			got = append(got, p.String())
		}
		if !slices.Equal(got, want) {
			t.Fatalf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
		objects = append(objects[3:], objects[:3]...) // the order must not matter
	}
}

func TestCheckRejectsMalformedObjects(t *testing.T) {
	tenant := manifest.Object{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: "a"}, Spec: &manifest.Tenant{Owner: "a@b", CostCenter: "CC-1"}}
	other := manifest.Object{Ref: manifest.Ref{Kind: manifest.KindRoute, Name: "a"}, Spec: &manifest.Tenant{Owner: "a@b", CostCenter: "CC-1"}}
	none := manifest.Object{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: "b"}}
	unknown := manifest.Object{Ref: manifest.Ref{Kind: "Nope", Name: "b"}}
	for name, set := range map[string][]manifest.Object{
		"twice": {tenant, tenant}, "other spec": {other}, "no spec": {none}, "unknown kind": {unknown},
	} {
		if len(manifest.Check(set)) == 0 {
			t.Errorf("%s: accepted", name)
		}
	}
	if p := manifest.Check([]manifest.Object{tenant}); p != nil {
		t.Errorf("control: %v", p)
	}
}

func TestDiffListsCreatedUpdatedAndPrunedObjects(t *testing.T) {
	current := withSealedCredentials(decode(t, sampleManifestYAML))
	plugin := manifest.Object{Ref: manifest.Ref{Kind: manifest.KindPlugin, Name: "x"}, Spec: &manifest.Plugin{SHA256: strings.Repeat("a", 64), Size: 1}}
	current = append(current, plugin)
	if p := manifest.Diff(current, withSealedCredentials(decode(t, sampleManifestYAML)), true); !p.Empty() || len(p.Unchanged) != 6 {
		t.Fatalf("the same again: %+v", p)
	}
	changed := withSealedCredentials(decode(t, strings.Replace(sampleManifestYAML, "burst: 50", "burst: 51", 1)))[:5]
	changed = append(changed, manifest.Object{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: "new"}, Spec: &manifest.Tenant{Owner: "a@b", CostCenter: "CC-1"}})
	p := manifest.Diff(current, changed, false)
	if len(p.Created) != 1 || len(p.Updated) != 1 || len(p.Unchanged) != 4 || len(p.Pruned) != 0 {
		t.Errorf("without prune: %+v", p)
	}
	p = manifest.Diff(current, changed, true)
	if got, want := p.String(), "+ Tenant new\n~ Tenant fraud\n    spec.limits.burst: 50 -> 51\n- PriceBook default\n"; got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
	all := manifest.Overlay(current, changed, p.Pruned)
	if len(all) != 7 || !manifest.Diff(all, append(changed, plugin), true).Empty() {
		t.Errorf("overlay: %d objects", len(all))
	}
}

func TestCredentialEnvAndFileFieldsAreOmittedFromJSON(t *testing.T) {
	c := manifest.Credential{Env: "SECRET", File: "/path", Sealed: []byte("x")}
	o := manifest.Object{Ref: manifest.Ref{Kind: manifest.KindProvider, Name: "a"}, Spec: &manifest.Provider{Adapter: "echo", Credential: &c}}
	d := c
	d.Env, d.File = "", ""
	p := manifest.Object{Ref: o.Ref, Spec: &manifest.Provider{Adapter: "echo", Credential: &d}}
	if !manifest.Equal(o, p) {
		t.Error("env or file of a credential is in the replicated form")
	}
}

// Every kind must have a spec type and documentation. It must also appear in testdata/every.yaml,
// so that TestJSONEncodingOfManifestObjectsDoesNotChange covers it.
func TestEveryManifestKindHasSpecTypeDocumentationAndExample(t *testing.T) {
	example := map[manifest.Kind]bool{}
	for _, o := range objectsOfEveryKind(t) {
		example[o.Kind] = true
	}
	for _, k := range manifest.Kinds() {
		if k.NewSpec() == nil || k.Doc() == "" || !example[k] {
			t.Errorf("%s: spec %T, doc %q, in testdata/every.yaml: %v", k, k.NewSpec(), k.Doc(), example[k])
		}
		for _, s := range []string{string(k), strings.ToLower(string(k)) + "s", strings.ToUpper(string(k))} {
			if got, ok := manifest.ParseKind(s); !ok || got != k {
				t.Errorf("ParseKind(%q) = %q, %v", s, got, ok)
			}
		}
	}
}

func objectsOfEveryKind(t *testing.T) []manifest.Object {
	t.Helper()
	text, err := os.ReadFile("testdata/every.yaml")
	if err != nil {
		t.Fatal(err)
	}
	return withSealedCredentials(decode(t, string(text)))
}

// The Raft log, snapshots, the admin API and Terraform all depend on this encoding.
func TestJSONEncodingOfManifestObjectsDoesNotChange(t *testing.T) {
	f, err := os.Open("testdata/every.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	golden := bufio.NewScanner(f)
	for _, o := range objectsOfEveryKind(t) {
		got, err := json.Marshal(o)
		if !golden.Scan() || err != nil || string(got) != golden.Text() {
			t.Fatalf("%s is written as\n%s, %v\nwant\n%s", o.Ref, got, err, golden.Text())
		}
		var back manifest.Object
		if err := json.Unmarshal(got, &back); err != nil || back.UnknownFieldError() != nil || !manifest.Equal(o, back) {
			t.Errorf("%s is read as %+v, %v, %v", o.Ref, back, err, back.UnknownFieldError())
		}
	}
	if golden.Scan() {
		t.Errorf("nothing is written as %s", golden.Text())
	}
}

// A manifest object with fields from a newer Bulkhead version can still be decoded for display, but its
// UnknownFieldError method must report that those fields were dropped.
func TestUnknownJSONFieldsAreReported(t *testing.T) {
	for text, good := range map[string]bool{
		`{"kind":"Route","metadata":{"name":"a"},"spec":{"targets":[]}}`:                   true,
		`{"kind":"Route","metadata":{"name":"a"},"spec":{"targets":[],"later":1}}`:         false,
		`{"kind":"Route","metadata":{"name":"a"},"spec":{"targets":[{"later":1}]}}`:        false,
		`{"kind":"Route","metadata":{"name":"a"},"later":1,"spec":{"targets":[]}}`:         false,
		`{"kind":"Later","metadata":{"name":"a"},"spec":{}}`:                               false,
		`{"kind":"Route","metadata":{"name":"a"},"spec":{"targets":[]},"status":{"a":[]}}`: false,
	} {
		var o manifest.Object
		if err := json.Unmarshal([]byte(text), &o); err != nil || o.Name != "a" || (o.UnknownFieldError() == nil) != good || (o.Spec == nil) != (o.Kind == "Later") {
			t.Errorf("%s: %+v, %v", text, o, err)
		}
	}
	for _, text := range []string{`{"kind":"Route","spec":{"targets":1}}`, `{"kind":"Route","metadata":{"revision":"x"}}`, `{"kind":1}`, `[]`} {
		if err := json.Unmarshal([]byte(text), new(manifest.Object)); err == nil {
			t.Errorf("%s: accepted", text)
		}
	}
}
