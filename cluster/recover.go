package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/worker/durable"
	"github.com/hashicorp/raft"
	"go.uber.org/zap"
)

const (
	peersFile     = "peers.json" // lists the voters that replace the current ones at the next start
	peersInfoFile = "peers.info" // the last known members; an operator can rename it to peersFile
)

// peersFileEntry is a member in peersFile and peersInfoFile, in raft's format.
type peersFileEntry struct {
	ID       string `json:"id"`
	Address  string `json:"address"`
	NonVoter bool   `json:"non_voter"`
}

// Recover replaces the voters of a cluster that has permanently lost its quorum. The new voters take
// effect at the node's next start. Run it on each new voter with the same list, while all members are
// stopped. The other members must never start again with their old directories. Data that existed only
// on the lost nodes is lost, and all log entries in dir count as committed even if they were not.
//
// It returns an error if the directory is in use, belongs to another node or has no data.
func Recover(dir, nodeID string, voters []string) error {
	if err := checkVoters(nodeID, voters); err != nil {
		return fmt.Errorf("recover %s: %w", dir, err)
	}
	cfg := Config{NodeID: nodeID, Dir: dir}
	if _, err := os.Stat(filepath.Join(dir, nodeIDFile)); err != nil {
		return fmt.Errorf("recover %s: not the directory of a node: %w", dir, err)
	}
	d, err := inspectDisk(&cfg)
	if err != nil {
		return fmt.Errorf("recover %s: %w", dir, err)
	}
	fresh, err := d.checkIdentity(nodeID)
	switch {
	case err != nil:
	case fresh:
		err = errors.New("the node was never added to a cluster")
	default:
		err = writePeers(filepath.Join(dir, peersFile), votersConfiguration(voters))
	}
	if err = errors.Join(err, d.close()); err != nil {
		return fmt.Errorf("recover %s: %w", dir, err)
	}
	return nil
}

// inspectDisk opens a stopped node's directory.
func inspectDisk(cfg *Config) (*disk, error) {
	c := *cfg
	c.StallTimeout = stoppedNodeWriteTimeout
	return openDisk(&c, newRaftLog(zap.NewNop()), func(error) {})
}

func checkVoters(nodeID string, voters []string) error {
	if !slices.Contains(voters, nodeID) {
		return fmt.Errorf("node %q must be one of the voters %q", nodeID, voters)
	}
	for i, id := range voters {
		if id == "" || len(id) > maxNodeIDBytes || slices.Contains(voters[:i], id) {
			return fmt.Errorf("voters %q: IDs must be unique and have 1 to %d bytes", voters, maxNodeIDBytes)
		}
	}
	return nil
}

// applyPeersFile replaces the Raft membership with that in peers.json, if the file exists. If it is
// interrupted, the next start repeats it.
func (d *disk) applyPeersFile(rc *raft.Config, trans raft.Transport, nodeID string) error {
	path := filepath.Join(d.dir, peersFile)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	members, err := raft.ReadConfigJSON(path)
	if err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	if !slices.ContainsFunc(members.Servers, func(s raft.Server) bool { return string(s.ID) == nodeID }) {
		return fmt.Errorf("%s does not name node %s", path, nodeID)
	}
	var broken error
	scratch := &fsm{state: state.New(), onApply: func() {}, onMembershipChange: func() {}, onFailure: func(err error) { broken = err }}
	if err := raft.RecoverCluster(rc, scratch, d.logs, d.stableStore, d.snapshots, trans, members); err != nil {
		return fmt.Errorf("recover from %s: %w", path, err)
	}
	if broken != nil {
		return fmt.Errorf("recover from %s: %w", path, broken)
	}
	return durable.Remove(path)
}

// writePeersInfo writes the current members to peers.info if they have changed.
func (n *Node) writePeersInfo() {
	members := n.raft.GetConfiguration().Configuration()
	if len(members.Servers) == 0 {
		return
	}
	path := filepath.Join(n.cfg.Dir, peersInfoFile)
	if old, err := raft.ReadConfigJSON(path); err == nil && sameServers(old, members) {
		return
	}
	if err := writePeers(path, members); err != nil {
		n.cfg.Log.Warn("write peers.info", zap.Error(err))
	}
}

func writePeers(path string, members raft.Configuration) error {
	var peers []peersFileEntry
	for _, s := range members.Servers {
		peers = append(peers, peersFileEntry{string(s.ID), string(s.Address), s.Suffrage != raft.Voter})
	}
	raw, err := json.MarshalIndent(peers, "", "  ")
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return durable.Replace(path, append(raw, '\n'))
}
