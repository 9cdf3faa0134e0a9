package admin

import (
	"fmt"
	"maps"
	"slices"
	"time"
	_ "time/tzdata" // All nodes must accept the same time zones, whether or not they have zone files.

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/configs/providers"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/alerting"
	"github.com/danielgtaylor/huma/v2"
)

// maxProvidersPerTenant limits a tenant's own providers. One line with a preset stands for hundreds of models and prices,
// which every plan and the tenant's worker configuration expand.
const maxProvidersPerTenant = 64

// validate checks the configuration that would result from executing the plan, and adds the findings to
// p.problems and p.warnings. current holds all objects of p.view.
func (p *applyPlan) validate(current []manifest.Object) {
	result := manifest.Overlay(current, p.desiredObjects, p.diff.Pruned)
	p.problems = slices.Concat(
		p.problems,
		checkTimeZones(p.desiredObjects),
		checkDuplicateObjects(p.desiredObjects),
		checkInstructionVersions(p.view, p.desiredObjects),
		checkPolicyEndpoints(p.desiredObjects),
		checkProviderQuota(p.diff.Created, result),
		providers.Check(p.desiredObjects),
		providers.CheckEnvironmentModels(p.desiredObjects, result),
		alerting.Validate(p.desiredObjects),
		manifest.Check(result),
	)

	// A tenant's stored price book must not block changes of the platform or of other tenants. Entries that have become
	// invalid, such as those in a former billing currency, do not apply.
	requested := refSet(refsOf(p.desiredObjects))
	p.problems = slices.DeleteFunc(p.problems, func(problem manifest.Problem) bool {
		return problem.Ref.Kind == manifest.KindPriceBook && problem.Ref.Tenant != "" && !requested[problem.Ref]
	})

	for _, warning := range manifest.Warnings(result, p.warningFilter()) {
		p.warnings = append(p.warnings, warning.String())
	}
	if len(p.problems) == 0 {
		p.warnings = append(p.warnings, warnAboutTenfoldPriceChanges(p.view, p.desiredObjects)...)
	}
}

// warningFilter returns a function that reports whether to warn about an object: it must be in the request, or belong to a
// Tenant that is in the request.
func (p *applyPlan) warningFilter() func(manifest.Ref) bool {
	requested := refSet(refsOf(p.desiredObjects))
	return func(ref manifest.Ref) bool {
		return requested[ref] || requested[manifest.Ref{Kind: manifest.KindTenant, Name: string(ref.Tenant)}]
	}
}

// invalidManifestsError returns a 422 error with one detail per problem, located at "REF: FIELD".
func invalidManifestsError(problems []manifest.Problem) error {
	details := make([]error, len(problems))
	for i, p := range problems {
		details[i] = &huma.ErrorDetail{Location: p.Ref.String() + ": " + p.Field, Message: p.Reason}
	}
	return huma.Error422UnprocessableEntity("nothing was applied: the manifests are not valid", details...)
}

// checkTimeZones reports unknown time zones. Package manifest cannot do that, because it must not read
// the time zone database.
func checkTimeZones(objects []manifest.Object) []manifest.Problem {
	var problems []manifest.Problem
	for _, object := range objects {
		tenant, ok := object.Spec.(*manifest.Tenant)
		if !ok || tenant.TimeZone == "" {
			continue
		}
		if _, err := time.LoadLocation(tenant.TimeZone); err != nil {
			reason := fmt.Sprintf("unknown time zone %.64q; use an IANA name such as Europe/Berlin", tenant.TimeZone)
			problems = append(problems, manifest.Problem{Ref: object.Ref, Field: "spec.time_zone", Reason: reason})
		}
	}
	return problems
}

// checkDuplicateObjects reports objects that appear more than once.
func checkDuplicateObjects(objects []manifest.Object) []manifest.Problem {
	var problems []manifest.Problem
	seen := map[manifest.Ref]bool{}
	for _, object := range objects {
		if seen[object.Ref] {
			problems = append(problems, manifest.Problem{Ref: object.Ref, Field: "metadata.name", Reason: "is defined more than once"})
		}
		seen[object.Ref] = true
	}
	return problems
}

// checkProviderQuota reports one of the created providers of each tenant that has too many in result.
func checkProviderQuota(created []manifest.Ref, result []manifest.Object) []manifest.Problem {
	counts := map[bulkhead.TenantID]int{}
	for _, object := range result {
		if object.Kind == manifest.KindProvider && object.Tenant != "" {
			counts[object.Tenant]++
		}
	}

	var problems []manifest.Problem
	for _, ref := range created {
		if ref.Kind == manifest.KindProvider && counts[ref.Tenant] > maxProvidersPerTenant {
			reason := fmt.Sprintf("would have %d providers, and the limit is %d; delete unused providers",
				counts[ref.Tenant], maxProvidersPerTenant)
			problems = append(problems, manifest.Problem{Ref: ref, Field: "metadata.tenant", Reason: reason})
			delete(counts, ref.Tenant)
		}
	}
	return problems
}

// checkInstructionVersions reports Instructions objects (versioned system prompts) whose text or terms change while
// their version stays the same. A receipt names only the version, so it could not tell the old text from the new.
func checkInstructionVersions(view *state.View, objects []manifest.Object) []manifest.Problem {
	var problems []manifest.Problem
	for _, object := range objects {
		desired, ok := object.Spec.(*manifest.Instructions)
		if !ok {
			continue
		}
		stored, ok := storedSpec(view, object.Ref).(*manifest.Instructions)
		if !ok || stored.Version != desired.Version {
			continue
		}
		if stored.Text != desired.Text || !maps.Equal(stored.Terms, desired.Terms) {
			const reason = "already identifies a different text or different terms in the request log; increase it"
			problems = append(problems, manifest.Problem{Ref: object.Ref, Field: "spec.version", Reason: reason})
		}
	}
	return problems
}

// checkPolicyEndpoints reports unknown endpoints in policies.
func checkPolicyEndpoints(objects []manifest.Object) []manifest.Problem {
	var problems []manifest.Problem
	for _, object := range objects {
		policy, ok := object.Spec.(*manifest.Policy)
		if !ok {
			continue
		}
		for i, endpoint := range policy.Endpoints {
			if reason := unknownEndpointReason(endpoint); reason != "" {
				problems = append(problems, manifest.Problem{Ref: object.Ref, Field: fmt.Sprintf("spec.endpoints[%d]", i), Reason: reason})
			}
		}
	}
	return problems
}

// unknownEndpointReason returns an error text with a suggestion if entry, an element of a list of allowed
// endpoints, matches no endpoint. Otherwise it returns "".
func unknownEndpointReason(entry string) string {
	var names []string
	for _, endpoint := range bulkhead.Endpoints() {
		if endpoint.CoveredBy([]string{entry}) {
			return ""
		}
		names = append(names, string(endpoint.Endpoint))
	}
	return fmt.Sprintf("%.64q is not an endpoint", entry) + documents.Suggest(entry, names)
}

// warnAboutTenfoldPriceChanges returns a warning for each price that rises or falls by more than a factor of ten,
// which usually means that it is given in the wrong unit.
func warnAboutTenfoldPriceChanges(view *state.View, objects []manifest.Object) []string {
	var warnings []string
	for _, object := range objects {
		desired, ok := object.Spec.(*manifest.PriceBook)
		if !ok {
			continue
		}
		stored, ok := storedSpec(view, object.Ref).(*manifest.PriceBook)
		if !ok {
			continue
		}
		for _, change := range manifest.ComparePrices(stored, desired) {
			if change.IsTenfold() {
				warnings = append(warnings, fmt.Sprintf("%s: %s of %s/%s goes from %s to %s; check the unit",
					object.Ref, change.Class.Name(), change.Price.Provider, change.Price.Model, change.Old, change.New))
			}
		}
	}
	return warnings
}
