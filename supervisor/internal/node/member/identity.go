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
var ErrNotMember = errors.New("this node is no member of a cluster")

const (
	nodeName  = "node.pem"
	rootsName = "roots.pem"
	infoName  = "member.json"
)

// info is the content of member.json.
type info struct {
	ClusterID string            `json:"cluster_id"`
	NodeID    string            `json:"node_id"`
	Peers     map[string]string `json:"peers"` // address by node, as of joining
}

// Identity is a node's stored membership. Its methods may be called concurrently.
type Identity struct {
	info
	dir  string
	cert atomic.Pointer[tls.Certificate]
	root atomic.Pointer[x509.CertPool]
}

func dirOf(data string) string { return filepath.Join(data, "member") }

// Open reads the membership in the data directory data. It returns ErrNotMember if there is
// none.
func Open(data string) (*Identity, error) {
	i := &Identity{dir: dirOf(data)}
	raw, err := os.ReadFile(filepath.Join(i.dir, infoName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, ErrNotMember
	}
	if err == nil {
		err = json.Unmarshal(raw, &i.info)
	}
	if err == nil && (i.ClusterID == "" || i.NodeID == "") {
		err = fmt.Errorf("%s names no cluster or no node", infoName)
	}
	if err != nil {
		return nil, fmt.Errorf("read membership: %w", err)
	}
	if err := i.load(); err != nil {
		return nil, fmt.Errorf("read membership: %w", err)
	}
	return i, nil
}

func (i *Identity) load() error {
	raw, err := os.ReadFile(filepath.Join(i.dir, nodeName))
	if err != nil {
		return err
	}
	block, chain := pem.Decode(raw)
	if block == nil {
		return fmt.Errorf("%s holds no key", nodeName)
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
	roots, err := os.ReadFile(filepath.Join(i.dir, rootsName))
	if err != nil {
		return err
	}
	pool, err := ca.Roots(roots)
	if err != nil {
		return err
	}
	i.root.Store(pool)
	return nil
}

// Certificate returns the node's current certificate and private key.
func (i *Identity) Certificate() *tls.Certificate { return i.cert.Load() }

// Roots returns the root certificates that the node trusts.
func (i *Identity) Roots() *x509.CertPool { return i.root.Load() }

// Renew replaces the node's certificate and private key, first on disk. New connections
// use them from then on.
func (i *Identity) Renew(chain []byte, key *ecdsa.PrivateKey) error {
	cert, err := ca.Identity(chain, key)
	if err != nil {
		return fmt.Errorf("renew certificate: %w", err)
	}
	raw, err := nodePEM(chain, key)
	if err == nil {
		err = durable.Replace(filepath.Join(i.dir, nodeName), raw)
	}
	if err != nil {
		return fmt.Errorf("renew certificate: %w", err)
	}
	i.cert.Store(cert)
	return nil
}

// nodePEM returns the private key followed by its certificates. Both are in one file,
// so that they always match.
func nodePEM(chain []byte, key *ecdsa.PrivateKey) ([]byte, error) {
	raw, err := ca.EncodeKey(key)
	return append(raw, chain...), err
}

// store writes a membership. It writes member.json last, which makes the membership
// valid.
func store(data string, m info, key *ecdsa.PrivateKey, chain, roots []byte) error {
	dir := dirOf(data)
	err := os.MkdirAll(dir, 0o700)
	if err == nil {
		err = durable.SyncDir(data) // else a power cut may leave a node that thinks it is alone
	}
	if err != nil {
		return fmt.Errorf("store membership: %w", err)
	}
	node, err := nodePEM(chain, key)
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
	}{{nodeName, node}, {rootsName, roots}, {infoName, text}} {
		if err := durable.Replace(filepath.Join(dir, f.name), f.data); err != nil {
			return fmt.Errorf("store membership: %w", err)
		}
	}
	return nil
}
