package manifest_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

func projectWithEnvironments(environments string) string {
	return "kind: Project\nmetadata: {name: web, tenant: acme}\nspec: {environments: {" + environments + "}}\n"
}

func TestEnvironmentsNeedAValidNameAndClass(t *testing.T) {
	var tooMany string
	for i := range manifest.MaxEnvironmentsPerProject + 1 {
		tooMany += fmt.Sprintf("e%d: {class: test},", i)
	}
	for environments, want := range map[string]string{
		"prod: {}, test: {class: test}, eu-staging: {class: test}": "",

		"staging: {}":            `spec.environments.staging.class: is missing; set the class of environment "staging"`,
		"qa: {class: staging}":   `"staging" is not a class; use prod, test or sandbox`,
		"prod: {class: sandbox}": `an environment named "prod" always has the class prod`,
		"EU West: {class: test}": `"EU West" is not a valid environment name`,
		tooMany:                  "has 17 environments; at most 16 are allowed",
	} {
		_, err := documents.Objects("x.yaml", strings.NewReader(projectWithEnvironments(environments)))
		if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", environments, err, want)
		}
	}
}

func TestEnvironmentsAreListedByClassAndThenByName(t *testing.T) {
	project := decode(t, projectWithEnvironments("dev: {class: sandbox}, test: {}, qa: {class: test}, us: {class: prod}"))[0]
	if got := project.Spec.Summary(); got != "us qa test dev" {
		t.Errorf("got %q", got)
	}
}

func TestDefaultsOfAnEnvironmentDependOnItsClassAndNotOnItsName(t *testing.T) {
	for _, class := range manifest.Classes() {
		got := manifest.Environment{Class: class}.Effective("production")
		want := manifest.Environment{}.Effective(string(class))
		want.Env = got.Env
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("class %s: got %+v, want %+v", class, got, want)
		}
	}
}

func TestPoliciesSelectEnvironmentsByClassOrByName(t *testing.T) {
	policy := manifest.Policy{Environments: []string{"prod", "qa"}}
	for _, tt := range []struct {
		name  string
		class manifest.Class
		want  bool
	}{
		{"eu-live", manifest.ClassProd, true},
		{"qa", manifest.ClassTest, true},
		{"staging", manifest.ClassTest, false},
	} {
		if got := policy.Applies(tt.name, tt.class); got != tt.want {
			t.Errorf("%s of class %s: applies = %t", tt.name, tt.class, got)
		}
	}
}

func TestWarningsCoverEnvironmentsOfAnyName(t *testing.T) {
	objects := decode(t, projectWithEnvironments("live: {class: prod}, qa: {class: test}")+
		"---\nkind: Policy\nmetadata: {name: few, tenant: acme}\nspec: {environments: [qa, qaa, sandbox], models: [m]}\n")
	got := fmt.Sprint(manifest.Warnings(objects, func(manifest.Ref) bool { return true }))
	const want = "[Project acme/web: spec.environments.live: has no limit, and neither has its project or tenant " +
		`Policy acme/few: spec.environments[1]: has no effect: tenant "acme" has no environment "qaa"]`
	if got != want {
		t.Errorf("got %s", got)
	}
}
