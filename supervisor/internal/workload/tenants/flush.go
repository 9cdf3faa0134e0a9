package tenants

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// hungPause is how long Flush leaves out a worker that has not answered in time.
const hungPause = 10 * time.Second

// Flush makes the running workers of the tenants (nil = all) send their receipts now. It returns
// the journal record of each one's last receipt, which the ledger books soon after. It starts no
// worker, and asks none that has had no request since it was last asked. The record of a
// worker that does not answer before ctx ends is an earlier one.
func (m *Manager) Flush(ctx context.Context, tenants []bulkhead.TenantID) map[bulkhead.TenantID]uint64 {
	var mu sync.Mutex
	var asking sync.WaitGroup
	last := map[bulkhead.TenantID]uint64{}
	for id, r := range m.snapshot() {
		if _, p, _ := r.life.current(); p != nil && (tenants == nil || slices.Contains(tenants, id)) {
			asking.Go(func() {
				seq := r.life.flush(ctx)
				mu.Lock()
				defer mu.Unlock()
				last[id] = seq
			})
		}
	}
	asking.Wait()
	return last
}

// flush is Manager.Flush for one tenant.
func (t *tenant) flush(ctx context.Context) (seq uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r, began := t.run, time.Now()
	if r == nil || began.Sub(r.hungAt) < hungPause {
		return 0
	} else if r.leases == 0 && r.idleSince.Before(r.flushedAt) {
		return r.flushed
	}
	t.mu.Unlock()
	req, _ := http.NewRequestWithContext(ctx, http.MethodPost, "http://worker/flush", nil) // the URL is valid
	resp, err := queryClient(r.process).Do(req)
	if err == nil {
		_, err = fmt.Fscan(io.LimitReader(resp.Body, 32), &seq)
		resp.Body.Close()
	}
	t.mu.Lock()
	if err == nil {
		r.flushedAt, r.flushed = began, seq
	} else if ctx.Err() != nil {
		r.hungAt = time.Now()
	}
	return seq
}
