package manifest_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

func TestOnlyDedicatedTierTenantsCanBePinnedToANode(t *testing.T) {
	const text = "kind: Tenant\nmetadata: {name: a}\nspec:\n  owner: a@b\n  tier: dedicated\n  placement: {node: n1, labels: {zone: a, bank.example/gpu: \"\"}}\n  cost_center: CC-1\n"
	objects := decode(t, text)
	p := objects[0].Spec.(*manifest.Tenant).Placement
	if p.Node != "n1" || len(p.Labels) != 2 || p.Labels["zone"] != "a" {
		t.Fatalf("got %+v", p)
	}
	if problems := manifest.Check(objects); problems != nil {
		t.Errorf("check: %v", problems)
	}
	var out bytes.Buffer
	if err := documents.Write(&out, objects); err != nil {
		t.Fatal(err)
	}
	if again := decode(t, out.String()); !manifest.Equal(again[0], objects[0]) {
		t.Errorf("written as\n%s", out.String())
	}
	shared := decode(t, "kind: Tenant\nmetadata: {name: a}\nspec: {owner: a@b, cost_center: CC-1, placement: {labels: {zone: a}}}\n")
	if problems := manifest.Check(shared); problems != nil {
		t.Errorf("labels of a standard tenant: %v", problems)
	}
	// A tenant that is pinned to a node must stay in the dedicated tier, so this change must be rejected.
	objects[0].Spec.(*manifest.Tenant).Tier = "standard"
	if problems := manifest.Check(objects); len(problems) != 1 || problems[0].Field != "spec.placement.node" {
		t.Errorf("a pinned standard tenant: %v", problems)
	}
}

func TestInvalidOrTooManyNodeLabelsAreRejected(t *testing.T) {
	many := map[string]string{}
	for i := range 32 {
		many[fmt.Sprint("l", i)] = strings.Repeat("v", 63)
	}
	if err := manifest.CheckLabels(many); err != nil {
		t.Errorf("as many as there may be: %v", err)
	}
	many["one-more"] = ""
	for name, labels := range map[string]map[string]string{
		"too many": many, "no name": {"": "a"}, "long name": {strings.Repeat("n", 64): ""},
		"name": {"a:b": ""}, "value": {"a": "é"}, "long value": {"a": strings.Repeat("v", 64)},
	} {
		if err := manifest.CheckLabels(labels); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
	// All nodes must report the same error, so it must not depend on map order.
	two := map[string]string{"b b": "", "a a": ""}
	for range 20 {
		if err := manifest.CheckLabels(two); !strings.Contains(err.Error(), `"a a"`) {
			t.Fatalf("complains of %v first", err)
		}
	}
}
