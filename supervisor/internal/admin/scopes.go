package admin

import (
	"fmt"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// checkScopes refuses a key for models and endpoints that there are not: it could do nothing.
func checkScopes(v *state.View, b *wire.CreateKey) error {
	var names []string
	for _, tenant := range []bulkhead.TenantID{"", b.Tenant} {
		for _, o := range v.ObjectsOf(manifest.KindRoute, tenant) {
			names = append(names, o.Name)
		}
		for _, o := range v.ObjectsOf(manifest.KindProvider, tenant) {
			names = append(names, o.Spec.(*manifest.Provider).Models...)
		}
	}
	for _, m := range b.Models {
		if !slices.ContainsFunc(names, func(name string) bool { return manifest.MatchesModel(name, m) || manifest.MatchesModel(m, name) }) {
			return invalid("models", fmt.Sprintf("%.128q is no model of the tenant", m)+documents.Suggest(m, names))
		}
	}
	for _, e := range b.Endpoints {
		if why := unknownEndpoint(e); why != "" {
			return invalid("endpoints", why)
		}
	}
	return nil
}

// checkEndpoints finds the endpoints in policies that there are not.
func checkEndpoints(objects []manifest.Object) (problems []manifest.Problem) {
	for _, o := range objects {
		p, ok := o.Spec.(*manifest.Policy)
		for i := 0; ok && i < len(p.Endpoints); i++ {
			if why := unknownEndpoint(p.Endpoints[i]); why != "" {
				problems = append(problems, manifest.Problem{Ref: o.Ref, Field: fmt.Sprintf("spec.endpoints[%d]", i), Reason: why})
			}
		}
	}
	return problems
}

// unknownEndpoint says why an entry of a list of endpoints means nothing, "" if it does.
func unknownEndpoint(entry string) string {
	var names []string
	for _, e := range bulkhead.Endpoints() {
		if e.CoveredBy([]string{entry}) {
			return ""
		}
		names = append(names, string(e.Endpoint))
	}
	return fmt.Sprintf("%.64q is no endpoint", entry) + documents.Suggest(entry, names)
}
