package accounting

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting/accountingtest"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// The ledger's rows must equal the sums of the receipts in the journal, regardless of batch boundaries,
// lost or duplicated batches, lost acknowledgments and restarts.
func TestLedgerEqualsSumOfReceipts(t *testing.T) {
	t.Parallel()
	for seed := range uint64(countForTestMode(4, 1)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			random := rand.New(rand.NewPCG(seed, 14))
			dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
			f := openFixture(t, dir, ledger)
			for range 80 {
				f.SetTenantConfig(accountingtest.TenantConfig(generousLimits()))
				switch random.IntN(12) {
				case 0:
					f.commitReceiptsToLedger()
				case 1, 2: // a batch arrives zero to two times, and the process dies before it is acknowledged
					f.admit(newRequestID())
					raw, err := f.NextBatch(f.batchSigningKey, true)
					if err != nil {
						t.Fatal(err)
					}
					for range random.IntN(3) {
						if raw != nil {
							ledger.Commit(raw)
						}
					}
					dir = copyFilesAsAfterCrash(t, dir)
					f = openFixture(t, dir, ledger)
				default:
					f.runRandomRequest(random)
				}
			}
			f.commitReceiptsToLedger()
			want, got := f.sumJournalReceipts(), map[string]usageTotals{}
			for _, r := range ledger.Rows() {
				row := usageTotals{
					requests: r.Requests, served: r.Served, failed: r.Failed, canceled: r.Canceled, retried: r.Retried,
					inputTokens: r.InputTokens, outputTokens: r.OutputTokens, audio: r.Usage.AudioInput, unpriced: r.Unpriced, unknown: r.Unknown,
					cost: toMoney(t, r.Cost), unknownCost: toMoney(t, r.UnknownCost),
				}
				row.addTo(got, &r.Dimensions)
			}
			if !maps.Equal(got, want) || len(got) < 2 {
				t.Errorf("the ledger has\n%v\nthe journal\n%v", got, want)
			}
		})
	}
}

// usageTotals holds the sums of one usage row. It is independent of the ledger's own arithmetic.
type usageTotals struct {
	requests, served, failed, canceled, retried, inputTokens, outputTokens, audio, unpriced, unknown int64
	cost, unknownCost                                                                                bulkhead.Money
}

// addTo adds y to the entry of all for the dimensions n, which are the receipt fields by which usage is grouped.
func (y usageTotals) addTo(all map[string]usageTotals, n *receipt.Dimensions) {
	key := fmt.Sprint(n.Project, n.Env, n.Account, n.Key, n.Model, n.Day, n.Currency, n.Provider, n.UpstreamModel)
	x := all[key]
	x.requests += y.requests
	x.served += y.served
	x.failed += y.failed
	x.canceled += y.canceled
	x.retried += y.retried
	x.inputTokens += y.inputTokens
	x.outputTokens += y.outputTokens
	x.audio += y.audio
	x.unpriced += y.unpriced
	x.unknown += y.unknown
	x.cost += y.cost
	x.unknownCost += y.unknownCost
	all[key] = x
}

func toMoney(t *testing.T, sum bulkhead.Total) bulkhead.Money {
	t.Helper()
	m, err := bulkhead.ParseMoney(sum.String())
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// sumJournalReceipts adds up the receipts in the journal.
func (f *fixture) sumJournalReceipts() map[string]usageTotals {
	f.t.Helper()
	one := map[bool]int64{true: 1}
	out := map[string]usageTotals{}
	err := f.journal.Replay(1, func(rec journal.Record) error {
		if !rec.Kind.IsReceipt() {
			return nil
		}
		r, err := receipt.Parse(rec.Data)
		y := usageTotals{
			requests:     one[r.Final],
			served:       one[r.Final && r.Outcome == bulkhead.Served],
			failed:       one[r.Final && r.Outcome == bulkhead.Failed],
			canceled:     one[r.Final && r.Outcome == bulkhead.Canceled],
			retried:      one[r.Attempt > 1],
			inputTokens:  r.Usage.InputTokens(),
			outputTokens: r.Usage.OutputTokens(),
			audio:        r.Usage.AudioInput,
			unpriced:     one[r.Unpriced],
			unknown:      one[r.Unknown],
			cost:         r.Cost,
			unknownCost:  r.UpperBound,
		}
		y.addTo(out, &receipt.Dimensions{
			Project: r.Project, Env: r.Env, Account: r.Account, Key: string(r.Key), Model: r.Model, Day: r.Day, Currency: r.Currency,
			Provider: r.Provider, UpstreamModel: r.UpstreamModel,
		})
		return err
	})
	if err != nil {
		f.t.Fatal(err)
	}
	return out
}

// runRandomRequest runs a request with one or two attempts and a random outcome.
func (f *fixture) runRandomRequest(random *rand.Rand) {
	f.t.Helper()
	plan := func(provider string) Plan {
		p := newPlan(newRequestID())
		p.Attempt.Provider = provider
		p.Attempt.Model = []string{"fast", "solo"}[random.IntN(2)]
		return p
	}
	first := plan("main")
	adm, err := f.Admit(timeoutContext(f.t), f.newQueueTicket(), func() Plan { return first })
	if err != nil {
		f.t.Fatal(err)
	}
	if random.IntN(3) == 0 {
		next := plan("spare")
		next.Attempt.Request = first.Attempt.Request
		if err := adm.NextAttempt(timeoutContext(f.t), next, Result{Outcome: bulkhead.Failed, Status: http.StatusBadGateway}); err != nil {
			f.t.Fatal(err)
		}
	}
	res := servedResult(random.Int64N(1000), random.Int64N(1000))
	res.Usage.AudioInput = random.Int64N(5)
	switch random.IntN(5) {
	case 0:
		res.Outcome, res.Status = bulkhead.Canceled, 499
	case 1:
		res = Result{Outcome: bulkhead.Failed, Status: http.StatusBadGateway, Unknown: true}
	}
	f.settle(adm, res)
}
