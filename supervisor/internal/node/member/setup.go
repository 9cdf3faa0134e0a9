package member

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/replica"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/cluster/transport"
	"github.com/bulkhead-ai/bulkhead/cluster/transport/ca"
	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/controller"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
	"github.com/bulkhead-ai/bulkhead/worker/durable"
)

// RaftDir returns the directory of the Raft log and snapshots.
func RaftDir(dataDir string) string { return filepath.Join(dataDir, "cluster") }

// ReplicaDir returns the directory of the metadata of the node's journal replicas.
func ReplicaDir(dataDir string) string { return filepath.Join(dataDir, "replica") }

// AdminTokenFile returns the path of the file with the node's admin token.
func AdminTokenFile(cfg configs.Server) string {
	return cmp.Or(cfg.Admin.TokenFile, filepath.Join(cfg.DataDir, "admin.token"))
}

// CAContext returns the encryption context for the private key of the cluster's certificate
// authority; see seal.Seal.
func CAContext(clusterID string) string { return "cluster-ca/" + clusterID }

// Setup creates or recovers the membership of a stopped node.
type Setup struct {
	Config  configs.Server
	Version string // version of this build
}

// Init prepares the node to be the first member of a cluster that other nodes will join, and
// returns the cluster's ID. It creates the cluster key file if that is missing, and the cluster
// unless the node has already run as a cluster of one. After a crash, Init can be repeated.
func (s Setup) Init(ctx context.Context) (string, error) {
	if err := s.Config.Cluster.CheckAdvertise(); err != nil {
		return "", err
	}
	if err := PrepareDataDir(s.Config.DataDir); err != nil {
		return "", err
	}
	identity, err := Open(s.Config.DataDir)
	if err == nil {
		return identity.ClusterID, s.checkSoleMember(ctx, identity)
	}
	if !errors.Is(err, ErrNotMember) {
		return "", err
	}

	key, err := s.loadClusterKey(s.Config.Cluster.KeyFile != "")
	if err != nil {
		return "", err
	}
	box, err := seal.New(s.Config.Cluster.Name, key)
	if err != nil {
		return "", err
	}
	return s.Bootstrap(ctx, box)
}

// checkSoleMember returns an error if the node is running or its cluster has other members.
func (s Setup) checkSoleMember(ctx context.Context, identity *Identity) error {
	if len(identity.Peers) > 1 {
		return s.alreadyMemberError(identity)
	}
	node, err := s.openRaft(ctx, true)
	if err != nil {
		return err
	}
	if !node.IsSoleMember() {
		err = s.alreadyMemberError(identity)
	}
	return errors.Join(err, node.Close())
}

func (s Setup) alreadyMemberError(identity *Identity) error {
	return configs.Invalidf("%s already belongs to node %s of cluster %s", s.Config.DataDir, identity.NodeID, identity.ClusterID)
}

// openRaft opens the node's Raft log without a network. If there is no log, it starts a cluster
// unless join is set.
func (s Setup) openRaft(ctx context.Context, join bool) (*cluster.Node, error) {
	node, err := cluster.Open(ctx, cluster.Config{
		NodeID: s.Config.NodeID,
		Dir:    RaftDir(s.Config.DataDir),
		Join:   join,
		// No need to stop the process: the Raft operation that failed also returns the error to its caller.
		FailStop: func(error) {},
	})
	if err != nil {
		return nil, fmt.Errorf("open cluster state: %w", err)
	}
	return node, nil
}

// Bootstrap creates a cluster with this node as its only member and returns the cluster's ID. box
// seals the key of the cluster's certificate authority. The data directory must have been prepared
// by PrepareDataDir and must not contain a membership. After a crash, Bootstrap can be repeated.
func (s Setup) Bootstrap(ctx context.Context, box *seal.Box) (string, error) {
	self, err := s.describeNode()
	if err != nil {
		return "", err
	}
	node, err := s.openRaft(ctx, false)
	if err != nil {
		return "", err
	}
	root, err := initClusterState(ctx, node, box, self)
	if err = errors.Join(err, node.Close()); err != nil {
		return "", err
	}

	nodeKey, err := ca.NewKey()
	if err != nil {
		return "", err
	}
	csr, err := ca.NewCSR(nodeKey)
	if err != nil {
		return "", err
	}
	chain, err := root.Sign(csr, self.ID, ca.NodeTTL)
	if err != nil {
		return "", err
	}
	m := membership{ClusterID: root.ClusterID(), NodeID: self.ID, Peers: map[string]string{self.ID: self.Addr}}
	return m.ClusterID, storeMembership(s.Config.DataDir, m, nodeKey, chain, root.CertPEM())
}

// initClusterState creates the cluster in the replicated state and returns its certificate authority.
// If an interrupted Bootstrap has already created the cluster, it returns the existing authority.
func initClusterState(ctx context.Context, node *cluster.Node, box *seal.Box, self command.Node) (*ca.CA, error) {
	if c, ok := node.State().View().Cluster(); ok {
		return OpenCA(box, c)
	}
	root, err := ca.New(strings.ToLower(rand.Text())[:20])
	if err != nil {
		return nil, err
	}
	secret, err := root.KeyPEM()
	if err != nil {
		return nil, err
	}
	sealed, err := seal.Seal(box.PublicKey(), CAContext(root.ClusterID()), secret)
	if err != nil {
		return nil, err
	}
	_, err = node.Propose(ctx, &command.InitCluster{ID: root.ClusterID(), CACert: root.CertPEM(), CAKey: sealed, Node: self})
	if err != nil {
		return nil, fmt.Errorf("create the cluster: %w", err)
	}
	return root, nil
}

// OpenCA decrypts the private key in the state and returns the cluster's certificate authority.
func OpenCA(box *seal.Box, c state.Cluster) (*ca.CA, error) {
	secret, err := box.Open(CAContext(c.ID), c.CAKey)
	if err != nil {
		return nil, fmt.Errorf("open the cluster's certificate authority (is this the cluster's key?): %w", err)
	}
	defer clear(secret)
	return ca.Load(c.CACert, secret)
}

// Join makes a node with an empty data directory a member of the cluster that issued the token. It
// stores the certificate, the cluster key and the admin token that the cluster returns. It tries addrs
// before the addresses in the token.
func (s Setup) Join(ctx context.Context, token string, addrs []string) error {
	parsedToken, err := ca.ParseToken(token)
	if err != nil {
		return &configs.InvalidError{Err: err}
	}
	if err := s.Config.Cluster.CheckAdvertise(); err != nil {
		return err
	}
	if err := s.prepareEmptyDataDir(); err != nil {
		return err
	}
	if err := s.checkKeySource(); err != nil {
		return err
	}
	self, err := s.describeNode()
	if err != nil {
		return err
	}
	key, err := ca.NewKey()
	if err != nil {
		return err
	}
	joined, err := s.requestJoin(ctx, transport.JoinConfig{
		Token:   parsedToken,
		Node:    self.ID,
		Key:     key,
		Payload: self,
	}, append(addrs, parsedToken.Addrs...))
	if err != nil {
		return err
	}
	var resp controller.JoinResponse
	if err := json.Unmarshal(joined.Payload, &resp); err != nil {
		return fmt.Errorf("decode the join response: %w", err)
	}
	defer clear(resp.ClusterKey)
	if err := s.storeClusterKey(resp.ClusterKey); err != nil {
		return err
	}
	if err := s.storeAdminToken(resp.AdminToken); err != nil {
		return err
	}
	m := membership{ClusterID: joined.ClusterID, NodeID: self.ID, Peers: map[string]string{}}
	for _, p := range resp.Peers {
		m.Peers[p.ID] = p.Addr
	}
	return storeMembership(s.Config.DataDir, m, key, joined.Chain, joined.Roots)
}

// requestJoin sends the join request to each address in turn until one accepts it. It stops if the
// cluster rejects the request or if it is unknown whether the request was executed.
func (s Setup) requestJoin(ctx context.Context, c transport.JoinConfig, addrs []string) (transport.JoinResult, error) {
	if len(addrs) == 0 {
		return transport.JoinResult{}, configs.Invalidf("the token contains no address; specify one with --peer HOST:PORT")
	}
	var failures []error
	for _, addr := range addrs {
		c.Addr = addr
		joined, err := transport.Join(ctx, c)
		if err == nil {
			return joined, nil
		}
		failures = append(failures, err)
		var apiErr *bulkhead.Error
		rejected := errors.As(err, &apiErr) && apiErr.Kind != bulkhead.Unavailable
		if rejected || errors.Is(err, transport.ErrNoResponse) || ctx.Err() != nil {
			break
		}
	}
	return transport.JoinResult{}, errors.Join(failures...)
}

// Recover makes the given nodes the only voters from the next start on. It is the last resort for a
// cluster that has permanently lost its majority, and must be run on each of the voters with the same
// arguments.
func (s Setup) Recover(voters []string) error {
	if err := CheckFormat(s.Config.DataDir); err != nil {
		return err
	}
	if _, err := Open(s.Config.DataDir); err != nil {
		return err
	}
	ids := make([]string, len(voters))
	for i, v := range voters {
		ids[i], _, _ = strings.Cut(v, "=")
	}
	return cluster.Recover(RaftDir(s.Config.DataDir), s.Config.NodeID, ids)
}

// describeNode returns this node's entry for the replicated state. It creates the ID of the node's disk
// if there is none.
func (s Setup) describeNode() (command.Node, error) {
	replicas, err := replica.OpenStore(ReplicaStoreConfig(s.Config))
	if err != nil {
		return command.Node{}, err
	}
	n := command.Node{
		ID:       s.Config.NodeID,
		Addr:     s.Config.Cluster.Advertise,
		Version:  s.Version,
		Level:    state.Level(),
		DiskID:   replicas.DiskID(),
		Capacity: Capacity(s.Config),
		Labels:   s.Config.Node.Labels,
	}
	return n, replicas.Close()
}

// ReplicaStoreConfig returns the configuration of the store for the node's journal replicas.
func ReplicaStoreConfig(cfg configs.Server) replica.StoreConfig {
	return replica.StoreConfig{
		Node:    cfg.NodeID,
		MetaDir: ReplicaDir(cfg.DataDir),
		MinFree: int64(cfg.Journal.MinFree),
		// Allow one extra journal file, because replicas delete old files later than the worker does.
		MaxBytes: int64(cfg.Journal.Quota + cfg.Journal.Segment),
		Dir: func(t bulkhead.TenantID) string {
			return filepath.Join(cfg.DataDir, "tenants", string(t), "data", "journal")
		},
	}
}

// Capacity returns the memory and CPU that the node's configuration makes available to workers.
func Capacity(cfg configs.Server) command.Capacity {
	return command.Capacity{MemoryBytes: int64(cfg.Node.Capacity.Memory), CPUMilli: int64(cfg.Node.Capacity.CPU)}
}

// prepareEmptyDataDir prepares the data directory for joining. It returns an error if the directory
// belongs to a cluster, because that data would be lost.
func (s Setup) prepareEmptyDataDir() error {
	if err := PrepareDataDir(s.Config.DataDir); err != nil {
		return err
	}
	identity, err := Open(s.Config.DataDir)
	if err == nil {
		return fmt.Errorf("%w; a node that joins needs an empty data directory", s.alreadyMemberError(identity))
	}
	if !errors.Is(err, ErrNotMember) {
		return err
	}
	if _, err := os.Stat(RaftDir(s.Config.DataDir)); err == nil {
		return configs.Invalidf("%s holds cluster state; a node that joins needs an empty data directory", s.Config.DataDir)
	}
	return nil
}

func (s Setup) keySource(create bool) seal.Source {
	return seal.Source{File: s.Config.Cluster.KeyFile, Credential: s.Config.Cluster.KeyCredential, Create: create}
}

func (s Setup) loadClusterKey(create bool) ([]byte, error) {
	key, err := s.keySource(create).Load()
	if err != nil {
		return nil, &configs.InvalidError{Err: err}
	}
	return key, nil
}

// NextKey returns the content of a key file with a new and the current cluster key; see seal.Box.NextKeyFile.
func (s Setup) NextKey() ([]byte, error) {
	key, err := s.loadClusterKey(false)
	if err != nil {
		return nil, err
	}
	box, err := seal.New(s.Config.Cluster.Name, key)
	if err != nil {
		return nil, err
	}
	return box.NextKeyFile(key)
}

// checkKeySource returns an error if the configuration would make storeClusterKey fail. Join calls it
// before it consumes the join token.
func (s Setup) checkKeySource() error {
	_, err := s.loadClusterKey(false)
	canCreateFile := s.Config.Cluster.KeyFile != "" && errors.Is(err, fs.ErrNotExist)
	if err == nil || canCreateFile {
		return nil
	}
	return fmt.Errorf("before this node joins: %w", err)
}

// storeClusterKey writes the cluster key to the configured file. If the node already has a key, it
// only checks that the two are equal.
func (s Setup) storeClusterKey(key []byte) error {
	existing, err := s.loadClusterKey(false)
	switch {
	case err == nil && bytes.Equal(existing, key):
		return nil
	case err == nil:
		return configs.Invalidf("this node's cluster key is not the cluster's; install the cluster's key, " +
			"remove the node with `bulkhead cluster remove`, empty its data directory and join again")
	case s.Config.Cluster.KeyFile == "" || !errors.Is(err, fs.ErrNotExist):
		return err
	}
	return seal.WriteKey(s.Config.Cluster.KeyFile, key)
}

// storeAdminToken stores the cluster's admin token, unless the node has one already.
func (s Setup) storeAdminToken(token string) error {
	path := AdminTokenFile(s.Config)
	if _, err := os.Stat(path); err == nil || token == "" {
		return nil
	}
	return durable.Replace(path, []byte(token+"\n"))
}
