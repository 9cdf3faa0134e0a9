package auditlog

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"golang.org/x/mod/sumdb/note"
)

// A bundle is an export of one whole audit log that can be verified without a node. Its JSON lines are a header,
// the signed checkpoints, the records in order, and an end marker. The newest checkpoint covers every record.

const (
	bundleFormat     = "bulkhead-audit-1"
	bundleBufferSize = 64 << 10
)

// ErrInvalidBundle is returned for a file that is not an exported audit log (a bundle) or is incomplete.
var ErrInvalidBundle = errors.New("not a complete audit export")

// bundleHeader is the first line of an exported audit log (a bundle).
type bundleHeader struct {
	Format  string `json:"bundle"`
	Log     string `json:"log"`
	Records uint64 `json:"records"`
	// Public key for the checkpoints; informational only, since a verifier must obtain it from a trusted source.
	Key string `json:"key"`
}

// checkpointOrEndLine is a JSON line that is not an audit record: a signed checkpoint in an exported audit log (a
// bundle) or an archive file, or the end marker of a bundle.
type checkpointOrEndLine struct {
	Log        string `json:"log,omitempty"` // set only in archive files, which contain several audit logs
	Checkpoint string `json:"checkpoint,omitempty"`
	End        uint64 `json:"end,omitempty"` // number of records in the bundle
}

// Export writes an audit log to w as a bundle (JSON lines that can be verified offline), with a new checkpoint that
// covers every record. If the log does not exist, it writes nothing and returns an error with the code
// log_not_found. If this node's copy is damaged, it returns an *audit.CorruptionError and the output is incomplete.
func (s *Store) Export(ctx context.Context, name string, w io.Writer) error {
	logs := s.snapshot()
	log, ok := logs.AuditLog(name)
	if !ok || !isValidLogName(name) {
		return bulkhead.NewError(bulkhead.CodeLogNotFound, "The audit log has no records. Check the name of the tenant.")
	}
	finalCheckpoint, err := signCheckpoint(s.cfg.Cluster, s.cfg.Signer, log)
	if err != nil {
		return err
	}

	bundle := &bundleWriter{
		out:                bufio.NewWriterSize(w, bundleBufferSize),
		checkpointVerifier: s.verifierKey,
		log:                log,
		hashChainVerifier:  audit.NewVerifier(audit.Log{Name: name}),
	}
	if err := writeJSONLine(bundle.out, bundleHeader{Format: bundleFormat, Log: name, Records: log.Size, Key: s.cfg.Key}); err != nil {
		return err
	}
	if latest, ok := logs.Anchor(name); ok {
		if err := bundle.writeCheckpoint(latest.Note); err != nil {
			return err
		}
	}
	if err := bundle.writeCheckpoint(finalCheckpoint); err != nil {
		return err
	}
	if err := s.forEachLine(ctx, logs, bundle.writeLine); err != nil {
		return err
	}
	return bundle.finish()
}

// bundleWriter writes the body of an exported audit log (a bundle), and verifies each line before writing it.
type bundleWriter struct {
	out                *bufio.Writer
	checkpointVerifier note.Verifier
	log                audit.Log
	hashChainVerifier  *audit.Verifier
}

// writeLine copies an audit record or archived checkpoint to the export, unless it belongs to another log or all
// records of the exported log have already been written.
func (b *bundleWriter) writeLine(line []byte) error {
	if logNameInJSONLine(line) != b.log.Name || b.hashChainVerifier.Log().Size == b.log.Size {
		return nil
	}
	if signed := checkpointInLine(line); signed != nil {
		return b.writeCheckpoint(signed)
	}
	if err := b.hashChainVerifier.Add(line); err != nil {
		return err
	}
	b.out.Write(line) // The error can be ignored here, because a bufio.Writer returns it again from the next call.
	return b.out.WriteByte('\n')
}

func (b *bundleWriter) writeCheckpoint(signed []byte) error {
	checkpoint, err := verifyAndParseCheckpoint(b.log.Name, signed, b.checkpointVerifier)
	if err != nil {
		return fmt.Errorf("export %s: %w", b.log.Name, err)
	}
	if err := b.hashChainVerifier.Expect(checkpoint.Size, checkpoint.Root); err != nil {
		return err
	}
	return writeJSONLine(b.out, checkpointOrEndLine{Checkpoint: string(signed)})
}

// finish checks that no record is missing, writes the end marker and flushes the output.
func (b *bundleWriter) finish() error {
	if err := b.hashChainVerifier.Finish(); err != nil {
		return err
	}
	if err := writeJSONLine(b.out, checkpointOrEndLine{End: b.log.Size}); err != nil {
		return err
	}
	if err := b.out.Flush(); err != nil {
		return fmt.Errorf("write audit export: %w", err)
	}
	return nil
}

func writeJSONLine(w io.Writer, value any) error {
	if err := json.NewEncoder(w).Encode(value); err != nil {
		return fmt.Errorf("write audit export: %w", err)
	}
	return nil
}

// BundleReport describes an exported audit log (a bundle) that has passed verification.
type BundleReport struct {
	Log         string `json:"log"`
	Records     uint64 `json:"records"`
	Checkpoints int    `json:"checkpoints"`
	// First line of the newest checkpoint, which names the cluster and the audit log.
	Origin string    `json:"origin"`
	First  time.Time `json:"first"` // time of the first record
	Last   time.Time `json:"last"`  // time of the last record
}

// VerifyBundle reads an exported audit log (a bundle) and verifies its hash chain, its Merkle tree and every
// checkpoint with the public key. An error is an *audit.CorruptionError, or wraps ErrInvalidBundle or
// audit.ErrCheckpoint.
func VerifyBundle(r io.Reader, key note.Verifier) (BundleReport, error) {
	lines := bufio.NewScanner(r)
	lines.Buffer(make([]byte, bundleBufferSize), audit.MaxLine+2)
	bundle := &bundleReader{lines: lines, checkpointVerifier: key}
	err := bundle.verify()
	return bundle.report, err
}

// bundleReader holds the state of VerifyBundle while it reads and verifies an exported audit log.
type bundleReader struct {
	lines              *bufio.Scanner
	checkpointVerifier note.Verifier
	header             bundleHeader
	hashChainVerifier  *audit.Verifier
	signedRecordCount  uint64 // number of records that the newest checkpoint covers
	report             BundleReport
}

func (b *bundleReader) verify() error {
	if err := b.readHeader(); err != nil {
		return err
	}
	if err := b.readBody(); err != nil {
		return err
	}
	if b.lines.Scan() {
		return fmt.Errorf("%w: there is data after the end marker", ErrInvalidBundle)
	}
	if err := b.lines.Err(); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalidBundle, err)
	}
	return nil
}

func (b *bundleReader) readHeader() error {
	if !b.lines.Scan() {
		return fmt.Errorf("%w: the file is empty", ErrInvalidBundle)
	}
	if err := json.Unmarshal(b.lines.Bytes(), &b.header); err != nil || b.header.Format != bundleFormat {
		return fmt.Errorf("%w: a list of records may be filtered and cannot be verified; use bulkhead audit export", ErrInvalidBundle)
	}
	if err := checkLogName(b.header.Log); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalidBundle, err)
	}
	b.hashChainVerifier = audit.NewVerifier(audit.Log{Name: b.header.Log})
	b.report.Log = b.header.Log
	return nil
}

// readBody verifies the lines after the header, up to and including the end marker.
func (b *bundleReader) readBody() error {
	for b.lines.Scan() {
		line := b.lines.Bytes()
		var control checkpointOrEndLine
		err := json.Unmarshal(line, &control)
		switch {
		case err == nil && control.Checkpoint != "":
			err = b.addCheckpoint([]byte(control.Checkpoint))
		case err == nil && control.End > 0:
			return b.checkRecordCountsAgree(control.End)
		default:
			// Invalid JSON is also treated as a record, so that the error names its sequence number.
			err = b.addRecord(line)
		}
		if err != nil {
			return err
		}
	}

	if err := b.hashChainVerifier.Finish(); err != nil {
		return err
	}
	return fmt.Errorf("%w: the file is truncated after record %d", ErrInvalidBundle, b.report.Records)
}

func (b *bundleReader) addCheckpoint(signed []byte) error {
	checkpoint, err := verifyAndParseCheckpoint(b.report.Log, signed, b.checkpointVerifier)
	if err != nil {
		return err
	}
	b.report.Checkpoints++
	if checkpoint.Size >= b.signedRecordCount {
		b.signedRecordCount = checkpoint.Size
		b.report.Origin = checkpoint.Origin
	}
	return b.hashChainVerifier.Expect(checkpoint.Size, checkpoint.Root)
}

func (b *bundleReader) addRecord(line []byte) error {
	if err := b.hashChainVerifier.Add(line); err != nil {
		return err
	}
	b.report.Records++
	b.report.Last = time.UnixMilli(b.hashChainVerifier.Log().At).UTC()
	if b.report.Records == 1 {
		b.report.First = b.report.Last
	}
	return nil
}

// checkRecordCountsAgree checks that the header, the end marker and the newest checkpoint agree with the number of
// records.
func (b *bundleReader) checkRecordCountsAgree(endMarker uint64) error {
	if err := b.hashChainVerifier.Finish(); err != nil {
		return err
	}
	records := b.report.Records
	if endMarker != records || b.header.Records != records {
		return fmt.Errorf("%w: the file declares %d records but has %d", ErrInvalidBundle, b.header.Records, records)
	}
	if b.signedRecordCount != records {
		return fmt.Errorf("%w: the checkpoints cover only %d of %d records", ErrInvalidBundle, b.signedRecordCount, records)
	}
	return nil
}
