// Package provision implements `bulkhead config init`, which writes everything that the nodes of a new
// cluster need: configuration files, TLS certificates, the cluster key and the admin token.
//
// The output directory holds the shared secrets, and one self-contained subdirectory for each node,
// which is copied to that node. Existing files are kept, so running the command again adds a node
// or replaces a deleted certificate without touching anything else.
//
// The certificates are for clients of the inference and admin ports. Traffic between nodes uses the
// cluster's own authority; see package ca.
package provision

import (
	"bytes"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/template"

	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
	"github.com/bulkhead-ai/bulkhead/worker/durable"
)

// Names of the files in the output directory and in the nodes' subdirectories.
const (
	EnvFile        = "admin.env" // shell variables that point the CLI at the cluster
	ClusterKeyFile = "cluster.key"
	CAKeyFile      = "ca.key"

	adminTokenFile = "admin.token"
	caCertFile     = "ca.crt"
	configFile     = "server.yaml"
	certFile       = "tls.crt"
	keyFile        = "tls.key"
)

// The ports on which each node listens. They must match server.yaml.tmpl.
const (
	inferencePort = "8080"
	adminPort     = "8081"
	clusterPort   = "8082"
)

const (
	secretMode fs.FileMode = 0o600
	publicMode fs.FileMode = 0o644
)

//go:embed server.yaml.tmpl
var configTemplate string

// Config describes the cluster to provision.
type Config struct {
	Dir         string   // output directory; created if missing
	ClusterName string   // value of cluster.name
	Nodes       []Node   // the first node creates the cluster, and the others join it
	TLSNames    []string // host names and IP addresses that clients use for any node, such as that of a load balancer
	OwnerUID    int      // user and group ID for the nodes' directories and files; -1 keeps the current user's
}

// Write creates the missing files of the cluster and returns their paths, relative to cfg.Dir. It also
// rewrites EnvFile. It returns a *configs.InvalidError, and writes nothing, if cfg is invalid.
func Write(cfg Config) (created []string, err error) {
	if err := cfg.validate(); err != nil {
		return nil, &configs.InvalidError{Err: err}
	}
	cfg.Dir, err = filepath.Abs(cfg.Dir)
	if err != nil {
		return nil, fmt.Errorf("resolve the output directory: %w", err)
	}
	if err := os.MkdirAll(cfg.Dir, 0o755); err != nil {
		return nil, fmt.Errorf("create the output directory: %w", err)
	}

	w := &writer{Config: cfg}
	if err := w.writeSharedSecrets(); err != nil {
		return nil, err
	}
	for _, node := range cfg.Nodes {
		if err := w.writeNode(node); err != nil {
			return nil, fmt.Errorf("node %s: %w", node.ID, err)
		}
	}
	return w.created, w.writeEnvFile()
}

// writer holds the state of one call of Write. The names of files are relative to Dir.
type writer struct {
	Config
	created []string
}

func (w *writer) path(name string) string { return filepath.Join(w.Dir, name) }

func (w *writer) exists(name string) bool {
	_, err := os.Stat(w.path(name))
	return !errors.Is(err, fs.ErrNotExist)
}

// create writes the result of generate to a file, unless the file exists.
func (w *writer) create(name string, mode fs.FileMode, generate func() ([]byte, error)) error {
	if w.exists(name) {
		return nil
	}
	content, err := generate()
	if err != nil {
		return fmt.Errorf("create %s: %w", name, err)
	}
	if err := durable.Create(w.path(name), content); err != nil {
		return err
	}
	w.created = append(w.created, name)
	return os.Chmod(w.path(name), mode)
}

// writeSharedSecrets creates the originals of the files that are the same on every node.
func (w *writer) writeSharedSecrets() error {
	for _, name := range []string{ClusterKeyFile, adminTokenFile, caCertFile} {
		if w.exists(name) {
			continue
		}
		// A new original would give further nodes a secret that the existing nodes do not have.
		copies, _ := fs.Glob(os.DirFS(w.Dir), "*/"+name) // The pattern is valid.
		if len(copies) > 0 {
			return configs.Invalidf("%s is missing, but %s exists; restore it from that copy", w.path(name), w.path(copies[0]))
		}
	}

	if !w.exists(ClusterKeyFile) {
		w.created = append(w.created, ClusterKeyFile)
	}
	key, err := seal.Source{File: w.path(ClusterKeyFile), Create: true}.Load()
	if err != nil {
		return err
	}
	clear(key)

	err = w.create(adminTokenFile, secretMode, func() ([]byte, error) { return []byte(wire.GenerateToken() + "\n"), nil })
	if err != nil {
		return err
	}
	return w.writeAuthority()
}

// writeNode fills the directory of a node.
func (w *writer) writeNode(node Node) error {
	if err := os.MkdirAll(w.path(node.ID), 0o755); err != nil {
		return fmt.Errorf("create directory: %w", err)
	}
	alreadyCreated := len(w.created)

	err := errors.Join(
		w.create(filepath.Join(node.ID, configFile), publicMode, func() ([]byte, error) { return w.renderConfig(node) }),
		w.copyToNode(node, ClusterKeyFile, secretMode),
		w.copyToNode(node, adminTokenFile, secretMode),
		w.copyToNode(node, caCertFile, publicMode),
		w.writeCertificate(node),
	)
	if w.OwnerUID < 0 {
		return err
	}
	for _, name := range append([]string{node.ID}, w.created[alreadyCreated:]...) {
		err = errors.Join(err, os.Lchown(w.path(name), w.OwnerUID, w.OwnerUID))
	}
	return err
}

func (w *writer) copyToNode(node Node, name string, mode fs.FileMode) error {
	return w.create(filepath.Join(node.ID, name), mode, func() ([]byte, error) { return os.ReadFile(w.path(name)) })
}

// renderConfig returns the configuration file of a node.
func (w *writer) renderConfig(node Node) ([]byte, error) {
	var peers []string
	for _, other := range w.Nodes {
		if other != node {
			peers = append(peers, other.url(adminPort))
		}
	}
	values := map[string]any{
		"ID":          node.ID,
		"ClusterName": w.ClusterName,
		"Advertise":   net.JoinHostPort(node.Host, clusterPort),
		"Names":       w.certificateNames(node),
		"Peers":       peers,
		"IsFirst":     node == w.Nodes[0],
		"IsLocal":     node.isLocal(),
		"DataDir":     configs.Defaults().DataDir,
		"ListenHost":  "",
	}
	if node.isLocal() {
		values["DataDir"] = w.path(filepath.Join(node.ID, "data"))
		values["ListenHost"] = strings.TrimSuffix(net.JoinHostPort(node.Host, ""), ":")
	}

	parsed, err := template.New(configFile).Funcs(template.FuncMap{"list": formatList}).Parse(configTemplate)
	if err != nil {
		return nil, fmt.Errorf("parse the template: %w", err)
	}
	var text bytes.Buffer
	if err := parsed.Execute(&text, values); err != nil {
		return nil, fmt.Errorf("execute the template: %w", err)
	}
	return text.Bytes(), nil
}

// formatList returns host names or URLs as a YAML list.
func formatList(items []string) string { return `["` + strings.Join(items, `", "`) + `"]` }

// certificateNames returns the names by which clients and operators reach a node.
func (w *writer) certificateNames(node Node) []string {
	names := []string{node.Host}
	for _, name := range w.TLSNames {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// writeEnvFile writes the shell variables with which the CLI reaches all nodes.
func (w *writer) writeEnvFile() error {
	var addrs []string
	for _, node := range w.Nodes {
		addrs = append(addrs, node.url(adminPort))
	}
	quote := func(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }

	var text strings.Builder
	fmt.Fprintln(&text, "unset BULKHEAD_TOKEN # It would take precedence over the token file.")
	fmt.Fprintln(&text, "export BULKHEAD_TOKEN_FILE="+quote(w.path(adminTokenFile)))
	fmt.Fprintln(&text, "export BULKHEAD_CA_FILE="+quote(w.path(caCertFile)))
	fmt.Fprintln(&text, "export BULKHEAD_ADDR="+quote(strings.Join(addrs, ",")))
	fmt.Fprintln(&text, "export BULKHEAD_URL="+quote(w.Nodes[0].url(inferencePort)))
	return durable.Replace(w.path(EnvFile), []byte(text.String()))
}
