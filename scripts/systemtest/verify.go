package main

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/systemtest/internal/invariant"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// errNothingServed fails a chaos test whose checks would pass vacuously.
var errNothingServed = errors.New("no client received a complete response, so the test proves nothing")

// readRequestLog returns a tenant's entire request log.
func readRequestLog(cli testbed.CLI, tenant string) (invariant.Log, error) {
	records, err := cli.RequestLog(tenant, "--limit", "1000000")
	return invariant.NewLog(records), err
}

// readUsageTotalsByTenant returns the usage report's row for each tenant.
func readUsageTotalsByTenant(cli testbed.CLI) (map[string]testbed.UsageRow, error) {
	rows, err := cli.UsageReport("tenant")
	byTenant := map[string]testbed.UsageRow{}
	for _, row := range rows {
		byTenant[row.Tenant] = row
	}
	return byTenant, err
}

// checkUsageTotalsMatchRequestLogs waits until the ledger agrees with the request logs; workers
// report their usage about once a second. It also verifies that billed tokens, plus those of requests
// with an unknown outcome, stay within each tenant's limit.
func checkUsageTotalsMatchRequestLogs(cli testbed.CLI, histories []invariant.History) error {
	return testbed.Retry(time.Minute, func() error {
		rows, err := readUsageTotalsByTenant(cli)
		if err != nil {
			return err
		}
		for _, h := range histories {
			row := rows[h.Tenant]
			if ledger, logged := invariant.LedgerTotals(row), h.Log.Totals(); ledger != logged {
				return fmt.Errorf("%s: the ledger has %+v, but the log sums to %+v", h.Tenant, ledger, logged)
			}

			// A token costs 1 USD, so the cost is an integer that float64 represents exactly.
			unknownTokens, err := strconv.ParseFloat(cmp.Or(row.UnknownCost, "0"), 64)
			if err != nil {
				return fmt.Errorf("unknown_cost %q: %w", row.UnknownCost, err)
			}
			if used := row.InputTokens + row.OutputTokens + int64(unknownTokens); h.TokenLimit > 0 && used > h.TokenLimit {
				return fmt.Errorf("%s: %d tokens are settled or of unknown outcome, but the limit is %d", h.Tenant, used, h.TokenLimit)
			}
		}
		return nil
	})
}

// countServed returns the number of complete responses with status 200 that clients received.
func countServed(histories []invariant.History) int {
	served := 0
	for _, h := range histories {
		for _, req := range h.Requests {
			if req.Served() {
				served++
			}
		}
	}
	return served
}

// joinViolations is like errors.Join, but truncates a long list.
func joinViolations(violations []error) error {
	const maxShown = 30
	if total := len(violations); total > maxShown {
		violations = append(violations[:maxShown], fmt.Errorf("... %d violations in total", total))
	}
	return errors.Join(violations...)
}
