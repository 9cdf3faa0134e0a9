package receipt

import (
	"bytes"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"math"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// testKey returns a fixed signing key.
func testKey() ed25519.PrivateKey { return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{7}, 32)) }

func testBatch(f *Frontier, from uint64, n int) *Batch {
	b := &Batch{Tenant: "acme", Epoch: 3, From: from, To: from + 2*uint64(n)}
	for i := range n {
		r := sampleReceipt()
		r.Seq = from + 2*uint64(i)
		line := r.AppendJSON(nil)
		b.Leaves = append(b.Leaves, line)
		f.Append(LeafHash(line))
	}
	b.TreeSize, b.Root = f.Size(), f.Root()
	return b
}

func TestSignedReceiptBatchVerifiesAndDecodesUnchanged(t *testing.T) {
	key := testKey()
	public := key.Public().(ed25519.PublicKey)
	var worker, ledger Frontier
	from := uint64(1)
	for _, n := range []int{0, 1, 7, 500, 0, 3} {
		b := testBatch(&worker, from, n)
		raw, err := SignBatch(b, key)
		if err != nil {
			t.Fatal(err)
		}
		if len(raw) > BatchOverhead+n*4+len(bytes.Join(b.Leaves, nil)) {
			t.Fatalf("%d receipts: %d bytes", n, len(raw))
		}

		got, err := VerifyBatch(raw, public)
		if err != nil {
			t.Fatal(err)
		}
		sameHeader := got.Tenant == b.Tenant && got.Epoch == b.Epoch && got.From == b.From && got.To == b.To && got.Root == b.Root
		if !sameHeader || len(got.Hashes) != n || got.Leaves != nil {
			t.Fatalf("got %+v", got)
		}
		if n > 0 && (len(got.Sums) != 1 || got.Sums[0].Requests != int64(n)) {
			t.Fatalf("sums of %d receipts: %+v", n, got.Sums)
		}

		clear(raw) // the result must not share memory with raw
		if !got.Extends(&ledger) || ledger.Root() != b.Root {
			t.Fatal("does not extend the ledger")
		}
		if n > 0 && got.Extends(&ledger) {
			t.Fatal("extends the ledger twice")
		}
		from = b.To + 1
	}
}

// TestBatchIsSmallerThanItsReceipts uses the worst case: the longest receipts, each with different Dimensions, so
// that each needs its own sum. The worker relies on this size bound when it fills a batch.
func TestBatchIsSmallerThanItsReceipts(t *testing.T) {
	var f Frontier
	b := &Batch{Tenant: "acme", Epoch: math.MaxUint64, From: 1, To: 64}
	for i := range 64 {
		r := largestReceipt()
		if i%2 == 1 {
			r = largestSliceUsageReceipt()
		}
		r.Tenant = "acme"
		r.Seq = uint64(i + 1)
		r.Model = strings.Repeat("<", maxModelLen-i)
		line := r.AppendJSON(nil)
		b.Leaves = append(b.Leaves, line)
		f.Append(LeafHash(line))
	}
	b.TreeSize, b.Root = f.Size(), f.Root()
	receiptBytes := len(bytes.Join(b.Leaves, nil))
	sums, err := SignBatch(b, testKey())
	if err != nil || len(sums) >= receiptBytes {
		t.Fatalf("%d bytes of sums, %d of receipts, %v", len(sums), receiptBytes, err)
	}
	if got, err := VerifyBatch(sums, testKey().Public().(ed25519.PublicKey)); err != nil || len(got.Sums) != 64 {
		t.Error(err)
	}
}

func TestBatchRevealsNoRequestOrUserDetails(t *testing.T) {
	var f Frontier
	r := sampleReceipt()
	r.Key = bulkhead.UserIDPrefix + "0123456789abcdef"
	line := r.AppendJSON(nil)
	f.Append(LeafHash(line))
	batch := &Batch{Tenant: "acme", Epoch: 3, From: r.Seq, To: r.Seq, Leaves: [][]byte{line}, TreeSize: 1, Root: f.Root()}
	raw, err := SignBatch(batch, testKey())
	if err != nil {
		t.Fatal(err)
	}
	for _, secret := range []string{string(r.Request), string(r.Key), r.KeyOwner, r.User, r.Feature, r.Salt, r.Endpoint} {
		if !bytes.Contains(line, []byte(secret)) || bytes.Contains(raw, []byte(secret)) {
			t.Errorf("%q is in the batch, or not in the receipt", secret)
		}
	}
	if !bytes.Contains(raw, []byte(AnyUser)) || !bytes.Contains(raw, []byte(r.Project)) {
		t.Errorf("names are missing: %q", raw)
	}
}

// TestUsageTotalsThatNoReceiptsCouldProduceAreInvalid covers sums that a compromised worker could sign.
func TestUsageTotalsThatNoReceiptsCouldProduceAreInvalid(t *testing.T) {
	r := sampleReceipt()
	good := sumReceipts([]Receipt{r, r}, time.UTC)[0]
	if !good.isValidFor(2) || good.isValidFor(1) {
		t.Fatal("the sum of two receipts must be valid for two receipts and invalid for one")
	}
	for name, change := range map[string]func(*Sum){
		"more requests than outcomes": func(s *Sum) { s.Requests-- },
		"more requests than receipts": func(s *Sum) { s.Requests, s.Served = 3, 3 },
		"negative outcome":            func(s *Sum) { s.Failed, s.Served = -1, 3 },
		"outcomes that add up": func(s *Sum) {
			s.Failed = -1
			s.Served = 2
			s.TimedOut = 1
		},
		"more output than classes":    func(s *Sum) { s.OutputTokens++ },
		"negative tokens":             func(s *Sum) { s.Usage.Input, s.InputTokens = -5, 5 },
		"more tokens than classes":    func(s *Sum) { s.InputTokens++ },
		"too many tokens":             func(s *Sum) { s.Usage.Images = 2*bulkhead.MaxTokens + 1 },
		"negative cost":               func(s *Sum) { s.Cost = bulkhead.TotalOf(-1) },
		"endless cost":                func(s *Sum) { s.UnknownCost, _ = bulkhead.ParseTotal("1" + strings.Repeat("0", 50)) },
		"retried":                     func(s *Sum) { s.Retried = 3 },
		"correction":                  func(s *Sum) { s.Corrected = bulkhead.TotalOf(-1) },
		"suspect":                     func(s *Sum) { s.Suspect = 3 },
		"estimated":                   func(s *Sum) { s.Estimated = s.InputTokens + s.OutputTokens + 1 },
		"held time without a profile": func(s *Sum) { s.HeldMS = 1 },
		"day":                         func(s *Sum) { s.Day = "2023-13-01" },
		"time":                        func(s *Sum) { s.Last = maxUnixMillis + 1 },
		"long name":                   func(s *Sum) { s.Provider = strings.Repeat("x", maxModelLen+1) },
		"control character":           func(s *Sum) { s.Model = "a\x00b" },
	} {
		s := good
		change(&s)
		if s.isValidFor(2) {
			t.Errorf("%s: accepted", name)
		}
	}
}

func TestTotalsSaturateInsteadOfOverflowing(t *testing.T) {
	totals := Totals{Requests: math.MaxInt64}
	totals.Add(&Totals{Requests: 1})
	if totals.Requests != math.MaxInt64 {
		t.Errorf("the count overflowed to %d", totals.Requests)
	}
}

// TestBatchWithMoreTotalsThanReceiptsIsRejectedWithBoundedMemory decodes a malicious batch that claims one receipt
// but is filled with usage totals.
func TestBatchWithMoreTotalsThanReceiptsIsRejectedWithBoundedMemory(t *testing.T) {
	body := append(make([]byte, 32), "["+strings.Repeat("{},", 300_000)+"{}]\n"...)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	err := new(Batch).decodeBody(body, 1)
	runtime.ReadMemStats(&after)
	if took := after.TotalAlloc - before.TotalAlloc; !errors.Is(err, ErrBatch) || took > 8<<20 {
		t.Errorf("%d bytes, %v", took, err)
	}
}

func TestVerifyBatchRejectsTampering(t *testing.T) {
	key := testKey()
	var f Frontier
	raw, err := SignBatch(testBatch(&f, 1, 3), key)
	if err != nil {
		t.Fatal(err)
	}
	public := key.Public().(ed25519.PublicKey)
	for i := range raw {
		for _, bit := range []byte{1, 0x80} {
			bad := bytes.Clone(raw)
			bad[i] ^= bit
			if _, err := VerifyBatch(bad, public); !errors.Is(err, ErrBatch) {
				t.Fatalf("byte %d changed: %v", i, err)
			}
		}
		if _, err := VerifyBatch(raw[:i], public); !errors.Is(err, ErrBatch) {
			t.Fatalf("cut at %d: %v", i, err)
		}
	}
	other := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{8}, 32)).Public().(ed25519.PublicKey)
	for name, try := range map[string]func() error{
		"trailing":  func() error { _, err := VerifyBatch(append(bytes.Clone(raw), 0), public); return err },
		"other key": func() error { _, err := VerifyBatch(raw, other); return err },
		"no key":    func() error { _, err := VerifyBatch(raw, nil); return err },
		"too long":  func() error { _, err := VerifyBatch(make([]byte, MaxBatch+1), public); return err },
	} {
		if err := try(); !errors.Is(err, ErrBatch) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestSigningBatchRejectsInvalidReceiptsAndSequenceRanges(t *testing.T) {
	key := testKey()
	line := func(change func(*Receipt)) []byte {
		r := sampleReceipt()
		change(&r)
		return r.AppendJSON(nil)
	}
	for name, change := range map[string]func(*Batch){
		"tenant of a receipt": func(b *Batch) { b.Leaves[1] = line(func(r *Receipt) { r.Seq, r.Tenant = 3, "globex" }) },
		"newer epoch":         func(b *Batch) { b.Leaves[1] = line(func(r *Receipt) { r.Seq, r.Epoch = 3, 4 }) },
		"record twice":        func(b *Batch) { b.Leaves[1] = b.Leaves[0] },
		"record order":        func(b *Batch) { b.Leaves[0], b.Leaves[1] = b.Leaves[1], b.Leaves[0] },
		"record before":       func(b *Batch) { b.From = 2 },
		"record behind":       func(b *Batch) { b.To = 4 },
		"not canonical":       func(b *Batch) { b.Leaves[0] = append(b.Leaves[0], ' ') },
		"not valid":           func(b *Batch) { b.Leaves[0] = line(func(r *Receipt) { r.Seq, r.Cost = 1, -1 }) },
	} {
		var f Frontier
		b := testBatch(&f, 1, 3)
		change(b)
		if _, err := SignBatch(b, key); !errors.Is(err, ErrBatch) {
			t.Errorf("%s: got %v, want ErrBatch", name, err)
		}
	}
	for name, change := range map[string]func(*Batch){
		"tenant": func(b *Batch) { b.Tenant = "" }, "epoch": func(b *Batch) { b.Epoch = 0 }, "from": func(b *Batch) { b.From = 0 },
		"range": func(b *Batch) { b.To = b.From - 1 }, "tree": func(b *Batch) { b.TreeSize = 2 },
		"more receipts than records": func(b *Batch) { b.To = b.From + 1 },
		"size":                       func(b *Batch) { b.Leaves[0] = make([]byte, MaxBatch) },
		"count":                      func(b *Batch) { b.To = 1 << 40; b.TreeSize = 1 << 40; b.Leaves = make([][]byte, MaxReceipts+1) },
	} {
		var f Frontier
		b := testBatch(&f, 1, 3)
		change(b)
		if _, err := SignBatch(b, key); !errors.Is(err, ErrBatch) {
			t.Errorf("invalid %s: got %v, want ErrBatch", name, err)
		}
	}
}

func TestBatchMayContainReceiptsWrittenByPreviousWorkerProcess(t *testing.T) {
	key := testKey()
	r := sampleReceipt()
	r.Seq, r.Epoch = 5, 1
	b := &Batch{Tenant: "acme", Epoch: 3, From: 5, To: 5, Leaves: [][]byte{r.AppendJSON(nil)}, TreeSize: 1}
	raw, err := SignBatch(b, key)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := VerifyBatch(raw, key.Public().(ed25519.PublicKey)); err != nil {
		t.Fatal(err)
	}
}

func FuzzVerifyBatch(f *testing.F) {
	key := testKey()
	public := key.Public().(ed25519.PublicKey)
	for _, n := range []int{0, 1, 3} {
		var tree Frontier
		raw, err := SignBatch(testBatch(&tree, 1, n), key)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(raw)
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		b, err := VerifyBatch(raw, public)
		if err == nil && b.Tenant != "acme" {
			t.Fatalf("accepted a batch that the key never signed: %+v", b)
		}
	})
}

// FuzzDecodeBatchBody bypasses the signature check, which would reject all mutated input.
func FuzzDecodeBatchBody(f *testing.F) {
	r := sampleReceipt()
	text, err := json.Marshal(sumReceipts([]Receipt{r, largestSliceUsageReceipt()}, time.UTC))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(append(make([]byte, 64), append(text, '\n')...))
	f.Fuzz(func(t *testing.T, body []byte) {
		b := new(Batch)
		if err := b.decodeBody(body, 2); err != nil {
			return
		}
		for _, s := range b.Sums {
			if s.isValidFor(2) && (s.Requests > 2 || s.InputTokens < 0 || s.Cost.Cmp(bulkhead.Total{}) < 0) {
				t.Errorf("accepted %+v", s)
			}
		}
	})
}

func BenchmarkVerifyBatch(b *testing.B) {
	key := testKey()
	public := key.Public().(ed25519.PublicKey)
	var tree Frontier
	raw, err := SignBatch(testBatch(&tree, 1, 500), key)
	if err != nil {
		b.Fatal(err)
	}
	b.ReportAllocs()
	b.ReportMetric(float64(len(raw))/500, "bytes/receipt")
	for b.Loop() {
		if _, err := VerifyBatch(raw, public); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(b.Elapsed().Microseconds())/float64(b.N)/500, "µs/receipt")
}
