// Package limits enforces a tenant's rate limits and budgets: requests, tokens and cost per minute,
// day and month, and the number of concurrent requests. Limits can be set on the tenant, a project,
// an environment, a service account, a policy or an API key. Each of these has a bucket of counters,
// and a request must fit into all of its buckets.
//
// # Reservations
//
// A tenant has a single worker, and its [Limiter] updates all counters under one mutex, so limits are
// exact. A request reserves the most that it may use before it is sent upstream, and settles the
// actual usage afterwards. The limiter admits a request only if settled plus reserved usage stays
// within every limit. It refuses a request that exceeds a limit together with the settled usage alone.
// If only other requests' reservations are in the way, the request should wait, because those requests
// may release part of them. Package queue implements the waiting.
//
// Settling never fails. Usage above the reservation is counted in full and reported. The caller
// prevents it by ending a stream that outgrows its reservation.
//
// # Windows
//
// Per-minute limits use a sliding window of 60 seconds of monotonic time, in slots of 100 ms. Daily
// and monthly limits use calendar windows in the tenant's time zone. The calendar never moves
// backwards: if the wall clock jumps forward, the next window opens early, and a jump back neither
// reopens the old window nor resets the new one. Usage belongs to the window in which it was reserved,
// even if it is settled later.
//
// # Recovery
//
// After a restart, the caller restores the last [Limiter.Snapshot] and replays the later journal
// records by reservation ID.
package limits
