package terraform_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
)

// This test uses the provider as an operator does: through the installed binary and OpenTofu's command line.
func TestAccSampleConfigurationApplies(t *testing.T) {
	requireTofu(t)
	f := admintest.New(t, nil)
	o := newTofuCLI(t, f)
	o.run(0, "fmt", "-check")
	o.run(0, "validate")
	o.run(2, "plan", "-detailed-exitcode")
	o.run(0, "apply", "-auto-approve")
	o.run(0, "plan", "-detailed-exitcode")
	if got := o.run(0, "output", "-raw", "link_token"); unwrap(t, f, got).Key == "" {
		t.Error("the link cannot be redeemed")
	}
	raw, err := os.ReadFile(filepath.Join(o.dir, "terraform.tfstate"))
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(raw), "sk-canary") {
		t.Errorf("the credential is in the state: %s", raw)
	}
	o.run(0, "destroy", "-auto-approve")
	if left := f.Cluster.State().View().AllObjects(); len(left) > 0 {
		t.Errorf("left: %v", left)
	}
}

// tofuCLI runs OpenTofu in a directory with the sample configuration.
type tofuCLI struct {
	t   *testing.T
	dir string
	env []string
}

func newTofuCLI(t *testing.T, f *admintest.Fixture) *tofuCLI {
	t.Helper()
	o := &tofuCLI{t: t, dir: t.TempDir()}
	bin := t.TempDir()
	if err := testbed.Build("", filepath.Join(bin, "terraform-provider-bulkhead"),
		"github.com/bulkhead-ai/bulkhead/supervisor/terraform/terraform-provider-bulkhead"); err != nil {
		t.Fatal(err)
	}
	sample, err := os.ReadFile("../../configs/terraform/main.tf")
	if err != nil {
		t.Fatal(err)
	}
	settings := filepath.Join(bin, "tofu.rc")
	for file, text := range map[string]string{
		filepath.Join(o.dir, "main.tf"): string(sample),
		settings: fmt.Sprintf(
			"provider_installation {\n  dev_overrides {\n    \"bulkhead-ai/bulkhead\" = %q\n  }\n  direct {}\n}\n", bin),
	} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	o.env = append(os.Environ(), "TF_CLI_CONFIG_FILE="+settings, "BULKHEAD_ADDR="+f.URL,
		"BULKHEAD_TOKEN="+admintest.Token, "TF_VAR_upstream_key=sk-canary", "TF_IN_AUTOMATION=1")
	return o
}

// run runs an OpenTofu command that must exit with status, and returns its output.
func (o *tofuCLI) run(status int, args ...string) string {
	o.t.Helper()
	cmd := exec.Command(os.Getenv("TF_ACC_TERRAFORM_PATH"), append(args, "-no-color")...)
	if slices.Contains([]string{"plan", "apply", "destroy"}, args[0]) {
		cmd.Args = append(cmd.Args, "-input=false") // A prompt would hang.
	}
	cmd.Dir, cmd.Env = o.dir, o.env
	var stdout, stderr strings.Builder
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()
	if got := cmd.ProcessState.ExitCode(); got != status {
		o.t.Fatalf("tofu %v: %v, want status %d\n%s%s", args, err, status, stdout.String(), stderr.String())
	}
	return stdout.String()
}
