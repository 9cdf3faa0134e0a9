package replica

import (
	"cmp"
	"context"

	"golang.org/x/time/rate"
)

// RateLimit limits how fast one tenant's replica may be written on a node.
type RateLimit struct {
	Rate  int64 // bytes per second; 0 means 8 MiB/s and a negative value means unlimited
	Burst int64 // bytes that may be written at once; 0 means 32 MiB
}

const (
	defaultBytesPerSecond = 8 << 20
	defaultBurstBytes     = 32 << 20
)

// byteLimiter is a token bucket of bytes. Each tenant has its own, so waiting delays only that
// tenant's streams.
type byteLimiter struct{ *rate.Limiter }

func newByteLimiter(b RateLimit) byteLimiter {
	perSecond := rate.Limit(cmp.Or(b.Rate, defaultBytesPerSecond))
	if b.Rate < 0 {
		perSecond = rate.Inf
	}
	return byteLimiter{rate.NewLimiter(perSecond, int(cmp.Or(b.Burst, defaultBurstBytes)))}
}

// wait blocks until the rate limit allows n more bytes, or ctx ends.
func (b byteLimiter) wait(ctx context.Context, n int) error {
	for ; n > 0; n -= b.Burst() { // WaitN accepts at most one burst at a time.
		if err := b.WaitN(ctx, min(n, b.Burst())); err != nil {
			return err
		}
	}
	return nil
}
