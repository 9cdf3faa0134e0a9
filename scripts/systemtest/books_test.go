package systemtest

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"
)

// usageRow is what the checks read of `bulkhead usage report`.
type usageRow struct {
	Tenant      string `json:"tenant"`
	Served      int64  `json:"served"`
	Requests    int64  `json:"requests"`
	Input       int64  `json:"input_tokens"`
	Output      int64  `json:"output_tokens"`
	Unknown     int64  `json:"unknown"`
	UnknownCost string `json:"unknown_cost"`
}

func (r usageRow) sums() sums {
	return sums{Requests: r.Requests, Served: r.Served, Input: r.Input, Output: r.Output}
}

// ledger returns a row for each tenant.
func ledger(cli operator) (map[string]usageRow, error) {
	out, err := cli("", "usage", "report", "--by", "tenant", "-o", "json")
	if err != nil {
		return nil, err
	}
	var rows []usageRow
	if err := json.Unmarshal(out, &rows); err != nil {
		return nil, fmt.Errorf("read usage report: %w", err)
	}
	byTenant := map[string]usageRow{}
	for _, r := range rows {
		byTenant[r.Tenant] = r
	}
	return byTenant, nil
}

// checkLedger waits until the ledger sums up to the tenants' logs: receipts are booked
// once a second. What is settled and what may have been charged stay together below
// the limit.
func checkLedger(cli operator, plans []*plan, logged map[string]sums) error {
	return within(time.Minute, func() error {
		rows, err := ledger(cli)
		if err != nil {
			return err
		}
		for _, p := range plans {
			r := rows[p.name]
			if got := r.sums(); got != logged[p.name] {
				return fmt.Errorf("%s: the ledger has %+v, the log sums to %+v", p.name, got, logged[p.name])
			}
			open, err := strconv.ParseFloat(cmp.Or(r.UnknownCost, "0"), 64) // whole numbers below 2^53
			if err != nil {
				return fmt.Errorf("unknown_cost %q: %w", r.UnknownCost, err)
			}
			if used := r.Input + r.Output + int64(open); p.tokens > 0 && used > p.tokens {
				return fmt.Errorf("%s: %d tokens settled or of unknown outcome, the limit is %d", p.name, used, p.tokens)
			}
		}
		return nil
	})
}

// records returns a tenant's log, by request.
func records(cli operator, tenant string) (map[string][]record, error) {
	out, err := cli("", "logs", "--tenant", tenant, "--limit", "1000000", "-o", "json")
	if err != nil {
		return nil, err
	}
	return readRecords(out)
}

func readRecords(raw []byte) (map[string][]record, error) {
	log := map[string][]record{}
	for line := range bytes.Lines(raw) {
		var r record
		if err := json.Unmarshal(line, &r); err != nil {
			return nil, fmt.Errorf("log line %q: %w", line, err)
		}
		log[r.Request] = append(log[r.Request], r)
	}
	return log, nil
}

// readCalls reads the upstream's record, by tenant.
func readCalls(path string, hosts map[string]string) (map[string][]call, error) {
	calls := map[string][]call{}
	err := eachLine(path, func(e entry) {
		c := call{Tenant: e.Label, Node: hosts[e.Peer], At: e.At, Charged: e.Status == 200, Complete: e.Complete, Tokens: int64(e.Input + e.Output)}
		c.Request, c.Attempt, _ = splitClientID(e.Client)
		calls[e.Label] = append(calls[e.Label], c)
	})
	return calls, err
}

// eachLine decodes the lines of a file. The last one may have been cut off with the
// program that wrote it.
func eachLine[T any](path string, f func(T)) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	for s := bufio.NewScanner(file); s.Scan(); {
		var line T
		if json.Unmarshal(s.Bytes(), &line) == nil {
			f(line)
		}
	}
	return nil
}

// few joins problems, of which the first say enough.
func few(problems []error) error {
	if n := len(problems); n > 30 {
		problems = append(problems[:30], fmt.Errorf("... %d problems in all", n))
	}
	return errors.Join(problems...)
}

func TestReadCallsAndRecords(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "mock.ndjson")
	const book = `{"client_request_id":"req_a-2","label":"t","complete":true,"status":200,"input":3,"output":4,"peer":"10.77.77.11","at":17}
{"client_request_id":"req_b-1","label":"t","complete":false,"status":0,"peer":"10.77.77.10","at":18}
{"client_req`
	check(t, os.WriteFile(path, []byte(book), 0o600))
	calls, err := readCalls(path, map[string]string{"10.77.77.11": "n1"})
	if err != nil || len(calls["t"]) != 2 {
		t.Fatalf("%+v, %v", calls, err)
	}
	if c := calls["t"][0]; c.Request != "req_a" || c.Attempt != 2 || c.Node != "n1" || c.At != 17 || !c.Charged || c.Tokens != 7 {
		t.Errorf("%+v", c)
	}
	if calls["t"][1].Charged {
		t.Error("what was never answered is charged")
	}
	if _, err := readCalls(path+".none", nil); err == nil {
		t.Error("an upstream without a record passes")
	}
	log, err := readRecords([]byte(`{"request_id":"req_a","attempts":2,"outcome":"served","code":"","input_tokens":3,"output_tokens":4,"epoch":9}` + "\n"))
	if r := log["req_a"]; err != nil || len(r) != 1 || r[0] != (record{Request: "req_a", Epoch: 9, Attempt: 2, Input: 3, Output: 4, Outcome: "served"}) {
		t.Errorf("%+v, %v", log, err)
	}
	if _, err := readRecords([]byte("bulkhead: no\n")); err == nil {
		t.Error("read what is no log")
	}
}
