package admin

import (
	"fmt"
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
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
)

const (
	personalLife = 8 * time.Hour       // default of a personal key
	foreignLife  = 90 * 24 * time.Hour // default and longest of a key that another gateway made
)

// wanted returns the key that b describes. It fails if the environment or a policy does
// not allow the key. The state machine checks whether project and service account
// exist.
func wanted(v *state.View, who access.Principal, b *wire.CreateKey, now time.Time) (command.Key, error) {
	k := command.Key{
		Tenant: b.Tenant, Project: b.Project, Env: b.Env, Account: b.ServiceAccount, Owner: ownerOf(who, b),
		Models: b.Models, Endpoints: b.Endpoints,
		Label: b.Label, Service: b.Service, Personal: b.Personal, CreatedBy: who.Name(), Limits: b.Limits,
	}
	if err := checkPeople(who, b, k.Owner); err != nil {
		return k, err
	}
	for field, text := range map[string]string{"label": b.Label, "service": b.Service} {
		if !readable(text) {
			return k, invalid(field, "is no line of text")
		}
	}
	for _, p := range b.Limits.Problems("limits") {
		return k, invalid(p.Field, p.Reason)
	}
	if err := checkScopes(v, b); err != nil {
		return k, err
	}
	if k.Service == "" {
		k.Service = serviceOf(v, &k)
	}
	var err error
	if k.Sources, err = parseSources(b.Sources); err != nil {
		return k, err
	}
	end, err := endOf(settingsOf(v, b.Tenant, b.Project, b.Env), b, now)
	if !end.IsZero() {
		k.ExpiresAt = end.UnixMilli()
	}
	if err == nil && (end.IsZero() || end.After(now.Add(wire.TrialKeyLifetime+time.Minute))) {
		err = checkLaunch(v, b)
	}
	return k, err
}

// checkLaunch returns an error if the environment wants a launch check that its project has not passed.
func checkLaunch(v *state.View, b *wire.CreateKey) error {
	o, meta, ok := v.Object(manifest.Ref{Kind: manifest.KindProject, Tenant: b.Tenant, Name: b.Project})
	if !ok || meta.LaunchedAt > 0 || o.Spec.(*manifest.Project).Environments[b.Env].Launch != manifest.LaunchRequired {
		return nil
	}
	return coded(http.StatusConflict, "launch_required", fmt.Sprintf("%s wants a launch check first: bulkhead doctor --launch --team %s/%s", b.Env, b.Tenant, b.Project))
}

// ownerOf returns the e-mail address of the new key's owner. Empty = the owner of the
// service account.
func ownerOf(who access.Principal, b *wire.CreateKey) string {
	if b.Personal && b.Owner == "" {
		return who.Email
	}
	return b.Owner
}

// checkPeople checks the owner of a new key. Personal keys are for test and sandbox
// only, and people can create them for themselves only. With the admin token, the owner
// of a personal key must be named.
func checkPeople(who access.Principal, b *wire.CreateKey, owner string) error {
	if owner != "" && !manifest.ValidOwner(owner) {
		return invalid("owner", "is no e-mail address")
	}
	if !b.Personal {
		return nil
	}
	switch {
	case b.Hash != "":
		return invalid("hash", "is of a key that services share; a personal key is made here")
	case b.Env != "test" && b.Env != "sandbox":
		return invalid("env", "of a personal key is test or sandbox; production is for service accounts")
	case owner == "":
		return invalid("owner", "of a personal key is who is signed in; the node's token is nobody, so name the person")
	case who.Email != "" && !strings.EqualFold(owner, who.Email):
		return invalid("owner", "of a personal key is who is signed in; nobody makes one for somebody else")
	}
	return nil
}

func readable(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) })
}

func serviceOf(v *state.View, k *command.Key) string {
	o, _, ok := v.Object(manifest.Ref{Kind: manifest.KindServiceAccount, Tenant: k.Tenant, Project: k.Project, Name: k.Account})
	if !ok {
		return ""
	}
	return o.Spec.(*manifest.ServiceAccount).ServiceName(o.Name)
}

// settingsOf returns the settings of an environment, restricted by the policies of the
// platform and of the tenant.
func settingsOf(v *state.View, tenant bulkhead.TenantID, project, env string) manifest.Settings {
	var e manifest.Environment
	o, _, ok := v.Object(manifest.Ref{Kind: manifest.KindProject, Tenant: tenant, Name: project})
	if ok {
		e = o.Spec.(*manifest.Project).Environments[env]
	}
	s := e.Effective(env)
	for _, o := range slices.Concat(v.ObjectsOf(manifest.KindPolicy, ""), v.ObjectsOf(manifest.KindPolicy, tenant)) {
		s = s.WithPolicies(o.Spec.(*manifest.Policy))
	}
	return s
}

// endOf returns when a new key expires; zero = never. It fails if b asks for a longer
// life than s allows. It does not shorten it silently: the key would expire before its
// owner expects it.
func endOf(s manifest.Settings, b *wire.CreateKey, now time.Time) (time.Time, error) {
	if b.Personal && !s.PersonalKeys {
		return time.Time{}, noPersonal(s.Env)
	}
	longest := s.KeyLife(b.Personal)
	if b.Hash != "" && (longest == 0 || longest > foreignLife) {
		longest = foreignLife
	}
	if b.ExpiresAt.IsZero() {
		life := longest
		if b.Personal {
			life = min(personalLife, longest)
		}
		if life == 0 {
			return time.Time{}, nil
		}
		return now.Add(life), nil
	}
	// Allow a minute more, for clients whose clock is ahead: a request for exactly
	// the longest life must succeed.
	if longest > 0 && b.ExpiresAt.After(now.Add(longest+time.Minute)) {
		return time.Time{}, invalid("expires_at", fmt.Sprintf("is too late: here a key lives at most %s", longest))
	}
	if longest > 0 && b.ExpiresAt.After(now.Add(longest)) {
		return now.Add(longest), nil
	}
	return b.ExpiresAt, nil
}

// mayRotate returns an error if old is a personal key of somebody other than who.
func mayRotate(who access.Principal, old *command.Key) error {
	if old.Personal && who.Email != "" && !strings.EqualFold(old.Owner, who.Email) {
		return coded(http.StatusForbidden, "permission_denied", "a personal key is rotated by the person whose it is")
	}
	return nil
}

// successorLife returns the lifetime of the successor of old: that of old, limited by
// s. 0 = unlimited.
func successorLife(s manifest.Settings, old *command.Key) (time.Duration, error) {
	if old.Personal && !s.PersonalKeys {
		return 0, noPersonal(s.Env)
	}
	longest := s.KeyLife(old.Personal)
	if old.ExpiresAt == 0 || old.Imported {
		return longest, nil
	}
	life := time.Duration(old.ExpiresAt-old.CreatedAt) * time.Millisecond
	if longest > 0 {
		life = min(life, longest)
	}
	return life, nil
}

func noPersonal(env string) error {
	return coded(http.StatusForbidden, "personal_keys_forbidden", "personal keys are not allowed in this environment: "+env)
}

// parseSources returns addresses and CIDRs as canonical CIDRs, without duplicates.
func parseSources(list []string) ([]string, error) {
	var out []string
	for _, s := range list {
		p, err := parseSource(strings.TrimSpace(s))
		if err != nil {
			return nil, invalid("sources", fmt.Sprintf("%.60q is no address such as 192.0.2.7 and no CIDR such as 10.0.0.0/8", s))
		}
		if text := p.Masked().String(); !slices.Contains(out, text) {
			out = append(out, text)
		}
	}
	return out, nil
}

func parseSource(s string) (netip.Prefix, error) {
	if !strings.Contains(s, "/") {
		addr, err := netip.ParseAddr(s)
		if err != nil || addr.Zone() != "" {
			return netip.Prefix{}, fmt.Errorf("%q is no address", s)
		}
		addr = addr.Unmap()
		return netip.PrefixFrom(addr, addr.BitLen()), nil
	}
	p, err := netip.ParsePrefix(s)
	if err != nil || p.Addr().Is4In6() {
		return netip.Prefix{}, fmt.Errorf("%q is no CIDR", s)
	}
	return p, nil
}
