package cluster

import (
	"errors"
	"syscall"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/durable"
)

// diskProbeInterval is how often a node checks that its disk still responds.
const diskProbeInterval = time.Second

// probeDiskLoop writes to the disk in every interval in which the node wrote nothing else. This detects
// a stalled disk even while the Raft log is idle, which matters because the node's tenants use the
// same disk.
func (n *Node) probeDiskLoop() {
	tick := time.NewTicker(diskProbeInterval)
	defer tick.Stop()
	for seen := uint64(0); ; {
		select {
		case <-tick.C:
		case <-n.failedCh:
			return
		case <-n.done:
			return
		}
		if n.IsSoleMember() {
			continue // no other node could take over, so stopping would only prolong the outage
		}
		if now := n.disk.stallGuard.finishedWrites.Load(); now != seen {
			seen = now
			continue
		}
		_ = n.disk.stallGuard.write("touch the disk", n.disk.probeWrite) // on failure, the guard stops the node
		seen = n.disk.stallGuard.finishedWrites.Load()
	}
}

// probeWrite overwrites one byte of the lock file and syncs it. It ignores a full disk.
func (d *disk) probeWrite() error {
	_, err := d.lockFile.WriteAt([]byte{'\n'}, 0)
	if err == nil {
		err = durable.SegmentFile{File: d.lockFile}.Datasync()
	}
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return nil
	}
	return err
}
