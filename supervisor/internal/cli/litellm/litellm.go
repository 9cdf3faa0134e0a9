// Package litellm converts the configuration of a LiteLLM proxy to Bulkhead manifests, for teams that
// migrate. Deployments become providers and routes, teams become projects, and keys become service
// accounts. The conversion does no I/O, and the same input always gives the same objects in the same order.
//
// A silently dropped setting could lift a restriction, so every setting is either converted or reported in
// a note. Secrets are never copied; a note names the environment variable to set instead.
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

// Source holds a LiteLLM proxy's configuration and API responses as untyped JSON values. All parts are optional.
type Source struct {
	Config any   // config.yaml
	Models []any // from GET /model/info
	Teams  []any // from GET /team/list
	Keys   []any // API keys with all their fields, from LiteLLM's GET /key/list
}

// Target holds the settings, such as the tenant, for the Bulkhead objects that Convert generates from a LiteLLM
// configuration.
type Target struct {
	Tenant bulkhead.TenantID
	Owner  string // email address of the owner of the tenant and its service accounts
	// CostCenter is the accounting code to which the tenant's usage is billed. If it is set, Convert also outputs a
	// Tenant object, which needs that code. If it is empty, the tenant must already exist.
	CostCenter string
	// Getenv reads the environment variables that the LiteLLM configuration refers to as "os.environ/NAME". It is
	// not called for secrets.
	Getenv func(string) string
	Now    time.Time // keys that have expired by this time are skipped
}

// Result is the output of Convert.
type Result struct {
	Objects []manifest.Object // the generated Bulkhead objects, sorted
	Keys    []wire.CreateKey  // requests that import LiteLLM's API keys by their hashes
	Notes   []string          // Notes holds sorted remarks for the user about the conversion; see MissingPrefix.
}

// MissingPrefix starts each note about a setting that matters but could not be converted.
const MissingPrefix = "missing: "

// conversion holds the state of one call of Convert.
type conversion struct {
	outputSettings Target
	config         map[string]any
	providers      map[string]*manifest.Provider // by name
	// endpointAndAPIKeyByProviderName maps the name of each generated provider to its address and API key, so that equal
	// providers are merged. It also holds the PROJECT/ACCOUNT names that are already taken.
	endpointAndAPIKeyByProviderName map[string]string
	routes                          map[string]*manifest.Route
	prices                          map[string][]manifest.Price // by provider and model
	migrationNotes                  map[string]bool
	objects                         []manifest.Object
}

// Convert converts a LiteLLM proxy's configuration to Bulkhead manifests and to requests that import its API keys.
func Convert(s Source, to Target) Result {
	config := asMap(s.Config)
	c := &conversion{
		outputSettings:                  to,
		config:                          config,
		providers:                       map[string]*manifest.Provider{},
		endpointAndAPIKeyByProviderName: map[string]string{},
		routes:                          map[string]*manifest.Route{},
		prices:                          map[string][]manifest.Price{},
		migrationNotes:                  map[string]bool{},
	}
	for _, m := range asList(config["model_list"]) {
		c.addDeployment(asMap(m))
	}
	for _, m := range s.Models {
		// LiteLLM's API also lists the models of config.yaml. If that file was given, add only the models from
		// LiteLLM's database, to avoid duplicates.
		if s.Config == nil || asMap(asMap(m)["model_info"])["db_model"] == true {
			c.addDeployment(asMap(m))
		}
	}
	all := c.applySettings()
	for name, p := range c.providers {
		c.addObject(manifest.KindProvider, to.Tenant, "", name, p)
	}
	for name, r := range c.routes {
		c.addObject(manifest.KindRoute, to.Tenant, "", name, r)
	}
	c.addPriceBook()
	limits := c.convertLimits("tenant "+string(to.Tenant),
		map[string]any{"max_budget": all["max_budget"], "budget_duration": all["budget_duration"]}, nil)
	if to.CostCenter != "" {
		c.addObject(manifest.KindTenant, "", "", string(to.Tenant), &manifest.Tenant{
			Owner:      to.Owner,
			CostCenter: to.CostCenter,
			Limits:     limits,
		})
	} else if limits != nil {
		c.addNote(MissingPrefix + "setting max_budget: the tenant already exists; set its limit manually")
	}
	keys := c.addTeams(s.Teams, s.Keys)
	manifest.Sort(c.objects)
	return Result{c.objects, keys, slices.Sorted(maps.Keys(c.migrationNotes))}
}

func (c *conversion) addNote(format string, args ...any) {
	c.migrationNotes[fmt.Sprintf(format, args...)] = true
}

func (c *conversion) addObject(kind manifest.Kind, tenant bulkhead.TenantID, project, name string, spec manifest.Spec) {
	c.objects = append(c.objects, manifest.Object{Ref: manifest.Ref{Kind: kind, Tenant: tenant, Project: project, Name: name}, Spec: spec})
}

func asMap(v any) map[string]any { m, _ := v.(map[string]any); return m }
func asList(v any) []any         { l, _ := v.([]any); return l }

// List returns v if it is a list, and otherwise the list in its named field.
func List(v any, field string) []any { return append(asList(v), asList(asMap(v)[field])...) }

// asString formats a scalar value. It returns "" for nil, a map or a list.
func asString(v any) string {
	if v == nil || asMap(v) != nil || asList(v) != nil {
		return ""
	}
	return fmt.Sprint(v)
}

// isSet reports whether v is something other than nil, false, zero or empty.
func isSet(v any) bool {
	switch s := asString(v); s {
	case "", "false", "0":
		return len(asMap(v))+len(asList(v)) > 0
	}
	return true
}

// asInt returns v truncated to an integer, or nil if v is not a number.
func asInt(v any) *int64 {
	if f, err := strconv.ParseFloat(asString(v), 64); err == nil {
		return new(int64(f))
	}
	return nil
}

// slug converts s to a valid object name. It returns fallback if no valid characters remain.
func slug(s, fallback string) string {
	s = strings.Join(strings.FieldsFunc(strings.ToLower(s), func(r rune) bool { return (r < 'a' || r > 'z') && (r < '0' || r > '9') }), "-")
	return cmp.Or(strings.Trim(s[:min(len(s), 50)], "-"), fallback)
}
