package replica

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

// An incoming stream can block in Fence, waiting for a worker to exit or for a replicated state
// that has stopped advancing. That must not prevent the node from shutting down.
func TestCloseInterruptsStreamWaitingForOldWorkerToStop(t *testing.T) {
	waiting := make(chan struct{})
	there, err := OpenStore(StoreConfig{
		Node: "n1", MetaDir: t.TempDir(), MinFree: -1, Dir: func(bulkhead.TenantID) string { return t.TempDir() },
		Fence: func(ctx context.Context, _ bulkhead.TenantID, _ bulkhead.Epoch) (bool, error) {
			close(waiting)
			<-ctx.Done()
			return false, ctx.Err()
		},
	})
	must(t, err)
	served := make(chan struct{})
	here, err := OpenStore(StoreConfig{
		Node: "n0", MetaDir: t.TempDir(), MinFree: -1, Dir: func(bulkhead.TenantID) string { return t.TempDir() },
		Open: func(context.Context, string) (net.Conn, error) {
			a, b := net.Pipe()
			go func() {
				defer close(served)
				there.HandleStream(context.Background(), "n0", b)
			}()
			return a, nil
		},
	})
	must(t, err)
	defer here.Close()
	go here.dial(t.Context(), command.Replica{Node: "n1", DiskID: there.DiskID()}, tenant, 7)
	<-waiting
	closed := make(chan error, 1)
	go func() { closed <- there.Close() }()
	select {
	case err := <-closed:
		must(t, err)
		<-served
	case <-time.After(time.Minute):
		t.Fatal("Close waits for a fence")
	}
}
