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

// A bundle is a file with a whole log that can be verified without a node. It consists
// of a header line, the signed checkpoints, the records in their order and a final
// line. The newest checkpoint covers every record.
type (
	bundleHead struct {
		Bundle  string `json:"bundle"` // bundleForm
		Log     string `json:"log"`
		Records uint64 `json:"records"`
		Key     string `json:"key"` // for people: verification takes the key from elsewhere
	}
	bundleLine struct {
		Log        string `json:"log,omitempty"` // in closed files, which have many
		Checkpoint string `json:"checkpoint,omitempty"`
		End        uint64 `json:"end,omitempty"`
	}
)

const bundleForm = "bulkhead-audit-1"

// ErrInvalidBundle is returned for a file that is not a bundle or is incomplete.
var ErrInvalidBundle = errors.New("not a whole audit export")

// Export writes a log to w as a bundle. It signs a new checkpoint, so that every record
// is covered. If the log does not exist, it returns a *bulkhead.Error of kind NotFound
// (log_not_found) and writes nothing. If this node's copy is damaged, it returns an
// *audit.CorruptionError and the output is incomplete.
func (s *Store) Export(ctx context.Context, log string, w io.Writer) error {
	now := s.now()
	truth, ok := now.AuditLog(log)
	if !validLog(log) || !ok {
		return bulkhead.NewError(bulkhead.CodeLogNotFound, "Nothing was ever written to this log.")
	}
	signed, err := sign(s.cfg.Cluster, s.cfg.Signer, truth)
	if err != nil {
		return err
	}
	out := bufio.NewWriterSize(w, 64<<10)
	if err := writeLine(out, bundleHead{bundleForm, log, truth.Size, s.cfg.Key}); err != nil {
		return err
	}
	check := audit.NewVerifier(audit.Log{Name: log})
	anchor, _ := now.Anchor(log)
	for _, n := range [][]byte{anchor.Note, signed} {
		if err := s.exportCheckpoint(out, check, n); err != nil {
			return err
		}
	}
	err = s.each(ctx, now, func(line []byte) error {
		if logOf(line) != log || check.Log().Size == truth.Size {
			return nil
		}
		if n := checkpointIn(line); n != nil {
			return s.exportCheckpoint(out, check, n)
		}
		if err := check.Add(line); err != nil {
			return err
		}
		out.Write(line)
		return out.WriteByte('\n')
	})
	if err == nil {
		err = check.Finish()
	}
	if err == nil {
		err = writeLine(out, bundleLine{End: truth.Size})
	}
	if err != nil {
		return err
	}
	if err := out.Flush(); err != nil {
		return fmt.Errorf("write audit export: %w", err)
	}
	return nil
}

// exportCheckpoint writes a signed checkpoint, if there is one, and has check expect what it says.
func (s *Store) exportCheckpoint(out io.Writer, check *audit.Verifier, signed []byte) error {
	if len(signed) == 0 {
		return nil
	}
	p, err := openCheckpoint(check.Log().Name, signed, s.key)
	if err != nil {
		return fmt.Errorf("export %s: %w", check.Log().Name, err)
	}
	if err := check.Expect(p.Size, p.Root); err != nil {
		return err
	}
	return writeLine(out, bundleLine{Checkpoint: string(signed)})
}

func writeLine(w io.Writer, v any) error {
	raw, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("encode audit export: %w", err)
	}
	if _, err := w.Write(append(raw, '\n')); err != nil {
		return fmt.Errorf("write audit export: %w", err)
	}
	return nil
}

// BundleReport describes a verified bundle.
type BundleReport struct {
	Log         string    `json:"log"`
	Records     uint64    `json:"records"`
	Checkpoints int       `json:"checkpoints"`
	Origin      string    `json:"origin"` // that was signed
	First       time.Time `json:"first"`  // times of the first
	Last        time.Time `json:"last"`   // and of the last record
}

// VerifyBundle reads a bundle and verifies its hash chain, its tree and every
// checkpoint with the public key. It needs no node. Errors are *audit.CorruptionError, or wrap
// ErrInvalidBundle or audit.ErrCheckpoint.
func VerifyBundle(r io.Reader, key note.Verifier) (BundleReport, error) {
	in := bufio.NewScanner(r)
	in.Buffer(make([]byte, 64<<10), audit.MaxLine+2)
	b := &bundle{in: in, key: key}
	err := b.head()
	if err == nil {
		err = b.body()
	}
	if err == nil && in.Scan() {
		err = fmt.Errorf("%w: something comes after its end", ErrInvalidBundle)
	}
	if err == nil && in.Err() != nil {
		err = fmt.Errorf("%w: %w", ErrInvalidBundle, in.Err())
	}
	return b.report, err
}

// bundle is the state of VerifyBundle.
type bundle struct {
	in     *bufio.Scanner
	key    note.Verifier
	check  *audit.Verifier
	size   uint64 // as its first line says
	newest uint64 // records that a checkpoint covers
	report BundleReport
}

func (b *bundle) head() error {
	if !b.in.Scan() {
		return fmt.Errorf("%w: it is empty", ErrInvalidBundle)
	}
	var h bundleHead
	if err := json.Unmarshal(b.in.Bytes(), &h); err != nil || h.Bundle != bundleForm {
		return fmt.Errorf("%w: a list of records, which may be filtered, cannot be verified as a whole; take bulkhead audit export", ErrInvalidBundle)
	}
	if !validLog(h.Log) {
		return fmt.Errorf("%w: no log is named %.80q", ErrInvalidBundle, h.Log)
	}
	b.check, b.size, b.report.Log = audit.NewVerifier(audit.Log{Name: h.Log}), h.Records, h.Log
	return nil
}

// body reads and verifies all lines after the header.
func (b *bundle) body() error {
	for b.in.Scan() {
		raw := b.in.Bytes()
		var l bundleLine
		if err := json.Unmarshal(raw, &l); err != nil {
			return b.check.Add(raw) // which names the record
		}
		switch {
		case l.Checkpoint != "":
			if err := b.checkpoint(l.Checkpoint); err != nil {
				return err
			}
		case l.End > 0:
			return b.end(l.End)
		default:
			if err := b.record(raw); err != nil {
				return err
			}
		}
	}
	if err := b.check.Finish(); err != nil {
		return err
	}
	return fmt.Errorf("%w: it is cut off after record %d", ErrInvalidBundle, b.report.Records)
}

func (b *bundle) checkpoint(signed string) error {
	p, err := openCheckpoint(b.report.Log, []byte(signed), b.key)
	if err != nil {
		return err
	}
	b.report.Checkpoints++
	if p.Size >= b.newest {
		b.newest, b.report.Origin = p.Size, p.Origin
	}
	return b.check.Expect(p.Size, p.Root)
}

func (b *bundle) record(raw []byte) error {
	if err := b.check.Add(raw); err != nil {
		return err
	}
	at := time.UnixMilli(b.check.Log().At).UTC()
	if b.report.Records++; b.report.Records == 1 {
		b.report.First = at
	}
	b.report.Last = at
	return nil
}

func (b *bundle) end(records uint64) error {
	if err := b.check.Finish(); err != nil {
		return err
	}
	switch {
	case records != b.report.Records || b.size != b.report.Records:
		return fmt.Errorf("%w: it says %d records and has %d", ErrInvalidBundle, b.size, b.report.Records)
	case b.newest != b.report.Records:
		return fmt.Errorf("%w: its checkpoints cover %d of %d records", ErrInvalidBundle, b.newest, b.report.Records)
	}
	return nil
}
