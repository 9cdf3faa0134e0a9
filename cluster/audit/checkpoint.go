package audit

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead/worker/receipt"
	"golang.org/x/mod/sumdb/note"
)

// ErrCheckpoint means that a note is not a valid checkpoint signed with the expected key.
var ErrCheckpoint = errors.New("not a checkpoint of this signer")

const maxLogRecords = 1 << 62 // maximum number of records in a log

// Checkpoint commits to the first Size records of a log through their Merkle tree root.
type Checkpoint struct {
	Origin string // identifies the log; see Origin
	Size   uint64
	Root   receipt.Hash
}

// Origin returns the name that identifies a log in its checkpoints. It includes the cluster's name,
// so logs of differently named clusters cannot be confused.
func Origin(cluster, log string) string { return cluster + "/audit/" + log }

// SignCheckpoint returns a checkpoint in the C2SP tlog-checkpoint format: a signed note whose three
// lines are the origin, the decimal size and the base64 root.
func SignCheckpoint(signer note.Signer, origin string, size uint64, root receipt.Hash) ([]byte, error) {
	if origin == "" || strings.ContainsAny(origin, "\n\r") || size > maxLogRecords {
		return nil, fmt.Errorf("sign checkpoint of %q: invalid origin or size", origin)
	}
	text := origin + "\n" + strconv.FormatUint(size, 10) + "\n" + base64.StdEncoding.EncodeToString(root[:]) + "\n"
	raw, err := note.Sign(&note.Note{Text: text}, signer)
	if err != nil {
		return nil, fmt.Errorf("sign checkpoint of %s: %w", origin, err)
	}
	return raw, nil
}

// OpenCheckpoint verifies the signature of a checkpoint and parses it. The caller must check that
// its Origin names the expected log. Errors wrap ErrCheckpoint.
func OpenCheckpoint(raw []byte, verifier note.Verifier) (Checkpoint, error) {
	n, err := note.Open(raw, note.VerifierList(verifier))
	if err != nil {
		return Checkpoint{}, fmt.Errorf("%w: %w", ErrCheckpoint, err)
	}
	lines := strings.Split(n.Text, "\n")
	if len(lines) != 4 || lines[0] == "" || lines[3] != "" {
		return Checkpoint{}, fmt.Errorf("%w: expected lines for origin, size and root", ErrCheckpoint)
	}
	size, err := strconv.ParseUint(lines[1], 10, 64)
	if err != nil || size > maxLogRecords || strconv.FormatUint(size, 10) != lines[1] {
		return Checkpoint{}, fmt.Errorf("%w: invalid size", ErrCheckpoint)
	}
	root, err := base64.StdEncoding.Strict().DecodeString(lines[2])
	if err != nil || len(root) != len(receipt.Hash{}) {
		return Checkpoint{}, fmt.Errorf("%w: invalid root", ErrCheckpoint)
	}
	return Checkpoint{Origin: lines[0], Size: size, Root: receipt.Hash(root)}, nil
}
