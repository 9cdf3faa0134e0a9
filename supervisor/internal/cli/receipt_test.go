package cli_test

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
	"golang.org/x/mod/sumdb/note"
	"golang.org/x/mod/sumdb/tlog"
)

// A usage receipt lets a client verify offline the request, the response, the charge and the monthly statement
// that includes it. For a forged receipt, the error names the part that was changed.
func TestUsageReceiptCanBeVerifiedOfflineAndForgeryIsDetected(t *testing.T) {
	t.Parallel()
	f, key := admintest.NewAudited(t)
	s := newShell(t, f.URL)
	if _, err := f.Cluster.Propose(t.Context(), &command.Apply{Upsert: []manifest.Object{
		{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: "acme"}, Spec: &manifest.Tenant{Owner: "o@acme.example", CostCenter: "CC-1"}},
	}}); err != nil {
		t.Fatal(err)
	}
	const question, answer = `{"model":"fast"}`, `{"choices":[]}`
	hash := func(body string) string {
		sum := sha256.Sum256([]byte(body))
		return receipt.BodyHash(strings.Repeat("ab", 16), sum[:])
	}
	var ids []bulkhead.RequestID
	commit := func(day string, n int) {
		for range n {
			ids = append(ids, bulkhead.NewRequestID(time.Now()))
			f.CommitReceipts(t, receipt.Receipt{
				Tenant: "acme", Request: ids[len(ids)-1], Day: day, Final: true, Attempt: 1,
				Outcome: bulkhead.Served, Status: 200, Endpoint: "chat/completions",
				Model: "fast", Cost: 3_000_000_000, Currency: "USD", RequestHash: hash(question),
				ResponseHash: hash(answer), User: "<Ann & co>",
			})
		}
	}
	commit("2026-01-07", 13)
	if err := f.Archive.ClosePeriods(t.Context(), time.Now()); err != nil {
		t.Fatal(err)
	}
	commit("2026-02-01", 6)
	now := time.Now().UTC().Format(time.DateOnly)
	commit(now, 2) // These two receipts are in the current month, which has no statement yet.

	statement := s.tempFile("january", "")
	s.mustRun("statement", "show", "2026-01", "--tenant", "acme", "-f", statement)
	body, reply := s.tempFile("question", question), s.tempFile("answer", answer)
	check := func(i int) {
		id := ids[i]
		shown := s.mustRun("receipt", "show", "acme/"+string(id))
		file := s.tempFile("receipt", shown)
		if out := s.mustRun("receipt", "verify", file, "--key", key, "--request", body, "--response", reply); !strings.Contains(out, string(id)) {
			t.Errorf("receipt %d: %s", i, out)
		}
		if i < 13 {
			s.mustRun("receipt", "verify", file, "--key", key, "--statement", statement)
		} else {
			s.mustFail(cli.ExitFailure, "the receipt is in another statement", "receipt",
				"verify", file, "--key", key, "--statement", statement)
		}
		verifyReceiptMerkleProofIndependently(t, shown, key)
	}
	checkAll := func() {
		for i := range ids {
			if !testing.Short() || i%5 == 0 {
				check(i)
			}
		}
	}
	checkAll()

	shown := s.mustRun("receipt", "show", string(ids[4]), "--tenant", "acme")
	forge := func(old, new string) string {
		if !strings.Contains(shown, old) {
			t.Fatalf("no %q in\n%s", old, shown)
		}
		return s.tempFile("forged", strings.Replace(shown, old, new, 1))
	}
	_, path, _ := strings.Cut(shown, `index 4\n`)
	for file, want := range map[string]string{
		forge("0.003", "0.002"):                        "the receipt was changed",
		forge(path[:10], "AAAAAAAAAA"):                 "the proof was changed",
		forge("index 4", "index 5"):                    "the proof was changed",
		forge(`test/receipts/acme\n`, `test/acme\n`):   "the checkpoint was changed",
		forge(`"tenant": "acme"`, `"tenant": "acm3"`):  "the receipt was changed",
		forge(`"tenant": "acme"`, `"tenants": "acme"`): "unknown field",
	} {
		s.mustFail(cli.ExitFailure, want, "receipt", "verify", file, "--key", key)
	}
	good := s.tempFile("receipt", shown)
	s.mustFail(cli.ExitFailure, "request "+reply+" failed verification: the content does not match the receipt",
		"receipt", "verify", good, "--key", key, "--request", reply, "--response", reply)
	s.mustFail(cli.ExitFailure, "response "+body+" failed verification", "receipt",
		"verify", good, "--key", key, "--request", body, "--response", body)

	// The proofs also work after most receipts have been archived.
	worker, release, err := f.Workers.Query(t.Context(), "acme")
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	if err := f.Receipts.Archive(t.Context(), "acme", worker); err != nil {
		t.Fatal(err)
	}
	if files := f.Cluster.State().View().ReceiptArchives("acme"); len(files) != 3 || files[0].Count != 16 || files[2].Count != 1 {
		t.Errorf("archived: %+v", files)
	}
	commit(now, 2)
	checkAll()
	s.mustFail(cli.ExitFailure, "has no receipt for this request", "receipt", "show", "acme/"+string(bulkhead.NewRequestID(time.Now())))
}

func TestMerkleProofsOfNewerUsageRecordsStillVerifyAfterOlderRecordsAreLost(t *testing.T) {
	t.Parallel()
	f, _ := admintest.NewAudited(t)
	s := newShell(t, f.URL)
	if _, err := f.Cluster.Propose(t.Context(), &command.Apply{Upsert: []manifest.Object{
		{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: "acme"}, Spec: &manifest.Tenant{Owner: "o@acme.example", CostCenter: "CC-1"}},
	}}); err != nil {
		t.Fatal(err)
	}
	var ids []bulkhead.RequestID
	commit := func(n int) {
		for range n {
			ids = append(ids, bulkhead.NewRequestID(time.Now()))
			f.CommitReceipts(t, receipt.Receipt{Tenant: "acme", Request: ids[len(ids)-1],
				Day: "2026-01-07", Final: true, Outcome: bulkhead.RefusedLimit, Status: 429})
		}
	}
	worker, release, err := f.Workers.Query(t.Context(), "acme")
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	archive := func() {
		if err := f.Receipts.Archive(t.Context(), "acme", worker); err != nil {
			t.Fatal(err)
		}
	}
	commit(13)
	f.Workers.Dropped = 5
	archive()
	commit(6)
	archive()
	commit(2)
	s.mustFail(cli.ExitFailure, "has no receipt for this request", "receipt", "show", "acme/"+string(ids[4]))
	for _, id := range ids[13:] {
		s.mustRun("receipt", "show", "acme/"+string(id))
	}
}

// verifyReceiptMerkleProofIndependently verifies that a usage receipt is in the signed Merkle log, as a third party would: it follows
// c2sp.org/tlog-proof and uses golang.org/x/mod/sumdb in place of Bulkhead's verifier. receiptJSON is the output of
// "bulkhead receipt show".
func verifyReceiptMerkleProofIndependently(t *testing.T, receiptJSON, verifierKey string) {
	t.Helper()
	var p struct {
		Receipt receipt.Receipt
		Proof   string
	}
	if err := json.Unmarshal([]byte(receiptJSON), &p); err != nil {
		t.Fatal(err)
	}
	heading, signed, _ := strings.Cut(p.Proof, "\n\n")
	lines := strings.Split(heading, "\n") // format version, extra data, leaf index, then the Merkle proof's hashes
	index, err := strconv.ParseInt(strings.TrimPrefix(lines[2], "index "), 10, 64)
	if err != nil || lines[0] != "c2sp.org/tlog-proof@v1" {
		t.Fatalf("%v in\n%s", err, heading)
	}
	var path tlog.RecordProof
	for _, line := range lines[3:] {
		h, err := tlog.ParseHash(line)
		if err != nil {
			t.Fatal(err)
		}
		path = append(path, h)
	}
	raw, err := os.ReadFile(verifierKey)
	if err != nil {
		raw = []byte(verifierKey)
	}
	verifier, err := note.NewVerifier(strings.TrimSpace(string(raw)))
	if err != nil {
		t.Fatal(err)
	}
	checkpoint, err := note.Open([]byte(signed), note.VerifierList(verifier))
	if err != nil {
		t.Fatal(err)
	}
	var origin, root string
	var size int64
	if _, err := fmt.Sscan(checkpoint.Text, &origin, &size, &root); err != nil || origin != "test/receipts/acme" {
		t.Fatalf("%q: %v", checkpoint.Text, err)
	}
	top, err := base64.StdEncoding.DecodeString(root)
	if err != nil {
		t.Fatal(err)
	}
	if err := tlog.CheckRecord(path, size, tlog.Hash(top), index, tlog.RecordHash(p.Receipt.AppendJSON(nil))); err != nil {
		t.Errorf("receipt %d: %v", index, err)
	}
}
