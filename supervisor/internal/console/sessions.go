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

const (
	signInLinkLifetime = 15 * time.Minute
	sessionIdleTimeout = 30 * time.Minute
	maxSessionLifetime = 10 * time.Hour

	// renewTokenBeforeExpiry is how long before its expiry an SSO token is renewed.
	renewTokenBeforeExpiry = 30 * time.Second

	// These limits count both sessions and unused sign-in links.
	maxSessionsPerUser = 16
	maxSessionsPerNode = 4096
)

// sessionID is the hash of a session's secret. The secret itself is known only to the browser.
type sessionID = [sha256.Size]byte

// Sessions holds a node's sessions and unused sign-in links in memory. If a user has too many, that user's least
// recently used one is evicted. If the node has too many, the eviction hits a user who has the most.
//
// The zero value is ready for use. It is safe for concurrent use.
type Sessions struct {
	mu   sync.Mutex
	byID map[sessionID]*session
}

// session is a signed-in browser, or a sign-in link that has not been used yet.
type session struct {
	user               string // the user's identity: the token's issuer and subject
	browserFingerprint string // the browser that the session is bound to; empty for a link
	expiresAt          time.Time
	lastUsed           time.Time        // guarded by Sessions.mu
	provider           *signin.Provider // renews the token; nil if it cannot be renewed
	liveStreamCount    atomic.Int32     // number of open streams of live requests

	mu    sync.Mutex // held while the token is renewed, because a refresh token may work only once
	token signin.Token
}

// NewLink returns a link that signs one browser in as user within the next 15 minutes. The session will call the
// API with bearerToken.
func (s *Sessions) NewLink(user, bearerToken string) wire.ConsoleLink {
	link := &session{user: user, token: signin.Token{Bearer: bearerToken}, expiresAt: time.Now().Add(signInLinkLifetime)}
	return wire.ConsoleLink{Link: "/console/sign-in#" + s.add(link), ExpiresAt: link.expiresAt.UTC().Truncate(time.Second)}
}

// add stores a new session, evicting others as needed, and returns its secret.
func (s *Sessions) add(added *session) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byID == nil {
		s.byID = map[sessionID]*session{}
	}
	maps.DeleteFunc(s.byID, func(_ sessionID, sess *session) bool { return sess.isExpired() })

	countByUser := map[string]int{}
	highestCount := 0
	for _, sess := range s.byID {
		countByUser[sess.user]++
		highestCount = max(highestCount, countByUser[sess.user])
	}
	if countByUser[added.user] >= maxSessionsPerUser {
		s.evictOldest(func(sess *session) bool { return sess.user == added.user })
	} else if len(s.byID) >= maxSessionsPerNode {
		s.evictOldest(func(sess *session) bool { return countByUser[sess.user] == highestCount })
	}

	secret := rand.Text() + rand.Text()
	added.lastUsed = time.Now()
	s.byID[sha256.Sum256([]byte(secret))] = added
	return secret
}

// evictOldest removes the least recently used of the sessions that match. s.mu must be held.
func (s *Sessions) evictOldest(matches func(*session) bool) {
	var oldestID sessionID
	var oldest *session
	for id, sess := range s.byID {
		if matches(sess) && (oldest == nil || sess.lastUsed.Before(oldest.lastUsed)) {
			oldestID, oldest = id, sess
		}
	}
	delete(s.byID, oldestID)
}

// sessionLookupMode selects the side effect of Sessions.find on the session that it finds.
type sessionLookupMode int

const (
	sessionLookupReadOnly       sessionLookupMode = iota // leave the session unchanged
	sessionLookupResetIdleTimer                          // restart the session's idle timeout
	sessionLookupAndRemove                               // end the session
)

// find returns the session with the given secret. It returns nil if there is none, it has expired, or it is bound
// to a browser with a different fingerprint.
func (s *Sessions) find(secret, fingerprint string, mode sessionLookupMode) *session {
	s.mu.Lock()
	defer s.mu.Unlock()

	id := sha256.Sum256([]byte(secret))
	sess, ok := s.byID[id]
	switch {
	case !ok || sess.browserFingerprint != fingerprint || sess.isExpired():
		return nil
	case mode == sessionLookupResetIdleTimer:
		sess.lastUsed = time.Now()
	case mode == sessionLookupAndRemove:
		delete(s.byID, id)
	}
	return sess
}

func (s *session) isExpired() bool {
	return time.Now().After(s.expiresAt) || time.Since(s.lastUsed) > sessionIdleTimeout
}

// bearerToken returns the session's token, after renewing it if it is about to expire. If the renewal fails, it
// returns the old token, which the API accepts until it expires.
func (s *session) bearerToken(ctx context.Context) string {
	s.mu.Lock()
	defer s.mu.Unlock()

	expiresSoon := !s.token.Expiry.IsZero() && time.Until(s.token.Expiry) < renewTokenBeforeExpiry
	if s.provider != nil && expiresSoon {
		// Finish even if the browser disconnects, because the response has the only copy of the next refresh token.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), identityProviderTimeout)
		defer cancel()
		if renewed, err := s.provider.Renew(ctx, s.token); err == nil {
			s.token = renewed
		}
	}
	return s.token.Bearer
}
