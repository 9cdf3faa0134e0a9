package archive_test

import (
	"bufio"
	"cmp"
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/cluster/statetest"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

const (
	numTenants       = 10
	keysPerTenant    = 20
	receiptsPerBatch = 1200
)

// fakeWorker simulates one tenant's worker by signing batches of usage records (receipts).
type fakeWorker struct {
	id                bulkhead.TenantID
	key               ed25519.PrivateKey
	epoch             bulkhead.Epoch
	lastReceiptSeq    uint64
	receiptMerkleTree receipt.Frontier
}

func newFakeWorker(t *testing.T, c ledger.Cluster, id bulkhead.TenantID) *fakeWorker {
	must := func(cmd command.Command) any {
		t.Helper()
		result, err := c.Propose(t.Context(), cmd)
		if err != nil {
			t.Fatal(err)
		}
		return result
	}
	must(&command.Apply{Upsert: []manifest.Object{
		{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: string(id)},
			Spec: &manifest.Tenant{Owner: "o@bank.example", CostCenter: "CC-" + string(id[len(id)-1:])}},
		{Ref: manifest.Ref{Kind: manifest.KindProject, Tenant: id, Name: "chat"},
			Spec: &manifest.Project{Environments: map[string]manifest.Environment{"prod": {}}}},
		{Ref: manifest.Ref{Kind: manifest.KindServiceAccount, Tenant: id, Project: "chat", Name: "bot"},
			Spec: &manifest.ServiceAccount{Owner: "o@bank.example"}},
	}})
	for i := range keysPerTenant {
		key := command.Key{ID: bulkhead.KeyID(fmt.Sprintf("key_%s_%012d", id, i)),
			Display: "bh_...abcd", Tenant: id, Project: "chat", Env: "prod", Account: "bot"}
		hash := sha256.Sum256([]byte(key.ID))
		key.Hash = hash[:]
		must(&command.CreateKey{Key: key})
	}
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	statetest.AssignTenants(c.State(), func(cmd command.Command) { must(cmd) })
	return &fakeWorker{id: id, key: private, epoch: must(&command.BeginEpoch{Tenant: id, Node: "n1", PublicKey: public}).(bulkhead.Epoch)}
}

// commitReceipts commits n random receipts that started at the given time.
func (p *fakeWorker) commitReceipts(t *testing.T, c ledger.Cluster, at time.Time, n int) {
	b := &receipt.Batch{Tenant: p.id, Epoch: p.epoch, From: p.lastReceiptSeq + 1}
	for range n {
		p.lastReceiptSeq++
		model := fmt.Sprintf("gpt-5-%d", rand.IntN(4))
		r := receipt.Receipt{
			Tenant: p.id, Seq: p.lastReceiptSeq, Epoch: p.epoch, Request: "req_0123456789abcdef0123456789abcdef",
			Day: at.Format(time.DateOnly), StartedAt: at.UnixMilli(), SettledAt: at.UnixMilli(),
			Final: true, Attempt: 1, Outcome: bulkhead.Served, Status: 200, Endpoint: "chat/completions",
			Model: model, UpstreamModel: model, Provider: "openai",
			Project: "chat", Env: "prod", Account: "bot",
			Key: bulkhead.KeyID(fmt.Sprintf("key_%s_%012d", p.id, rand.IntN(keysPerTenant))), KeyOwner: "o@bank.example",
			Usage: bulkhead.Usage{Input: rand.Int64N(9000), Output: rand.Int64N(900)},
			Cost:  bulkhead.Money(rand.Int64N(1e10)), Currency: "USD", Salt: "0123456789abcdef0123456789abcdef",
		}
		line := r.AppendJSON(nil)
		p.receiptMerkleTree.Append(receipt.LeafHash(line))
		b.Leaves = append(b.Leaves, line)
	}
	b.To = p.lastReceiptSeq
	b.TreeSize = p.receiptMerkleTree.Size()
	b.Root = p.receiptMerkleTree.Root()
	raw, err := receipt.SignBatch(b, p.key)
	if err == nil {
		_, err = c.Propose(t.Context(), &command.CommitReceipts{Tenant: p.id, Batch: raw})
	}
	if err != nil {
		t.Fatal(err)
	}
}

func heapBytes() int {
	runtime.GC()
	var s runtime.MemStats
	runtime.ReadMemStats(&s)
	return int(s.HeapAlloc)
}

// allocatedBytes returns the cumulative allocations, an upper bound for the memory that a report uses.
func allocatedBytes() uint64 {
	var s runtime.MemStats
	runtime.ReadMemStats(&s)
	return s.TotalAlloc
}

// cpuTime returns the CPU time that this process has used, which other processes do not affect.
func cpuTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// This measurement (make ledger) commits $RECEIPTS receipts over a month, archives them, and logs the CPU
// time of reports next to that of DuckDB and SQLite. The ledger sums all numeric columns, whereas the databases
// sum only four.
func TestUsageReportPerformanceOnLargeDataSet(t *testing.T) {
	receipts, _ := strconv.Atoi(os.Getenv("RECEIPTS"))
	if receipts == 0 {
		t.Skip("a measurement: make ledger")
	}
	f := admintest.New(t, nil)
	start := time.Now().UTC().AddDate(0, 1, 1-time.Now().UTC().Day()).Truncate(24 * time.Hour)
	var workers []*fakeWorker
	for i := range numTenants {
		workers = append(workers, newFakeWorker(t, f.Cluster, bulkhead.TenantID(fmt.Sprintf("team%d", i))))
	}
	empty := heapBytes()
	began := time.Now()
	hours := 28 * 24
	var closing time.Duration
	for hour := range hours {
		at := start.Add(time.Duration(hour) * time.Hour)
		f.Cluster.AdvanceClock(at.Sub(f.Cluster.State().View().Time()))
		for _, p := range workers {
			for left := receipts / hours / numTenants; left > 0; left -= receiptsPerBatch {
				p.commitReceipts(t, f.Cluster, at, min(left, receiptsPerBatch))
			}
		}
		if hour == 3*24-1 {
			open := 0
			f.Cluster.State().View().Usage(func(state.UsageRow) bool { open++; return true })
			t.Logf("%d bytes of memory for each of %d rows of three open days", (heapBytes()-empty)/open, open)
		}
		if hour%(7*24) == 7*24-1 {
			from := time.Now()
			if err := f.Archive.ClosePeriods(t.Context(), at.AddDate(0, 0, 2)); err != nil {
				t.Fatal(err)
			}
			closing += time.Since(from)
		}
	}
	t.Logf("%d receipts committed in %s; days closed in %s; the heap grew by %d kB",
		receipts, (time.Since(began) - closing).Round(time.Second), closing.Round(time.Second), (heapBytes()-empty)/1000)

	dir := t.TempDir()
	rows, sealed := exportRows(t, f, dir)
	plain, err := os.Stat(filepath.Join(dir, "rows.parquet"))
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%d rows: %d bytes each in the archive, %d in an export", rows, sealed/rows, int(plain.Size())/rows)
	engines := map[string][]string{}
	if duckdb, err := exec.LookPath(cmp.Or(os.Getenv("DUCKDB"), "duckdb")); err == nil {
		engines["DuckDB"] = []string{duckdb, "-csv"}
	}
	if sqlite, err := exec.LookPath("sqlite3"); err == nil {
		engines["SQLite"] = []string{sqlite, "-csv", filepath.Join(dir, "rows.sqlite")}
		runSQL(t, engines["SQLite"],
			"CREATE TABLE rows (tenant, \"key\", model, day, hour, cost_center, requests INTEGER, input_tokens INTEGER, output_tokens INTEGER, cost INTEGER);\n.import "+filepath.Join(dir, "rows.csv")+" rows\n")
	}
	l := ledger.NewLedger(f.Cluster)
	l.Archive = f.Archive
	month := start.Format("2006-01")
	from := cpuTime()
	if _, err := l.Report(ledger.Query{By: []string{"tenant"}, From: month, To: month,
		Compare: true, Now: start.AddDate(0, 0, 28)}); err != nil {
		t.Fatal(err)
	}
	t.Logf("bulkhead usage, against the month before: %d ms", (cpuTime() - from).Milliseconds())
	for _, by := range []string{"", "tenant", "model", "day", "day,hour", "cost_center,model", "tenant,key", "tenant,key,model,day"} {
		q := ledger.Query{Now: time.Now()}
		if by != "" {
			q.By = strings.Split(by, ",")
		}
		had, from := allocatedBytes(), cpuTime()
		report, err := l.Report(q)
		took, room := cpuTime()-from, allocatedBytes()-had
		if err != nil {
			t.Fatal(err)
		}
		line := fmt.Sprintf("%-22s %6d lines, %3d MB, %5d ms", "by "+by, len(report), room>>20, took.Milliseconds())
		for name, table := range map[string]string{"DuckDB": "'" + filepath.Join(dir, "rows.parquet") + "'", "SQLite": "rows"} {
			if engines[name] == nil {
				continue
			}
			group := ""
			if by != "" {
				group = " GROUP BY " + strings.Replace(by, "key", "\"key\"", 1)
			}
			out, other := runSQL(t, engines[name],
				".timer on\nSELECT count(*), sum(r), sum(i), sum(o), sum(c) FROM (SELECT sum(requests) r, sum(input_tokens) i, sum(output_tokens) o, sum(cost) c FROM "+table+group+");\n")
			if want := fmt.Sprintf("%d,%d,", len(report), receipts/hours/numTenants*hours*numTenants); !strings.Contains(out, want) {
				t.Errorf("by %s: %s says %q, want %s", by, name, out, want)
			}
			line += fmt.Sprintf(", %s %4d ms (ours takes %.1f times that)", name,
				other.Milliseconds(), float64(took)/float64(max(other, time.Millisecond)))
		}
		t.Log(line)
	}
}

// exportRows writes all usage rows to dir as Parquet and CSV. It returns the number of rows and the size
// of the archive files.
func exportRows(t *testing.T, f *admintest.Fixture, dir string) (rows, sealed int) {
	table, err := os.Create(filepath.Join(dir, "rows.parquet"))
	if err != nil {
		t.Fatal(err)
	}
	defer table.Close()
	text, err := os.Create(filepath.Join(dir, "rows.csv"))
	if err != nil {
		t.Fatal(err)
	}
	defer text.Close()
	lines := bufio.NewWriter(text)
	if err := writeParquet(table, func(yield func(*state.UsageRow) bool) {
		each := func(r *state.UsageRow) {
			rows++
			cost, _ := bulkhead.ParseMoney(r.Cost.String())
			fmt.Fprintf(lines, "%s,%s,%s,%s,%s,%s,%d,%d,%d,%d\n", r.Tenant, r.Key, r.Model, r.Day,
				r.Hour, r.CostCenter, r.Requests, r.InputTokens, r.OutputTokens, int64(cost))
			yield(r)
		}
		for _, c := range f.Cluster.State().View().UsageArchives("") {
			sealed += int(c.Size)
			if err := f.Archive.Rows(&c, nil, each); err != nil {
				t.Fatal(err)
			}
		}
		f.Cluster.State().View().Usage(func(r state.UsageRow) bool { each(&r); return true })
	}); err != nil {
		t.Fatal(err)
	}
	if err := lines.Flush(); err != nil {
		t.Fatal(err)
	}
	return rows, sealed
}

// runSQL runs commands in a database shell, and returns its output and the CPU time that it reports.
func runSQL(t *testing.T, program []string, commands string) (string, time.Duration) {
	cmd := exec.CommandContext(t.Context(), program[0], program[1:]...)
	cmd.Stdin = strings.NewReader(commands)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	var seconds float64
	for _, took := range regexp.MustCompile(`(?:user|sys) ([0-9.]+)`).FindAllSubmatch(out, -1) {
		part, _ := strconv.ParseFloat(string(took[1]), 64)
		seconds += part
	}
	return string(out), time.Duration(seconds * float64(time.Second))
}
