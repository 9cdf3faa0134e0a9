package auditlog

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"

	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"golang.org/x/mod/sumdb/note"
)

// Finding describes a damaged or missing audit record, or an invalid checkpoint.
type Finding struct {
	From   uint64 `json:"from"` // sequence number of the first record that fails verification
	To     uint64 `json:"to"`   // equal to From, because later records are not verified
	Reason string `json:"why"`
}

// LogReport is the result of verifying one audit log.
type LogReport struct {
	Log string `json:"log"`
	// Whether the audit records, the checkpoints and the replicated state agree.
	OK          bool      `json:"ok"`
	Records     uint64    `json:"records"`     // number of records in the audit log according to the replicated state
	Root        string    `json:"root"`        // Merkle root in base64; empty unless OK
	Checkpoints int       `json:"checkpoints"` // number of verified checkpoints
	Signed      uint64    `json:"signed"`      // number of records that the newest checkpoint covers
	Findings    []Finding `json:"findings,omitempty"`
}

// Verify checks this node's copy of an audit log, or of every log if log is empty, and calls fn with each report.
// It compares the records with their hash chain, the replicated state and all signed checkpoints. Damage appears
// only in the reports. An error means that verification was impossible or that fn failed.
func (s *Store) Verify(ctx context.Context, log string, fn func(LogReport) error) error {
	if log != "" {
		if err := checkLogName(log); err != nil {
			return err
		}
	}
	reports, err := s.verifyLogs(ctx, log)
	if err != nil {
		return err
	}

	for _, report := range reports {
		if !report.OK {
			s.requestIntegrityCheck()
		}
		if err := fn(report); err != nil {
			return err
		}
	}
	return nil
}

// verifyLogs verifies the named audit log, or every log if name is empty, in one pass over the records.
func (s *Store) verifyLogs(ctx context.Context, name string) ([]LogReport, error) {
	logs := s.snapshot()
	var verifiers []*logVerifier
	byName := map[string]*logVerifier{}
	for _, log := range logs.AuditLogs() {
		if name != "" && log.Name != name {
			continue
		}
		verifier, err := newLogVerifier(log, s.verifierKey)
		if err != nil {
			return nil, err
		}
		if latest, ok := logs.Anchor(log.Name); ok {
			verifier.addCheckpoint(latest.Note)
		}
		verifiers = append(verifiers, verifier)
		byName[log.Name] = verifier
	}

	err := s.forEachLine(ctx, logs, func(line []byte) error {
		if verifier := byName[logNameInJSONLine(line)]; verifier != nil {
			verifier.addLine(line)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("verify audit logs: %w", err)
	}

	reports := make([]LogReport, len(verifiers))
	for i, verifier := range verifiers {
		reports[i] = verifier.finish()
	}
	return reports, nil
}

// logVerifier builds the report of one audit log from its lines.
type logVerifier struct {
	hashChainVerifier  *audit.Verifier
	checkpointVerifier note.Verifier
	report             LogReport
}

// newLogVerifier returns a verifier that expects the audit log to have the record count and Merkle root given in
// log.
func newLogVerifier(log audit.Log, key note.Verifier) (*logVerifier, error) {
	root, err := log.Root()
	if err != nil {
		return nil, err
	}
	v := &logVerifier{
		hashChainVerifier:  audit.NewVerifier(audit.Log{Name: log.Name}),
		checkpointVerifier: key,
		report:             LogReport{Log: log.Name, Records: log.Size, Root: base64.StdEncoding.EncodeToString(root[:])},
	}
	v.recordFailure(v.hashChainVerifier.Expect(log.Size, root))
	return v, nil
}

// addLine verifies the next record or checkpoint. Records after the first problem that was found are ignored.
func (v *logVerifier) addLine(line []byte) {
	if signed := checkpointInLine(line); signed != nil {
		v.addCheckpoint(signed)
	} else if len(v.report.Findings) == 0 {
		v.recordFailure(v.hashChainVerifier.Add(line))
	}
}

func (v *logVerifier) addCheckpoint(signed []byte) {
	checkpoint, err := verifyAndParseCheckpoint(v.report.Log, signed, v.checkpointVerifier)
	if err != nil {
		v.recordFailure(err)
		return
	}
	v.report.Checkpoints++
	v.report.Signed = max(v.report.Signed, checkpoint.Size)
	v.recordFailure(v.hashChainVerifier.Expect(checkpoint.Size, checkpoint.Root))
}

// recordFailure adds err to the report, unless it is nil or the report already lists a problem.
func (v *logVerifier) recordFailure(err error) {
	if err == nil || len(v.report.Findings) > 0 {
		return
	}
	seq, reason := v.hashChainVerifier.Log().Size+1, err.Error()
	if corruption, ok := errors.AsType[*audit.CorruptionError](err); ok {
		seq, reason = corruption.Seq, corruption.Reason
	}
	v.report.Findings = []Finding{{From: seq, To: seq, Reason: reason}}
}

func (v *logVerifier) finish() LogReport {
	v.recordFailure(v.hashChainVerifier.Finish())
	v.report.OK = len(v.report.Findings) == 0
	if !v.report.OK {
		v.report.Root = ""
	}
	return v.report
}
