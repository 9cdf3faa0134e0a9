package cluster

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"go.uber.org/zap"
)

// A follower that occasionally rejects entries, as it does with a slow disk, must still receive all of them,
// and the leader must be able to shut down.
func TestRejectedRaftEntriesAreResent(t *testing.T) {
	t.Parallel()
	var ends [2]*raft.NetworkTransport
	var servers [2]raft.Server
	for i, stream := range listen(t, "n1", "n2") {
		cfg := Config{NodeID: []string{"n1", "n2"}[i], Stream: stream}
		servers[i] = raft.Server{ID: raft.ServerID(cfg.NodeID), Address: raft.ServerAddress(cfg.NodeID)}
		end, closer := cfg.newTransport(newRaftLog(zap.NewNop()), &memberContactTracker{})
		defer closer.Close()
		ends[i] = end.(*peerTransport).NetworkTransport
	}
	var follower sync.WaitGroup
	defer follower.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	follower.Go(func() { runFlakyFollower(ctx, ends[1]) })

	cfg := raft.DefaultConfig()
	cfg.LocalID, cfg.Logger = servers[0].ID, hclog.NewNullLogger()
	store, snapshots := raft.NewInmemStore(), raft.NewInmemSnapshotStore()
	if err := raft.BootstrapCluster(cfg, store, store, snapshots, ends[0], raft.Configuration{Servers: servers[:]}); err != nil {
		t.Fatal(err)
	}
	leader, err := raft.NewRaft(cfg, &raft.MockFSM{}, store, store, snapshots, ends[0])
	if err != nil {
		t.Fatal(err)
	}
	<-leader.LeaderCh()
	done := make(chan error)
	go func() {
		var last raft.ApplyFuture
		for range 2000 {
			last = leader.Apply([]byte("x"), 0)
		}
		done <- last.Error()
		done <- leader.Shutdown().Error()
	}()
	for _, op := range []string{"apply", "shut down"} {
		select {
		case err := <-done:
			if err != nil {
				t.Fatalf("%s: %v", op, err)
			}
		case <-time.After(time.Minute):
			t.Fatalf("%s: no end", op)
		}
	}
}

// runFlakyFollower grants every vote and rejects every third AppendEntries request that has entries.
func runFlakyFollower(ctx context.Context, follower raft.Transport) {
	var last uint64
	for requests := 0; ; {
		var rpc raft.RPC
		select {
		case rpc = <-follower.Consumer():
		case <-ctx.Done():
			return
		}
		switch r := rpc.Command.(type) {
		case *raft.RequestPreVoteRequest:
			rpc.Respond(&raft.RequestPreVoteResponse{Term: r.Term, Granted: true}, nil)
		case *raft.RequestVoteRequest:
			rpc.Respond(&raft.RequestVoteResponse{Term: r.Term, Granted: true}, nil)
		case *raft.AppendEntriesRequest:
			ok := true
			if n := len(r.Entries); n > 0 {
				requests++
				ok = requests%3 != 0
				if ok {
					last = r.Entries[n-1].Index
				}
			}
			rpc.Respond(&raft.AppendEntriesResponse{Term: r.Term, LastLog: last, Success: ok}, nil)
		}
	}
}
