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

// RaftDir and ReplicaDir return the folders of the Raft log and of the node's copies of
// journals.
func RaftDir(data string) string    { return filepath.Join(data, "cluster") }
func ReplicaDir(data string) string { return filepath.Join(data, "replica") }

// AdminTokenFile returns the path of the file with the node's admin token.
func AdminTokenFile(cfg configs.Server) string {
	return cmp.Or(cfg.Admin.TokenFile, filepath.Join(cfg.DataDir, "admin.token"))
}

// CAContext returns the context with which the private key of the cluster's certificate
// authority is sealed.
func CAContext(clusterID string) string { return "cluster-ca/" + clusterID }

// Setup creates or recovers the membership of a stopped node.
type Setup struct {
	Config  configs.Server
	Version string // of the build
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

	key, err := s.clusterKey(s.Config.Cluster.KeyFile != "")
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
		return s.alreadyMember(identity)
	}
	node, err := s.openRaft(ctx, true)
	if err != nil {
		return err
	}
	if !node.IsSoleMember() {
		err = s.alreadyMember(identity)
	}
	return errors.Join(err, node.Close())
}

func (s Setup) alreadyMember(identity *Identity) error {
	return fmt.Errorf("%s already belongs to node %s of cluster %s", s.Config.DataDir, identity.NodeID, identity.ClusterID)
}

// openRaft opens the node's Raft log without a network. If there is no log, it starts a cluster
// unless join is set.
func (s Setup) openRaft(ctx context.Context, join bool) (*cluster.Node, error) {
	node, err := cluster.Open(ctx, cluster.Config{NodeID: s.Config.NodeID, Dir: RaftDir(s.Config.DataDir), Join: join, FailStop: func(error) {}})
	if err != nil {
		return nil, fmt.Errorf("open cluster state: %w", err)
	}
	return node, nil
}

// Bootstrap creates a cluster with this node as its only member and returns the cluster's ID. box
// seals the key of the cluster's certificate authority. The data directory must have been prepared
// by PrepareDataDir and must not contain a membership. After a crash, Bootstrap can be repeated.
func (s Setup) Bootstrap(ctx context.Context, box *seal.Box) (string, error) {
	self, err := s.self()
	if err != nil {
		return "", err
	}
	node, err := s.openRaft(ctx, false)
	if err != nil {
		return "", err
	}
	root, err := found(ctx, node, box, self)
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
	m := info{ClusterID: root.ClusterID(), NodeID: self.ID, Peers: map[string]string{self.ID: self.Addr}}
	return m.ClusterID, store(s.Config.DataDir, m, nodeKey, chain, root.CertPEM())
}

// found creates the cluster in the replicated state, and returns its certificate
// authority. If an interrupted Init has done so already, it returns that one.
func found(ctx context.Context, node *cluster.Node, box *seal.Box, self command.Node) (*ca.CA, error) {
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
		return nil, fmt.Errorf("begin the cluster: %w", err)
	}
	return root, nil
}

// OpenCA returns the cluster's certificate authority, whose private key is sealed in
// the state.
func OpenCA(box *seal.Box, c state.Cluster) (*ca.CA, error) {
	secret, err := box.Open(CAContext(c.ID), c.CAKey)
	if err != nil {
		return nil, fmt.Errorf("open the cluster's authority (is this the cluster's key?): %w", err)
	}
	defer clear(secret)
	return ca.Load(c.CACert, secret)
}

// Join makes this empty node a member of the cluster to which the token belongs. It
// stores the certificate, the cluster key and the admin token that the cluster returns.
// It tries addrs before the addresses in the token.
func (s Setup) Join(ctx context.Context, token string, addrs []string) error {
	t, err := ca.ParseToken(token)
	if err != nil {
		return err
	}
	if err := s.Config.Cluster.CheckAdvertise(); err != nil {
		return err
	}
	if err := s.empty(); err != nil {
		return err
	}
	if err := s.keyPlace(); err != nil {
		return err
	}
	self, err := s.self()
	if err != nil {
		return err
	}
	key, err := ca.NewKey()
	if err != nil {
		return err
	}
	joined, err := s.ask(ctx, transport.JoinConfig{Token: t, Node: self.ID, Key: key, Payload: self}, append(addrs, t.Addrs...))
	if err != nil {
		return err
	}
	var answer controller.JoinResponse
	if err := json.Unmarshal(joined.Payload, &answer); err != nil {
		return fmt.Errorf("read the cluster's answer: %w", err)
	}
	defer clear(answer.ClusterKey)
	if err := s.keepKey(answer.ClusterKey); err != nil {
		return err
	}
	if err := s.keepToken(answer.AdminToken); err != nil {
		return err
	}
	m := info{ClusterID: joined.ClusterID, NodeID: self.ID, Peers: map[string]string{}}
	for _, p := range answer.Peers {
		m.Peers[p.ID] = p.Addr
	}
	return store(s.Config.DataDir, m, key, joined.Chain, joined.Roots)
}

// ask sends the join request to the addresses in turn until one accepts it. It stops at
// a refusal, and when it is unknown whether the request was executed.
func (s Setup) ask(ctx context.Context, c transport.JoinConfig, addrs []string) (transport.JoinResult, error) {
	if len(addrs) == 0 {
		return transport.JoinResult{}, errors.New("the token names no address; give one with --peer HOST:PORT")
	}
	var failures []error
	for _, c.Addr = range addrs {
		joined, err := transport.Join(ctx, c)
		if err == nil {
			return joined, nil
		}
		failures = append(failures, err)
		var refused *bulkhead.Error
		if ctx.Err() != nil || errors.Is(err, transport.ErrNoResponse) || errors.As(err, &refused) && refused.Kind != bulkhead.Unavailable {
			break
		}
	}
	return transport.JoinResult{}, errors.Join(failures...)
}

// Recover makes the given voters the only members that vote, from the next start on. It
// is for clusters whose majority is lost for good. It must be run on each of the
// voters, with the same arguments.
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

// self returns the description of this node for the cluster. It creates the identity of
// the node's disk if there is none.
func (s Setup) self() (command.Node, error) {
	keeper, err := replica.OpenStore(ReplicaStoreConfig(s.Config))
	if err != nil {
		return command.Node{}, err
	}
	n := command.Node{
		ID: s.Config.NodeID, Addr: s.Config.Cluster.Advertise, Version: s.Version, Level: state.Level(), DiskID: keeper.DiskID(),
		Capacity: Capacity(s.Config), Labels: s.Config.Node.Labels,
	}
	return n, keeper.Close()
}

// ReplicaStoreConfig returns where a node stores its copies of journals.
func ReplicaStoreConfig(cfg configs.Server) replica.StoreConfig {
	return replica.StoreConfig{
		Node: cfg.NodeID, MetaDir: ReplicaDir(cfg.DataDir), MinFree: int64(cfg.Journal.MinFree),
		MaxBytes: int64(cfg.Journal.Quota + cfg.Journal.Segment), // a copy drops segments after the worker does
		Dir: func(t bulkhead.TenantID) string {
			return filepath.Join(cfg.DataDir, "tenants", string(t), "data", "journal")
		},
	}
}

// Capacity returns the configured memory and CPU of the node for workers.
func Capacity(cfg configs.Server) command.Capacity {
	return command.Capacity{MemoryBytes: int64(cfg.Node.Capacity.Memory), CPUMilli: int64(cfg.Node.Capacity.CPU)}
}

// empty prepares the data directory for joining. It returns an error if the directory belongs to a
// cluster, whose data would be lost.
func (s Setup) empty() error {
	if err := PrepareDataDir(s.Config.DataDir); err != nil {
		return err
	}
	identity, err := Open(s.Config.DataDir)
	if err == nil {
		return fmt.Errorf("%w; a node that joins needs an empty data directory", s.alreadyMember(identity))
	}
	if !errors.Is(err, ErrNotMember) {
		return err
	}
	if _, err := os.Stat(RaftDir(s.Config.DataDir)); err == nil {
		return fmt.Errorf("%s holds cluster state; a node that joins needs an empty data directory", s.Config.DataDir)
	}
	return nil
}

func (s Setup) source(create bool) seal.Source {
	return seal.Source{File: s.Config.Cluster.KeyFile, Credential: s.Config.Cluster.KeyCredential, Create: create}
}

func (s Setup) clusterKey(create bool) ([]byte, error) { return s.source(create).Load() }

// NextKey returns a key file with a new cluster key and the present one; see seal.Box.Next.
func (s Setup) NextKey() ([]byte, error) {
	key, err := s.clusterKey(false)
	if err != nil {
		return nil, err
	}
	box, err := seal.New(s.Config.Cluster.Name, key)
	if err != nil {
		return nil, err
	}
	return box.NextKeyFile(key)
}

// keyPlace returns an error if keepKey would fail because of the configuration. It is
// called before the join token is used up.
func (s Setup) keyPlace() error {
	_, err := s.clusterKey(false)
	if err == nil || s.Config.Cluster.KeyFile != "" && errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return fmt.Errorf("before this node joins: %w", err)
}

// keepKey stores the cluster key in the configured file. If the node has a key already,
// it must be the same.
func (s Setup) keepKey(key []byte) error {
	have, err := s.clusterKey(false)
	switch {
	case err == nil && bytes.Equal(have, key):
		return nil
	case err == nil:
		return errors.New("this node's cluster key is not the cluster's: give it the same one, or none")
	case s.Config.Cluster.KeyFile == "" || !errors.Is(err, fs.ErrNotExist):
		return err
	}
	return seal.WriteKey(s.Config.Cluster.KeyFile, key)
}

// keepToken stores the cluster's admin token, unless the node has one already.
func (s Setup) keepToken(token string) error {
	path := AdminTokenFile(s.Config)
	if _, err := os.Stat(path); err == nil || token == "" {
		return nil
	}
	return durable.Replace(path, []byte(token+"\n"))
}
