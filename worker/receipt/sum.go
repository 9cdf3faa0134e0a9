package receipt

import (
	"math"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// Sum is the sum of those receipts of a batch that agree in all Names. It is all that the
// cluster learns of them beside their hashes.
type Sum struct {
	Dimensions
	Totals
	Last int64 `json:"last"` // arrival of the latest of their requests, Unix milliseconds
}

// Dimensions are the names of a receipt by which usage is summed. They have the receipt's
// meaning, but Key is AnyUser for everybody who used a token of their own.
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
	Hour          string `json:"hour,omitempty"` // of Day on the tenant's clock, 00 to 23; "" = not known
}

// AnyUser stands for the people of a service account, who are told apart only in the
// tenant's own log.
const AnyUser = bulkhead.UserIDPrefix + "*"

// Totals are what is summed. Requests is the sum of the seven outcomes: a request counts
// once, with its final receipt. Tokens and cost count for every receipt, so those of
// attempts that were retried are included. No figure but Corrected is negative.
type Totals struct {
	Requests      int64 `json:"requests,omitempty"`
	Served        int64 `json:"served,omitempty"`
	Failed        int64 `json:"failed,omitempty"`
	TimedOut      int64 `json:"timed_out,omitempty"`
	Cancelled     int64 `json:"cancelled,omitempty"`
	RefusedLimit  int64 `json:"refused_limit,omitempty"`
	RefusedPolicy int64 `json:"refused_policy,omitempty"`
	RefusedAuth   int64 `json:"refused_auth,omitempty"`
	Retried       int64 `json:"retried,omitempty"` // attempts beyond the first of their request

	InputTokens  int64          `json:"input_tokens,omitempty"` // sums of the classes of Usage
	OutputTokens int64          `json:"output_tokens,omitempty"`
	Usage        bulkhead.Usage `json:"usage"` // by class

	Cost        bulkhead.Total `json:"cost,omitzero"`
	Unpriced    int64          `json:"unpriced,omitempty"`    // receipts without a price; their cost is not in Cost
	Unknown     int64          `json:"unknown,omitempty"`     // receipts of attempts whose charge is not known; their cost is not in Cost
	UnknownCost bulkhead.Total `json:"unknown_cost,omitzero"` // upper bound of the cost of these attempts
	HeldMS      int64          `json:"held_ms,omitempty"`     // milliseconds for which a slice was held
	Estimated   int64          `json:"estimated,omitempty"`   // tokens of receipts that have an estimate in them
	Suspect     int64          `json:"suspect,omitempty"`     // receipts without a part of the usage that the provider claimed
	Corrected   bulkhead.Total `json:"corrected,omitzero"`    // what was booked beside receipts, below 0 if it was given back; not in Cost
}

// counts returns all figures but Usage and the amounts.
func (f *Totals) counts() [16]*int64 {
	return [...]*int64{
		&f.Requests, &f.Served, &f.Failed, &f.TimedOut, &f.Cancelled, &f.RefusedLimit, &f.RefusedPolicy, &f.RefusedAuth,
		&f.Retried, &f.Unpriced, &f.Unknown, &f.InputTokens, &f.OutputTokens, &f.HeldMS,
		&f.Estimated, &f.Suspect,
	}
}

// Add adds o to f. Counts stop at their maximum: an overflow would look like a plausible
// number.
func (f *Totals) Add(o *Totals) {
	to := f.counts()
	for i, n := range o.counts() {
		*to[i] += min(*n, math.MaxInt64-*to[i])
	}
	f.Usage.Add(o.Usage)
	f.Cost, f.UnknownCost = f.Cost.Plus(o.Cost), f.UnknownCost.Plus(o.UnknownCost)
	if !o.Corrected.IsZero() {
		f.Corrected = f.Corrected.Plus(o.Corrected)
	}
}

// figures returns what one receipt adds to the sums.
func (r *Receipt) figures() *Totals {
	f := &Totals{
		InputTokens: r.Usage.InputTokens(), OutputTokens: r.Usage.OutputTokens(), Usage: r.Usage,
		Cost: bulkhead.TotalOf(r.Cost), HeldMS: r.HeldMS,
	}
	if r.Final {
		f.Requests = 1
		*f.outcome(r.Outcome) = 1
	}
	if r.Attempt > 1 {
		f.Retried = 1
	}
	if r.Estimated {
		f.Estimated = f.InputTokens + f.OutputTokens
	}
	if r.Suspect {
		f.Suspect = 1
	}
	if r.Unpriced {
		f.Unpriced = 1
	}
	if r.Unknown {
		f.Unknown, f.UnknownCost = 1, bulkhead.TotalOf(r.UpperBound)
	}
	return f
}

func (f *Totals) outcome(o bulkhead.Outcome) *int64 {
	switch o {
	case bulkhead.Served:
		return &f.Served
	case bulkhead.TimedOut:
		return &f.TimedOut
	case bulkhead.Cancelled:
		return &f.Cancelled
	case bulkhead.RefusedLimit:
		return &f.RefusedLimit
	case bulkhead.RefusedPolicy:
		return &f.RefusedPolicy
	case bulkhead.RefusedAuth:
		return &f.RefusedAuth
	}
	return &f.Failed
}

// hour returns the hour of r in a time zone. It is "" if r.Day is another day there: the tenant
// has changed its zone since.
func (r *Receipt) hour(zone *time.Location) string {
	if day, hour, _ := strings.Cut(time.UnixMilli(r.StartedAt).In(zone).Format("2006-01-02T15"), "T"); day == r.Day {
		return hour
	}
	return ""
}

// sums adds up receipts, in the order in which their names appear first. Those of a whole
// batch, for which zone is nil, have the names and figures that every node knows.
func sums(receipts []Receipt, zone *time.Location) []Sum {
	var out []Sum
	at := map[Dimensions]int{}
	for i := range receipts {
		r, f := &receipts[i], receipts[i].figures()
		names := Dimensions{
			Project: r.Project, Env: r.Env, Account: r.Account, Key: string(r.Key), Model: r.Model, Day: r.Day,
			Currency: r.Currency, Profile: r.Profile, Provider: r.Provider, UpstreamModel: r.UpstreamModel,
		}
		names.Hour = r.hour(zone)
		if strings.HasPrefix(names.Key, bulkhead.UserIDPrefix) {
			names.Key = AnyUser
		}
		n, ok := at[names]
		if !ok {
			n, at[names] = len(out), len(out)
			out = append(out, Sum{Dimensions: names})
		}
		out[n].Add(f)
		out[n].Last = max(out[n].Last, r.StartedAt)
	}
	return out
}

// valid reports whether s can be a sum of n receipts, n <= MaxReceipts.
func (s *Sum) valid(n int64) bool {
	for _, name := range [...]string{s.Project, s.Env, s.Account, s.Key, s.Model, s.Currency, s.Profile, s.Provider, s.UpstreamModel} {
		if len(name) > maxModel || !plainText(name) || strings.ContainsFunc(name, hidden) {
			return false
		}
	}
	for _, count := range s.counts() {
		if *count < 0 {
			return false
		}
	}
	for _, count := range [...]int64{s.Requests, s.Served, s.Failed, s.TimedOut, s.Cancelled, s.RefusedLimit, s.RefusedPolicy, s.RefusedAuth, s.Retried, s.Unpriced, s.Unknown, s.Suspect} {
		if count > n {
			return false
		}
	}
	for c := range bulkhead.Class(bulkhead.NumClasses) {
		if count := *s.Usage.Counter(c); count < 0 || count > n*bulkhead.MaxTokens {
			return false
		}
	}
	most := bulkhead.TotalOf(math.MaxInt64)
	for range 12 { // times MaxReceipts
		most = most.Plus(most)
	}
	for _, amount := range [...]bulkhead.Total{s.Cost, s.UnknownCost} {
		if amount.Cmp(bulkhead.Total{}) < 0 || amount.Cmp(most) > 0 {
			return false
		}
	}
	if _, err := time.Parse("15", s.Hour); s.Hour != "" && (err != nil || len(s.Hour) != 2) {
		return false
	}
	return validDay(s.Day) && s.Last >= 0 && s.Last <= maxTime && (s.HeldMS > 0) == (s.Profile != "") &&
		s.Requests == s.Served+s.Failed+s.TimedOut+s.Cancelled+s.RefusedLimit+s.RefusedPolicy+s.RefusedAuth &&
		s.InputTokens == s.Usage.InputTokens() && s.OutputTokens == s.Usage.OutputTokens() && s.Estimated <= s.InputTokens+s.OutputTokens && s.Corrected.IsZero()
}
