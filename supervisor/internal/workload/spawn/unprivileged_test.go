package spawn

import (
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// This runs the package's other tests again as an unprivileged user, like a supervisor without root.
func TestSpawnerWorksWithoutRoot(t *testing.T) {
	if testing.Short() {
		t.Skip("repeats the whole package; `make check` runs it")
	}
	if !testbed.CanSwitchUser(unprivilegedUID) {
		t.Skip("needs CAP_SETUID to become an ordinary user, or is one already")
	}
	const skip = "-test.skip=^(TestSpawnerWorksWithoutRoot|TestEscapeAttemptsWorkOutsideSandbox)$"
	cmd := exec.Command("/proc/self/exe", "-test.timeout=2m", skip)
	cmd.Env = []string{envEscapeProgram + "=" + sandboxEscapeProgram, "PATH=" + os.Getenv("PATH")}
	cmd.Dir = "/"
	cmd.WaitDelay = 10 * time.Second
	asNobody(cmd)
	if testing.Verbose() {
		cmd.Args = append(cmd.Args, "-test.v")
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	t.Logf("%s", out)
}
