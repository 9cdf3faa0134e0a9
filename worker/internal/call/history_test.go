package call_test

import (
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// simulatedRequestCost is the cost of the requests that fixture.simulate records, in pico-units.
const simulatedRequestCost = bulkhead.Money(100 + 2*50)

func useEchoAdapter(tenant *control.TenantConfig) { tenant.Providers[0].Adapter = "echo" }

// simulate records one simulated request for each of the times.
func (f *fixture) simulate(times ...time.Time) {
	f.t.Helper()
	for _, at := range times {
		request := control.SimulatedRequest{
			At: at, Key: "key_bot", Endpoint: bulkhead.ChatCompletions, Model: "solo",
			Usage: bulkhead.Usage{Input: 100, Output: 50}, Latency: 1500 * time.Millisecond,
		}
		if err := f.caller.RecordSimulated(f.t.Context(), &request); err != nil {
			f.t.Fatal(err)
		}
	}
	if err := f.accountant.Sync(f.t.Context()); err != nil {
		f.t.Fatal(err)
	}
}

func TestSimulatedHistoryIsPricedAndCountsAgainstTheBudgetOfItsOwnDay(t *testing.T) {
	t.Parallel()
	budget := simulatedRequestCost
	f := newFixture(t, fixtureOptions{limits: &manifest.Limits{Daily: &manifest.Window{Cost: &budget}}, editTenant: useEchoAdapter})
	began := time.Now()
	noon := time.Date(2020, 3, 1, 12, 0, 0, 0, time.UTC)
	f.simulate(noon, noon.Add(time.Hour), noon.Add(24*time.Hour))

	want := []struct {
		day     string
		outcome bulkhead.Outcome
		cost    bulkhead.Money
	}{
		{"2020-03-01", bulkhead.Served, simulatedRequestCost},
		{"2020-03-01", bulkhead.RefusedLimit, 0},
		{"2020-03-02", bulkhead.Served, simulatedRequestCost},
	}
	for i, r := range f.waitForReceipts(len(want)) {
		if r.Day != want[i].day || r.Outcome != want[i].outcome || r.Cost != want[i].cost {
			t.Errorf("receipt %d is %+v, want %+v", i, r, want[i])
		}
		if r.SettledAt < began.UnixMilli() {
			t.Errorf("receipt %d hides when it was written: settled at %d", i, r.SettledAt)
		}
	}
}

func TestSimulatedHistoryCanOnlyBeContinued(t *testing.T) {
	t.Parallel()
	f := newFixture(t, fixtureOptions{editTenant: useEchoAdapter})
	noon := time.Date(2020, 3, 1, 12, 0, 0, 0, time.UTC)
	f.simulate(noon)
	f.simulate(noon.Add(-time.Hour), noon, noon.Add(time.Hour))
	if receipts := f.commitReceipts(); len(receipts) != 2 {
		t.Errorf("got %d receipts, want those of noon and of the hour after it", len(receipts))
	}
}

func TestSimulatedHistoryIsNeverAttributedToRealProvider(t *testing.T) {
	t.Parallel()
	f := newFixture(t, fixtureOptions{})
	f.simulate(time.Date(2020, 3, 1, 12, 0, 0, 0, time.UTC))
	if receipts := f.commitReceipts(); len(receipts) != 0 {
		t.Errorf("got receipts for a provider with the openai adapter: %+v", receipts)
	}
}
