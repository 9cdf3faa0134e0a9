package sso

import (
	"crypto/sha256"
	"maps"
	"sync"
	"time"
)

const (
	maxCachedTokens         = 8192
	minCacheCleanupInterval = time.Second
)

// tokenHash is the SHA-256 of a whole token, including its signature.
type tokenHash = [sha256.Size]byte

// tokenCache holds the identities of verified tokens. It is safe for concurrent use.
type tokenCache struct {
	capacity int

	mu            sync.RWMutex
	entries       map[tokenHash]*identity
	lastCleanupAt time.Time
}

func newTokenCache(capacity int) *tokenCache {
	return &tokenCache{capacity: capacity, entries: map[tokenHash]*identity{}}
}

// get returns the identity of a cached token that is still valid, or nil.
func (c *tokenCache) get(hash tokenHash, now time.Time) *identity {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if id := c.entries[hash]; id != nil && id.isValid(now) {
		return id
	}
	return nil
}

// put adds a token. A full cache first drops its invalid entries, at most once per minCacheCleanupInterval, and then
// arbitrary ones. Evicting a valid token costs only another signature check.
func (c *tokenCache) put(hash tokenHash, id *identity, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.entries) >= c.capacity && now.Sub(c.lastCleanupAt) >= minCacheCleanupInterval {
		c.lastCleanupAt = now
		maps.DeleteFunc(c.entries, func(_ tokenHash, cached *identity) bool { return !cached.isValid(now) })
	}
	for victim := range c.entries {
		if len(c.entries) < c.capacity {
			break
		}
		delete(c.entries, victim)
	}
	c.entries[hash] = id
}
