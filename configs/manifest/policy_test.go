package manifest_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"

	"pgregory.net/rapid"
)

// Names that could be confused with another name, such as homoglyphs, must be rejected.
func TestLookAlikeObjectNamesAreRejected(t *testing.T) {
	longest := strings.Repeat("a", 63)
	for name, want := range map[string]bool{
		"admin": true, "a": true, "0": true, "a-b": true, "con": true, longest: true,
		"аdmin": false, "A": false, "CON": false, "a\u200b": false, "\u202eadmin": false, "ａdmin": false, "..": false, "a/b": false,
		"": false, "-a": false, "a-": false, "a_b": false, "a b": false, longest + "a": false, strings.Repeat("a", 1<<20): false,
	} {
		for _, kind := range []manifest.Kind{manifest.KindTenant, manifest.KindPolicy} {
			o := manifest.Object{Ref: manifest.Ref{Kind: kind, Name: name}, Spec: kind.NewSpec()}
			switch s := o.Spec.(type) {
			case *manifest.Tenant:
				*s = manifest.Tenant{Owner: "a@b", CostCenter: "c"}
			case *manifest.Policy:
				s.Models = []string{"m"}
			}
			if got := manifest.Check([]manifest.Object{o}) == nil; got != want {
				t.Errorf("%s %.20q: accepted is %v", kind, name, got)
			}
		}
	}
}

func TestUnprintableDisplayNamesAreRejected(t *testing.T) {
	for name, want := range map[string]bool{
		"Müller & Söhne": true, "": true, strings.Repeat("é", 128): true,
		"Mu\u0308ller": false, strings.Repeat("é", 129): false, "a\u200bb": false, "\u202eabc": false, "a\nb": false, "\xff": false,
	} {
		o := manifest.Object{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: "a"}, Spec: &manifest.Tenant{Owner: "a@b", CostCenter: "c", DisplayName: name}}
		if got := manifest.Check([]manifest.Object{o}) == nil; got != want {
			t.Errorf("%.20q: accepted is %v", name, got)
		}
	}
}

func TestPolicyRoundTripsThroughYAML(t *testing.T) {
	const text = `
kind: Policy
metadata: {name: floor}
spec:
  environments: [prod, test]
  required_tags: [feature, user]
  models: [fast, not-routed-anywhere]
  endpoints: [chat/completions, messages]
  limits: {concurrency: 4, monthly: {cost: "100.00"}}
  max_key_life: 2160h
  personal_keys: false
---
kind: Policy
metadata: {name: floor, tenant: acme}
spec: {models: [fast]}
---
kind: Tenant
metadata: {name: acme}
spec: {owner: a@b, cost_center: CC-1}
---
kind: Project
metadata: {name: p, tenant: acme}
spec:
  cost_center: CC-2
  environments:
    prod: {log: full, max_key_life: 720h}
    sandbox: {log: usage, personal_keys: false, required_tags: [user]}
---
kind: ServiceAccount
metadata: {name: bot, tenant: acme, project: p}
spec: {owner: a@b, service: Fraud scoring}
`
	objects := decode(t, text)
	if p := manifest.Check(objects); p != nil {
		t.Fatal(p)
	}
	var out bytes.Buffer
	if err := documents.Write(&out, objects); err != nil {
		t.Fatal(err)
	}
	if again := decode(t, out.String()); !manifest.Diff(objects, again, true).Empty() {
		t.Errorf("changed on the way:\n%s", out.String())
	}
	manifest.Sort(objects)
	if last := objects[len(objects)-1].Ref; last.Kind != manifest.KindPolicy || last.Tenant != "acme" {
		t.Errorf("last is %v", last)
	}
	for _, s := range []string{"Policy", "policy", "policies", "POLICIES"} {
		if k, ok := manifest.ParseKind(s); !ok || k != manifest.KindPolicy {
			t.Errorf("%s is %v", s, k)
		}
	}
	if p := manifest.Check(objects[1:]); len(p) == 0 || !strings.Contains(p[len(p)-1].String(), `tenant "acme" does not exist`) {
		t.Errorf("a policy of a missing tenant: %v", p)
	}
}

func TestInvalidPoliciesAreRejected(t *testing.T) {
	policy := func(spec string) string { return "kind: Policy\nmetadata: {name: a}\nspec: {" + spec + "}\n" }
	env := func(spec string) string {
		return "kind: Project\nmetadata: {name: a, tenant: b}\nspec: {environments: {prod: {" + spec + "}}}\n"
	}
	const nothing = "x.yaml:3: spec: restricts nothing; set required_tags, models, endpoints, limits, max_key_life, personal_keys, max_latency, max_ttft, max_prompt, masking, instructions, log_content, labels, profile, languages, check or a retention"
	for in, want := range map[string]string{
		policy(``):                                    nothing,
		policy(`environments: [prod]`):                nothing,
		policy(`environments: [live], models: [m]`):   `x.yaml:3: spec.environments[0]: "live" is not a class; a platform policy selects environments by class: use prod, test or sandbox`,
		policy(`required_tags: [team]`):               `x.yaml:3: spec.required_tags[0]: "team" is not a tag; use one of owner, cost_center, service, feature, user`,
		policy(`required_tags: [user, user]`):         `x.yaml:3: spec.required_tags[1]: "user" is listed twice`,
		policy(`models: ["a<b"]`):                     `x.yaml:3: spec.models[0]: "a<b" is not a valid model name; use 1 to 128 bytes of printable characters, without quotes, backslashes, angle brackets or surrounding spaces`,
		policy(`endpoints: [/v1/messages]`):           `x.yaml:3: spec.endpoints[0]: "/v1/messages" is not an endpoint such as chat/completions`,
		policy(`endpoints: [v1/messages]`):            `x.yaml:3: spec.endpoints[0]: "v1/messages" is not an endpoint such as chat/completions`,
		policy(`endpoints: [messages, messages]`):     `x.yaml:3: spec.endpoints[1]: endpoint "messages" is listed twice`,
		policy(`limits: {burst: 1}`):                  `x.yaml:3: spec.limits.burst: requires requests_per_minute, which sets the steady rate`,
		policy(`max_key_life: 30d`):                   `x.yaml:3: spec.max_key_life: "30d" is not a duration such as "30s" or "5m"`,
		policy(`max_key_life: 1s`):                    `x.yaml:3: spec.max_key_life: must be between 1m0s and 87600h0m0s`,
		policy(`log_retention: 24h`):                  `x.yaml:3: spec.log_retention: must be a number of days from 1d to 36499d, such as 90d`,
		policy(`profile: hipaa`):                      `x.yaml:3: spec.profile: must be gdpr, kz-data-law or pci`,
		policy(`check: {provider: a, on_failure: x}`): `x.yaml:3: spec.check.on_failure: must be open or closed`,
		policy(`deny: true`):                          "x.yaml:3: spec.deny: unknown field",
		env(`log: none`):                              `x.yaml:3: spec.environments.prod.log: "none" is not a log mode; use full or usage`,
		env(`max_key_life: -1h`):                      `x.yaml:3: spec.environments.prod.max_key_life: must be between 1m0s and 87600h0m0s`,
		env(`required_tags: [cost-center]`):           `x.yaml:3: spec.environments.prod.required_tags[0]: "cost-center" is not a tag; use one of owner, cost_center, service, feature, user`,
		"kind: Policy\nmetadata: {name: a, tenant: b, project: c}\nspec: {models: [m]}\n": "x.yaml:2: metadata.project: is not allowed for kind Policy; remove it",
	} {
		_, err := documents.Objects("x.yaml", strings.NewReader(in))
		if err == nil || err.Error() != want {
			t.Errorf("%s\ngot  %v\nwant %s", in, err, want)
		}
	}
}

func TestEnvironmentSettingsCombineDefaultsWithPolicyRestrictions(t *testing.T) {
	month := manifest.DefaultPersonalLife
	for _, c := range []struct {
		name     string
		env      manifest.Environment
		policies []*manifest.Policy
		want     manifest.Settings
	}{
		{"prod", manifest.Environment{}, nil, manifest.Settings{"prod", "prod", manifest.LogFull, false, 0, month, []string{"owner", "cost_center", "service"}, manifest.ContentNone}},
		{"test", manifest.Environment{}, nil, manifest.Settings{"test", "test", manifest.LogFull, true, 0, month, []string{"owner", "cost_center", "service"}, manifest.ContentNone}},
		{"sandbox", manifest.Environment{}, nil, manifest.Settings{"sandbox", "sandbox", manifest.LogUsage, true, 0, month, []string{"owner"}, manifest.ContentNone}},
		{"nothing known", manifest.Environment{}, nil, manifest.Settings{"nothing known", "prod", manifest.LogFull, false, 0, month, []string{"owner", "cost_center", "service"}, manifest.ContentNone}},
		{"prod", manifest.Environment{Log: manifest.LogUsage, PersonalKeys: new(true), MaxKeyLife: "1h", RequiredTags: []string{"user", "owner"}}, nil,
			manifest.Settings{"prod", "prod", manifest.LogUsage, true, time.Hour, time.Hour, []string{"owner", "cost_center", "service", "user"}, manifest.ContentNone}},
		{"test", manifest.Environment{MaxKeyLife: "9000h"}, nil, manifest.Settings{"test", "test", manifest.LogFull, true, 9000 * time.Hour, month, []string{"owner", "cost_center", "service"}, manifest.ContentNone}},
		{"sandbox", manifest.Environment{MaxKeyLife: "2h"}, []*manifest.Policy{
			{MaxKeyLife: "1h", RequiredTags: []string{"feature"}},
			{MaxKeyLife: "3h", PersonalKeys: new(true)},
			{Environments: []string{"prod"}, MaxKeyLife: "1m", PersonalKeys: new(false), RequiredTags: []string{"user"}},
		}, manifest.Settings{"sandbox", "sandbox", manifest.LogUsage, true, time.Hour, time.Hour, []string{"owner", "feature"}, manifest.ContentNone}},
		{"sandbox", manifest.Environment{PersonalKeys: new(true)}, []*manifest.Policy{{PersonalKeys: new(false)}, {PersonalKeys: new(true)}},
			manifest.Settings{"sandbox", "sandbox", manifest.LogUsage, false, 0, month, []string{"owner"}, manifest.ContentNone}},
		{"sandbox", manifest.Environment{PersonalKeys: new(false)}, []*manifest.Policy{{PersonalKeys: new(true)}}, manifest.Settings{"sandbox", "sandbox", manifest.LogUsage, false, 0, month, []string{"owner"}, manifest.ContentNone}},
		{"sandbox", manifest.Environment{MaxKeyLife: "?"}, nil, manifest.Settings{"sandbox", "sandbox", manifest.LogUsage, true, 1, 1, []string{"owner"}, manifest.ContentNone}},
	} {
		got := c.env.Effective(c.name).WithPolicies(c.policies...)
		tags := slices.Equal(got.RequiredTags, c.want.RequiredTags)
		got.RequiredTags, c.want.RequiredTags = nil, nil
		if !tags || got.Env != c.want.Env || got.Class != c.want.Class || got.Log != c.want.Log || got.PersonalKeys != c.want.PersonalKeys ||
			got.MaxKeyLife != c.want.MaxKeyLife || got.MaxPersonalLife != c.want.MaxPersonalLife {
			t.Errorf("%s %+v: got %+v, want %+v", c.name, c.env, got, c.want)
		}
	}
}

func randomPolicy(t *rapid.T) *manifest.Policy {
	some := func(name string, from []string) []string {
		return slices.Compact(slices.Sorted(slices.Values(rapid.SliceOfN(rapid.SampledFrom(from), 0, 3).Draw(t, name))))
	}
	p := &manifest.Policy{
		Environments: some("envs", []string{"prod", "test", "sandbox"}), RequiredTags: some("tags", manifest.Tags()), Models: some("models", []string{"a", "b", "c"}),
		Endpoints: some("endpoints", []string{"messages", "embeddings"}), MaxKeyLife: rapid.SampledFrom([]string{"", "1h", "24h", "9000h"}).Draw(t, "life"),
		LogContent: rapid.SampledFrom([]string{"", "none", "masked", "full"}).Draw(t, "log"),
	}
	if rapid.Bool().Draw(t, "says personal") {
		p.PersonalKeys = new(rapid.Bool().Draw(t, "personal"))
	}
	return p
}

func TestAddingAPolicyNeverLoosensRestrictions(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var policies []*manifest.Policy
		for range rapid.IntRange(0, 4).Draw(t, "policies") {
			policies = append(policies, randomPolicy(t))
		}
		e := manifest.Environment{MaxKeyLife: rapid.SampledFrom([]string{"", "2h"}).Draw(t, "life"), LogContent: rapid.SampledFrom([]string{"", "none", "masked", "full"}).Draw(t, "log")}
		env := rapid.SampledFrom([]string{"prod", "test", "sandbox"}).Draw(t, "env")
		before := e.Effective(env).WithPolicies(policies...)
		after := e.Effective(env).WithPolicies(append(policies, randomPolicy(t))...)
		for _, personal := range []bool{true, false} {
			if x, y := before.KeyLife(personal), after.KeyLife(personal); x != 0 && (y == 0 || y > x) {
				t.Fatalf("keys live longer: %v, then %v", x, y)
			}
		}
		for _, tag := range before.RequiredTags {
			if !slices.Contains(after.RequiredTags, tag) {
				t.Fatalf("tag %s is not required any more", tag)
			}
		}
		if more := []string{"none", "masked", "full"}; slices.Index(more, after.Content) > slices.Index(more, before.Content) {
			t.Fatalf("texts are logged: %s, then %s", before.Content, after.Content)
		}
		if (after.PersonalKeys && !before.PersonalKeys) || after.Log != before.Log {
			t.Fatalf("before %+v, after %+v", before, after)
		}
	})
}
