package configs

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// The sample files serve as documentation, so they must stay valid.
func TestSampleConfigAndManifestFilesAreValid(t *testing.T) {
	var names []string
	err := fs.WalkDir(os.DirFS("."), ".", func(path string, d fs.DirEntry, err error) error {
		// The files in these directories are not manifests or node configurations.
		dir, _, _ := strings.Cut(path, "/")
		otherFormat := slices.Contains([]string{"container", "providers", "secret-scanning"}, dir)
		if strings.HasSuffix(path, ".yaml") && !otherFormat {
			names = append(names, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		raw, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(raw), "\nkind: ") {
			if _, err := Load(name); err != nil {
				t.Errorf("%v", err)
			}
			continue
		}
		objects, err := documents.Objects(name, strings.NewReader(string(raw)))
		if err != nil {
			t.Errorf("%v", err)
			continue
		}
		for _, o := range objects {
			if o.Kind == manifest.KindPriceBook && name == "hosted.yaml" {
				t.Errorf("%s would replace the prices of the cluster to which it is applied", name)
			}
			if p, ok := o.Spec.(*manifest.Provider); ok && p.Credential != nil {
				p.Credential.Sealed = []byte{1} // stands for the ciphertext that the CLI would send
			}
			// A sample may refer to model weights without defining them, because they are uploaded separately.
			if m, ok := o.Spec.(*manifest.Model); ok && !strings.Contains(string(raw), "kind: Weights") {
				objects = append(objects, manifest.Object{Ref: manifest.Ref{Kind: manifest.KindWeights, Name: m.Weights},
					Spec: &manifest.Weights{Files: []manifest.WeightFile{{Name: "a.gguf", SHA256: strings.Repeat("0", 64)}}}})
			}
		}
		for _, p := range manifest.Check(objects) {
			t.Errorf("%s: %s", name, p)
		}
	}
	if len(names) < 5 {
		t.Errorf("loaded the samples %v, want at least 5", names)
	}
}

func TestOmittedNodeSettingsGetDefaults(t *testing.T) {
	s, err := Decode("s.yaml", strings.NewReader(`
node_id: n1
data_dir: /srv/bulkhead
listen: "[::1]:8080"
admin: {listen: "localhost:8081"}
isolation: {mode: standard, require: [uid]}
worker: {idle_timeout: 0s, memory_max: 1 GiB}
`))
	if err != nil {
		t.Fatal(err)
	}
	if s.Worker.IdleTimeout != 0 || s.Worker.MemoryMax != 1<<30 || !reflect.DeepEqual(s.Gateway, Defaults().Gateway) || s.Worker.QueueTimeout != 30*time.Second {
		t.Errorf("got %+v", s)
	}
	if s.Admin.TokenFile != "/srv/bulkhead/admin.token" || s.Cluster.KeyCredential != "cluster-key" {
		t.Errorf("completed: %+v %+v", s.Admin, s.Cluster)
	}
	want := slices.DeleteFunc(Layers(), func(l string) bool { return l == "cgroup" })
	if got := s.Isolation.Required(); !slices.Equal(got, want) {
		t.Errorf("required layers: got %v, want %v", got, want)
	}
	if got := (Isolation{Mode: Strict}).Required(); !slices.Equal(got, Layers()) {
		t.Errorf("strict requires %v", got)
	}
	if got := (Isolation{Mode: BestEffort}).Required(); got != nil {
		t.Errorf("best-effort requires %v", got)
	}
}

func TestDecodeRejectsInvalidSettings(t *testing.T) {
	const good = "node_id: n1\nallow_plain: true\n"
	const noEngine = "must be an absolute path that does not contain data_dir, because model servers can read it"
	tests := []struct{ name, in, want string }{
		{"empty", "# nothing\n", "s.yaml: must contain one YAML document, found 0"},
		{"two documents", good + "---\n" + good, "s.yaml: must contain one YAML document, found 2"},
		{"no node", "allow_plain: true\n", "s.yaml:1: node_id: is missing"},
		{"node", "node_id: N_1\nallow_plain: true\n", `s.yaml:1: node_id: "N_1" is not a valid name: use 1 to 63 characters of a-z, 0-9 and inner hyphens`},
		{"unknown", good + "gateway: {inflight: 1}\n", "s.yaml:3: gateway.inflight: unknown field; did you mean in_flight?"},
		{"plain", "node_id: n1\n", "s.yaml:1: listen: :8080 would send keys unencrypted: configure tls, listen on 127.0.0.1, or set allow_plain: true (`bulkhead dev --allow-plain`)\n" +
			"s.yaml:1: admin.listen: :8081 would send keys unencrypted: configure tls, listen on 127.0.0.1, or set allow_plain: true (`bulkhead dev --allow-plain`)"},
		{"clients' authorities without tls", good + "tls: {client_ca_file: /a}\n", "s.yaml:3: tls.client_ca_file: requires cert_file and key_file, because client certificates need TLS"},
		{"half tls", good + "tls: {cert_file: /a}\n", "s.yaml:3: tls: must have both cert_file and key_file, or neither"},
		{"address", good + "cluster: {listen: here}\n", `s.yaml:3: cluster.listen: "here" is not an address such as 127.0.0.1:8080 or :8080`},
		{"port", good + "listen: \":99999\"\n", `s.yaml:3: listen: ":99999" is not an address such as 127.0.0.1:8080 or :8080`},
		{"data dir", good + "data_dir: bulkhead\n", "s.yaml:3: data_dir: must be an absolute path other than /"},
		{"engines", good + "engines: [/opt/llama, bin, /, /var/lib]\n", "s.yaml:3: engines[1]: " + noEngine + "\ns.yaml:3: engines[2]: " + noEngine + "\ns.yaml:3: engines[3]: " + noEngine},
		{"two keys", good + "cluster: {key_file: /a, key_credential: b}\n", "s.yaml:3: cluster: must have only one of key_file and key_credential"},
		{"credential path", good + "cluster: {key_credential: ../b}\n", "s.yaml:3: cluster.key_credential: must be the name of a credential, not a path"},
		{"mode", good + "isolation: {mode: lax}\n", `s.yaml:3: isolation.mode: "lax" is not a mode; use strict, standard or best-effort`},
		{"layer", good + "isolation:\n  require: [net, selinux]\n", `s.yaml:4: isolation.require[1]: "selinux" is not a sandbox layer; use one of uid, userns, mount, pid, net, ipc, uts, capabilities, no_new_privs, landlock, seccomp, rlimits, cgroup`},
		{"size", good + "worker: {memory_max: 1GB}\n", `s.yaml:3: worker.memory_max: "1GB" is not a size such as 64KiB, 32MiB or 1GiB`},
		{"small", good + "worker: {memory_max: 1KiB}\n", "s.yaml:3: worker.memory_max: must be between 64MiB and 1TiB"},
		{"overflow", good + "worker: {memory_max: 99999999999TiB}\n", `s.yaml:3: worker.memory_max: "99999999999TiB" is not a size such as 64KiB, 32MiB or 1GiB`},
		{"duration", good + "worker: {idle_timeout: 5}\n", `s.yaml:3: worker.idle_timeout: must be a duration such as "30s" or "5m", got "5"`},
		{"negative", good + "gateway:\n  rejection_delay: -1s\n  in_flight: 0\n", "s.yaml:4: gateway.rejection_delay: must be between 0s and 1m0s\ns.yaml:5: gateway.in_flight: must be between 1 and 1048576"},
		{"journal", good + "journal: {segment: 1GiB}\n", "s.yaml:3: journal.quota: must be at least twice journal.segment"},
		{"advertise", good + "cluster: {advertise: here}\n", `s.yaml:3: cluster.advertise: "here" is not an address such as node-1.bank.example:8082`},
		{"advertise space", good + "cluster: {advertise: \"a b:1\"}\n", `s.yaml:3: cluster.advertise: "a b:1" is not an address such as node-1.bank.example:8082`},
		{"advertise all", good + "cluster: {advertise: \"0.0.0.0:8082\"}\n", `s.yaml:3: cluster.advertise: has no specific host: use an address at which the other nodes can reach this node`},
		{"advertise any", good + "cluster: {advertise: \":8082\"}\n", `s.yaml:3: cluster.advertise: has no specific host: use an address at which the other nodes can reach this node`},
		{"advertise port", good + "cluster: {advertise: \"n1:0\"}\n", `s.yaml:3: cluster.advertise: has port 0: use the port of cluster.listen`},
		{"join without an address", good + "cluster: {join: [\"https://n1:8081\"]}\n", "s.yaml:3: cluster.advertise: is missing: a node that joins a cluster needs an address that the other nodes can dial"},
		{"join with a cluster address", good + "cluster: {advertise: \"n2:8082\", join: [\"n1:8082\"]}\n", `s.yaml:3: cluster.join[0]: "n1:8082" is not the URL of an admin port, such as https://n1.example.com:8081`},
		{"join without TLS", "node_id: n2\ntls: {cert_file: a, key_file: b}\ncluster: {advertise: \"n2:8082\", join: [\"http://n1:8081\"]}\n", "s.yaml:3: cluster.join[0]: would send the admin token unencrypted: use https, or set allow_plain: true"},
		{"one port twice", good + "admin: {listen: \"127.0.0.1:8080\"}\n", "s.yaml:3: admin.listen: uses the same port as listen; each listener needs its own"},
		{"cluster port taken", good + "cluster: {listen: \"10.0.0.1:8081\"}\n", "s.yaml:3: cluster.listen: uses the same port as listen or admin.listen; each listener needs its own"},
		{"names without tls", good + "tls: {names: [a]}\n", "s.yaml:3: tls.names: requires cert_file and key_file"},
		{"wrong type is not also missing", "node_id: [a]\nallow_plain: true\n", "s.yaml:1: node_id: must be text, got a list (quote it if it is text)"},
		{"multiplier", good + "cluster: {raft_multiplier: 11}\n", `s.yaml:3: cluster.raft_multiplier: must be between 1 and 10`},
		{"lease", good + "cluster: {lease_ttl: 3s}\n", `s.yaml:3: cluster.lease_ttl: unknown field`},
		{"label", good + "node:\n  labels: {a: \"b c\"}\n", `s.yaml:4: node.labels: label a: "b c" is not a valid value: use at most 63 letters, digits and . _ - /`},
		{"label name", good + "node: {labels: {a=b: c}}\n", `s.yaml:3: node.labels: "a=b" is not a valid label: use 1 to 63 letters, digits and . _ - /`},
		{"cpu", good + "node: {capacity: {cpu: 1.2345}}\n", `s.yaml:3: node.capacity.cpu: "1.2345" is not a number of cores such as 8 or 7.5`},
		{"cpus", good + "node: {capacity: {cpu: 999999}}\n", `s.yaml:3: node.capacity.cpu: must be between 0 and 100000 cores`},
		{"memory", good + "node: {capacity: {memory: -1}}\n", `s.yaml:3: node.capacity.memory: "-1" is not a size such as 64KiB, 32MiB or 1GiB`},
		{"level", good + "log: {level: loud}\n", `s.yaml:3: log.level: "loud" is not a log level; use debug, info, warn or error`},
		{"no expansion", good + "data_dir: ${HOME}/x\n", "s.yaml:3: data_dir: must be an absolute path other than /"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			_, err := Decode("s.yaml", strings.NewReader(tt.in))
			var errs Errors
			if !errors.As(err, &errs) || err.Error() != tt.want {
				t.Errorf("got\n%v\nwant\n%s", err, tt.want)
			}
		})
	}
}

func TestUnknownFieldsInvalidValuesAndFailedChecksAreReportedTogether(t *testing.T) {
	check := func(Server) []Problem {
		return []Problem{{"cluster.key_file", "is unreadable"}, {"log.level", "is reported twice"}}
	}
	in := "node_id: n1\nallow_plain: true\ncluster: {key_file: /a}\nlog: {level: loud}\nnonsense: 1\n"
	want := "s.yaml:3: cluster.key_file: is unreadable\n" +
		`s.yaml:4: log.level: "loud" is not a log level; use debug, info, warn or error` + "\n" +
		"s.yaml:5: nonsense: unknown field"
	if _, err := Decode("s.yaml", strings.NewReader(in), check); err == nil || err.Error() != want {
		t.Errorf("got\n%v\nwant\n%s", err, want)
	}
}

func TestRelativePathsStartAtTheDirectoryOfTheConfiguration(t *testing.T) {
	s, err := Decode("/etc/bulkhead/server.yaml", strings.NewReader(`
node_id: n1
tls: {cert_file: tls.crt, key_file: /run/tls.key}
cluster: {key_file: secrets/cluster.key}
egress: {proxies: {corp: {url: "http://proxy:3128", user: u, password_file: proxy.pw}}}
`))
	if err != nil {
		t.Fatal(err)
	}
	got := []string{s.TLS.CertFile, s.TLS.KeyFile, s.TLS.CAFile, s.Cluster.KeyFile, s.Egress.Proxies["corp"].PasswordFile}
	want := []string{"/etc/bulkhead/tls.crt", "/run/tls.key", "", "/etc/bulkhead/secrets/cluster.key", "/etc/bulkhead/proxy.pw"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestLoadErrorNamesMissingFile(t *testing.T) {
	if _, err := Load("/nonexistent/x.yaml"); !errors.Is(err, os.ErrNotExist) || !strings.Contains(err.Error(), "/nonexistent/x.yaml") {
		t.Errorf("got %v", err)
	}
}

func TestDefaultConfigIsValidOnceNodeIDAndTLSAreSet(t *testing.T) {
	s := Defaults()
	if s.Validate() == nil {
		t.Error("the defaults are valid although keys would be sent unencrypted")
	}
	s.NodeID, s.TLS = "n1", TLS{CertFile: "/a", KeyFile: "/b"}
	if err := s.Validate(); err != nil {
		t.Error(err)
	}
}

func TestByteSizeRoundTripsThroughText(t *testing.T) {
	for text, want := range map[string]Size{"0": 0, "1": 1, "64KiB": 64 << 10, "1536MiB": 1536 << 20, "2TiB": 2 << 40} {
		var s Size
		if err := s.UnmarshalText([]byte(text)); err != nil || s != want || s.String() != text {
			t.Errorf("%s: got %d %s, %v", text, s, s, err)
		}
	}
	for _, text := range []string{"", "KiB", "-1", "+1", "1.5GiB", "1kb", "1 2", "9999999999999999999"} {
		var s Size
		if err := s.UnmarshalText([]byte(text)); err == nil {
			t.Errorf("%q: accepted as %d", text, s)
		}
	}
}

func TestCPUCoreCountRoundTripsThroughText(t *testing.T) {
	for text, want := range map[string]Cores{"0": 0, "8": 8000, "7.5": 7500, "0.25": 250, "0.001": 1, "999999.999": 999999999} {
		var c Cores
		if err := c.UnmarshalText([]byte(text)); err != nil || c != want || c.String() != text {
			t.Errorf("%s: got %d %s, %v", text, c, c, err)
		}
	}
	for _, text := range []string{"", ".5", "5.", "-1", "+1", "1e3", "1.2345", "1000000", "4 ", "500m", "1.-1"} {
		var c Cores
		if err := c.UnmarshalText([]byte(text)); err == nil {
			t.Errorf("%q: accepted as %d", text, c)
		}
	}
}

// The unit's exposure score in systemd-analyze must not exceed 3.0 out of 10.
func TestSystemdUnitIsHardened(t *testing.T) {
	path, err := exec.LookPath("systemd-analyze")
	if err != nil {
		t.Skip("no systemd-analyze on this machine")
	}
	out, err := exec.Command(path, "security", "--offline=true", "--threshold=30", "--no-pager", "systemd/bulkhead.service").CombinedOutput()
	if err != nil {
		t.Errorf("systemd-analyze security: %v\n%s", err, out)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add("node_id: n1\nallow_plain: true\nworker: {memory_max: 1GiB}\n")
	f.Fuzz(func(t *testing.T, in string) {
		s, err := Decode("s.yaml", strings.NewReader(in))
		if err == nil && s.Validate() != nil {
			t.Fatalf("accepted an invalid configuration: %v", s.Validate())
		}
	})
}

func TestCORSOriginsMustBeSpelledAsBrowsersSendThem(t *testing.T) {
	for origin, want := range map[string]bool{
		"https://chat.bank.example": true, "http://localhost:3000": true, "https://10.0.0.7:8443": true, "http://[::1]:443": true,
		"": false, "*": false, "null": false, "https://*.bank.example": false, "chat.bank.example": false, "https://": false,
		"https://chat.bank.example/": false, "https://Chat.bank.example": false, "https://chat.bank.example:443": false, "http://a:80": false,
		"https://ann@chat.bank.example": false, "https://chat.bank.example?a": false, "ftp://a": false, "file://": false,
	} {
		if isOrigin(origin) != want {
			t.Errorf("%q: %v", origin, !want)
		}
	}
}
