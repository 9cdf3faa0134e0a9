package auditlog

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"go.uber.org/zap"
	"golang.org/x/mod/sumdb/note"
)

// Finding is a damaged or missing record, or a signed checkpoint that does not hold.
type Finding struct {
	From   uint64 `json:"from"` // first record that does not hold
	To     uint64 `json:"to"`   // the same; what comes after it was not checked
	Reason string `json:"why"`
}

// LogReport is the result of checking one log.
type LogReport struct {
	Log         string    `json:"log"`
	OK          bool      `json:"ok"`          // every record, checkpoint and the state agree
	Records     uint64    `json:"records"`     // that the log has, as the state knows
	Root        string    `json:"root"`        // of its tree, base64; empty when it is not ok
	Checkpoints int       `json:"checkpoints"` // that were checked
	Signed      uint64    `json:"signed"`      // records that the newest checkpoint covers
	Findings    []Finding `json:"findings,omitempty"`
}

// logCheck checks a log while its lines are read.
type logCheck struct {
	*audit.Verifier
	report LogReport
}

// Verify checks the named log as this node has it, or all logs if log is empty, and calls fn with each
// result. It compares the log with its hash chain, its tree, the state and all signed checkpoints. An
// error means that a log could not be checked or that fn failed. Damage is reported to fn only.
func (s *Store) Verify(ctx context.Context, log string, fn func(LogReport) error) error {
	if log != "" && !validLog(log) {
		return fmt.Errorf("verify: no log is named %.80q", log)
	}
	return s.verify(ctx, log, func(r LogReport) error {
		if !r.OK {
			s.rouse()
		}
		return fn(r)
	})
}

func (s *Store) verify(ctx context.Context, log string, fn func(LogReport) error) error {
	now := s.now()
	checks := map[string]*logCheck{}
	for _, l := range now.AuditLogs() {
		if log != "" && l.Name != log {
			continue
		}
		root, err := l.Root()
		if err != nil {
			return err
		}
		c := &logCheck{audit.NewVerifier(audit.Log{Name: l.Name}), LogReport{Log: l.Name, Records: l.Size, Root: base64.StdEncoding.EncodeToString(root[:])}}
		c.find(c.Expect(l.Size, root))
		if a, ok := now.Anchor(l.Name); ok {
			c.checkpoint(a.Note, s.key)
		}
		checks[l.Name] = c
	}
	err := s.each(ctx, now, func(line []byte) error {
		if c := checks[logOf(line)]; c != nil {
			c.add(line, s.key)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("verify the audit trail: %w", err)
	}
	for _, l := range now.AuditLogs() {
		c := checks[l.Name]
		if c == nil {
			continue
		}
		c.find(c.Finish())
		if c.report.OK = len(c.report.Findings) == 0; !c.report.OK {
			c.report.Root = ""
		}
		if err := fn(c.report); err != nil {
			return err
		}
	}
	return nil
}

// add checks the next line of the log: a record or a checkpoint.
func (c *logCheck) add(line []byte, key note.Verifier) {
	if signed := checkpointIn(line); signed != nil {
		c.checkpoint(signed, key)
	} else if len(c.report.Findings) == 0 {
		c.find(c.Add(line))
	}
}

func (c *logCheck) checkpoint(signed []byte, key note.Verifier) {
	p, err := openCheckpoint(c.report.Log, signed, key)
	if err == nil {
		c.report.Signed, c.report.Checkpoints = max(c.report.Signed, p.Size), c.report.Checkpoints+1
		err = c.Expect(p.Size, p.Root)
	}
	c.find(err)
}

// find adds what err says to the report, once.
func (c *logCheck) find(err error) {
	if err == nil || len(c.report.Findings) > 0 {
		return
	}
	f := Finding{From: c.Log().Size + 1, Reason: err.Error()}
	if d := new(audit.CorruptionError); errors.As(err, &d) {
		f.From, f.Reason = d.Seq, d.Reason
	}
	f.To = f.From
	c.report.Findings = append(c.report.Findings, f)
}

// openCheckpoint verifies a signed checkpoint and that it belongs to the log. The
// cluster's name in it may be an earlier one.
func openCheckpoint(log string, raw []byte, v note.Verifier) (audit.Checkpoint, error) {
	p, err := audit.OpenCheckpoint(raw, v)
	if err != nil {
		return p, err
	}
	if !strings.HasSuffix(p.Origin, audit.Origin("", log)) {
		return p, fmt.Errorf("%w: it is of %.200q", audit.ErrCheckpoint, p.Origin)
	}
	return p, nil
}

const (
	checkEvery  = 24 * time.Hour
	fetchWithin = 10 * time.Minute // after which a missing file counts as damage
	pause       = 5 * time.Second
)

// Run closes records and checks the trail until ctx ends. It records events about damage with t. It
// may be called once.
func (s *Store) Run(ctx context.Context, t EventRecorder) {
	var closing sync.WaitGroup
	defer closing.Wait()
	closing.Go(func() { s.runClosing(ctx) })
	s.settled(ctx)
	for ctx.Err() == nil {
		begun, wait := time.Now(), checkEvery
		err := s.check(ctx, t)
		if err != nil && ctx.Err() == nil {
			s.cfg.Log.Warn("check the audit trail", zap.Error(err))
		}
		if err != nil || !s.whole() {
			wait = pause + 20*time.Since(begun) // it may have been fetched again
		}
		select {
		case <-time.After(wait):
		case <-s.wake:
		case <-ctx.Done():
		}
	}
}

// settled waits until this node knows the present state and has read what an older build has left, and
// in a cluster until it has fetched the files that it lacks.
func (s *Store) settled(ctx context.Context) {
	missing := func() bool {
		_, clustered := s.cfg.View().Cluster()
		return clustered && len(s.cfg.Files.Missing()) > 0
	}
	for begun := time.Now(); !s.cfg.IsCurrent() || s.Ready() != nil || missing() && time.Since(begun) < fetchWithin; {
		select {
		case <-time.After(closeEvery):
		case <-ctx.Done():
			return
		}
	}
}

// check checks all logs, and records an event when a log does not hold any more, or holds again.
func (s *Store) check(ctx context.Context, t EventRecorder) (err error) {
	damaged := 0
	walked := s.verify(ctx, "", func(r LogReport) error {
		e, now := audit.Event{Action: ActionRepaired, Result: audit.Done}, uint64(0)
		if !r.OK {
			e, now = audit.Event{Action: ActionDamaged, Result: audit.Failed}, r.Findings[0].From
			damaged++
		}
		if s.told[r.Log] == now {
			return nil
		}
		s.cfg.Log.Error("audit log is damaged, or was", zap.Bool("ok", r.OK), zap.String("log", r.Log), zap.Any("findings", r.Findings))
		e.Op, e.Phase, e.Actor, e.Object = strings.ToLower(rand.Text()), audit.Single, audit.Actor{Method: "node", Subject: s.cfg.Node}, "log "+r.Log
		after, failed := json.Marshal(r.Findings)
		if e.After = after; failed == nil {
			failed = t.Record(ctx, audit.Platform, e)
		}
		if failed != nil {
			err = errors.Join(err, failed) // it is told at the next check
			return nil
		}
		s.told[r.Log] = now
		return nil
	})
	if walked == nil {
		s.damaged.Store(int64(damaged))
		s.checked.Store(true)
	}
	return errors.Join(walked, err)
}
