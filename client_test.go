package bulkhead_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestCommandLineElsewhere: on macOS and Windows the program is the command line alone. It builds
// there, and has nothing of a node.
func TestCommandLineElsewhere(t *testing.T) {
	for _, system := range []string{"darwin", "windows"} {
		run := func(args ...string) string {
			t.Helper()
			cmd := exec.Command("go", args...)
			cmd.Env = append(os.Environ(), "GOOS="+system, "CGO_ENABLED=0")
			out, err := cmd.CombinedOutput()
			if err != nil {
				t.Fatalf("%s: go %s: %v\n%s", system, args[0], err, out)
			}
			return string(out)
		}
		for dep := range strings.FieldsSeq(run("list", "-deps", "./supervisor/bulkhead")) {
			if strings.HasPrefix(dep, "github.com/hashicorp/raft") || dep == module+"/cluster" || strings.HasPrefix(dep, module+"/supervisor/internal/node") {
				t.Errorf("%s: the command line links %s", system, dep)
			}
		}
		if !testing.Short() { // it compiles everything anew
			run("build", "-o", filepath.Join(t.TempDir(), "bulkhead"), "./supervisor/bulkhead")
		}
	}
}
