package ledger

import (
	"cmp"
	"fmt"
	"math/big"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/pricing"
)

// CostDriver is one cause of the cost difference between two periods.
type CostDriver struct {
	Cause    string         `json:"cause" doc:"The cause in words, such as longer responses."`
	Tenant   string         `json:"tenant"`
	Project  string         `json:"project"`
	Model    string         `json:"model" doc:"The model concerned. For a change of models, the model that gained the most requests."`
	Cost     bulkhead.Total `json:"cost" doc:"The change in cost, as a decimal. The drivers of a currency add up to the total difference."`
	Currency string         `json:"currency"`
}

// Indexes into costCauseLabels. The causes between costCauseModelChoice and costCausePrices need no name, because
// they follow the order of Row.costsAfterEachFactorChange.
const (
	costCauseRequestCount     = 0
	costCauseModelChoice      = 1
	costCausePrices           = 6
	costCauseUnpricedRequests = 7 // replaces costCausePrices if either period has requests without a price
)

// costCauseLabels describes each cause twice: when it increases the cost and when it decreases it.
var costCauseLabels = [...][2]string{
	{"more requests", "fewer requests"},
	{"more expensive models", "cheaper models"},
	{"longer prompts", "shorter prompts"},
	{"lower cache hit rate", "higher cache hit rate"},
	{"longer responses", "shorter responses"},
	{"more images, audio or searches", "fewer images, audio or searches"},
	{"higher prices", "lower prices"},
	{"fewer requests without a price", "more requests without a price"},
}

// Explain breaks down the cost difference between the period of q and the previous period. It
// returns the largest drivers first, ignores q.By, q.Sort and q.Compare, and fails like Report.
//
// The method is price-volume-mix analysis by successive substitution. In the order of costCauseLabels,
// each factor takes its current value while the later factors keep their previous values. A driver
// is the difference between two consecutive sums, so the drivers add up exactly, although another
// order would give them other sizes (Dietzenbacher and Los, Structural Decomposition Techniques:
// Sense and Sensitivity, Economic Systems Research 10, 1998). Bulkhead adds three rules:
//   - Only served requests count. Requests that one model of a project lost and another gained are
//     a change of model; only the remainder is a change of volume.
//   - A model that a project started or stopped using has only those two causes.
//   - The current price book weights the usage classes against each other in both periods.
func (l *Ledger) Explain(q Query) ([]CostDriver, error) {
	q.By = []string{"tenant", "project", "provider", "upstream_model"}
	q.Sort = ""
	q.Compare = true
	rows, err := l.Report(q)
	if err != nil {
		return nil, err
	}
	return costDrivers(rows, currentRates(l.cluster.State().View())), nil
}

// projectCurrency identifies a project's costs in one currency.
type projectCurrency struct{ tenant, project, currency string }

// modelTrafficShift summarizes how a project's requests moved between its models.
type modelTrafficShift struct {
	requestsGained, requestsLost int64  // summed over the models with more and with fewer requests than before
	topGainingModel              string // the model that gained the most requests
	topModelRequestGain          int64
}

// modelTrafficShifts summarizes, for every project, how its requests moved between models since the previous
// period. rows must be grouped by tenant, project, provider and upstream model.
func modelTrafficShifts(rows []Row) map[projectCurrency]modelTrafficShift {
	shifts := map[projectCurrency]modelTrafficShift{}
	for _, r := range rows {
		project := projectCurrency{r.Values[0], r.Values[1], r.Currency}
		shift := shifts[project]
		change := r.Served - r.Previous.Served
		shift.requestsGained += max(0, change)
		shift.requestsLost += max(0, -change)
		if change > shift.topModelRequestGain {
			shift.topModelRequestGain, shift.topGainingModel = change, r.Values[3]
		}
		shifts[project] = shift
	}
	return shifts
}

// costDrivers implements Explain for rows grouped by tenant, project, provider and upstream model.
func costDrivers(rows []Row, rates func(*Row) *bulkhead.Rates) []CostDriver {
	type driverKey struct {
		projectCurrency
		model string
		cause int
	}
	changes := map[driverKey]bulkhead.Total{}
	add := func(key driverKey, change bulkhead.Total) { changes[key] = changes[key].Plus(change) }

	shifts := modelTrafficShifts(rows)
	for _, r := range rows {
		project := projectCurrency{r.Values[0], r.Values[1], r.Currency}
		model := r.Values[3]
		shift := shifts[project]
		steps := r.costsAfterEachFactorChange(rates(&r))

		// Split the cost effect of the changed request count into requests that moved between models and requests
		// that were added or lost overall.
		changedRequests := max(1, shift.requestsGained)
		if r.Served < r.Previous.Served {
			changedRequests = shift.requestsLost
		}
		countEffect := steps[0].Minus(r.Previous.Cost)
		modelEffect := countEffect.MulRat(big.NewRat(min(shift.requestsGained, shift.requestsLost), changedRequests))
		add(driverKey{project, shift.topGainingModel, costCauseModelChoice}, modelEffect)
		add(driverKey{project, model, costCauseRequestCount}, countEffect.Minus(modelEffect))

		for i, next := range steps[1:] {
			cause := costCauseModelChoice + 1 + i
			if cause == costCausePrices && r.Unpriced+r.Previous.Unpriced > 0 {
				cause = costCauseUnpricedRequests
			}
			add(driverKey{project, model, cause}, next.Minus(steps[i]))
		}
	}

	drivers := []CostDriver{}
	for key, change := range changes {
		sign := change.Cmp(bulkhead.Total{})
		if sign == 0 {
			continue
		}
		label := costCauseLabels[key.cause][0]
		if sign < 0 {
			label = costCauseLabels[key.cause][1]
		}
		drivers = append(drivers, CostDriver{label, key.tenant, key.project, key.model, change, key.currency})
	}
	slices.SortFunc(drivers, func(a, b CostDriver) int {
		return cmp.Or(b.Cost.Abs().Cmp(a.Cost.Abs()), cmp.Compare(fmt.Sprint(a), fmt.Sprint(b)))
	})
	return drivers
}

// costsAfterEachFactorChange returns the cost of the previous period as one factor after another
// takes its current value: request count, prompt length, cache hit rate, response length, non-token
// units, and prices. The last element is the row's current cost.
func (r *Row) costsAfterEachFactorChange(rates *bulkhead.Rates) (costs [6]bulkhead.Total) {
	previous := r.Previous
	for i := range costs {
		costs[i] = r.Cost
	}
	if r.Served == 0 || previous.Served == 0 { // The model was used in only one of the periods.
		return costs
	}

	// mixed starts as the previous usage, scaled to the current number of requests.
	mixed := costByUsageKind(&previous.Usage, rates)
	current := costByUsageKind(&r.Usage, rates)
	previousTotal := new(big.Rat)
	growth := big.NewRat(r.Served, previous.Served)
	for kind, cost := range mixed {
		previousTotal.Add(previousTotal, cost)
		mixed[kind] = new(big.Rat).Mul(cost, growth)
	}

	// resizedPrompts is the cost of the current prompt tokens at the previous cache hit rate.
	resizedPrompts := current[bulkhead.PromptTokens]
	if tokens := previous.Usage.InputTokens(); tokens > 0 {
		resizedPrompts = big.NewRat(r.Usage.InputTokens(), tokens)
		resizedPrompts.Mul(resizedPrompts, mixed[bulkhead.PromptTokens]).Quo(resizedPrompts, growth)
	}

	substitutions := [...]struct {
		kind bulkhead.ClassKind
		cost *big.Rat
	}{
		{bulkhead.PromptTokens, resizedPrompts},
		{bulkhead.PromptTokens, current[bulkhead.PromptTokens]},
		{bulkhead.GeneratedTokens, current[bulkhead.GeneratedTokens]},
		{bulkhead.NonTokenUnits, current[bulkhead.NonTokenUnits]},
	}
	costs[0] = previous.Cost.MulRat(growth)
	for i, s := range substitutions {
		mixed[s.kind] = s.cost
		costs[i+1] = costs[0]
		if previousTotal.Sign() > 0 {
			sum := new(big.Rat).Add(mixed[0], mixed[1])
			sum.Add(sum, mixed[2])
			costs[i+1] = previous.Cost.MulRat(sum.Quo(sum, previousTotal))
		}
	}
	return costs
}

// costByUsageKind returns the cost of u at the given rates, split into prompt tokens, response tokens and non-token
// units, and indexed by bulkhead.ClassKind.
func costByUsageKind(u *bulkhead.Usage, rates *bulkhead.Rates) (out [3]*big.Rat) {
	for kind := range out {
		out[kind] = new(big.Rat)
	}
	for c, rate := range rates {
		class := bulkhead.Class(c)
		cost := new(big.Int).Mul(big.NewInt(int64(rate)), big.NewInt(*u.Counter(class)))
		out[class.Kind()].Add(out[class.Kind()], new(big.Rat).SetInt(cost))
	}
	return out
}

// currentRates returns a function that looks up the current standard rates of a row's model. For an unpriced model,
// all rates are equal.
func currentRates(v *state.View) func(*Row) *bulkhead.Rates {
	uniform := new(bulkhead.Rates)
	for c := range uniform {
		uniform[c] = 1
	}

	resolver := pricing.NewResolver(v)
	return func(r *Row) *bulkhead.Rates {
		provider := resolver.FindProvider(bulkhead.TenantID(r.Values[0]), r.Values[2])
		if price := resolver.Prices(provider).Standard(r.Values[3], v.Time()); price != nil {
			return &price.Rates
		}
		return uniform
	}
}
