package repotest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// On macOS and Windows the bulkhead program contains only the CLI.
func TestCLIBuildsWithoutServerCodeOnMacOSAndWindows(t *testing.T) {
	nodeOnly := []string{"github.com/hashicorp/raft", modulePath + "/supervisor/internal/node"}
	for _, system := range []string{"darwin", "windows"} {
		for linked := range strings.FieldsSeq(runGoFor(t, system, "list", "-deps", "./"+supervisorProgram)) {
			if linked == modulePath+"/cluster" || isWithin(linked, nodeOnly[0]) || isWithin(linked, nodeOnly[1]) {
				t.Errorf("%s: the CLI links %s", system, linked)
			}
		}
		if !testing.Short() {
			// Cross-compiling builds the standard library again, which takes a minute.
			runGoFor(t, system, "build", "-o", filepath.Join(t.TempDir(), "bulkhead"), "./"+supervisorProgram)
		}
	}
}

// runGoFor runs the go command with GOOS set to system and returns its output.
func runGoFor(t *testing.T, system string, args ...string) string {
	t.Helper()
	cmd := exec.Command("go", args...)
	cmd.Env = append(os.Environ(), "GOOS="+system, "CGO_ENABLED=0")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("GOOS=%s go %s: %v\n%s", system, args[0], err, out)
	}
	return string(out)
}
