package cli_test

import (
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
)

// This test changes the working directory, so it cannot run in parallel.
func TestCLIUsesDevNodeOfCurrentDirectoryOnlyIfNothingElseIsConfigured(t *testing.T) {
	s, f := startNode(t)
	var created struct{ Key string }
	out := s.mustRun("tenant", "create", "acme", "--owner", "owner@example.com", "--monthly-budget", "5", "-o", "json")
	if err := json.Unmarshal([]byte(out), &created); err != nil {
		t.Fatal(err)
	}
	t.Chdir(t.TempDir())
	if err := os.Mkdir(".bulkhead", 0o700); err != nil {
		t.Fatal(err)
	}
	writeDevEnv := func(addr, key string) {
		text := fmt.Sprintf("BULKHEAD_ADDR=%s\nBULKHEAD_TOKEN=%s\nACME_PROD_KEY=%s\n", addr, admintest.Token, key)
		if err := os.WriteFile(".bulkhead/dev.env", []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s.env = map[string]string{"XDG_CONFIG_HOME": t.TempDir()}
	add := strings.Fields("provider add local --base-url http://127.0.0.1:1/v1 --allow-private --models m")

	writeDevEnv(f.URL, created.Key)
	s.mustPrint(add, "Provider local created", "Bearer "+created.Key)
	s.mustFail(cli.ExitUsage, "no admin token", "get", "all", "--addr", f.URL)

	// The user's own token goes to the default address, and never to the one in the file.
	s.env["BULKHEAD_TOKEN"] = admintest.Token
	s.mustFail(cli.ExitFailure, "http://127.0.0.1:8081", "get", "all")
	delete(s.env, "BULKHEAD_TOKEN")

	writeDevEnv(f.URL, "$(reboot)")
	s.mustPrint(add, "Bearer $BULKHEAD_API_KEY")

	writeDevEnv(f.URL+",https://gateway.example:8081", created.Key)
	s.mustFail(cli.ExitUsage, "no admin token", "get", "all")
}

func TestPrintedRequestsTrustTheConfiguredCA(t *testing.T) {
	t.Parallel()
	s, f := startNode(t)
	secure := httptest.NewTLSServer(f.API)
	defer secure.Close()
	caFile := s.tempFile("ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw})))
	s.env["BULKHEAD_ADDR"] = secure.URL
	s.env["BULKHEAD_CA_FILE"] = caFile
	s.env["BULKHEAD_URL"] = "https://gateway.example"

	s.mustPrint(strings.Fields("provider add local --base-url http://127.0.0.1:1/v1 --allow-private --models m"), "--cacert "+caFile)
	s.mustPrint(strings.Fields("tenant create search --owner owner@example.com"), "--cacert "+caFile)
}
