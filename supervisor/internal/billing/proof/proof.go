package proof

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"filippo.io/torchwood"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/archive"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
	"golang.org/x/mod/sumdb/note"
	"golang.org/x/mod/sumdb/tlog"
)

// checkpointOrigin returns the first line of a signed Merkle tree head (a checkpoint), which identifies the
// cluster and the tenant whose receipts the tree holds.
func checkpointOrigin(cluster string, r *receipt.Receipt) string {
	return cluster + "/receipts/" + string(r.Tenant)
}

// Verify checks a proof offline with the cluster's public key. It returns the receipt and the
// checkpoint that includes it. An error names the part of the proof that was modified.
func Verify(raw []byte, key note.Verifier) (*receipt.Receipt, audit.Checkpoint, error) {
	var p wire.ReceiptProof
	in := json.NewDecoder(bytes.NewReader(raw))
	in.DisallowUnknownFields()
	if err := in.Decode(&p); err != nil {
		return nil, audit.Checkpoint{}, fmt.Errorf("read proof: %w", err)
	}
	_, signed, _ := strings.Cut(p.Proof, "\n\n")
	c, err := audit.OpenCheckpoint([]byte(signed), key)
	if err != nil {
		return nil, c, fmt.Errorf("the checkpoint was changed or belongs to another cluster: %w", err)
	}
	leaf := receipt.LeafHash(p.Receipt.AppendJSON(nil))
	policy := torchwood.ThresholdPolicy(2, torchwood.OriginPolicy(c.Origin), torchwood.SingleVerifierPolicy(key))
	err = torchwood.VerifyProof(policy, leaf, []byte(p.Proof))
	var recordErr *torchwood.VerifyRecordError
	switch {
	case errors.As(err, &recordErr) && !bytes.Equal(recordErr.Extra, leaf[:]):
		return nil, c, errors.New("the receipt was changed, or the proof is for another receipt")
	case err != nil:
		return nil, c, fmt.Errorf("the proof was changed: %w", err)
	case c.Origin != checkpointOrigin(key.Name(), &p.Receipt):
		return nil, c, fmt.Errorf("the checkpoint belongs to %s", c.Origin)
	}
	return &p.Receipt, c, nil
}

// VerifyBody checks that body matches hash, which is the request hash or the response hash of r.
func VerifyBody(r *receipt.Receipt, hash string, body []byte) error {
	sum := sha256.Sum256(body)
	switch hash {
	case receipt.BodyHash(r.Salt, sum[:]):
		return nil
	case "":
		return errors.New("the receipt has no hash for this body, which was truncated or absent")
	}
	return errors.New("the content does not match the receipt")
}

// VerifyStatement checks the signature of a monthly bill (statement), and that the bill names the same Merkle
// tree of receipts as c, the signed tree head from the inclusion proof of r.
func VerifyStatement(r *receipt.Receipt, c audit.Checkpoint, signed []byte, key note.Verifier) error {
	s, err := archive.VerifyStatement(signed, key)
	switch {
	case err != nil:
		return err
	case s.Tenant != r.Tenant:
		return fmt.Errorf("it belongs to tenant %s", s.Tenant)
	case s.Receipts != c.Size || s.Root != c.Root.String():
		return fmt.Errorf("the statement for %s covers %d receipts and the proof %d: the receipt is in another statement",
			s.Month, s.Receipts, c.Size)
	}
	return nil
}

// newProof assembles the proof for the receipt at index.
func newProof(r *receipt.Receipt, index uint64, path tlog.RecordProof, checkpoint []byte) *wire.ReceiptProof {
	// Embedding the leaf hash lets Verify distinguish a modified receipt from a modified path.
	leaf := receipt.LeafHash(r.AppendJSON(nil))
	return &wire.ReceiptProof{Receipt: *r, Proof: string(torchwood.FormatProofWithExtraData(int64(index), leaf[:], path, checkpoint))}
}
