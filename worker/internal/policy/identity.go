package policy

import (
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

var (
	errTokenExpired = bulkhead.NewError(bulkhead.CodeInvalidToken, "The token is not valid.")

	errNoPlace = bulkhead.NewError(bulkhead.CodeScopeNotFound,
		"The project, environment or service account to which requests of users are billed does not exist.")
)

// LookupKey returns the key that h names, or nil if the policy does not know it. For a
// person it returns a key made from h.Person, with the project, environment and service
// account on which requests of persons are booked. It does not check whether the key is
// still valid.
func (v *View) LookupKey(h *control.RequestMeta) *control.Key {
	m := h.User
	if m == nil {
		return v.keys[h.Key]
	}
	if _, ok := v.Config.Projects[m.Project].Environments[m.Env]; !ok || v.accounts[[2]string{m.Project, m.Account}] == nil {
		return nil
	}
	return &control.Key{
		ID: h.Key, Project: m.Project, Env: m.Env, Account: m.Account, Owner: m.Owner, Personal: true,
		ExpiresAt: time.UnixMilli(m.ExpiresAt),
	}
}

// Authenticate returns the key that h names, like Holder, but fails if the key or the
// person's token is not valid at now.
func (v *View) Authenticate(h *control.RequestMeta, now time.Time) (*control.Key, error) {
	if h.User == nil {
		return v.ValidKey(h.Key, now)
	}
	if h.User.Expired(now) {
		return nil, errTokenExpired
	}
	k := v.LookupKey(h)
	if k == nil {
		return nil, errNoPlace
	}
	return k, nil
}
