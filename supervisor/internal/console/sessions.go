package console

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/signin"
)

// Lifetimes and bounds of links and sessions.
const (
	linkLife    = 15 * time.Minute
	sessionIdle = 30 * time.Minute
	sessionLife = 10 * time.Hour
	renewBefore = 30 * time.Second // the end of a token
	maxEach     = 16               // links and sessions of one person
	maxAll      = 4096
)

// Sessions holds a node's sessions and unused links in memory. When a person has too many, the
// least recently used one ends; when the node has, one of a person who has the most. The zero value
// is empty and ready, and its methods may be called concurrently.
type Sessions struct {
	mu  sync.Mutex
	all map[[sha256.Size]byte]*session // by the hash of the secret
}

// session is a signed-in browser, or a link that no browser has used yet.
type session struct {
	who      string // issuer and subject
	browser  string // see visit.browser; "" = it is a link
	ends     time.Time
	used     time.Time        // guarded by Sessions.mu
	provider *signin.Provider // renews the token; nil = nothing does
	streams  atomic.Int32     // open live views

	mu    sync.Mutex // held while the token is renewed: a refresh token may work only once
	token signin.Token
}

// NewLink returns a link that signs one browser in within 15 minutes. Its session acts with bearer,
// which is the token of the person who.
func (s *Sessions) NewLink(who, bearer string) wire.ConsoleLink {
	link := &session{who: who, token: signin.Token{Bearer: bearer}, ends: time.Now().Add(linkLife)}
	return wire.ConsoleLink{Link: "/console/sign-in#" + s.add(link), ExpiresAt: link.ends.UTC().Truncate(time.Second)}
}

// add stores fresh and returns its secret.
func (s *Sessions) add(fresh *session) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all == nil {
		s.all = map[[sha256.Size]byte]*session{}
	}
	maps.DeleteFunc(s.all, func(_ [sha256.Size]byte, x *session) bool { return x.over() })
	s.makeRoom(maxEach, func(x *session) bool { return x.who == fresh.who })
	if len(s.all) >= maxAll {
		held, most := map[string]int{}, 0
		for _, x := range s.all {
			held[x.who]++
			most = max(most, held[x.who])
		}
		s.makeRoom(1, func(x *session) bool { return held[x.who] == most })
	}
	secret := rand.Text() + rand.Text()
	fresh.used, s.all[sha256.Sum256([]byte(secret))] = time.Now(), fresh
	return secret
}

// makeRoom ends the least recently used of the sessions that count, if there are limit of them.
// s.mu must be held.
func (s *Sessions) makeRoom(limit int, counts func(*session) bool) {
	var oldest [sha256.Size]byte
	n := 0
	for id, x := range s.all {
		if counts(x) {
			if n++; n == 1 || x.used.Before(s.all[oldest].used) {
				oldest = id
			}
		}
	}
	if n >= limit {
		delete(s.all, oldest)
	}
}

// use says what Sessions.find does with the session that it finds.
type use int

const (
	peek  use = iota // nothing
	touch            // restart its idle time
	spend            // end it
)

// find returns the session with that secret, or nil if there is none, it is over, or it belongs
// to another browser.
func (s *Sessions) find(secret, browser string, u use) *session {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := sha256.Sum256([]byte(secret))
	x := s.all[id]
	switch {
	case x == nil || x.browser != browser || x.over():
		return nil
	case u == touch:
		x.used = time.Now()
	case u == spend:
		delete(s.all, id)
	}
	return x
}

func (x *session) over() bool { return time.Now().After(x.ends) || time.Since(x.used) > sessionIdle }

// bearer returns the session's token, renewed if it is about to end. If the renewal fails it
// returns the old one, which the API accepts for as long as it is valid.
func (x *session) bearer(ctx context.Context) string {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.provider != nil && !x.token.Expiry.IsZero() && time.Until(x.token.Expiry) < renewBefore {
		// A browser that leaves must not lose the only copy of the next refresh token.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), providerTimeout)
		defer cancel()
		if fresh, err := x.provider.Renew(ctx, x.token); err == nil {
			x.token = fresh
		}
	}
	return x.token.Bearer
}
