// Package preflight checks the files, directories and addresses that a node's configuration names.
//
// Package configs validates only the text of a configuration. Without these checks, a node would
// discover a wrong path or an expired certificate halfway through its start, one problem per attempt.
// `bulkhead server`, `dev`, `cluster init`, `cluster join` and `config validate` all call Check first,
// so they agree about what is valid. The checks write nothing and are safe next to a running node.
package preflight

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/member"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"

	"golang.org/x/sys/unix"
)

// checker collects the problems of one configuration.
type checker struct {
	cfg      configs.Server
	problems []configs.Problem
}

// Check returns all problems that would keep the current user from running a node with cfg on this
// machine. With createsKey, the file cluster.key_file may be missing, because the caller creates it.
func Check(cfg configs.Server, createsKey bool) []configs.Problem {
	c := &checker{cfg: cfg}
	isMember := c.checkDataDir()
	c.checkClusterKey(createsKey)
	c.checkCertificate(time.Now())
	c.checkAddresses()

	joinsAtStart := len(cfg.Cluster.Join) > 0 && !isMember && !createsKey
	c.checkToken("admin.token_file", member.AdminTokenFile(cfg), joinsAtStart)
	if cfg.Telemetry.TokenFile != "" {
		c.checkToken("telemetry.token_file", cfg.Telemetry.TokenFile, false)
	}

	c.loadCAs("tls.client_ca_file", cfg.TLS.ClientCAFile)
	c.loadCAs("telemetry.ca_file", cfg.Telemetry.CAFile)
	for i, issuer := range cfg.Access.Issuers {
		c.loadCAs(fmt.Sprintf("access.issuers[%d].ca_file", i), issuer.CAFile)
	}
	for _, name := range slices.Sorted(maps.Keys(cfg.Egress.Proxies)) {
		if file := cfg.Egress.Proxies[name].PasswordFile; file != "" {
			c.readSecret("egress.proxies."+name+".password_file", file)
		}
	}
	return c.problems
}

// report records err as a problem of the setting field, unless err is nil.
func (c *checker) report(field string, err error) {
	if err == nil {
		return
	}
	reason := err.Error()
	if errors.Is(err, fs.ErrPermission) {
		reason += fmt.Sprintf(" (this process runs as UID %d)", os.Geteuid())
	}
	c.problems = append(c.problems, configs.Problem{Field: field, Reason: reason})
}

// checkDataDir checks the data directory and reports whether it belongs to a member of a cluster.
func (c *checker) checkDataDir() (isMember bool) {
	dir := c.cfg.DataDir
	err := checkCanCreateIn(dir)
	if err == nil {
		err = member.CheckFormat(dir)
	}
	if err != nil {
		c.report("data_dir", err)
		return false
	}

	identity, err := member.Open(dir)
	switch {
	case errors.Is(err, member.ErrNotMember):
		return false
	case err != nil:
		c.report("data_dir", err)
	case identity.NodeID != c.cfg.NodeID:
		c.report("node_id", fmt.Errorf("is %s, but %s belongs to node %s", c.cfg.NodeID, dir, identity.NodeID))
	}
	return true
}

// checkCanCreateIn returns an error unless dir is a writable directory or can be created.
func checkCanCreateIn(dir string) error {
	info, err := os.Stat(dir)
	if parent := filepath.Dir(dir); errors.Is(err, fs.ErrNotExist) && parent != dir {
		return checkCanCreateIn(parent)
	}
	if err != nil {
		return err
	}
	if !info.IsDir() {
		return fmt.Errorf("%s is not a directory", dir)
	}

	// With AT_EACCESS, the check considers the capabilities of a process that runs as root.
	err = unix.Faccessat(unix.AT_FDCWD, dir, unix.W_OK|unix.X_OK, unix.AT_EACCESS)
	if stat, ok := info.Sys().(*syscall.Stat_t); ok && err != nil {
		return fmt.Errorf("cannot write to %s, which belongs to UID %d: %w", dir, stat.Uid, err)
	}
	return err
}

// checkCanCreate returns an error unless the node can create the missing file path. The only directory
// that the node creates for it is the data directory.
func (c *checker) checkCanCreate(path string) error {
	dir := filepath.Dir(path)
	if dir == filepath.Clean(c.cfg.DataDir) {
		return nil // checked by checkDataDir
	}
	_, err := os.Stat(dir)
	if err == nil {
		err = checkCanCreateIn(dir)
	}
	if err != nil {
		return fmt.Errorf("%s does not exist and cannot be created: %w", path, err)
	}
	return nil
}

func (c *checker) checkClusterKey(createsKey bool) {
	source := seal.Source{File: c.cfg.Cluster.KeyFile, Credential: c.cfg.Cluster.KeyCredential}
	key, err := source.Load()
	clear(key)

	switch {
	case err == nil:
	case source.File == "":
		c.report("cluster.key_credential", fmt.Errorf("%w (to read the key from a file, set cluster.key_file)", err))
	case !errors.Is(err, fs.ErrNotExist):
		c.report("cluster.key_file", err)
	case createsKey:
		c.report("cluster.key_file", c.checkCanCreate(source.File))
	default:
		c.report("cluster.key_file", fmt.Errorf("the cluster key %s does not exist; copy it from another node or a backup. "+
			"For a new cluster, create it with `bulkhead config init` or `openssl rand -hex 32`", source.File))
	}
}

// checkToken checks a token file. The node creates a missing one, unless it needs the token to join.
func (c *checker) checkToken(field, path string, neededToJoin bool) {
	secret, err := wire.ReadToken(path)
	switch {
	case err == nil:
		_, err = authz.NewToken(secret)
	case errors.Is(err, fs.ErrNotExist) && neededToJoin:
		err = fmt.Errorf("%s does not exist; cluster.join needs a copy of the cluster's admin token", path)
	case errors.Is(err, fs.ErrNotExist):
		err = c.checkCanCreate(path)
	}
	c.report(field, err)
}

// readSecret returns the content of a file that other users must not have access to. It returns nil if
// the file cannot be read. Group access is allowed, because Kubernetes and Debian's ssl-cert use it.
func (c *checker) readSecret(field, path string) []byte {
	content, err := os.ReadFile(path)
	if err != nil {
		c.report(field, err)
		return nil
	}
	if info, err := os.Stat(path); err == nil && info.Mode().Perm()&0o007 != 0 {
		c.report(field, fmt.Errorf("%s has mode %04o, which gives every user access; use 0600, or 0640 with a dedicated group",
			path, info.Mode().Perm()))
	}
	return content
}

// checkAddresses checks that the addresses to bind belong to this machine.
func (c *checker) checkAddresses() {
	c.report("listen", checkLocalHost(c.cfg.Listen))
	c.report("admin.listen", checkLocalHost(c.cfg.Admin.Listen))
	if c.cfg.Cluster.Advertise != "" {
		c.report("cluster.listen", checkLocalHost(c.cfg.Cluster.Listen))
	}
	if source := c.cfg.Egress.Source; source.IsValid() {
		c.report("egress.source", checkLocalHost(net.JoinHostPort(source.String(), "0")))
	}
}

// checkLocalHost returns an error unless the host of addr can be bound. It binds a free port instead of
// the port of addr, which a running node may be using.
func checkLocalHost(addr string) error {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err == nil {
		return listener.Close()
	}
	if dnsErr, ok := errors.AsType[*net.DNSError](err); ok && !dnsErr.IsNotFound {
		return nil // An outage of DNS is not a configuration error, and must not keep the node from restarting.
	}
	return fmt.Errorf("%s is not an address of this machine: %w", host, err)
}
