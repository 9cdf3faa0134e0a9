package testbed

import (
	"cmp"
	"fmt"
)

// The project and the service account of every Tenant.
const (
	Project        = "app"
	ServiceAccount = "bot"
)

// Tenant describes a test tenant with one project, the environments "prod" and "test", and one
// service account.
type Tenant struct {
	Name        string
	Limits      string // YAML flow mapping, such as "{concurrency: 1}"; empty means no limits
	IdleTimeout string // idle time after which the tenant's worker is stopped; empty means never
	ExtraSpec   string // appended to the tenant's spec; starts with a comma
}

// Manifests returns the YAML manifests of the tenant, its project and its service account.
func (t Tenant) Manifests() string {
	return fmt.Sprintf(`kind: Tenant
metadata: {name: %[1]s}
spec: {owner: owner@%[1]s.example, cost_center: CC-1, idle_timeout: %[2]q, limits: %[3]s%[4]s}
---
kind: Project
metadata: {name: %[5]s, tenant: %[1]s}
spec: {environments: {prod: {}, test: {}}}
---
kind: ServiceAccount
metadata: {name: %[6]s, tenant: %[1]s, project: %[5]s}
spec: {owner: dev@%[1]s.example}
`, t.Name, cmp.Or(t.IdleTimeout, "0s"), cmp.Or(t.Limits, "{}"), t.ExtraSpec, Project, ServiceAccount)
}

// Provider describes a tenant's OpenAI-compatible provider on a private address, and a route to it.
type Provider struct {
	Tenant, Name string
	URL          string // base URL without /v1
	ExtraSpec    string // appended to the provider's spec; starts with a comma
	Route        string // the model name that clients use
	Model        string // the model name that the provider receives
}

// Manifests returns the YAML manifests of the provider and its route.
func (p Provider) Manifests() string {
	return fmt.Sprintf(`kind: Provider
metadata: {name: %[2]s, tenant: %[1]s}
spec: {adapter: openai, base_url: "%[3]s/v1", allow_private: true%[4]s}
---
kind: Route
metadata: {name: %[5]s, tenant: %[1]s}
spec: {targets: [{provider: %[2]s, model: %[6]s}]}
`, p.Tenant, p.Name, p.URL, p.ExtraSpec, p.Route, p.Model)
}
