package testbed

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// Prefixes of the command lines of a tenant's processes, as ps shows them.
const (
	WorkerTitle = "bulkhead-worker tenant="
	PluginTitle = "bulkhead-provider-"
)

// anyPortAddr is the listen address that lets the kernel choose a port.
const anyPortAddr = "127.0.0.1:0"

// Node is one `bulkhead dev` or `bulkhead server` with its files. It can be started and stopped
// repeatedly, but not concurrently.
type Node struct {
	// Child is the supervisor process. It is nil before the first start.
	*Child

	Program string   // path of the bulkhead program
	Args    []string // its arguments, set by ConfigureDev or ConfigureServer
	ID      string   // node ID, set by ConfigureServer

	// Command creates the supervisor's command, for example pinned to a CPU or inside a network
	// namespace. It defaults to exec.Command.
	Command func(program string, args ...string) *exec.Cmd

	Dir        string // directory with the node's data, log and configuration
	DataDir    string
	TempDir    string // the supervisor's TMPDIR
	LogPath    string // the supervisor's standard error, appended to on every start
	ConfigPath string // the configuration file of `bulkhead server`

	// Listen addresses (host:port). If ListenAddr is empty, the kernel chooses the inference and
	// admin ports at every start. SetAddresses sets all three.
	ListenAddr, AdminAddr, ClusterAddr string

	// RootCAs verifies the node's certificate. It is nil if the node serves plain HTTP.
	RootCAs *x509.CertPool

	// CLIEnv holds additional NAME=value entries for the environment of CLI commands.
	CLIEnv []string

	// The following fields are valid once the node is ready.
	URL      string            // base URL of the inference API, without /v1
	AdminURL string            // base URL of the admin API; comma-separated for `dev --nodes`
	Token    string            // admin token
	DevEnv   map[string]string // the variables in dev.env; nil for a server

	logSizeAtLastStart int64 // size of the log before the latest start
}

// NewNode returns an unconfigured node that runs program and keeps its files in dir.
func NewNode(program, dir string) (*Node, error) {
	n := &Node{
		Program: program,
		Command: exec.Command,
		Dir:     dir,
		DataDir: filepath.Join(dir, "data"),
		TempDir: filepath.Join(dir, "t"), // Short, because it holds Unix sockets.
		LogPath: filepath.Join(dir, "stderr"),
	}
	return n, os.MkdirAll(n.TempDir, 0o755)
}

// SetAddresses makes the node listen on fixed ports of host, so that its URLs are known before it
// starts and stay valid across restarts. Call it before configuring the node.
func (n *Node) SetAddresses(host string, inferencePort, adminPort, clusterPort int) {
	n.ListenAddr = fmt.Sprintf("%s:%d", host, inferencePort)
	n.AdminAddr = fmt.Sprintf("%s:%d", host, adminPort)
	n.ClusterAddr = fmt.Sprintf("%s:%d", host, clusterPort)
	n.URL = "http://" + n.ListenAddr
	n.AdminURL = "http://" + n.AdminAddr
}

// ConfigureDev makes the node run `bulkhead dev` with the given additional flags. The node ignores the provider
// keys in the developer's environment, so that no test can send traffic to a real provider.
func (n *Node) ConfigureDev(flags ...string) {
	n.Args = slices.Concat([]string{"dev", "--ignore-provider-keys"}, flags, []string{
		"--data", n.DataDir, "--listen", cmp.Or(n.ListenAddr, anyPortAddr), "--admin-listen", cmp.Or(n.AdminAddr, anyPortAddr),
	})
}

// ServerConfig holds the settings of `bulkhead server` that do not follow from the Node's fields.
type ServerConfig struct {
	ID          string
	ClusterName string // optional
	KeyFile     string // path of the cluster key
	TokenFile   string // path of the admin token; if empty, the node creates one in its data directory
	Extra       string // additional top-level YAML sections
}

// ConfigureServer writes a configuration file and makes the node run `bulkhead server` with it.
func (n *Node) ConfigureServer(config ServerConfig) error {
	admin := fmt.Sprintf("listen: %q", cmp.Or(n.AdminAddr, anyPortAddr))
	if config.TokenFile != "" {
		admin += ", token_file: " + config.TokenFile
	}
	cluster := fmt.Sprintf("listen: %q, key_file: %s", cmp.Or(n.ClusterAddr, anyPortAddr), config.KeyFile)
	if config.ClusterName != "" {
		cluster = "name: " + config.ClusterName + ", " + cluster
	}

	n.ID = config.ID
	n.ConfigPath = filepath.Join(n.Dir, "server.yaml")
	n.Args = []string{"server", "--config", n.ConfigPath}
	return os.WriteFile(n.ConfigPath, fmt.Appendf(nil, `node_id: %s
data_dir: %s
listen: %s
admin: {%s}
cluster: {%s}
isolation: {mode: best-effort}
%s
`, config.ID, n.DataDir, cmp.Or(n.ListenAddr, anyPortAddr), admin, cluster, config.Extra), 0o600)
}

// Start starts the supervisor without waiting for it to become ready.
func (n *Node) Start() error {
	stdout, err := os.Create(n.stdoutPath())
	if err != nil {
		return err
	}
	defer stdout.Close()

	log, err := os.OpenFile(n.LogPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	info, err := log.Stat()
	if err != nil {
		return err
	}
	n.logSizeAtLastStart = info.Size()

	cmd := n.Command(n.Program, n.Args...)
	cmd.Env = append(os.Environ(), "TMPDIR="+n.TempDir)
	cmd.Stdout = stdout
	cmd.Stderr = log
	n.Child, err = Start(cmd)
	return err
}

// Serve starts the supervisor and waits until /readyz reports success. Errors include the end of
// the log.
func (n *Node) Serve() error {
	if err := n.Start(); err != nil {
		return err
	}
	err := n.WaitUntilReady(Timeout, func() error {
		if err := n.discoverEndpoints(); err != nil {
			return err
		}
		firstAdminURL, _, _ := strings.Cut(n.AdminURL, ",")
		return CheckReady(firstAdminURL, n.RootCAs)
	})
	if err != nil {
		return fmt.Errorf("%w\n%s", err, n.LogTail())
	}
	return nil
}

// CheckReady returns an error unless /readyz below adminURL responds with 200. rootCAs may be nil.
func CheckReady(adminURL string, rootCAs *x509.CertPool) error {
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: rootCAs}}}
	resp, err := client.Get(adminURL + "/readyz")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("/readyz: %s", resp.Status)
	}
	return nil
}

func (n *Node) stdoutPath() string { return filepath.Join(n.Dir, "stdout") }

// discoverEndpoints sets the URLs and the admin token from the output of the latest start. It
// returns an error while they are not available yet.
func (n *Node) discoverEndpoints() error {
	switch {
	case n.ListenAddr != "" && n.Token != "":
		return nil // The URLs are fixed, and clients may be reading them concurrently.
	case n.Args[0] == "dev":
		return n.readDevEnv()
	default:
		return n.readServerLog()
	}
}

// readDevEnv reads dev.env, which is complete once `bulkhead dev` has printed its curl example.
func (n *Node) readDevEnv() error {
	if stdout, _ := os.ReadFile(n.stdoutPath()); !bytes.Contains(stdout, []byte("curl")) {
		return errors.New("the startup message has not been printed yet")
	}
	text, err := os.ReadFile(filepath.Join(n.DataDir, "dev.env"))
	if err != nil {
		return err
	}
	n.DevEnv = ParseEnv(text)
	n.URL = n.DevEnv["BULKHEAD_URL"]
	n.AdminURL = n.DevEnv["BULKHEAD_ADDR"]
	n.Token = n.DevEnv["BULKHEAD_TOKEN"]
	return nil
}

// readServerLog takes the listen addresses from the "serving" entry of the log.
func (n *Node) readServerLog() error {
	log, err := n.LogSinceStart()
	if err != nil {
		return err
	}
	scheme := "http://"
	if n.RootCAs != nil {
		scheme = "https://"
	}

	for line := range strings.Lines(log) {
		var entry struct{ Msg, Data, Admin string }
		if json.Unmarshal([]byte(line), &entry) != nil || entry.Msg != "serving" {
			continue
		}
		token, err := os.ReadFile(filepath.Join(n.DataDir, "admin.token"))
		n.URL = scheme + entry.Data
		n.AdminURL = scheme + entry.Admin
		n.Token = strings.TrimSpace(string(token))
		return err
	}
	return errors.New("the server is not listening yet")
}

// ParseEnv parses lines of the form NAME=value, such as those of dev.env.
func ParseEnv(text []byte) map[string]string {
	env := map[string]string{}
	for line := range strings.Lines(string(text)) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok {
			env[name] = value
		}
	}
	return env
}

// LogSinceStart returns everything that the supervisor has logged since its latest start.
func (n *Node) LogSinceStart() (string, error) {
	log, err := os.ReadFile(n.LogPath)
	if err != nil {
		return "", err
	}
	return string(log[min(n.logSizeAtLastStart, int64(len(log))):]), nil
}

// LogTail returns the end of the supervisor's log, for error messages.
func (n *Node) LogTail() string {
	const maxBytes = 10_000
	log, _ := os.ReadFile(n.LogPath)
	return string(log[max(0, len(log)-maxBytes):])
}

// ProcessesWithPrefix returns the node's processes whose command line starts with prefix.
func (n *Node) ProcessesWithPrefix(prefix string) []ProcessInfo {
	return slices.DeleteFunc(ProcessTree(n.Process.Pid), func(p ProcessInfo) bool {
		return !strings.HasPrefix(ProcessTitle(p.PID), prefix)
	})
}

// RunsWorker reports whether the node is running and has exactly one worker for the tenant.
func (n *Node) RunsWorker(tenant string) bool {
	if !n.Running() {
		return false
	}
	workers := slices.DeleteFunc(ProcessTree(n.Process.Pid), func(p ProcessInfo) bool {
		return ProcessTitle(p.PID) != WorkerTitle+tenant
	})
	return len(workers) == 1
}

// CLI returns a command-line client for the node's admin API.
func (n *Node) CLI() CLI {
	return CLI{Program: n.Program, AdminURL: n.AdminURL, Token: n.Token, Env: n.CLIEnv}
}

// InitCluster makes the configured, stopped node the first member of a new cluster.
func (n *Node) InitCluster() error {
	_, err := n.localCLI().Run("", "cluster", "init", "--config", n.ConfigPath)
	return err
}

// JoinCluster makes the configured, stopped node a member of the cluster that admin connects to.
func (n *Node) JoinCluster(admin CLI) error {
	var join struct{ Token string }
	// The request fails while the cluster has no leader.
	if err := Retry(Timeout, func() error { return admin.RunJSON(&join, "cluster", "token") }); err != nil {
		return err
	}
	_, err := n.localCLI().Run("", "cluster", "join", "--config", n.ConfigPath, "--token", join.Token)
	return err
}

// localCLI returns a client that runs on the same simulated host as the supervisor.
func (n *Node) localCLI() CLI {
	cli := n.CLI()
	cli.Command = n.Command
	return cli
}
