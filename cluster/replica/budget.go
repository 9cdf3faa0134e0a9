package replica

import (
	"cmp"
	"context"

	"golang.org/x/time/rate"
)

// RateLimit limits how fast one tenant's copy may be written on a node.
type RateLimit struct {
	Rate  int64 // bytes per second; 0 = 8 MiB, < 0 = no limit
	Burst int64 // bytes that may be written at once; 0 = 32 MiB
}

const (
	defaultRate  = 8 << 20
	defaultBurst = 32 << 20
)

// bucket is a token bucket for one tenant, so that waiting delays only that tenant's
// streams.
type bucket struct{ *rate.Limiter }

func newBucket(b RateLimit) bucket {
	perSecond := rate.Limit(cmp.Or(b.Rate, defaultRate))
	if b.Rate < 0 {
		perSecond = rate.Inf
	}
	return bucket{rate.NewLimiter(perSecond, int(cmp.Or(b.Burst, defaultBurst)))}
}

// take takes n bytes from the bucket and waits until the budget allows them.
func (b bucket) take(ctx context.Context, n int) error {
	for ; n > 0; n -= b.Burst() { // the limiter gives no more at once
		if err := b.WaitN(ctx, min(n, b.Burst())); err != nil {
			return err
		}
	}
	return nil
}
