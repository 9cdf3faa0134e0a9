package gpuslice

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestProcessesHoldingADeviceFileOpenAreListed(t *testing.T) {
	node := filepath.Join(t.TempDir(), "nvidia-caps", "nvidia-cap129")
	if err := os.Mkdir(filepath.Dir(node), 0o700); err != nil {
		t.Fatal(err)
	}
	f, err := os.Create(node)
	if err != nil {
		t.Fatal(err)
	}
	if got := processesUsing([]string{"/dev/null", node}); !strings.HasPrefix(got, fmt.Sprintf("pid %d (", os.Getpid())) {
		t.Errorf("got %q, want this process", got)
	}
	f.Close()
	if got := processesUsing([]string{node}); !strings.HasPrefix(got, "no process") {
		t.Errorf("got %q after closing the file, want no process", got)
	}
}
