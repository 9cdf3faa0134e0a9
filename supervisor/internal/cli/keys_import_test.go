package cli_test

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
)

// Imported keys are stored by hash and listed by "bulkhead key rotations" until they are replaced by keys that
// Bulkhead generated.
func TestImportedKeysExpireAndCanBeRotated(t *testing.T) {
	t.Parallel()
	s, f := startNode(t)
	s.mustRun("apply", "-f", s.tempFile("acme.yaml", acmeManifest))
	row := func(key, more string) string {
		sum := sha256.Sum256([]byte(key))
		return `{"tenant":"acme","project":"web","env":"prod","service_account":"bot","hash":"` +
			hex.EncodeToString(sum[:]) + `","display":"sk-...` + key[len(key)-4:] + `"` + more + "}\n"
	}
	file := s.tempFile("keys.json", row("sk-first-1111", "")+row("sk-second-2222", `,"models":["fast"]`))
	if out := s.mustRun("key", "import", file); !strings.HasPrefix(out, "2 keys imported, 0 already existed") {
		t.Error(out)
	}
	if out := s.mustRun("key", "import", file); !strings.HasPrefix(out, "0 keys imported, 2 already existed") {
		t.Errorf("again: %s", out)
	}
	var first command.Key
	f.Cluster.State().View().RangeKeys(func(k *command.Key) bool {
		if life := time.Duration(k.ExpiresAt-k.CreatedAt) * time.Millisecond; !k.Imported ||
			life > 90*24*time.Hour+time.Minute || life < 89*24*time.Hour {
			t.Errorf("%s is foreign: %v, lives %s", k.Display, k.Imported, life)
		}
		if k.Display == "sk-...1111" {
			first = *k
		}
		return true
	})
	if out := s.mustRun("key", "rotations"); strings.Count(out, "\n") != 3 {
		t.Errorf("rotations:\n%s", out)
	}
	var next struct{ ID bulkhead.KeyID }
	if err := json.Unmarshal([]byte(s.mustRun("key", "rotate", string(first.ID), "--overlap", "0", "-o", "json")), &next); err != nil {
		t.Fatal(err)
	}
	if k, _ := f.Cluster.State().View().Key(next.ID); k.Imported || k.ExpiresAt != 0 || k.Predecessor != first.ID {
		t.Errorf("the successor is %+v", k)
	}
	if out := s.mustRun("key", "rotations"); strings.Count(out, "\n") != 2 || strings.Contains(out, string(first.ID)) {
		t.Errorf("rotations after one key was rotated:\n%s", out)
	}
	s.mustFail(cli.ExitFailure, "maximum key lifetime of 2160h", "key", "import",
		s.tempFile("late.json", row("sk-third-3333", "")), "--expires-in", "2400h")
	s.mustFail(cli.ExitFailure, "object 1: the key has no hash", "key", "import", s.tempFile("bare.json", `{"tenant":"acme"}`))
	s.mustFail(cli.ExitFailure, "only service keys can be imported", "key", "import",
		s.tempFile("own.json", strings.Replace(row("sk-4-4444", `,"personal":true,"owner":"a@b.example"`), "prod", "test", 1)))
}
