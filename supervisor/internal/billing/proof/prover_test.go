package proof_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"filippo.io/torchwood"
	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/proof"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// A compromised worker of acme has committed the hash of a receipt that names the tenant globex. The
// cluster must not sign a proof that globex made the request.
func TestNoInclusionProofIsIssuedForBillingRecordNamingAnotherTenant(t *testing.T) {
	f := admintest.New(t, nil)
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	propose := func(c command.Command) any {
		out, err := f.Cluster.Propose(t.Context(), c)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	propose(&command.Apply{Upsert: []manifest.Object{{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: "acme"},
		Spec: &manifest.Tenant{Owner: "o@acme.example", CostCenter: "CC-1"}}}})
	f.AssignTenants(t)
	epoch := propose(&command.BeginEpoch{Tenant: "acme", Node: "n1", PublicKey: public}).(bulkhead.Epoch)
	r := receipt.Receipt{
		Tenant: "acme", Request: bulkhead.NewRequestID(time.Now()), Day: time.Now().UTC().Format(time.DateOnly),
		Final: true, Attempt: 1, Seq: 1, Epoch: epoch,
		Outcome: bulkhead.Served, Status: 200, Endpoint: "chat/completions", Model: "fast", Salt: strings.Repeat("ab", 16),
	}
	raw, err := receipt.SignBatch(&receipt.Batch{Tenant: "acme", Epoch: epoch, From: 1,
		To: 1, TreeSize: 1, Leaves: [][]byte{r.AppendJSON(nil)}}, private)
	if err != nil {
		t.Fatal(err)
	}
	r.Tenant = "globex"
	forged := r.AppendJSON(nil)
	leaf := receipt.LeafHash(forged)
	root := 5 + len("acme") + 4*8 // offset of the Merkle root in the encoded receipt.Batch
	signature, body := root+32+4, root+32+4+ed25519.SignatureSize
	copy(raw[root:], leaf[:]) // The root of a tree with one leaf is that leaf.
	copy(raw[body:], leaf[:])
	digest := sha256.Sum256(raw[body:])
	text := base64.StdEncoding.EncodeToString
	copy(raw[signature:], ed25519.Sign(private,
		fmt.Appendf(nil, "bulkhead receipts v2\nacme\n%d 1 1 1\n%s\n%s\n", epoch, text(leaf[:]), text(digest[:]))))
	propose(&command.CommitReceipts{Tenant: "acme", Batch: raw})
	p, err := f.Receipts.Prove(t.Context(), "acme", r.Request, func(_ context.Context, q url.Values, _ io.Reader) (io.ReadCloser, error) {
		return io.NopCloser(bytes.NewReader(receipt.AppendLeaf(nil, forged, bulkhead.RequestID(q.Get("request"))))), nil
	})
	if err == nil {
		t.Errorf("the cluster has signed\n%s", p.Proof)
	}
	note, err := audit.SignCheckpoint(f.Receipts.Signer, "test/receipts/acme", 1, leaf)
	if err != nil {
		t.Fatal(err)
	}
	bad, err := json.Marshal(wire.ReceiptProof{Receipt: r, Proof: string(torchwood.FormatProofWithExtraData(0, leaf[:], nil, note))})
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := proof.Verify(bad, f.Receipts.Key); err == nil || !strings.Contains(err.Error(), "belongs to test/receipts/acme") {
		t.Errorf("a receipt of globex in the log of acme: %v", err)
	}

	// Archiving must end even if the worker always reports that its receipts are gone.
	asked := 0
	ctx, cancel := context.WithCancel(t.Context())
	gone := roundTripper(func(*http.Request) (*http.Response, error) {
		asked++
		if asked == 10 {
			cancel()
		}
		return &http.Response{StatusCode: http.StatusGone, Body: http.NoBody}, ctx.Err()
	})
	if err := f.Receipts.Archive(ctx, "acme", &http.Client{Transport: gone}); err != nil {
		t.Errorf("asked %d times: %v", asked, err)
	}
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestWorkerMayDeleteBillingRecordsOnlyAfterTheirArchiveIsReplicated(t *testing.T) {
	f := admintest.New(t, nil)
	tenant := manifest.Object{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: "acme"},
		Spec: &manifest.Tenant{Owner: "o@acme.example", CostCenter: "CC-1"}}
	if _, err := f.Cluster.Propose(t.Context(), &command.Apply{Upsert: []manifest.Object{tenant}}); err != nil {
		t.Fatal(err)
	}
	f.CommitReceipts(t, receipt.Receipt{Tenant: "acme", Request: bulkhead.NewRequestID(time.Now()), Day: "2026-01-08",
		Final: true, Attempt: 1, Outcome: bulkhead.Served, Status: 200, Endpoint: "chat/completions"})
	worker, done, err := f.Workers.Query(t.Context(), "acme")
	if err != nil {
		t.Fatal(err)
	}
	defer done()
	for _, f.Unreplicated = range []bool{true, false} {
		ctx, cancel := context.WithCancel(t.Context())
		err := f.Receipts.Archive(ctx, "acme", &http.Client{Transport: roundTripper(func(r *http.Request) (*http.Response, error) {
			resp, err := worker.Transport.RoundTrip(r)
			if f.Unreplicated && err == nil && resp.StatusCode == http.StatusNoContent {
				cancel() // Archive is now waiting for replication.
			}
			return resp, err
		})})
		cancel()
		if last := f.Workers.Queries[len(f.Workers.Queries)-1]; (err != nil) != f.Unreplicated ||
			strings.HasPrefix(last, "safe=0&") != f.Unreplicated {
			t.Errorf("held by too few: %t; the worker was told %s, %v", f.Unreplicated, last, err)
		}
	}
}

// A compromised worker could try to make the cluster store one archive file per receipt. Once its daily
// quota is used up, Archive fetches no small files and only tells the worker which receipts it may delete.
func TestSmallBillingArchiveFilesAreNotCreatedOnceTenantQuotaIsUsedUp(t *testing.T) {
	f := admintest.New(t, nil)
	tenant := manifest.Object{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: "acme"},
		Spec: &manifest.Tenant{Owner: "o@acme.example", CostCenter: "CC-1"}}
	if _, err := f.Cluster.Propose(t.Context(), &command.Apply{Upsert: []manifest.Object{tenant}}); err != nil {
		t.Fatal(err)
	}
	many := make([]receipt.Receipt, 1000)
	for part := range 17 { // Report more distinct usage rows than the cluster state allows per tenant.
		for i := range many {
			many[i] = receipt.Receipt{
				Tenant: "acme", Request: bulkhead.NewRequestID(time.Now()),
				Day: time.Now().UTC().Format(time.DateOnly), Final: true, Attempt: 1,
				Outcome: bulkhead.Served, Status: 200, Endpoint: "chat/completions", Provider: "p", UpstreamModel: fmt.Sprint(part, "-", i),
			}
		}
		f.CommitReceipts(t, many...)
	}
	archive := func() (asked string, err error) {
		err = f.Receipts.Archive(t.Context(), "acme", &http.Client{Transport: roundTripper(func(r *http.Request) (*http.Response, error) {
			asked = r.URL.RawQuery
			return &http.Response{StatusCode: http.StatusNoContent, Body: http.NoBody}, nil
		})})
		return asked, err
	}
	if asked, err := archive(); err != nil || !strings.HasSuffix(asked, "count=16384") {
		t.Errorf("a large file: asked %s, %v", asked, err)
	}
	large := command.ArchiveReceipts{Tenant: "acme", Count: 1 << 14, Seq: 1 << 14,
		Root: make([]byte, 32), File: strings.Repeat("0c", 32), Size: 9}
	if _, err := f.Cluster.Propose(t.Context(), &large); err != nil {
		t.Fatal(err)
	}
	if asked, err := archive(); err == nil || !strings.Contains(err.Error(), "too many small receipt files") ||
		!strings.HasSuffix(asked, "count=0") {
		t.Errorf("a small file: asked %s, %v", asked, err)
	}
}
