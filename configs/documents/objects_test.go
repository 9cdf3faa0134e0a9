package documents

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

func decode(t *testing.T, text string) []manifest.Object {
	t.Helper()
	objects, err := Objects("x.yaml", strings.NewReader(text))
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

func TestCommonManifestKindsAreDecodedFromYAML(t *testing.T) {
	objects := decode(t, sampleManifestYAML)
	if len(objects) != 6 {
		t.Fatalf("got %d objects, want 6", len(objects))
	}
	tenant := objects[0].Spec.(*manifest.Tenant)
	if *tenant.Limits.Daily.Cost != 25_000_000_000_000 || *tenant.Limits.RequestsPerMinute != 600 || tenant.Limits.Monthly != nil {
		t.Errorf("tenant limits: %+v", tenant.Limits)
	}
	if envs := objects[3].Spec.(*manifest.Project).Environments; len(envs) != 3 || *envs["test"].Limits.Daily.Cost != 1_000_000_000_000 {
		t.Errorf("environments: %+v", envs)
	}
	price, err := objects[5].Spec.(*manifest.PriceBook).Prices[0].Rates()
	want := bulkhead.Rates{250_000, 25_000, 250_000, 2_000_000, 2_000_000, 250_000, 250_000, 250_000, 2_000_000, 2_000_000}
	if err != nil || price != want {
		t.Errorf("price: got %+v, %v; want %+v", price, err, want)
	}
	if problems := manifest.Check(withSealedCredentials(objects)); problems != nil {
		t.Errorf("check: %v", problems)
	}
}

func TestInvalidManifestErrorsHaveLineAndReason(t *testing.T) {
	tests := []struct{ name, in, want string }{
		{"no kind", "metadata: {name: a}\n", "x.yaml:1: kind: is missing; use one of Tenant, Plugin, Provider, Weights, SliceClaim, Model, Route, Project, ServiceAccount, PriceBook, Policy, Instructions, AlertRule"},
		{"later kind", "kind: Webhook\nmetadata: {name: a}\n", `x.yaml:1: kind: unknown kind "Webhook"; use one of Tenant, Plugin, Provider, Weights, SliceClaim, Model, Route, Project, ServiceAccount, PriceBook, Policy, Instructions, AlertRule`},
		{"unknown top field", "kind: Tenant\nmetadata: {name: a}\nspecs: {}\nspec: {owner: a@b}\n", "x.yaml:3: specs: unknown field; did you mean spec?"},
		{"no owner", "kind: Tenant\nmetadata: {name: a}\n", "x.yaml:1: spec.owner: is missing; specify the email address of the responsible person\nx.yaml:1: spec.cost_center: is missing; specify the cost center that pays"},
		{"bad owner", "kind: Tenant\nmetadata: {name: a}\nspec:\n  owner: nobody\n  cost_center: CC-1\n", `x.yaml:4: spec.owner: "nobody" is not a valid email address`},
		{"misspelt limit", "kind: Tenant\nmetadata: {name: a}\nspec:\n  owner: a@b\n  limits: {request_per_minute: 1}\n",
			"x.yaml:5: spec.limits.request_per_minute: unknown field; did you mean requests_per_minute?"},
		{"negative", "kind: Tenant\nmetadata: {name: a}\nspec:\n  owner: a@b\n  limits:\n    daily:\n      requests: -1\n      cost: \"-0.01\"\n  cost_center: CC-1\n",
			"x.yaml:7: spec.limits.daily.requests: must be between 0 and 1125899906842624\nx.yaml:8: spec.limits.daily.cost: must not be negative"},
		{"burst without a rate", "kind: Tenant\nmetadata: {name: a}\nspec: {owner: a@b, cost_center: CC-1, limits: {burst: 5}}\n",
			"x.yaml:3: spec.limits.burst: requires requests_per_minute, which sets the steady rate"},
		{"cyrillic name", "kind: Tenant\nmetadata: {name: аdmin}\nspec: {owner: a@b, cost_center: CC-1}\n",
			`x.yaml:2: metadata.name: "аdmin" is not a valid name; use 1 to 63 lowercase letters, digits and hyphens, without a hyphen at either end, such as data-science`},
		{"dots", "kind: Tenant\nmetadata: {name: ..}\nspec: {owner: a@b, cost_center: CC-1}\n",
			`x.yaml:2: metadata.name: ".." is not a valid name; use 1 to 63 lowercase letters, digits and hyphens, without a hyphen at either end, such as data-science`},
		{"zero width", "kind: Tenant\nmetadata: {name: a}\nspec: {owner: a@b, cost_center: CC-1, display_name: \"a\\u200bb\"}\n",
			"x.yaml:3: spec.display_name: contains the unprintable character U+200B; remove it"},
		{"tier", "kind: Tenant\nmetadata: {name: a}\nspec: {owner: a@b, cost_center: CC-1, tier: gold}\n", `x.yaml:3: spec.tier: "gold" is not a tier; use standard or dedicated`},
		{"pin of a standard tenant", "kind: Tenant\nmetadata: {name: a}\nspec:\n  owner: a@b\n  placement: {node: n1}\n  cost_center: CC-1\n",
			"x.yaml:5: spec.placement.node: only a dedicated tenant can be pinned to a node; set tier: dedicated, or use labels instead"},
		{"pin to nothing", "kind: Tenant\nmetadata: {name: a}\nspec:\n  owner: a@b\n  tier: dedicated\n  placement:\n    node: N/1\n  cost_center: CC-1\n",
			`x.yaml:7: spec.placement.node: "N/1" is not a valid name; use the node_id of a node`},
		{"placement", "kind: Tenant\nmetadata: {name: a}\nspec:\n  owner: a@b\n  placement: {nodes: [n1]}\n", "x.yaml:5: spec.placement.nodes: unknown field; did you mean node?"},
		{"label", "kind: Tenant\nmetadata: {name: a}\nspec:\n  owner: a@b\n  placement:\n    labels: {zone: \"a b\"}\n  cost_center: CC-1\n",
			`x.yaml:6: spec.placement.labels: label zone: "a b" is not a valid value: use at most 63 letters, digits and . _ - /`},
		{"zone", "kind: Tenant\nmetadata: {name: a}\nspec: {owner: a@b, cost_center: CC-1, time_zone: ../etc/passwd}\n",
			`x.yaml:3: spec.time_zone: "../etc/passwd" is not an IANA time zone such as Europe/Berlin`},
		{"log content", "kind: Tenant\nmetadata: {name: a}\nspec: {owner: a@b, cost_center: CC-1, log_content: all}\n", `x.yaml:3: spec.log_content: "all" belongs in an environment of a Project; a Tenant accepts only none`},
		{"idle", "kind: Tenant\nmetadata: {name: a}\nspec: {owner: a@b, cost_center: CC-1, idle_timeout: 5}\n", `x.yaml:3: spec.idle_timeout: "5" is not a duration such as "30s" or "5m"`},
		{"tenant in tenant", "kind: Tenant\nmetadata: {name: a, tenant: b}\nspec: {owner: a@b, cost_center: CC-1}\n", "x.yaml:2: metadata.tenant: is not allowed for kind Tenant; remove it"},
		{"project without tenant", "kind: Project\nmetadata: {name: a}\nspec: {environments: {prod: {}}}\n", "x.yaml:2: metadata.tenant: is missing"},
		{"no environment", "kind: Project\nmetadata: {name: a, tenant: b}\nspec: {environments: {}}\n", "x.yaml:3: spec.environments: is missing; add at least one environment, such as prod: {}"},
		{"environment", "kind: Project\nmetadata: {name: a, tenant: b}\nspec:\n  environments:\n    live: {}\n", "x.yaml:5: spec.environments.live.class: is missing; set the class of environment \"live\" to prod, test or sandbox"},
		{"model twice", "kind: Project\nmetadata: {name: a, tenant: b}\nspec: {environments: {prod: {models: [m, m]}}}\n", `x.yaml:3: spec.environments.prod.models[1]: model "m" is listed twice`},
		{"priority", "kind: ServiceAccount\nmetadata: {name: a, tenant: b, project: c}\nspec: {owner: a@b, priority: 11}\n", "x.yaml:3: spec.priority: must be between -10 and 10"},
		{"no targets", "kind: Route\nmetadata: {name: a}\nspec: {targets: []}\n", "x.yaml:3: spec.targets: must have 1 to 16 targets"},
		{"no base url", "kind: Provider\nmetadata: {name: a}\nspec: {adapter: openai}\n", "x.yaml:3: spec.base_url: is missing; it can be omitted only for presets and the echo adapter"},
		{"file url", "kind: Provider\nmetadata: {name: a}\nspec: {adapter: openai, base_url: \"file:///etc\"}\n", "x.yaml:3: spec.base_url: must start with http:// or https://"},
		{"port 0", "kind: Provider\nmetadata: {name: a}\nspec: {adapter: openai, base_url: \"http://x:0/\"}\n", "x.yaml:3: spec.base_url: must have a port between 1 and 65535"},
		{"port 99999", "kind: Provider\nmetadata: {name: a}\nspec: {adapter: openai, base_url: \"http://x:99999/\"}\n", "x.yaml:3: spec.base_url: must have a port between 1 and 65535"},
		{"no host", "kind: Provider\nmetadata: {name: a}\nspec: {adapter: openai, base_url: \"http://:80/\"}\n", "x.yaml:3: spec.base_url: has no host"},
		{"userinfo", "kind: Provider\nmetadata: {name: a}\nspec: {adapter: openai, base_url: \"http://u:p@h\"}\n", "x.yaml:3: spec.base_url: must not contain a user or password; use credential"},
		{"query", "kind: Provider\nmetadata: {name: a}\nspec: {adapter: openai, base_url: \"http://h/?key=1\"}\n", "x.yaml:3: spec.base_url: must not contain a query or fragment"},
		{"two sources", "kind: Provider\nmetadata: {name: a}\nspec:\n  adapter: echo\n  credential: {env: A, file: B}\n", "x.yaml:5: spec.credential: must have exactly one of env and file"},
		{"plain credential", "kind: Provider\nmetadata: {name: a}\nspec:\n  adapter: echo\n  credential: sk-1\n", `x.yaml:5: spec.credential: must be {env: NAME} or {file: PATH}; do not put the secret itself in a manifest`},
		{"currency", "kind: PriceBook\nmetadata: {name: default}\nspec: {currency: usd}\n", `x.yaml:3: spec.currency: "usd" is not an ISO 4217 code such as USD`},
		{"huge price", priceBookYAML(`input: 1e30, output: 0`), `x.yaml:6: spec.prices[0].input: amount "1e30": amount out of range`},
		{"excessive price", priceBookYAML(`input: "101000000", output: 0`), `x.yaml:6: spec.prices[0].input: amount "101000000": amount out of range`},
		{"nan price", priceBookYAML(`input: .nan, output: "NaN"`), `x.yaml:6: spec.prices[0].input: must be text, got ".nan" (quote it if it is text)`},
		{"nan text", priceBookYAML(`input: "NaN", output: "Inf"`), `x.yaml:6: spec.prices[0].input: amount "NaN": want a decimal with at most 12 digits after the point` + "\n" +
			`x.yaml:6: spec.prices[0].output: amount "Inf": want a decimal with at most 12 digits after the point`},
		{"negative price", priceBookYAML(`input: -1, output: 0`), "x.yaml:6: spec.prices[0].input: must not be negative"},
		{"inexact price", priceBookYAML(`input: "0.0000001", output: 0`), "x.yaml:6: spec.prices[0].input: 0.0000001 per 1000000 is not a whole number of pico-units (1e-12) per token"},
		{"missing output", priceBookYAML(`input: 1`), "x.yaml:6: spec.prices[0].output: is missing; a price of 0 must be stated explicitly"},
		{"double", "kind: Plugin\nmetadata: {name: a}\nspec: {sha256: \"" + strings.Repeat("a", 64) + "\", size: 1}\n---\nkind: Plugin\nmetadata: {name: a}\nspec: {sha256: \"" + strings.Repeat("b", 64) + "\", size: 1}\n",
			"x.yaml:6: metadata.name: Plugin a is already defined at line 1"},
		{"digest", "kind: Plugin\nmetadata: {name: a}\nspec: {sha256: \"../../etc/passwd\", size: 0}\n", "x.yaml:3: spec.sha256: must be 64 lowercase hex digits\nx.yaml:3: spec.size: must be between 1 and 1073741824 bytes"},
		{"several documents", "kind: Tenant\nmetadata: {name: a}\n---\nkind: Nope\n---\nkind: Tenant\nmetadata: {name: [}\n", "x.yaml:7: syntax"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			objects, err := Objects("x.yaml", strings.NewReader(tt.in))
			if err == nil {
				t.Fatal("accepted")
			}
			if objects != nil {
				t.Error("objects despite an error: the file must be refused as a whole")
			}
			if es, ok := AsErrors(err); !ok || len(es) == 0 {
				t.Errorf("error %v is no Errors", err)
			}
			got := err.Error()
			prefixSuffices := tt.name == "several documents" && strings.HasPrefix(got, tt.want)
			if got != tt.want && !prefixSuffices {
				t.Errorf("got\n%s\nwant\n%s", got, tt.want)
			}
		})
	}
}

// priceBookYAML returns a price book whose only price has the given YAML fields.
func priceBookYAML(fields string) string {
	return "kind: PriceBook\nmetadata: {name: default}\nspec:\n  currency: USD\n  prices:\n    - {provider: a, model: m, per: 1000000, " + fields + "}\n"
}

func TestErrorAboutManifestFieldHasThatFieldsLineNumber(t *testing.T) {
	docs, err := Read("x.yaml", strings.NewReader(sampleManifestYAML))
	if err != nil {
		t.Fatal(err)
	}
	if got := docs[2].At("spec.targets[0].provider", "gone").Error(); got != "x.yaml:22: spec.targets[0].provider: gone" {
		t.Errorf("got %s", got)
	}
}

func TestManifestObjectsRoundTripThroughYAML(t *testing.T) {
	objects := decode(t, sampleManifestYAML)
	objects[0].Spec.(*manifest.Tenant).DisplayName = `yes: "no" # ~ é`
	objects[0].Spec.(*manifest.Tenant).CostCenter = "007"
	objects[1].Spec.(*manifest.Provider).Options = map[string]string{"b": "1e3", "a": "true", "c": "", "d": "- x", "e": "null", "f": "*a", "g": "two\nlines\n"}
	var out bytes.Buffer
	if err := Write(&out, withSealedCredentials(objects)); err != nil {
		t.Fatal(err)
	}
	if strings.Contains(out.String(), "UPSTREAM_KEY") || !strings.Contains(out.String(), "# credential: sealed") {
		t.Errorf("credential in output:\n%s", out.String())
	}
	back := decode(t, out.String())
	objects[1].Spec.(*manifest.Provider).Credential = nil
	for i := range objects {
		if !manifest.Equal(objects[i], back[i]) {
			t.Errorf("object %d changed:\n%s", i, out.String())
		}
	}
}

func TestIOErrorWhileReadingManifestIsWrapped(t *testing.T) {
	if _, err := Objects("x.yaml", failingReader{}); !errors.Is(err, os.ErrPermission) {
		t.Errorf("got %v", err)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(sampleManifestYAML)
	f.Add(priceBookYAML("input: 1e-6, output: 0"))
	f.Add("kind: Tenant\nmetadata: {name: a}\nspec: {owner: a@b, cost_center: CC-1, display_name: 'x', limits: {daily: {cost: 1}}}\n")
	f.Add("kind: Plugin\n---\n---\nkind: Route\nmetadata: {name: a/b:c}\nspec: {targets: [{provider: a, model: b}]}\n")
	f.Fuzz(func(t *testing.T, in string) {
		objects, err := Objects("x.yaml", strings.NewReader(in))
		if err != nil {
			if strings.Contains(err.Error(), "\x1b") {
				t.Fatal("terminal control in an error")
			}
			return
		}
		var out bytes.Buffer
		if err := Write(&out, objects); err != nil {
			t.Fatalf("encode: %v", err)
		}
		back, err := Objects("y.yaml", &out)
		if err != nil || len(back) != len(objects) {
			t.Fatalf("decode the encoded objects: %v", err)
		}
		for i := range back {
			if !manifest.Equal(back[i], objects[i]) {
				t.Fatalf("changed on the way: %+v", objects[i].Ref)
			}
		}
		if a, b := fmt.Sprint(manifest.Check(objects)), fmt.Sprint(manifest.Check(back)); a != b {
			t.Fatalf("check differs: %s, %s", a, b)
		}
	})
}

// failingReader is a reader that always returns os.ErrPermission.
type failingReader struct{}

func (failingReader) Read([]byte) (int, error) { return 0, os.ErrPermission }
