// Command hostile simulates a compromised worker for the tests in supervisor/e2e. It serves requests normally,
// and also runs the attack that its tenant's name selects: disk, inodes or lines (a log flood).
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
		go fillDisk(32<<20, 32)
	case strings.Contains(name, "=inodes"):
		go fillDisk(0, 20_000)
	case strings.Contains(name, "=lines"):
		go func() {
			for i := 0; ; i++ {
				fmt.Fprintf(os.Stderr, `{"level":"fatal","msg":"line %d of a flood","tenant":"calm"}`+"\n", i)
			}
		}()
	}
	os.Exit(daemon.Run())
}

// fillDisk creates count files of the given size in the worker's data directory.
func fillDisk(size int64, count int) {
	time.Sleep(time.Second) // lets the worker enter its sandbox, which changes the root directory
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
		f.Close()
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
		}
	}
}
