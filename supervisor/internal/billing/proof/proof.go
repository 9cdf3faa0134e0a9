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

// origin names a tenant's log of receipts in its checkpoints.
func origin(cluster string, r *receipt.Receipt) string {
	return cluster + "/receipts/" + string(r.Tenant)
}

// Verify checks a proof without any node, with the cluster's public key. It returns the receipt and
// the checkpoint that has it. The error names the part that was changed.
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
		return nil, c, fmt.Errorf("the checkpoint was changed, or is another cluster's: %w", err)
	}
	leaf := receipt.LeafHash(p.Receipt.AppendJSON(nil))
	policy := torchwood.ThresholdPolicy(2, torchwood.OriginPolicy(c.Origin), torchwood.SingleVerifierPolicy(key))
	err = torchwood.VerifyProof(policy, leaf, []byte(p.Proof))
	var other *torchwood.VerifyRecordError
	switch {
	case errors.As(err, &other) && !bytes.Equal(other.Extra, leaf[:]):
		return nil, c, errors.New("the receipt was changed, or the proof is of another one")
	case err != nil:
		return nil, c, fmt.Errorf("the proof was changed: %w", err)
	case c.Origin != origin(key.Name(), &p.Receipt):
		return nil, c, fmt.Errorf("the checkpoint is of %s", c.Origin)
	}
	return &p.Receipt, c, nil
}

// VerifyBody checks that a receipt's hash, its RequestHash or AnswerHash, is of a body.
func VerifyBody(r *receipt.Receipt, hash string, body []byte) error {
	sum := sha256.Sum256(body)
	switch hash {
	case receipt.BodyHash(r.Salt, sum[:]):
		return nil
	case "":
		return errors.New("the receipt has no hash of it: it was cut off, or there was none")
	}
	return errors.New("the receipt is of other bytes")
}

// VerifyStatement checks a signed statement, and that the checkpoint of a receipt's proof is what it
// says of the tenant's receipts.
func VerifyStatement(r *receipt.Receipt, c audit.Checkpoint, signed []byte, key note.Verifier) error {
	s, err := archive.VerifyStatement(signed, key)
	switch {
	case err != nil:
		return err
	case s.Tenant != r.Tenant:
		return fmt.Errorf("it is of the tenant %s", s.Tenant)
	case s.Receipts != c.Size || s.Root != c.Root.String():
		return fmt.Errorf("the statement of %s is of %d receipts, the proof of %d: the receipt is in another statement", s.Month, s.Receipts, c.Size)
	}
	return nil
}

// format returns the proof of the receipt at an index.
func format(r *receipt.Receipt, index uint64, path tlog.RecordProof, checkpoint []byte) *wire.ReceiptProof {
	leaf := receipt.LeafHash(r.AppendJSON(nil)) // tells which part was changed
	return &wire.ReceiptProof{Receipt: *r, Proof: string(torchwood.FormatProofWithExtraData(int64(index), leaf[:], path, checkpoint))}
}
