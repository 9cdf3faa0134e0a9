package cli_test

import (
	"os"
	"testing"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
)

func TestGPUModelsListsModelsAndSanitizesOutput(t *testing.T) {
	t.Parallel()
	s, _ := startNode(t)
	s.mustRun("apply", "-f", s.tempFile("acme.yaml", acmeManifest))
	expectRows(t, s.csvRows("gpu", "models", "--tenant", "acme"), "tiny|asleep|1970-01-01T00:00:00Z|0|0|n1|")
	if out := s.mustRun("gpu", "models", "--tenant", "acme", "--log", "tiny"); out != "loaded ?[2Jall\n" {
		t.Errorf("printed %q", out)
	}
	s.mustFail(cli.ExitUsage, "--tenant is required", "gpu", "models")
	s.mustFail(cli.ExitFailure, "has no model tinny", "gpu", "models", "--tenant", "acme", "--log", "tinny")
	if os.Geteuid() != 0 {
		s.mustFail(cli.ExitFailure, "only root", "gpu", "prepare", "--config", "/etc/bulkhead/server.yaml")
	}
}
