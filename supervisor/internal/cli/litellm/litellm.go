// Package litellm turns the configuration of a LiteLLM proxy into desired state. It is pure:
// the same source gives the same objects, in the same order.
//
// No setting is dropped in silence: each is translated, or a note names it. Secrets are not
// copied; a note says which variable to set.
package litellm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// Source is what there is of a proxy, decoded into an any. All parts are optional.
type Source struct {
	Config any   // config.yaml
	Models []any // of GET /model/info
	Teams  []any // of GET /team/list
	Keys   []any // of GET /key/list, as whole objects
}

// Target says where the objects go.
type Target struct {
	Tenant     bulkhead.TenantID
	Owner      string              // e-mail address of who answers for the tenant and its service accounts
	CostCenter string              // of the tenant; "" = the tenant exists
	Getenv     func(string) string // for models that are named by a variable
	Now        time.Time           // keys that have ended are left out
}

// Result is a translated proxy.
type Result struct {
	Objects []manifest.Object // sorted
	Keys    []wire.CreateKey  // with the hashes of the keys that clients have
	Notes   []string          // sorted; those that begin with Missing say what has no counterpart
}

// MissingPrefix begins notes about what is not translated although somebody will miss it.
const MissingPrefix = "missing: "

// conversion is one proxy under translation.
type conversion struct {
	to        Target
	config    map[string]any
	providers map[string]*manifest.Provider // by name
	ids       map[string]string             // of providers, by name: what tells them apart
	routes    map[string]*manifest.Route
	prices    map[string][]manifest.Price // by provider and model
	notes     map[string]bool
	objects   []manifest.Object
}

// Convert translates a proxy.
func Convert(s Source, to Target) Result {
	config := block(s.Config)
	c := &conversion{to: to, config: config, providers: map[string]*manifest.Provider{}, ids: map[string]string{}, routes: map[string]*manifest.Route{}, prices: map[string][]manifest.Price{}, notes: map[string]bool{}}
	for _, m := range list(config["model_list"]) {
		c.deployment(block(m))
	}
	for _, m := range s.Models {
		if s.Config == nil || block(block(m)["model_info"])["db_model"] == true { // else it is of the configuration
			c.deployment(block(m))
		}
	}
	all := c.settings()
	for name, p := range c.providers {
		c.add(manifest.KindProvider, to.Tenant, "", name, p)
	}
	for name, r := range c.routes {
		c.add(manifest.KindRoute, to.Tenant, "", name, r)
	}
	c.book()
	limits := c.limits("tenant "+string(to.Tenant), map[string]any{"max_budget": all["max_budget"], "budget_duration": all["budget_duration"]}, nil)
	if to.CostCenter != "" {
		c.add(manifest.KindTenant, "", "", string(to.Tenant), &manifest.Tenant{Owner: to.Owner, CostCenter: to.CostCenter, Limits: limits})
	} else if limits != nil {
		c.note(MissingPrefix + "setting max_budget: the tenant exists; give it the limit yourself")
	}
	keys := c.teams(s.Teams, s.Keys)
	manifest.Sort(c.objects)
	return Result{c.objects, keys, slices.Sorted(maps.Keys(c.notes))}
}

func (c *conversion) note(format string, args ...any) { c.notes[fmt.Sprintf(format, args...)] = true }

func (c *conversion) add(kind manifest.Kind, tenant bulkhead.TenantID, project, name string, spec manifest.Spec) {
	c.objects = append(c.objects, manifest.Object{Ref: manifest.Ref{Kind: kind, Tenant: tenant, Project: project, Name: name}, Spec: spec})
}

func block(v any) map[string]any { m, _ := v.(map[string]any); return m }
func list(v any) []any           { l, _ := v.([]any); return l }

// List returns the list that v is, or that its field is if it is no list.
func List(v any, field string) []any { return append(list(v), list(block(v)[field])...) }

// text returns a scalar; "" for anything else.
func text(v any) string {
	if v == nil || block(v) != nil || list(v) != nil {
		return ""
	}
	return fmt.Sprint(v)
}

// given reports whether a field holds something else than its default.
func given(v any) bool {
	switch s := text(v); s {
	case "", "false", "0":
		return len(block(v))+len(list(v)) > 0
	}
	return true
}

// number returns a whole number, nil if v is none.
func number(v any) *int64 {
	if f, err := strconv.ParseFloat(text(v), 64); err == nil {
		return new(int64(f))
	}
	return nil
}

// slug makes the name of an object out of any text.
func slug(s, otherwise string) string {
	s = strings.Join(strings.FieldsFunc(strings.ToLower(s), func(r rune) bool { return (r < 'a' || r > 'z') && (r < '0' || r > '9') }), "-")
	return cmp.Or(strings.Trim(s[:min(len(s), 50)], "-"), otherwise)
}
