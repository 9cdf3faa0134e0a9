package cli_test

import (
	"encoding/csv"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// shellWithStubLog returns a shell whose node responds to every request with up to n JSON lines, which the
// function line generates.
func shellWithStubLog(t *testing.T, n int, line func(i int) any) *shell {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		most := n
		if limit := r.URL.Query().Get("limit"); limit != "" {
			asked, err := strconv.Atoi(limit)
			if err != nil {
				t.Error(err)
			}
			most = min(n, asked)
		}
		enc := json.NewEncoder(w)
		for i := range most {
			if err := enc.Encode(line(i)); err != nil {
				return // The client has stopped reading.
			}
		}
	}))
	t.Cleanup(server.Close)
	return newShell(t, server.URL)
}

func TestLogsCommandPrintsAllRecordsOrSaysThatSomeWereOmitted(t *testing.T) {
	t.Parallel()
	const n = 1200
	s := shellWithStubLog(t, n, func(i int) any { return map[string]any{"seq": i + 1, "at": 1_700_000_000_000 + i} })
	for _, list := range []string{"logs --tenant acme", "audit"} {
		for args, want := range map[string]int{
			"-o csv": n + 1, "-o json": n, "": 1001, "-o csv --limit 1200": n + 1,
			"-o csv --limit 1199": n, "-o json --limit 5": 5, "--limit 1300": n + 1,
		} {
			status, out, errs := s.run(strings.Fields(list + " " + args)...)
			cut := want < n
			if args == "-o csv --limit 1199" {
				cut = true
			}
			if got := strings.Count(out, "\n"); status != cli.ExitOK || got != want || strings.Contains(errs, "only the newest") != cut {
				t.Errorf("%s %s: exit %d, %d lines, want %d\n%s", list, args, status, got, want, errs)
			}
		}
	}
}

// fullLogLine returns a log line in which every field has a distinct, non-zero value.
func fullLogLine(t *testing.T) *wire.LogLine {
	line := &wire.LogLine{}
	v := reflect.ValueOf(line).Elem()
	for i, f := range reflect.VisibleFields(v.Type()) {
		switch to := v.FieldByIndex(f.Index); {
		case f.Anonymous:
		case to.Kind() == reflect.String:
			to.SetString(fmt.Sprintf("text%dx", i))
		case to.Kind() == reflect.Bool:
			to.SetBool(true)
		case to.CanInt():
			to.SetInt(int64(i+1) * 1_000_003)
		case f.Type == reflect.TypeFor[*float64]():
			score := 0.625
			to.Set(reflect.ValueOf(&score))
		case to.CanUint():
			to.SetUint(uint64(i+1) * 1_000_003)
		case f.Type == reflect.TypeFor[[]receipt.FailedAttempt]():
			to.Set(reflect.ValueOf([]receipt.FailedAttempt{{Provider: "first", UpstreamModel: "huge",
				Code: "upstream_timeout", StartMS: 3, LatencyMS: 1200}}))
		case f.Type == reflect.TypeFor[map[string]int64]():
			to.Set(reflect.ValueOf(map[string]int64{"input": 77, "images": 5}))
		default:
			t.Fatalf("%s is a %s, which this test does not know", f.Name, f.Type)
		}
	}
	line.Attempts = 2
	return line
}

func TestEveryRequestLogFieldAppearsInEveryOutputFormat(t *testing.T) {
	t.Parallel()
	line := fullLogLine(t)
	s := shellWithStubLog(t, 1, func(int) any { return line })
	raw, err := json.Marshal(line)
	if err != nil {
		t.Fatal(err)
	}
	if out := s.mustRun("logs", "--tenant", "acme", "-o", "json"); strings.TrimSpace(out) != string(raw) {
		t.Errorf("json: %s\nwant %s", out, raw)
	}
	rows, err := csv.NewReader(strings.NewReader(s.mustRun("logs", "--tenant", "acme", "-o", "csv"))).ReadAll()
	if err != nil || len(rows) != 2 {
		t.Fatalf("csv: %v, %v", rows, err)
	}
	if !slices.Equal(rows[0][:4], []string{"request_id", "tenant", "project", "env"}) {
		t.Errorf("csv begins with %v", rows[0][:4])
	}
	one := s.mustRun("logs", "--tenant", "acme", "--request", "req_1")
	var members map[string]any
	d := json.NewDecoder(strings.NewReader(string(raw)))
	d.UseNumber()
	if err := d.Decode(&members); err != nil {
		t.Fatal(err)
	}
	for name, value := range members {
		want := fmt.Sprint(value)
		switch name {
		case "usage":
			want = "images:5 input:77"
		case "tried":
			want = "first/huge upstream_timeout, started after 3 ms, took 1200 ms"
		}
		if at := slices.Index(rows[0], name); at < 0 || rows[1][at] != want {
			t.Errorf("csv: %s is in column %d, want %q in %q", name, at, want, rows[1])
		}
		if !strings.Contains(one, want+"\n") {
			t.Errorf("table of one request: %s %s is missing in\n%s", name, want, one)
		}
	}
	if strings.Count(one, "attempt ") != 2 {
		t.Errorf("want two attempts in\n%s", one)
	}
}

func TestRequestLogTableMarksEstimatedAndUnknownTokenCountsAndCosts(t *testing.T) {
	t.Parallel()
	for want, line := range map[string]wire.LogLine{
		"12 5 0.25":    {},
		"~12 ~5 ~0.25": {Estimated: true},
		"!12 !5 !0.25": {Suspect: true},
		"? ? <=0.75":   {Unknown: true, UpperBound: 750_000_000_000},
		"12 5 ?":       {Unpriced: true},
	} {
		line.InputTokens = 12
		line.OutputTokens = 5
		line.Cost = 250_000_000_000
		line.Code = "end"
		s := shellWithStubLog(t, 1, func(int) any { return line })
		_, out, errs := s.run("logs", "--tenant", "acme", "-o", "wide")
		if got := strings.Join(strings.Fields(out), " "); !strings.Contains(got, " "+want+" ") || (errs == "") != (want == "12 5 0.25") {
			t.Errorf("want %s in %s, explained:%s", want, got, errs)
		}
	}
}

func TestExcelFlagAddsByteOrderMark(t *testing.T) {
	t.Parallel()
	s := shellWithStubLog(t, 1, func(int) any { return wire.LogLine{Feature: "Größe"} })
	plain := s.mustRun("logs", "--tenant", "acme", "-o", "csv")
	if marked := s.mustRun("logs", "--tenant", "acme", "-o", "csv", "--excel"); marked != "\ufeff"+plain || !strings.Contains(plain, ",Größe,") {
		t.Errorf("%q\nwithout --excel %q", marked, plain)
	}
	node, _ := startNode(t)
	if keys := node.mustRun("key", "list", "-o", "csv", "--excel"); !strings.HasPrefix(keys, "\ufeffid,") {
		t.Errorf("key list: %q", keys)
	}
}
