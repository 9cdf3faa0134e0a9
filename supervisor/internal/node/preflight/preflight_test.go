package preflight

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/provision"
)

// validConfig returns the configuration of the second node of a new cluster, and the directory of the cluster's files.
func validConfig(t *testing.T) (configs.Server, string) {
	t.Helper()
	dir := t.TempDir()
	nodes := []provision.Node{{ID: "n1", Host: "127.0.0.11"}, {ID: "n2", Host: "127.0.0.12"}}
	if _, err := provision.Write(provision.Config{Dir: dir, ClusterName: "c", Nodes: nodes, OwnerUID: -1}); err != nil {
		t.Fatal(err)
	}
	cfg, err := configs.Load(filepath.Join(dir, "n2/server.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	return cfg, dir
}

func TestEachProblemIsReportedOnceForItsSetting(t *testing.T) {
	valid, dir := validConfig(t)
	other, _ := validConfig(t)
	missing := filepath.Join(dir, "missing/file")
	text := filepath.Join(dir, "admin.env")
	publicCopy := func(path string) string {
		content, err := os.ReadFile(path)
		if err == nil {
			err = os.WriteFile(path+".public", content, 0o600)
		}
		if err == nil {
			err = os.Chmod(path+".public", 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
		return path + ".public"
	}
	if problems := Check(valid, false); problems != nil {
		t.Fatalf("the valid configuration has problems: %v", problems)
	}

	type server = configs.Server
	for _, tt := range []struct {
		field, reason string
		change        func(*server)
	}{
		{"tls.cert_file", "no such file", func(s *server) { s.TLS.CertFile = missing }},
		{"tls.cert_file", "no PEM certificate", func(s *server) { s.TLS.CertFile = text }},
		{"tls.cert_file", "unknown authority", func(s *server) { s.TLS.CAFile = other.TLS.CAFile }},
		{"tls.cert_file", "not valid for n2.example", func(s *server) { s.TLS.Names, s.Cluster.Advertise = nil, "n2.example:8082" }},
		{"tls.names[1]", "not valid for gw.example; it covers localhost", func(s *server) { s.TLS.Names = []string{"localhost", "gw.example"} }},
		{"tls.key_file", "no such file", func(s *server) { s.TLS.KeyFile = missing }},
		{"tls.key_file", "is not the private key", func(s *server) { s.TLS.KeyFile = other.TLS.KeyFile }},
		{"tls.key_file", "0644", func(s *server) { s.TLS.KeyFile = publicCopy(s.TLS.KeyFile) }},
		{"tls.ca_file", "no such file", func(s *server) { s.TLS.CAFile = missing }},
		{"tls.client_ca_file", text, func(s *server) { s.TLS.ClientCAFile = text }},
		{"cluster.key_file", "does not exist", func(s *server) { s.Cluster.KeyFile = missing }},
		{"cluster.key_file", "32 raw bytes", func(s *server) { s.Cluster.KeyFile = text }},
		{"cluster.key_file", "0644", func(s *server) { s.Cluster.KeyFile = publicCopy(s.Cluster.KeyFile) }},
		{"cluster.key_credential", "cluster.key_file", func(s *server) { s.Cluster.KeyFile, s.Cluster.KeyCredential = "", "absent" }},
		{"admin.token_file", "cluster.join needs", func(s *server) { s.Admin.TokenFile = filepath.Join(dir, "absent") }},
		{"admin.token_file", "cannot be created", func(s *server) { s.Admin.TokenFile, s.Cluster.Join = missing, nil }},
		{"admin.token_file", "0644", func(s *server) { s.Admin.TokenFile = publicCopy(s.Admin.TokenFile) }},
		{"telemetry.token_file", "token", func(s *server) { s.Telemetry.TokenFile = text }},
		{"telemetry.ca_file", "no such file", func(s *server) { s.Telemetry.CAFile = missing }},
		{"access.issuers[0].ca_file", "no such file", func(s *server) { s.Access.Issuers = []configs.Issuer{{CAFile: missing}} }},
		{"egress.proxies.corp.password_file", "no such file", func(s *server) {
			s.Egress.Proxies = map[string]configs.Proxy{"corp": {PasswordFile: missing}}
		}},
		{"data_dir", "not a directory", func(s *server) { s.DataDir = text }},
		{"listen", "not an address of this machine", func(s *server) { s.Listen = "203.0.113.77:8080" }},
	} {
		cfg := valid
		tt.change(&cfg)
		problems := Check(cfg, false)
		if len(problems) != 1 || problems[0].Field != tt.field || !strings.Contains(problems[0].Reason, tt.reason) {
			t.Errorf("got %q, want only %s: %s", problems, tt.field, tt.reason)
		}
	}
}

func TestCertificateOutsideItsValidityPeriodIsReported(t *testing.T) {
	cfg, _ := validConfig(t)
	for years, want := range map[int]string{3: "expired at", -1: "not valid until"} {
		c := &checker{cfg: cfg}
		c.checkCertificate(time.Now().AddDate(years, 0, 0))
		if len(c.problems) != 1 || !strings.Contains(c.problems[0].Reason, want) {
			t.Errorf("in %d years: got %q, want %q", years, c.problems, want)
		}
	}
}

func TestMissingKeyIsAcceptedOnlyIfTheCommandCanCreateIt(t *testing.T) {
	cfg, dir := validConfig(t)
	cfg.Cluster.KeyFile = filepath.Join(dir, "new.key")
	if problems := Check(cfg, true); problems != nil {
		t.Errorf("in an existing directory: %q", problems)
	}
	cfg.Cluster.KeyFile = filepath.Join(dir, "missing/new.key")
	if problems := Check(cfg, true); len(problems) != 1 {
		t.Errorf("in a missing directory: %q", problems)
	}
}
