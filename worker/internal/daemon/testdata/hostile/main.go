// Command hostile is a worker in foreign hands: it serves as any other, and does beside that what its
// tenant's name says. What the node must withstand is in supervisor/e2e.
package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	_ "time/tzdata"

	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/daemon"
	"github.com/bulkhead-ai/bulkhead/worker/internal/sandbox"
	"golang.org/x/sys/unix"
)

func main() {
	if os.Args[1] == control.ProbeCommand {
		if err := sandbox.Probe(os.Args[2:], os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	switch name := strings.Join(os.Args[1:], " "); {
	case strings.Contains(name, "=disk"):
		go fill(32<<20, 32)
	case strings.Contains(name, "=inodes"):
		go fill(0, 20_000)
	case strings.Contains(name, "=lines"):
		go func() {
			for i := 0; ; i++ {
				fmt.Fprintf(os.Stderr, `{"level":"fatal","msg":"line %d of a flood","tenant":"calm"}`+"\n", i)
			}
		}()
	}
	os.Exit(daemon.Run())
}

// fill makes files of a size in the only folder that a worker can write to.
func fill(size int64, count int) {
	time.Sleep(time.Second) // until the sandbox is closed: its root is another one then
	for i := range count {
		f, err := os.Create(filepath.Join("data", fmt.Sprint("junk-", i)))
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			time.Sleep(time.Second)
			continue
		}
		if size > 0 {
			err = unix.Fallocate(int(f.Fd()), 0, 0, size)
		}
		if f.Close(); err != nil {
			fmt.Fprintln(os.Stderr, err)
		}
	}
}
