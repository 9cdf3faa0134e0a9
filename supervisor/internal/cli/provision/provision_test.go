package provision

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/preflight"
)

func newConfig(t *testing.T, nodes ...string) Config {
	cfg := Config{Dir: filepath.Join(t.TempDir(), "out"), ClusterName: "prod", OwnerUID: -1}
	for _, node := range nodes {
		cfg.Nodes = append(cfg.Nodes, ParseNode(node))
	}
	return cfg
}

func mustWrite(t *testing.T, cfg Config) []string {
	t.Helper()
	created, err := Write(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return created
}

// loadNode loads a node's configuration with the checks of a start, but with a temporary data directory.
func loadNode(t *testing.T, dir string) configs.Server {
	t.Helper()
	cfg, err := configs.Load(filepath.Join(dir, configFile), func(cfg configs.Server) []configs.Problem {
		cfg.DataDir = t.TempDir()
		return preflight.Check(cfg, false)
	})
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

func TestEachNodeDirectoryIsValidWhereverItIsCopied(t *testing.T) {
	cfg := newConfig(t, "n1.example.com", "n2=10.0.0.2", "n3=fd00::3")
	cfg.TLSNames = []string{"gateway.example.com"}
	mustWrite(t, cfg)

	for i, node := range cfg.Nodes {
		moved := filepath.Join(t.TempDir(), "etc")
		if err := os.Rename(filepath.Join(cfg.Dir, node.ID), moved); err != nil {
			t.Fatal(err)
		}
		server := loadNode(t, moved)
		if !slices.Equal(server.TLS.Names, []string{node.Host, "gateway.example.com"}) || server.Isolation.Mode != configs.Standard {
			t.Errorf("%s: names %q, isolation mode %s", node.ID, server.TLS.Names, server.Isolation.Mode)
		}
		if joins := len(server.Cluster.Join) > 0; joins != (i > 0) {
			t.Errorf("%s joins %q; all nodes but the first must join", node.ID, server.Cluster.Join)
		}
		if _, err := os.Stat(filepath.Join(moved, CAKeyFile)); err == nil {
			t.Errorf("%s has the key of the certificate authority", node.ID)
		}
	}
}

func TestRepeatedRunAddsNodesAndReissuesOnlyDeletedCertificates(t *testing.T) {
	cfg := newConfig(t, "n1")
	mustWrite(t, cfg)
	if created := mustWrite(t, cfg); len(created) > 0 {
		t.Errorf("the second run created %q", created)
	}

	if err := os.Remove(filepath.Join(cfg.Dir, "n1", certFile)); err != nil {
		t.Fatal(err)
	}
	if created := mustWrite(t, cfg); !slices.Equal(created, []string{"n1/tls.crt"}) {
		t.Errorf("the renewal created %q", created)
	}
	loadNode(t, filepath.Join(cfg.Dir, "n1"))

	cfg.Nodes = append(cfg.Nodes, ParseNode("n2"))
	mustWrite(t, cfg)
	for _, name := range []string{ClusterKeyFile, adminTokenFile, caCertFile} {
		first, _ := os.ReadFile(filepath.Join(cfg.Dir, "n1", name))
		second, err := os.ReadFile(filepath.Join(cfg.Dir, "n2", name))
		if err != nil || !bytes.Equal(first, second) {
			t.Errorf("the new node has another %s: %v", name, err)
		}
	}
}

func TestLostOriginalIsNotReplacedByANewSecret(t *testing.T) {
	cfg := newConfig(t, "n1")
	mustWrite(t, cfg)
	if err := os.Remove(filepath.Join(cfg.Dir, ClusterKeyFile)); err != nil {
		t.Fatal(err)
	}
	if _, err := Write(cfg); err == nil || !strings.Contains(err.Error(), "restore it") {
		t.Errorf("got %v", err)
	}
}

func TestInvalidNodesAreRejectedBeforeAnythingIsWritten(t *testing.T) {
	for nodes, want := range map[string]string{
		"":                      "1 to 7 nodes",
		"10.0.0.1":              "write n1=10.0.0.1",
		"../x=a":                "not a valid node ID",
		"n1=a:8082":             "without a scheme or port",
		`n1=a"b`:                "without a scheme or port",
		"n1=0.0.0.0":            "specific IP address",
		"n1=a n2=a":             "of another node",
		"gw.a.example gw.b.com": "of another node",
		"n1=127.0.0.1 n2":       "only one has a loopback address",
	} {
		cfg := newConfig(t, strings.Fields(nodes)...)
		_, err := Write(cfg)
		if _, ok := errors.AsType[*configs.InvalidError](err); !ok || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", nodes, err, want)
		}
		if _, err := os.Stat(cfg.Dir); err == nil {
			t.Errorf("%q: the directory was created", nodes)
		}
	}
}
