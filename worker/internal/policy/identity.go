package policy

import (
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

var (
	errTokenExpired  = bulkhead.CodeInvalidToken.Err()
	errScopeNotFound = bulkhead.CodeScopeNotFound.Err()
)

// LookupKey returns the key of a request's sender without checking its validity, or nil if the key
// is unknown. For a signed-in user it returns a personal key with the project, environment and
// service account to which the user's requests are billed, or nil if they do not exist.
func (v *View) LookupKey(meta *control.RequestMeta) *control.Key {
	user := meta.User
	if user == nil {
		return v.keys[meta.Key]
	}

	_, envExists := v.Config.Projects[user.Project].Environments[user.Env]
	if !envExists || v.accounts[accountID{user.Project, user.Account}] == nil {
		return nil
	}
	return &control.Key{
		ID:        meta.Key,
		Project:   user.Project,
		Env:       user.Env,
		Account:   user.Account,
		Owner:     user.Owner,
		Personal:  true,
		ExpiresAt: time.UnixMilli(user.ExpiresAt),
	}
}

// Authenticate is like LookupKey, but returns an error unless the key or the user's token is valid
// at the time now.
func (v *View) Authenticate(meta *control.RequestMeta, now time.Time) (*control.Key, error) {
	if meta.User == nil {
		return v.ValidKey(meta.Key, now)
	}
	if meta.User.Expired(now) {
		return nil, errTokenExpired
	}
	key := v.LookupKey(meta)
	if key == nil {
		return nil, errScopeNotFound
	}
	return key, nil
}

// ValidKey returns the API key with the given ID. It returns an error if the key is unknown,
// revoked, suspended, or expired at the time now.
func (v *View) ValidKey(id bulkhead.KeyID, now time.Time) (*control.Key, error) {
	key := v.keys[id]
	if key == nil || key.Revoked || (!key.ExpiresAt.IsZero() && !now.Before(key.ExpiresAt)) {
		return nil, bulkhead.CodeInvalidAPIKey.Err()
	}
	if key.Suspended {
		return nil, bulkhead.CodeKeySuspended.Errorf("API key %q is suspended.", id)
	}
	return key, nil
}

// serviceName returns the name of the application that uses the API key. It defaults to the name set on the key's
// service account.
func (v *View) serviceName(key *control.Key) string {
	if account := v.accounts[accountID{key.Project, key.Account}]; account != nil && key.Service == "" {
		return account.Spec.ServiceName(account.Name)
	}
	return key.Service
}
