package sso

import (
	"context"
	"crypto"
	"errors"
	"time"

	"go.uber.org/zap"
)

const (
	keyFetchTimeout = 5 * time.Second

	// Keys are fetched in the background every keyRefreshInterval. After a failure, the delay starts at
	// minRetryDelay and doubles up to maxRetryDelay.
	keyRefreshInterval = 5 * time.Minute
	minRetryDelay      = time.Second
	maxRetryDelay      = time.Minute

	// Tokens with unknown keys can trigger onDemandFetchBurst fetches at once, and then one more in each
	// onDemandFetchInterval.
	onDemandFetchBurst    = 5
	onDemandFetchInterval = 10 * time.Second

	// A key ID for which a fetch found no valid key triggers no other fetch for unknownKeyIDTTL.
	unknownKeyIDTTL  = 10 * time.Second
	maxUnknownKeyIDs = 1024
)

// errFetchRateLimited means that the issuer was not asked, so it may or may not have the token's key.
var errFetchRateLimited = errors.New("too many tokens with unknown keys")

// keyFetch is one fetch of an issuer's keys, for which several goroutines can wait.
type keyFetch struct {
	seq  uint64
	done chan struct{} // closed when err is final
	err  error
}

func (f *keyFetch) wait(ctx context.Context) error {
	select {
	case <-f.done:
		return f.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// keyCandidates are the keys that could have signed a token.
type keyCandidates struct {
	keys          []crypto.PublicKey
	fetchSeq      uint64 // sequence number of the fetch that returned the keys
	keySetVersion uint64
}

func (iss *issuer) candidateKeys(header tokenHeader) keyCandidates {
	iss.mu.Lock()
	defer iss.mu.Unlock()
	candidates := keyCandidates{fetchSeq: iss.currentKeysFetchNumber, keySetVersion: iss.keySetVersion.Load()}
	for _, key := range iss.keys {
		matchesID := header.KeyID == "" || key.id == header.KeyID
		if matchesID && key.supportsAlgorithm(header.Algorithm) {
			candidates.keys = append(candidates.keys, key.publicKey)
		}
	}
	return candidates
}

func (iss *issuer) startedKeyFetchCount() uint64 {
	iss.mu.Lock()
	defer iss.mu.Unlock()
	return iss.fetchesStarted
}

// rememberUnknownKeyID notes that the issuer has no valid key with this ID, so that more tokens with it do not
// trigger another fetch for a while. It ignores the empty ID, because a token without a key ID can belong to any
// key.
func (iss *issuer) rememberUnknownKeyID(id string) {
	if id == "" {
		return
	}
	iss.mu.Lock()
	defer iss.mu.Unlock()
	if len(iss.unknownKeyIDs) >= maxUnknownKeyIDs {
		clear(iss.unknownKeyIDs)
	}
	iss.unknownKeyIDs[id] = time.Now()
}

func (iss *issuer) isRecentlyUnknownKeyID(id string) bool {
	iss.mu.Lock()
	defer iss.mu.Unlock()
	checkedAt, ok := iss.unknownKeyIDs[id]
	return ok && time.Since(checkedAt) < unknownKeyIDTTL
}

// refreshKeysOnDemand waits for the fetch in progress, or performs one if the rate limit allows. A fetch that it
// has started continues after ctx is canceled, because other requests may be waiting for it.
func (iss *issuer) refreshKeysOnDemand(ctx context.Context) error {
	iss.mu.Lock()
	if fetch := iss.activeFetch; fetch != nil {
		iss.mu.Unlock()
		return fetch.wait(ctx)
	}
	if !iss.fetchLimiter.Allow() {
		err := errors.Join(errFetchRateLimited, iss.lastFetchErr)
		iss.mu.Unlock()
		return err
	}
	fetch := iss.startFetchLocked()
	iss.mu.Unlock()
	return iss.runFetch(context.WithoutCancel(ctx), fetch)
}

// refreshKeysInBackground waits for the fetch in progress, or performs one regardless of the rate limit.
func (iss *issuer) refreshKeysInBackground(ctx context.Context) error {
	iss.mu.Lock()
	if fetch := iss.activeFetch; fetch != nil {
		iss.mu.Unlock()
		return fetch.wait(ctx)
	}
	fetch := iss.startFetchLocked()
	iss.mu.Unlock()
	return iss.runFetch(ctx, fetch)
}

func (iss *issuer) startFetchLocked() *keyFetch {
	iss.fetchesStarted++
	// The initial error remains only if the fetch panics.
	iss.activeFetch = &keyFetch{seq: iss.fetchesStarted, done: make(chan struct{}), err: errors.New("the fetch was aborted")}
	return iss.activeFetch
}

// runFetch performs a started fetch. It wakes the waiting goroutines even if it panics.
func (iss *issuer) runFetch(ctx context.Context, fetch *keyFetch) error {
	ctx, cancel := context.WithTimeout(ctx, keyFetchTimeout)
	defer cancel()

	var keys []signingKey
	defer func() { iss.finishFetch(fetch, keys) }()
	keys, fetch.err = iss.fetchKeys(ctx)
	return fetch.err
}

// finishFetch installs the keys of a successful fetch and wakes the goroutines that wait for it.
func (iss *issuer) finishFetch(fetch *keyFetch, keys []signingKey) {
	iss.mu.Lock()
	defer iss.mu.Unlock()
	if fetch.err == nil {
		if anyKeyWithdrawn(iss.keys, keys) {
			iss.keySetVersion.Add(1)
		}
		iss.keys = keys
		iss.currentKeysFetchNumber = fetch.seq
		iss.keysFetchedAt = time.Now()
		clear(iss.unknownKeyIDs)
	}
	iss.lastFetchErr = fetch.err
	iss.activeFetch = nil
	close(fetch.done)
}

// refreshKeysPeriodically fetches the keys periodically until ctx is canceled. It logs the start and end of an outage.
func (iss *issuer) refreshKeysPeriodically(ctx context.Context) {
	var retryDelay time.Duration // zero while the issuer responds
	for {
		err := iss.refreshKeysInBackground(ctx)
		if ctx.Err() != nil {
			return
		}

		delay := keyRefreshInterval
		if err != nil {
			if retryDelay == 0 {
				iss.log.Warn("identity provider is unreachable; tokens with known keys are still accepted", zap.Error(err))
			}
			retryDelay = min(max(2*retryDelay, minRetryDelay), maxRetryDelay)
			delay = retryDelay
		} else if retryDelay > 0 {
			iss.log.Info("identity provider is reachable again")
			retryDelay = 0
		}

		select {
		case <-time.After(delay):
		case <-ctx.Done():
			return
		}
	}
}
