package authz_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

func TestOpenTokenCreatesTheFileOnce(t *testing.T) {
	path := filepath.Join(t.TempDir(), "admin.token")
	created, err := authz.OpenToken(path)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := wire.ReadToken(path)
	if err != nil || len(secret) < 40 {
		t.Fatalf("ReadToken = %q, %v; want at least 40 characters", secret, err)
	}
	if fromSecret, err := authz.NewToken(secret); err != nil || fromSecret != created {
		t.Errorf("the file does not contain the returned token (error: %v)", err)
	}
	if reopened, err := authz.OpenToken(path); err != nil || reopened != created {
		t.Errorf("opening the file again returned another token (error: %v)", err)
	}
}

func TestOpenTokenRejectsAFileThatOthersCanRead(t *testing.T) {
	path := filepath.Join(t.TempDir(), "admin.token")
	if _, err := authz.OpenToken(path); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(path, 0o640); err != nil {
		t.Fatal(err)
	}
	if _, err := authz.OpenToken(path); err == nil || !strings.Contains(err.Error(), "0640") {
		t.Errorf("error = %v, want one that names the file's mode", err)
	}
}

func TestNewTokenRejectsInvalidSecrets(t *testing.T) {
	for _, secret := range []string{"", "short", strings.Repeat("x", 31), strings.Repeat("x", 600), strings.Repeat("x", 40) + "\n"} {
		if _, err := authz.NewToken(secret); err == nil {
			t.Errorf("NewToken(%q) succeeded", secret)
		}
	}
}
