package daemon

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/member"
)

// mustApply applies the commands to st and returns the resulting view.
func mustApply(t *testing.T, st *state.State, commands ...command.Command) *state.View {
	t.Helper()
	for _, cmd := range commands {
		envelope := state.Envelope{ID: fmt.Sprint("op", st.Index()), At: time.Now(), Command: cmd}
		if _, err := st.Apply(st.Index()+1, envelope); err != nil {
			t.Fatal(err)
		}
	}
	return st.View()
}

func testNode(id string) command.Node {
	return command.Node{ID: id, Addr: id + ".example:8082", Level: state.Level(), DiskID: "disk-" + id}
}

// initCommand returns the command that creates a cluster with the node n1.
func initCommand() command.Command {
	return &command.InitCluster{ID: "c1", CACert: []byte("cert"), CAKey: []byte("sealed"), Node: testNode("n1")}
}

// joinCommands returns the commands that add a node to the cluster.
func joinCommands(id string) []command.Command {
	return []command.Command{
		&command.CreateJoinToken{ID: "for-" + id, Key: make([]byte, 32), ExpiresAt: time.Now().Add(time.Hour).UnixMilli()},
		&command.JoinNode{Token: "for-" + id, Node: testNode(id)},
	}
}

func tenantObject(name string) manifest.Object {
	return manifest.Object{
		Ref:  manifest.Ref{Kind: manifest.KindTenant, Name: name},
		Spec: &manifest.Tenant{Owner: "o@bank.example", CostCenter: "CC-1"},
	}
}

// A node whose state is outdated must accept a leader that it does not know yet, or it could never
// catch up. A removed node is always refused.
func TestUnknownPeersAreAcceptedOnlyWhileLocalStateMayBeOutdated(t *testing.T) {
	st := state.New()
	mustApply(t, st, initCommand())
	mustApply(t, st, joinCommands("removed")...)
	mustApply(t, st, &command.RemoveNode{ID: "removed"})

	var peers peerDirectory
	if err := peers.checkMember("unknown"); err != nil {
		t.Errorf("without a state: %v", err)
	}
	peers.state.Store(st)
	for _, tc := range []struct {
		node         string
		upToDate     bool
		wantAccepted bool
	}{
		{"n1", false, true},
		{"n1", true, true},
		{"removed", false, false},
		{"removed", true, false},
		{"unknown", false, true},
		{"unknown", true, false},
	} {
		peers.hasCurrentMemberList.Store(tc.upToDate)
		if err := peers.checkMember(tc.node); (err == nil) != tc.wantAccepted {
			t.Errorf("%+v: got %v", tc, err)
		}
	}
}

func TestJournalIsReplicatedOnceASecondNodeJoins(t *testing.T) {
	st := state.New()
	view := mustApply(t, st,
		initCommand(),
		&command.Apply{Upsert: []manifest.Object{tenantObject("acme")}},
		&command.Assign{Moves: []command.Move{{Tenant: "acme", To: "n1", Voters: []command.Replica{{Node: "n1", DiskID: "disk-n1"}}}}},
	)
	if isJournalReplicated(view, "acme") {
		t.Error("the journal is replicated in a cluster of one")
	}
	if !isJournalReplicated(mustApply(t, st, joinCommands("n2")...), "acme") {
		t.Error("the journal is not replicated in a cluster of two")
	}
}

func TestServerRefusesDataDirectoryInOldFormatAndLeavesItUnchanged(t *testing.T) {
	cfg := configs.Defaults()
	cfg.DataDir = t.TempDir()
	if err := os.Mkdir(filepath.Join(cfg.DataDir, "cluster"), 0o700); err != nil {
		t.Fatal(err)
	}

	err := Serve(t.Context(), cfg, "test")
	if _, ok := errors.AsType[*configs.InvalidError](err); !ok || !errors.Is(err, member.ErrIncompatibleFormat) {
		t.Errorf("got %v, want ErrIncompatibleFormat as a configuration error", err)
	}
	if files, _ := filepath.Glob(filepath.Join(cfg.DataDir, "*")); len(files) != 1 {
		t.Errorf("the directory now contains %q", files)
	}
}
