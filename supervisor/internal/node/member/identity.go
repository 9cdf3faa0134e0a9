package member

import (
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/bulkhead-ai/bulkhead/cluster/transport/ca"
	"github.com/bulkhead-ai/bulkhead/worker/durable"
)

// ErrNotMember is returned by Open if a data directory contains no membership.
var ErrNotMember = errors.New("this node is not a member of a cluster")

const (
	nodeKeyAndCertFile = "node.pem"
	rootCertsFile      = "roots.pem"
	membershipFile     = "member.json"
)

// membership is the content of member.json.
type membership struct {
	ClusterID string            `json:"cluster_id"`
	NodeID    string            `json:"node_id"`
	Peers     map[string]string `json:"peers"` // addresses by node ID at the time of joining
}

// Identity is a node's stored membership and credentials. It is safe for concurrent use.
type Identity struct {
	membership
	dir   string
	cert  atomic.Pointer[tls.Certificate]
	roots atomic.Pointer[x509.CertPool]
}

func memberDir(dataDir string) string { return filepath.Join(dataDir, "member") }

// Open reads the membership in a data directory. It returns ErrNotMember if there is none.
func Open(dataDir string) (*Identity, error) {
	i := &Identity{dir: memberDir(dataDir)}
	raw, err := os.ReadFile(filepath.Join(i.dir, membershipFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, ErrNotMember
	}
	if err == nil {
		err = json.Unmarshal(raw, &i.membership)
	}
	if err == nil && (i.ClusterID == "" || i.NodeID == "") {
		err = fmt.Errorf("%s has no cluster ID or no node ID", membershipFile)
	}
	if err != nil {
		return nil, fmt.Errorf("read membership: %w", err)
	}
	if err := i.loadCredentials(); err != nil {
		return nil, fmt.Errorf("read membership: %w", err)
	}
	return i, nil
}

func (i *Identity) loadCredentials() error {
	raw, err := os.ReadFile(filepath.Join(i.dir, nodeKeyAndCertFile))
	if err != nil {
		return err
	}
	block, chain := pem.Decode(raw)
	if block == nil {
		return fmt.Errorf("%s contains no private key", nodeKeyAndCertFile)
	}
	key, err := ca.ParseKey(pem.EncodeToMemory(block))
	if err != nil {
		return err
	}
	cert, err := ca.Identity(chain, key)
	if err != nil {
		return err
	}
	i.cert.Store(cert)
	roots, err := os.ReadFile(filepath.Join(i.dir, rootCertsFile))
	if err != nil {
		return err
	}
	pool, err := ca.Roots(roots)
	if err != nil {
		return err
	}
	i.roots.Store(pool)
	return nil
}

// Certificate returns the node's current certificate and private key.
func (i *Identity) Certificate() *tls.Certificate { return i.cert.Load() }

// Roots returns the root certificates that the node trusts.
func (i *Identity) Roots() *x509.CertPool { return i.roots.Load() }

// Renew replaces the node's certificate and private key on disk and then in memory. New connections
// use them from then on.
func (i *Identity) Renew(chain []byte, key *ecdsa.PrivateKey) error {
	cert, err := ca.Identity(chain, key)
	if err != nil {
		return fmt.Errorf("renew certificate: %w", err)
	}
	raw, err := encodeKeyAndChainPEM(chain, key)
	if err == nil {
		err = durable.Replace(filepath.Join(i.dir, nodeKeyAndCertFile), raw)
	}
	if err != nil {
		return fmt.Errorf("renew certificate: %w", err)
	}
	i.cert.Store(cert)
	return nil
}

// encodeKeyAndChainPEM returns the private key followed by its certificates. Both are in one file,
// so that they always match.
func encodeKeyAndChainPEM(chain []byte, key *ecdsa.PrivateKey) ([]byte, error) {
	raw, err := ca.EncodeKey(key)
	return append(raw, chain...), err
}

// storeMembership writes the membership files. It writes member.json last, which makes them valid.
func storeMembership(dataDir string, m membership, key *ecdsa.PrivateKey, chain, roots []byte) error {
	dir := memberDir(dataDir)
	err := os.MkdirAll(dir, 0o700)
	if err == nil {
		err = durable.SyncDir(dataDir) // otherwise the directory could be lost in a power failure
	}
	if err != nil {
		return fmt.Errorf("store membership: %w", err)
	}
	node, err := encodeKeyAndChainPEM(chain, key)
	if err != nil {
		return fmt.Errorf("store membership: %w", err)
	}
	text, err := json.Marshal(m)
	if err != nil {
		return fmt.Errorf("store membership: %w", err)
	}
	for _, f := range []struct {
		name string
		data []byte
	}{{nodeKeyAndCertFile, node}, {rootCertsFile, roots}, {membershipFile, text}} {
		if err := durable.Replace(filepath.Join(dir, f.name), f.data); err != nil {
			return fmt.Errorf("store membership: %w", err)
		}
	}
	return nil
}
