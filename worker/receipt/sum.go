package receipt

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// Sum is the total usage of the receipts in a batch that have the same Dimensions. Apart from their
// hashes, the cluster learns nothing else about the receipts.
type Sum struct {
	Dimensions
	Totals
	Last int64 `json:"last"` // arrival time of the latest request, in Unix milliseconds
}

// Dimensions are the receipt fields by which usage is grouped. They have the same meaning as in
// Receipt, except that Key is AnyUser for requests that were authenticated with a user's token.
type Dimensions struct {
	Project       string `json:"project,omitempty"`
	Env           string `json:"env,omitempty"`
	Account       string `json:"service_account,omitempty"`
	Key           string `json:"key_id,omitempty"`
	Model         string `json:"model,omitempty"`
	Day           string `json:"day"`
	Currency      string `json:"currency,omitempty"`
	Profile       string `json:"profile,omitempty"`
	Provider      string `json:"provider,omitempty"`
	UpstreamModel string `json:"upstream_model,omitempty"`
	Hour          string `json:"hour,omitempty"` // hour of Day in the tenant's time zone, "00" to "23"; empty if unknown
}

// AnyUser replaces the ID of every user in Dimensions.Key. Only the tenant's own request log
// distinguishes between users.
const AnyUser = bulkhead.UserIDPrefix + "*"

// Totals holds the summed usage of a set of receipts. A request counts once, under the outcome of its
// final receipt, so Requests equals the sum of the seven outcome counts. Tokens and cost include
// failed attempts. Only Corrected can be negative.
type Totals struct {
	Requests      int64 `json:"requests,omitempty"`
	Served        int64 `json:"served,omitempty"`
	Failed        int64 `json:"failed,omitempty"`
	TimedOut      int64 `json:"timed_out,omitempty"`
	Canceled      int64 `json:"cancelled,omitempty"`
	RefusedLimit  int64 `json:"refused_limit,omitempty"`
	RefusedPolicy int64 `json:"refused_policy,omitempty"`
	RefusedAuth   int64 `json:"refused_auth,omitempty"`
	Retried       int64 `json:"retried,omitempty"` // attempts other than the first of a request

	InputTokens  int64          `json:"input_tokens,omitempty"` // InputTokens and OutputTokens are sums over the classes of Usage
	OutputTokens int64          `json:"output_tokens,omitempty"`
	Usage        bulkhead.Usage `json:"usage"` // usage by class

	Cost        bulkhead.Total `json:"cost,omitzero"`
	Unpriced    int64          `json:"unpriced,omitempty"`    // number of receipts without a price; not included in Cost
	Unknown     int64          `json:"unknown,omitempty"`     // number of attempts with an unknown outcome; not included in Cost
	UnknownCost bulkhead.Total `json:"unknown_cost,omitzero"` // upper bound of the cost of the Unknown attempts
	HeldMS      int64          `json:"held_ms,omitempty"`     // milliseconds during which the tenant held a GPU or CPU slice
	Estimated   int64          `json:"estimated,omitempty"`   // tokens in receipts whose usage is partly estimated
	Suspect     int64          `json:"suspect,omitempty"`     // number of receipts that omit implausible usage
	// Manual corrections of the cost, negative for a refund; not in Cost.
	Corrected bulkhead.Total `json:"corrected,omitzero"`
}

// counters returns pointers to all integer fields of t.
func (t *Totals) counters() [16]*int64 {
	return [...]*int64{
		&t.Requests, &t.Served, &t.Failed, &t.TimedOut, &t.Canceled, &t.RefusedLimit, &t.RefusedPolicy, &t.RefusedAuth,
		&t.Retried, &t.Unpriced, &t.Unknown, &t.InputTokens, &t.OutputTokens, &t.HeldMS,
		&t.Estimated, &t.Suspect,
	}
}

// Add adds other to t. Counters saturate at their maximum, because an overflowed value could look
// plausible.
func (t *Totals) Add(other *Totals) {
	to := t.counters()
	for i, n := range other.counters() {
		*to[i] += min(*n, math.MaxInt64-*to[i])
	}
	t.Usage.Add(other.Usage)
	t.Cost = t.Cost.Plus(other.Cost)
	t.UnknownCost = t.UnknownCost.Plus(other.UnknownCost)
	if !other.Corrected.IsZero() {
		t.Corrected = t.Corrected.Plus(other.Corrected)
	}
}

// totals returns the contribution of r to a Sum.
func (r *Receipt) totals() *Totals {
	t := &Totals{
		InputTokens: r.Usage.InputTokens(), OutputTokens: r.Usage.OutputTokens(), Usage: r.Usage,
		Cost: bulkhead.TotalOf(r.Cost), HeldMS: r.HeldMS,
	}
	if r.Final {
		t.Requests = 1
		*t.outcomeCounter(r.Outcome) = 1
	}
	if r.Attempt > 1 {
		t.Retried = 1
	}
	if r.Estimated {
		t.Estimated = t.InputTokens + t.OutputTokens
	}
	if r.Suspect {
		t.Suspect = 1
	}
	if r.Unpriced {
		t.Unpriced = 1
	}
	if r.Unknown {
		t.Unknown, t.UnknownCost = 1, bulkhead.TotalOf(r.UpperBound)
	}
	return t
}

// outcomeCounter returns the field of t that counts requests with the given outcome.
func (t *Totals) outcomeCounter(outcome bulkhead.Outcome) *int64 {
	switch outcome {
	case bulkhead.Served:
		return &t.Served
	case bulkhead.TimedOut:
		return &t.TimedOut
	case bulkhead.Canceled:
		return &t.Canceled
	case bulkhead.RefusedLimit:
		return &t.RefusedLimit
	case bulkhead.RefusedPolicy:
		return &t.RefusedPolicy
	case bulkhead.RefusedAuth:
		return &t.RefusedAuth
	}
	return &t.Failed
}

// startHour returns the hour at which the request started, in the given time zone. It returns "" if the
// date in that zone is not r.Day, which means that the tenant has since changed its time zone.
func (r *Receipt) startHour(zone *time.Location) string {
	started := time.UnixMilli(r.StartedAt).In(zone).Format("2006-01-02T15")
	day, hour, _ := strings.Cut(started, "T")
	if day != r.Day {
		return ""
	}
	return hour
}

// sumReceipts groups receipts by their Dimensions and sums each group. The groups are in order of
// first appearance. zone is the time zone of Dimensions.Hour.
func sumReceipts(receipts []Receipt, zone *time.Location) []Sum {
	var out []Sum
	index := map[Dimensions]int{}
	for i := range receipts {
		r := &receipts[i]
		dims := Dimensions{
			Project: r.Project, Env: r.Env, Account: r.Account, Key: string(r.Key), Model: r.Model, Day: r.Day,
			Currency: r.Currency, Profile: r.Profile, Provider: r.Provider, UpstreamModel: r.UpstreamModel,
			Hour: r.startHour(zone),
		}
		if strings.HasPrefix(dims.Key, bulkhead.UserIDPrefix) {
			dims.Key = AnyUser
		}

		n, ok := index[dims]
		if !ok {
			n = len(out)
			index[dims] = n
			out = append(out, Sum{Dimensions: dims})
		}
		out[n].Add(r.totals())
		out[n].Last = max(out[n].Last, r.StartedAt)
	}
	return out
}

// isValidFor reports whether s can be the sum of numReceipts valid receipts, at most MaxReceipts.
func (s *Sum) isValidFor(numReceipts int64) bool {
	validTime := s.Last >= 0 && s.Last <= maxUnixMillis
	profileMatches := (s.HeldMS > 0) == (s.Profile != "")
	return validTime && profileMatches && s.isWellFormed() && s.isWithinRange(numReceipts) && s.isConsistent()
}

// isWellFormed reports whether the strings in d can come from a valid receipt.
func (d *Dimensions) isWellFormed() bool {
	for _, name := range [...]string{d.Project, d.Env, d.Account, d.Key, d.Model, d.Currency, d.Profile, d.Provider, d.UpstreamModel} {
		if len(name) > maxModelLen || !isPlainText(name) || strings.ContainsFunc(name, isInvisible) {
			return false
		}
	}
	if d.Hour != "" {
		if _, err := time.Parse("15", d.Hour); err != nil || len(d.Hour) != 2 {
			return false
		}
	}
	return validDay(d.Day)
}

// isWithinRange reports whether every value in t is within the range that n receipts can produce.
func (t *Totals) isWithinRange(n int64) bool {
	for _, count := range t.counters() {
		if *count < 0 {
			return false
		}
	}
	receiptCounts := [...]int64{
		t.Requests, t.Served, t.Failed, t.TimedOut, t.Canceled, t.RefusedLimit, t.RefusedPolicy, t.RefusedAuth,
		t.Retried, t.Unpriced, t.Unknown, t.Suspect,
	}
	if slices.Max(receiptCounts[:]) > n {
		return false
	}
	for class := range bulkhead.Class(bulkhead.NumClasses) {
		if count := *t.Usage.Counter(class); count < 0 || count > n*bulkhead.MaxTokens {
			return false
		}
	}

	maxCost := bulkhead.TotalOf(math.MaxInt64)
	for range 12 { // multiply by MaxReceipts, which is 2^12
		maxCost = maxCost.Plus(maxCost)
	}
	for _, cost := range [...]bulkhead.Total{t.Cost, t.UnknownCost} {
		if cost.Cmp(bulkhead.Total{}) < 0 || cost.Cmp(maxCost) > 0 {
			return false
		}
	}
	return t.Corrected.IsZero() // receipts contain no corrections
}

// isConsistent reports whether the fields of t that are derived from other fields agree with them.
func (t *Totals) isConsistent() bool {
	outcomes := t.Served + t.Failed + t.TimedOut + t.Canceled + t.RefusedLimit + t.RefusedPolicy + t.RefusedAuth
	return t.Requests == outcomes &&
		t.InputTokens == t.Usage.InputTokens() &&
		t.OutputTokens == t.Usage.OutputTokens() &&
		t.Estimated <= t.InputTokens+t.OutputTokens
}
