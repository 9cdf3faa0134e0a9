package auditlog

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

func TestLeaderSignsCheckpointsForAuditLogsWithNewRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		var isLeader atomic.Bool
		stop := runInBackground(t, c.newCheckpointer(isLeader.Load).Run)
		defer stop()
		checkSignedAfter := func(wait time.Duration, want uint64, when string) {
			t.Helper()
			time.Sleep(wait)
			if latest, _ := c.View().Anchor(acmeLog); latest.Size != want {
				t.Fatalf("%s: %d records are signed, want %d", when, latest.Size, want)
			}
		}

		c.appendIdenticalEvents(acmeLog, 3)
		checkSignedAfter(10*time.Minute, 0, "as a follower")
		isLeader.Store(true)
		checkSignedAfter(30*time.Second, 0, "after half a minute")
		checkSignedAfter(35*time.Second, 3, "after a minute")
		c.appendIdenticalEvents(acmeLog, maxRecordsBeforeCheckpoint)
		checkSignedAfter(2*time.Second, 3+maxRecordsBeforeCheckpoint, "after many records")

		latest, _ := c.View().Anchor(acmeLog)
		checkpoint, err := audit.OpenCheckpoint(latest.Note, newVerifier(t, c.verifierKey))
		requireNoError(t, err)
		log, _ := c.View().AuditLog(acmeLog)
		if root, _ := log.Root(); checkpoint.Root != root || checkpoint.Origin != audit.Origin(clusterName, acmeLog) {
			t.Errorf("checkpoint = %+v, want the root and origin of the log", checkpoint)
		}

		index := c.View().Index()
		time.Sleep(10 * time.Minute)
		if c.View().Index() != index {
			t.Error("a checkpoint was committed although no log has grown")
		}
	})
}

func TestLargeBatchOfCheckpointsIsSplitIntoSeveralRaftCommands(t *testing.T) {
	c := newFakeCluster(t)
	for i := range command.MaxAuditEntries + 5 {
		c.appendIdenticalEvents(fmt.Sprintf("tenant/t%d", i), 1)
	}
	c.signAllLogs()

	for _, log := range c.View().AuditLogs() {
		if latest, ok := c.View().Anchor(log.Name); !ok || latest.Size != log.Size {
			t.Fatalf("%s is not signed", log.Name)
		}
	}
}
