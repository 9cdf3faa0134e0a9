package demo

import (
	"hash/fnv"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/archive"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// The incident: shortly before the demo starts, an agent of overspentTenant resends its growing conversation in a loop.
// The requests cost more than the tenant's daily budget, which is several times its usual daily spending.
const (
	incidentDuration    = 4 * time.Hour
	incidentRequests    = 220
	incidentInputTokens = 42000 // median
)

// History returns a tenant's simulated requests, oldest first. They range from the first day of the latest month
// that has a statement until now, which is 34 to 65 days.
func History(view *state.View, tenant bulkhead.TenantID, now time.Time) []control.SimulatedRequest {
	now = now.In(ledger.TimeZone(view, tenant))
	var history []control.SimulatedRequest
	for _, app := range Applications() {
		if app.Tenant != tenant {
			continue
		}
		if key := app.activeKey(view); key != "" {
			history = append(history, app.history(key, now)...)
		}
	}
	slices.SortFunc(history, func(a, b control.SimulatedRequest) int { return a.At.Compare(b.At) })
	return history
}

// firstDay returns the start of the latest month that is closed at the time now, in the location of now.
func firstDay(now time.Time) time.Time {
	year, openMonth, _ := now.Add(-archive.StatementDelay).Date()
	return time.Date(year, openMonth-1, 1, 0, 0, 0, 0, now.Location())
}

// activeKey returns the ID of one of the application's API keys that is not revoked, or "" if there is none.
func (a *Application) activeKey(view *state.View) bulkhead.KeyID {
	for _, key := range view.Keys(a.Tenant) {
		if key.Project == a.Project && key.Env == a.Env && key.Account == a.Account && key.RevokedAt == 0 {
			return key.ID
		}
	}
	return ""
}

// history returns the application's requests from firstDay until now, in any order.
func (a *Application) history(key bulkhead.KeyID, now time.Time) []control.SimulatedRequest {
	start := firstDay(now)
	seed := fnv.New64a()
	seed.Write([]byte(a.KeyVariable()))
	random := rand.New(rand.NewPCG(seed.Sum64(), uint64(start.Unix())))

	var requests []control.SimulatedRequest
	for hour := start; hour.Before(now); hour = hour.Add(time.Hour) {
		// Adding a random fraction rounds up or down without changing the mean.
		count := int(vary(random, a.requestsPerHour(hour), 0.2) + random.Float64())
		for range count {
			at := hour.Add(time.Duration(random.Int64N(int64(time.Hour))))
			if at.Before(now) {
				requests = append(requests, a.newRequest(random, key, at))
			}
		}
	}
	if a.Tenant == overspentTenant {
		requests = append(requests, a.incident(random, key, now)...)
	}
	return requests
}

// incident returns the requests of the agent's loop. They all fall on the day of now, even just after midnight.
func (a *Application) incident(random *rand.Rand, key bulkhead.KeyID, now time.Time) []control.SimulatedRequest {
	year, month, day := now.Date()
	sinceMidnight := now.Sub(time.Date(year, month, day, 0, 0, 0, 0, now.Location()))
	interval := min(incidentDuration, sinceMidnight) / incidentRequests

	agent := *a
	agent.inputTokens = incidentInputTokens
	agent.feature = "research-agent"
	requests := make([]control.SimulatedRequest, incidentRequests)
	for i := range requests {
		requests[i] = agent.newRequest(random, key, now.Add(-time.Duration(i)*interval))
	}
	return requests
}

// requestsPerHour returns the application's mean load in the hour that starts at t. On a workday it follows
// a bell curve around the early afternoon.
func (a *Application) requestsPerHour(t time.Time) float64 {
	const (
		peakHour    = 13
		spreadHours = 3.2 // standard deviation of the curve
	)
	peakHoursPerDay := spreadHours * math.Sqrt(2*math.Pi) // area below the curve
	peak := a.requestsPerWorkday / (24*a.offHoursLoad + peakHoursPerDay*(1-a.offHoursLoad))

	deviation := (float64(t.Hour()) - peakHour) / spreadHours
	activity := math.Exp(-deviation * deviation / 2)
	if t.Weekday() == time.Saturday || t.Weekday() == time.Sunday {
		activity *= a.offHoursLoad
	}
	return peak * (a.offHoursLoad + activity*(1-a.offHoursLoad))
}

// newRequest returns a typical request of the application. About one in a hundred fails.
func (a *Application) newRequest(random *rand.Rand, key bulkhead.KeyID, at time.Time) control.SimulatedRequest {
	const (
		timeToFirstToken = 400 * time.Millisecond
		timePerToken     = 12 * time.Millisecond
	)
	input := vary(random, a.inputTokens, 0.4)
	output := vary(random, a.outputTokens, 0.5)
	cached := input * a.cachedFraction
	request := control.SimulatedRequest{
		At:       at.Truncate(time.Millisecond),
		Key:      key,
		Feature:  a.feature,
		Endpoint: a.endpoint,
		Model:    a.model,
		Usage:    bulkhead.Usage{Input: int64(input - cached), CacheRead: int64(cached), Output: int64(output)},
		Latency:  time.Duration(vary(random, float64(timeToFirstToken), 0.3) + output*float64(timePerToken)),
	}
	if len(a.users) > 0 {
		request.User = a.users[random.IntN(len(a.users))]
	}
	if a.hasCustomerData && random.IntN(4) == 0 {
		findings := []string{"email:1", "email:1", "email:1 phone:1", "phone:1", "card:1 email:1"}
		request.Masked = findings[random.IntN(len(findings))]
	}

	switch roll := random.IntN(1000); {
	case roll < 8:
		request.Failure = bulkhead.CodeUpstreamError
		request.Latency = timeToFirstToken
	case roll < 11:
		request.Failure = bulkhead.CodeUpstreamTimeout
		request.Latency = time.Minute
	}
	return request
}

// vary returns a log-normally distributed value with the given median. sigma is the standard deviation of its logarithm.
func vary(random *rand.Rand, median, sigma float64) float64 {
	return median * math.Exp(sigma*random.NormFloat64())
}
