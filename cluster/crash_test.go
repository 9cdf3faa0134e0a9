package cluster

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

// childDirEnv is the environment variable that makes the test binary run a node in the given directory until
// it is killed.
const childDirEnv = "BULKHEAD_CLUSTER_TEST_CHILD"

// runChildNode creates and revokes keys as fast as possible and prints the ID of each key whose revocation
// was acknowledged. It returns the exit status.
func runChildNode(dir string) int {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	n, err := Open(ctx, Config{NodeID: "n1", Dir: dir, FailStop: func(err error) { fmt.Fprintln(os.Stderr, err); os.Exit(3) }})
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	if _, err := n.Propose(ctx, createAcmeTenant()); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	for i := len(n.State().View().Keys("acme")); ; i++ {
		cmd := createKey(fmt.Sprintf("k%06d", i), 0)
		copy(cmd.Key.Hash, fmt.Sprintf("%d", i))
		_, err := n.Propose(ctx, cmd)
		if err == nil {
			_, err = n.Propose(ctx, &command.RevokeKey{ID: cmd.Key.ID})
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		fmt.Println(cmd.Key.ID)
	}
}

func TestAcknowledgedCommandsSurviveKill(t *testing.T) {
	t.Parallel()
	rounds := 4
	if testing.Short() {
		rounds = 2
	}
	dir := t.TempDir()
	acked := map[string]bool{}
	for round := range rounds {
		for _, id := range runAndKill(t, dir, 20+30*round) {
			acked[id] = true
		}
	}
	n := openNode(t, Config{Dir: dir})
	for id := range acked {
		wantRevoked(t, n.State(), bulkhead.KeyID(id))
	}
	if len(acked) < 25*rounds {
		t.Errorf("only %d revocations were acknowledged, too few for a meaningful test", len(acked))
	}
}

// runAndKill runs a node in a child process and kills it after the given number of acknowledgments. It
// returns the IDs of the keys whose revocation was acknowledged.
func runAndKill(t *testing.T, dir string, killAfterAcks int) (acked []string) {
	t.Helper()
	cmd := exec.CommandContext(testContext(t), os.Args[0])
	cmd.Env = append(os.Environ(), childDirEnv+"="+dir)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(out)
	for lines.Scan() {
		acked = append(acked, lines.Text())
		if len(acked) == killAfterAcks {
			if err := cmd.Process.Kill(); err != nil {
				t.Fatal(err)
			}
		}
	}
	var exit *exec.ExitError
	if err := cmd.Wait(); !errors.As(err, &exit) || exit.Exited() {
		t.Fatalf("the child ended by itself: %v", err)
	}
	return acked
}
