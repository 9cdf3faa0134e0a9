package auditlog

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"go.uber.org/zap"
)

const (
	integrityCheckInterval = 24 * time.Hour

	// After an integrity check of the audit logs has failed or found damage, the next check follows after
	// minIntegrityRecheckDelay plus recheckDelayToCheckDurationRatio times the duration of the last one. This
	// limits rechecking to about 5% of the time.
	minIntegrityRecheckDelay         = 5 * time.Second
	recheckDelayToCheckDurationRatio = 20

	// missingFileStartupGracePeriod is how long after the node starts a missing archive file is not yet reported as
	// damage, because it may still be fetched from another node.
	missingFileStartupGracePeriod = 10 * time.Minute
	catchUpPollInterval           = 250 * time.Millisecond
)

// runIntegrityChecker verifies all audit logs after the start, every day and on request, until ctx is canceled.
func (s *Store) runIntegrityChecker(ctx context.Context, recorder EventRecorder) {
	s.waitUntilCaughtUp(ctx)
	for ctx.Err() == nil {
		start := time.Now()
		err := s.checkLogs(ctx, recorder)
		if err != nil && ctx.Err() == nil {
			s.cfg.Log.Warn("check audit logs", zap.Error(err))
		}

		wait := integrityCheckInterval
		if err != nil || s.Damaged() > 0 {
			wait = minIntegrityRecheckDelay + recheckDelayToCheckDurationRatio*time.Since(start)
		}
		select {
		case <-time.After(wait):
		case <-s.integrityCheckRequested:
		case <-ctx.Done():
		}
	}
}

// requestIntegrityCheck makes runIntegrityChecker start its next check immediately.
func (s *Store) requestIntegrityCheck() {
	select {
	case s.integrityCheckRequested <- struct{}{}:
	default:
	}
}

// waitUntilCaughtUp waits until this node has the current state and has fetched the archive files that it
// lacks. An earlier check would report those files as damage.
func (s *Store) waitUntilCaughtUp(ctx context.Context) {
	fetchDeadline := time.Now().Add(missingFileStartupGracePeriod)
	for ctx.Err() == nil {
		isFetching := s.canFetchMissingArchiveFiles() && time.Now().Before(fetchDeadline)
		if s.cfg.IsCurrent() && s.Ready() == nil && !isFetching {
			return
		}
		sleep(ctx, catchUpPollInterval)
	}
}

// canFetchMissingArchiveFiles reports whether this node lacks archive files and has peers that may have them.
func (s *Store) canFetchMissingArchiveFiles() bool {
	return len(s.cfg.View().Nodes()) > 1 && len(s.cfg.Files.Missing()) > 0
}

// checkLogs verifies all audit logs and records an event for each one whose first damaged record has changed
// since the last report, or that has been repaired. If an event cannot be recorded, the next check tries again.
func (s *Store) checkLogs(ctx context.Context, recorder EventRecorder) error {
	reports, err := s.verifyLogs(ctx, "")
	if err != nil {
		return err
	}

	var damaged int64
	var errs []error
	for _, report := range reports {
		if !report.OK {
			damaged++
		}
		errs = append(errs, s.recordCorruptionOrRepair(ctx, recorder, report))
	}
	s.damagedLogCount.Store(damaged)
	return errors.Join(errs...)
}

// recordCorruptionOrRepair records that an audit log is damaged or repaired, unless that was already recorded.
func (s *Store) recordCorruptionOrRepair(ctx context.Context, recorder EventRecorder, report LogReport) error {
	event := audit.Event{
		Op:     randomID(),
		Phase:  audit.Single,
		Action: ActionRepaired,
		Actor:  audit.Actor{Method: "node", Subject: s.cfg.Node},
		Object: "log " + report.Log,
		Result: audit.Done,
	}
	var firstDamaged uint64
	if !report.OK {
		event.Action = ActionDamaged
		event.Result = audit.Failed
		firstDamaged = report.Findings[0].From
	}
	if s.lastReportedCorruptSeqByLog[report.Log] == firstDamaged {
		return nil
	}

	if report.OK {
		s.cfg.Log.Warn("audit log was repaired", zap.String("log", report.Log))
	} else {
		s.cfg.Log.Error("audit log is damaged", zap.String("log", report.Log), zap.Any("findings", report.Findings))
	}
	findings, err := json.Marshal(report.Findings)
	if err != nil {
		return err
	}
	event.After = findings
	if err := recorder.Record(ctx, audit.Platform, event); err != nil {
		return err
	}
	s.lastReportedCorruptSeqByLog[report.Log] = firstDamaged
	return nil
}
