package admin

import (
	"context"
	"crypto/subtle"
	"net/http"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/apikey"
)

// linkPath is the path at which a link's token is exchanged for the key. Links carry
// the token after a number sign, which clients do not send to servers. So no proxy, log
// or mail scanner that opens a link can use or store the token.
const linkPath = "/admin/v1/unwrap"

// errLink is the answer to every invalid link, whatever the reason, so that guesses
// reveal nothing.
var errLink = coded(http.StatusNotFound, "wrap_not_found", "the link is not valid, has expired or was used already; if you did not use it, somebody else has the key: have it revoked")

// wrap creates a link for the key k and stores the key encrypted with the link's token,
// which is stored nowhere. The link expires after life.
func (a *API) wrap(ctx context.Context, op string, k *command.Key, secret string, life time.Duration) (apikey.Link, error) {
	link, err := apikey.NewLink(string(k.ID))
	if err != nil {
		return link, err
	}
	sealed, err := link.Seal(secret)
	if err != nil {
		return link, err
	}
	_, err = a.cfg.Cluster.ProposeID(ctx, partOp(op, "wrap"), &command.CreateWrappedKey{
		ID: link.ID(), Hash: link.Hash(), Sealed: sealed, Tenant: k.Tenant, Key: k.ID,
		ExpiresAt: time.Now().Add(life).UnixMilli(),
	})
	return link, err
}

// aboutUnwrap returns an about function that finds the key to which a link's token
// belongs. An attempt with a token that is used or expired is recorded for the key's
// tenant, since somebody else may have the key. A token that belongs to no key is a
// guess: it is counted like other invalid credentials.
func (a *API) aboutUnwrap() func(context.Context, *bodyInput[wire.Unwrap]) (subject, error) {
	var late lateReaders
	return func(_ context.Context, in *bodyInput[wire.Unwrap]) (subject, error) {
		link, err := apikey.ParseLink(in.Body.Token)
		if err != nil {
			return subject{stranger: true}, errLink
		}
		v, now := a.cfg.Cluster.State().View(), time.Now()
		k, ok := v.Key(bulkhead.KeyID(link.KeyID()))
		if !ok {
			return subject{stranger: true}, errLink
		}
		m := subject{tenants: []bulkhead.TenantID{k.Tenant}, env: k.Env, object: "Key " + string(k.ID), before: keyOf(v, &k)}
		w, ok := v.WrappedKey(link.ID())
		if ok && live(&k, now.UnixMilli()) && w.ExpiresAt > now.UnixMilli() && subtle.ConstantTimeCompare(w.Hash, link.Hash()) == 1 {
			return m, nil
		}
		m.stranger = !late.tell(k.ID, now)
		return m, errLink
	}
}

// lateReaders limits the events about invalid links to one per key and minute.
// Otherwise anybody who knows a key's id could fill the trail.
type lateReaders struct {
	mu   sync.Mutex
	told map[bulkhead.KeyID]time.Time
}

const (
	latePeriod = time.Minute
	maxLate    = 1024 // keys remembered at a time; after that, all are forgotten
)

// tell reports whether an attempt with an invalid link for key is to be recorded.
func (l *lateReaders) tell(key bulkhead.KeyID, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if at, ok := l.told[key]; ok && now.Sub(at) < latePeriod {
		return false
	}
	if l.told == nil || len(l.told) >= maxLate {
		l.told = map[bulkhead.KeyID]time.Time{}
	}
	l.told[key] = now
	return true
}

// unwrapKey returns the key to which a link leads, once. If several requests use the
// same link, the state machine decides which one gets the key.
func (a *API) unwrapKey(ctx context.Context, in *bodyInput[wire.Unwrap]) (*reply[wire.Unwrapped], error) {
	link, err := apikey.ParseLink(in.Body.Token)
	if err != nil {
		return nil, errLink
	}
	// Use a new command id each time: a repeated request must not get the key again.
	result, err := a.propose(ctx, "unwrap key", WriteInput{}.op(), &command.UnwrapKey{ID: link.ID(), Hash: link.Hash()})
	if statusOf(err) == http.StatusNotFound {
		return nil, errLink
	}
	if err != nil {
		return nil, err
	}
	sealed, _ := result.([]byte)
	key, err := link.Open(sealed)
	if err != nil {
		return nil, a.fail("unwrap key", err)
	}
	return answer(wire.Unwrapped{ID: bulkhead.KeyID(link.KeyID()), Key: key}), nil
}
