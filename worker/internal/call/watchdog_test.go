package call

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

// slowBody is a streamed response body of three chunks. It sends a number of server-sent event comments before
// each chunk, and pauses before every read.
type slowBody struct {
	pause               time.Duration
	sseCommentsPerChunk int
	reads               int
}

func (b *slowBody) Read(p []byte) (int, error) {
	time.Sleep(b.pause)
	b.reads++
	switch {
	case b.reads > 3*(b.sseCommentsPerChunk+1):
		return 0, io.EOF
	case b.reads%(b.sseCommentsPerChunk+1) > 0:
		return copy(p, "\n: ping\n\n"), nil
	}
	return copy(p, "chunk"), nil
}

func TestIdleTimeoutCountsOnlyTimeSpentWaitingForProvider(t *testing.T) {
	const idle = time.Minute
	for _, tc := range []struct {
		name                       string
		providerPause, clientPause time.Duration
		comments                   int
		mayBeComplete              bool
		want                       error
	}{
		{name: "slow client", clientPause: 4 * idle},
		{name: "slow client and provider within the timeout", providerPause: idle - 1, clientPause: 4 * idle},
		{name: "idle provider", providerPause: idle + 1, want: errUpstreamTimeout},
		{name: "idle after a possibly last event", providerPause: endOfStreamIdleTimeout + 1, mayBeComplete: true, want: errUpstreamTimeout},
		{name: "some comments between chunks", providerPause: idle - 1, comments: 8},
		{name: "only comments for over ten minutes", providerPause: idle - 1, comments: 11, want: errUpstreamTimeout},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancelCause(t.Context())
				w := newWatchdog(cancel, idle, time.Time{})
				defer w.stop()
				w.streamMayBeComplete = tc.mayBeComplete

				chunks := 0
				body := &slowBody{pause: tc.providerPause, sseCommentsPerChunk: tc.comments}
				transferErr, err := copyBody(ctx, body, w, func(ctx context.Context, data []byte) error {
					time.Sleep(tc.clientPause)
					chunks += bytes.Count(data, []byte("chunk"))
					return context.Cause(ctx)
				})
				if transferErr != nil || !errors.Is(err, tc.want) || (tc.want == nil && chunks != 3) {
					t.Errorf("%d chunks, errors %v and %v, want %v", chunks, transferErr, err, tc.want)
				}
			})
		})
	}
}
