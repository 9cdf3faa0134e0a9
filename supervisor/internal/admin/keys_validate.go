package admin

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/configs/providers"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/problem"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
)

const (
	defaultPersonalKeyLifetime = 8 * time.Hour
	maxImportedKeyLifetime     = 90 * 24 * time.Hour

	// clockSkewAllowance is how far a client's clock may be ahead when it requests exactly the maximum
	// lifetime of a key.
	clockSkewAllowance = time.Minute
)

// buildKey returns the key that req describes, without its ID and secret. It fails if req is invalid or
// the environment or a policy does not allow the key. The state machine checks that the project and the
// service account exist.
func buildKey(view *state.View, creator access.Principal, req *wire.CreateKey, now time.Time) (command.Key, error) {
	owner := newKeyOwner(creator, req)
	settings := effectiveEnvironmentSettings(view, req.Tenant, req.Project, req.Env)
	if err := cmp.Or(checkKeyOwner(creator, req, owner, settings.Class), checkKeyFields(req), checkKeyScopes(view, req)); err != nil {
		return command.Key{}, err
	}
	sources, err := parseSourceCIDRs(req.Sources)
	if err != nil {
		return command.Key{}, err
	}
	expiry, err := newKeyExpiry(settings, req, now)
	if err != nil {
		return command.Key{}, err
	}

	isTrialKey := !expiry.IsZero() && !expiry.After(now.Add(wire.TrialKeyLifetime+clockSkewAllowance))
	if !isTrialKey {
		if err := requirePassedLaunchCheck(view, req); err != nil {
			return command.Key{}, err
		}
	}

	key := command.Key{
		Tenant:    req.Tenant,
		Project:   req.Project,
		Env:       req.Env,
		Account:   req.ServiceAccount,
		Owner:     owner,
		Models:    req.Models,
		Endpoints: req.Endpoints,
		Sources:   sources,
		Label:     req.Label,
		Service:   cmp.Or(req.Service, defaultServiceName(view, req)),
		Personal:  req.Personal,
		CreatedBy: creator.Name(),
		Limits:    req.Limits,
	}
	if !expiry.IsZero() {
		key.ExpiresAt = expiry.UnixMilli()
	}
	return key, nil
}

// newKeyOwner returns the email address of a new API key's owner. An empty result means that the key belongs to
// whoever owns its service account.
func newKeyOwner(creator access.Principal, req *wire.CreateKey) string {
	if req.Personal && req.Owner == "" {
		return creator.Email
	}
	return req.Owner
}

// isAnotherUser reports whether principal is a signed-in user other than the one with the given email
// address. It returns false for the admin token, which has no email address.
func isAnotherUser(principal access.Principal, email string) bool {
	return principal.Email != "" && !strings.EqualFold(email, principal.Email)
}

// checkKeyOwner validates the owner of a new key. Personal keys are limited to the classes test and sandbox,
// and users can create them only for themselves. The holder of the admin token must name the owner.
func checkKeyOwner(creator access.Principal, req *wire.CreateKey, owner string, class manifest.Class) error {
	if owner != "" && !manifest.ValidOwner(owner) {
		return problem.InvalidParam("owner", "must be an email address")
	}
	if !req.Personal {
		return nil
	}

	switch {
	case req.Hash != "":
		return problem.InvalidParam("hash", "cannot be used for a personal key; only service keys can be imported")
	case class == manifest.ClassProd:
		return problem.InvalidParam("env", "of a personal key must be an environment of the class test or sandbox")
	case owner == "":
		return problem.InvalidParam("owner", "is required for a personal key that is created with the admin token")
	case isAnotherUser(creator, owner):
		return problem.InvalidParam("owner", "of a personal key must be the signed-in user")
	}
	return nil
}

// checkKeyFields validates the free-text fields and the limits of a new key.
func checkKeyFields(req *wire.CreateKey) error {
	const notOneLine = "must be one line of printable text"
	if !isPrintableLine(req.Label) {
		return problem.InvalidParam("label", notOneLine)
	}
	if !isPrintableLine(req.Service) {
		return problem.InvalidParam("service", notOneLine)
	}
	if problems := req.Limits.Problems("limits"); len(problems) > 0 {
		return problem.InvalidParam(problems[0].Field, problems[0].Reason)
	}
	return nil
}

func isPrintableLine(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) })
}

// checkKeyScopes rejects a key that is restricted to unknown models or endpoints, which would be useless.
func checkKeyScopes(view *state.View, req *wire.CreateKey) error {
	available := slices.Sorted(maps.Keys(providers.RoutingOf(view, req.Tenant).Routes))
	for _, model := range req.Models {
		overlaps := func(name string) bool {
			return manifest.MatchesModel(name, model) || manifest.MatchesModel(model, name)
		}
		if !slices.ContainsFunc(available, overlaps) {
			detail := fmt.Sprintf("%.128q is not a model of the tenant", model)
			return problem.InvalidParam("models", detail+documents.Suggest(model, available))
		}
	}
	for _, endpoint := range req.Endpoints {
		if reason := unknownEndpointReason(endpoint); reason != "" {
			return problem.InvalidParam("endpoints", reason)
		}
	}
	return nil
}

// requirePassedLaunchCheck returns an error if the key's environment requires the launch check (the readiness test run
// by "bulkhead doctor --launch") and the key's project has not passed it.
func requirePassedLaunchCheck(view *state.View, req *wire.CreateKey) error {
	project, meta, ok := view.Object(manifest.Ref{Kind: manifest.KindProject, Tenant: req.Tenant, Name: req.Project})
	if !ok || meta.LaunchedAt > 0 {
		return nil
	}
	if project.Spec.(*manifest.Project).Environments[req.Env].Launch != manifest.LaunchRequired {
		return nil
	}
	return problem.New(http.StatusConflict, bulkhead.CodeLaunchRequired,
		fmt.Sprintf("environment %q requires a launch check first; run bulkhead doctor --launch --team %s/%s",
			req.Env, req.Tenant, req.Project))
}

// defaultServiceName returns the service name of the API key's service account, or "" if the account does not exist.
func defaultServiceName(view *state.View, req *wire.CreateKey) string {
	ref := manifest.Ref{Kind: manifest.KindServiceAccount, Tenant: req.Tenant, Project: req.Project, Name: req.ServiceAccount}
	account, ok := storedSpec(view, ref).(*manifest.ServiceAccount)
	if !ok {
		return ""
	}
	return account.ServiceName(ref.Name)
}

// effectiveEnvironmentSettings returns the settings of an environment, restricted by the policies of the platform and
// of the tenant.
func effectiveEnvironmentSettings(view *state.View, tenant bulkhead.TenantID, project, env string) manifest.Settings {
	var environment manifest.Environment
	if spec, ok := storedSpec(view, manifest.Ref{Kind: manifest.KindProject, Tenant: tenant, Name: project}).(*manifest.Project); ok {
		environment = spec.Environments[env]
	}

	settings := environment.Effective(env)
	for _, policy := range slices.Concat(view.ObjectsOf(manifest.KindPolicy, ""), view.ObjectsOf(manifest.KindPolicy, tenant)) {
		settings = settings.WithPolicies(policy.Spec.(*manifest.Policy))
	}
	return settings
}

// newKeyExpiry returns when a new key expires, or the zero time for never. If req asks for a longer lifetime
// than settings allow, it fails instead of shortening it, so that no key expires earlier than expected.
func newKeyExpiry(settings manifest.Settings, req *wire.CreateKey, now time.Time) (time.Time, error) {
	if req.Personal && !settings.PersonalKeys {
		return time.Time{}, personalKeysForbiddenError(settings.Env)
	}

	maxLifetime := settings.KeyLife(req.Personal) // 0 means unlimited.
	if req.Hash != "" && (maxLifetime == 0 || maxLifetime > maxImportedKeyLifetime) {
		maxLifetime = maxImportedKeyLifetime
	}
	if maxLifetime == 0 {
		return req.ExpiresAt, nil
	}

	latest := now.Add(maxLifetime)
	switch {
	case req.ExpiresAt.IsZero() && req.Personal:
		return now.Add(min(defaultPersonalKeyLifetime, maxLifetime)), nil
	case req.ExpiresAt.After(latest.Add(clockSkewAllowance)):
		return time.Time{}, problem.InvalidParam("expires_at", fmt.Sprintf("exceeds the maximum key lifetime of %s", maxLifetime))
	case req.ExpiresAt.IsZero(), req.ExpiresAt.After(latest):
		return latest, nil
	}
	return req.ExpiresAt, nil
}

// replacementKeyLifetime returns the lifetime of old, limited by settings. 0 means unlimited. The successor of
// an imported key gets the maximum lifetime.
func replacementKeyLifetime(settings manifest.Settings, old *command.Key) (time.Duration, error) {
	if old.Personal && !settings.PersonalKeys {
		return 0, personalKeysForbiddenError(settings.Env)
	}

	maxLifetime := settings.KeyLife(old.Personal)
	if old.ExpiresAt == 0 || old.Imported {
		return maxLifetime, nil
	}
	lifetime := time.Duration(old.ExpiresAt-old.CreatedAt) * time.Millisecond
	if maxLifetime > 0 {
		lifetime = min(lifetime, maxLifetime)
	}
	return lifetime, nil
}

func personalKeysForbiddenError(env string) error {
	return problem.New(http.StatusForbidden, bulkhead.CodePersonalKeysForbidden,
		fmt.Sprintf("environment %q does not allow personal keys; create a key for a service account instead", env))
}

// parseSourceCIDRs converts addresses and CIDRs to canonical CIDRs, without duplicates.
func parseSourceCIDRs(sources []string) ([]string, error) {
	var cidrs []string
	for _, source := range sources {
		prefix, ok := parseSourceCIDR(strings.TrimSpace(source))
		if !ok {
			reason := fmt.Sprintf("%.60q is neither an address such as 192.0.2.7 nor a CIDR such as 10.0.0.0/8", source)
			return nil, problem.InvalidParam("sources", reason)
		}
		if cidr := prefix.Masked().String(); !slices.Contains(cidrs, cidr) {
			cidrs = append(cidrs, cidr)
		}
	}
	return cidrs, nil
}

// parseSourceCIDR parses a CIDR, or an address as the prefix that contains only that address.
func parseSourceCIDR(source string) (prefix netip.Prefix, ok bool) {
	if strings.Contains(source, "/") {
		prefix, err := netip.ParsePrefix(source)
		return prefix, err == nil && !prefix.Addr().Is4In6()
	}

	addr, err := netip.ParseAddr(source)
	if err != nil || addr.Zone() != "" {
		return netip.Prefix{}, false
	}
	addr = addr.Unmap()
	return netip.PrefixFrom(addr, addr.BitLen()), true
}
