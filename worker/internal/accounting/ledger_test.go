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

// TestLedgerEqualsReceipts: the rows of the ledger are the sums of the receipts in the
// journal, however they were cut into batches, with answers and batches lost, and with the
// journal taken over by other processes.
func TestLedgerEqualsReceipts(t *testing.T) {
	t.Parallel()
	for seed := range uint64(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			random := rand.New(rand.NewPCG(seed, 14))
			dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
			d := open(t, dir, ledger)
			for range 80 {
				d.SetTenantConfig(accountingtest.TenantConfig(generous()))
				switch random.IntN(12) {
				case 0:
					d.bookAll()
				case 1, 2: // what was sent arrives twice, once or never, nobody hears of it, and the process dies
					d.admit(newID())
					raw, err := d.NextBatch(d.key, true)
					if err != nil {
						t.Fatal(err)
					}
					for range random.IntN(3) {
						if raw != nil {
							ledger.Commit(raw)
						}
					}
					dir = copyDir(t, dir)
					d = open(t, dir, ledger)
				default:
					d.anyRequest(random)
				}
			}
			d.bookAll()
			want, got := d.tallies(), map[string]tally{}
			for _, r := range ledger.Rows() {
				row := tally{r.Requests, r.Served, r.Failed, r.Canceled, r.Retried, r.InputTokens, r.OutputTokens, r.Usage.AudioInput, r.Unpriced, r.Unknown, pico(t, r.Cost), pico(t, r.UnknownCost)}
				row.into(got, &r.Dimensions)
			}
			if !maps.Equal(got, want) || len(got) < 2 {
				t.Errorf("the ledger has\n%v\nthe journal\n%v", got, want)
			}
		})
	}
}

// tally is summed here with other arithmetic than in the ledger.
type tally struct {
	requests, served, failed, cancelled, retried, in, out, audio, unpriced, unknown int64
	cost, unknownCost                                                               bulkhead.Money
}

// into adds y to the tally of its names.
func (y tally) into(all map[string]tally, n *receipt.Dimensions) {
	key := fmt.Sprint(n.Project, n.Env, n.Account, n.Key, n.Model, n.Day, n.Currency, n.Provider, n.UpstreamModel)
	x := all[key]
	all[key] = tally{
		x.requests + y.requests, x.served + y.served, x.failed + y.failed, x.cancelled + y.cancelled, x.retried + y.retried, x.in + y.in, x.out + y.out,
		x.audio + y.audio, x.unpriced + y.unpriced, x.unknown + y.unknown, x.cost + y.cost, x.unknownCost + y.unknownCost,
	}
}

func pico(t *testing.T, sum bulkhead.Total) bulkhead.Money {
	t.Helper()
	m, err := bulkhead.ParseMoney(sum.String())
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// tallies adds up the receipts in the journal.
func (d *desk) tallies() map[string]tally {
	d.t.Helper()
	one := map[bool]int64{true: 1}
	out := map[string]tally{}
	err := d.journal.Replay(1, func(rec journal.Record) error {
		if !rec.Kind.IsReceipt() {
			return nil
		}
		r, err := receipt.Parse(rec.Data)
		y := tally{
			one[r.Final], one[r.Final && r.Outcome == bulkhead.Served], one[r.Final && r.Outcome == bulkhead.Failed], one[r.Final && r.Outcome == bulkhead.Canceled],
			one[r.Attempt > 1], r.Usage.InputTokens(), r.Usage.OutputTokens(), r.Usage.AudioInput, one[r.Unpriced], one[r.Unknown], r.Cost, r.UpperBound,
		}
		y.into(out, &receipt.Dimensions{
			Project: r.Project, Env: r.Env, Account: r.Account, Key: string(r.Key), Model: r.Model, Day: r.Day, Currency: r.Currency,
			Provider: r.Provider, UpstreamModel: r.UpstreamModel,
		})
		return err
	})
	if err != nil {
		d.t.Fatal(err)
	}
	return out
}

// anyRequest books a request of one or two attempts with any end.
func (d *desk) anyRequest(random *rand.Rand) {
	d.t.Helper()
	plan := func(provider string) Plan {
		p := planOf(newID())
		p.Attempt.Provider = provider
		p.Attempt.Model = []string{"fast", "solo"}[random.IntN(2)]
		return p
	}
	first := plan("main")
	e, err := d.Admit(within(d.t), d.ticket(), func() Plan { return first })
	if err != nil {
		d.t.Fatal(err)
	}
	if random.IntN(3) == 0 {
		next := plan("spare")
		next.Attempt.Request = first.Attempt.Request
		if err := e.NextAttempt(within(d.t), next, Result{Outcome: bulkhead.Failed, Status: http.StatusBadGateway}); err != nil {
			d.t.Fatal(err)
		}
	}
	res := served(random.Int64N(1000), random.Int64N(1000))
	res.Usage.AudioInput = random.Int64N(5)
	switch random.IntN(5) {
	case 0:
		res.Outcome, res.Status = bulkhead.Canceled, 499
	case 1:
		res = Result{Outcome: bulkhead.Failed, Status: http.StatusBadGateway, Unknown: true}
	}
	d.settle(e, res)
}
