package controller

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/placement"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/cluster/transport/ca"
)

// Names of the calls between nodes. All but callReleaseTenant go to the leader.
const (
	callRenew         = "lease/renew"
	callRelease       = "lease/release"
	callExpired       = "cluster/expired"
	callStatus        = "cluster/status"
	callSign          = "node/sign"
	callStart         = "node/start"
	callReleaseTenant = "tenant/release"
)

// renewal asks the leader to renew the lease, and reports the node's state.
type renewal struct {
	Boot     string            `json:"boot"`
	Receiver string            `json:"receiver"`
	Held     bool              `json:"held"`       // the node holds its lease while it asks
	Applied  uint64            `json:"applied"`    // the state is there, and the log on the disk reaches as far
	Last     uint64            `json:"last_index"` // last entry on the disk
	FsyncP99 time.Duration     `json:"fsync_p99"`
	DiskFull bool              `json:"disk_full,omitempty"`
	Lacks    []string          `json:"lacks,omitempty"` // see wire.NodeStatus
	Sums     []state.Checksums `json:"sums,omitempty"`  // the newest of its state

	Leadership string         `json:"leadership,omitempty"` // to which the earlier reports were made
	Reports    []TenantReport `json:"reports,omitempty"`    // what changed since then
}

// grant is the response to a successful renewal.
type grant struct {
	Leadership string `json:"leadership"`
	Index      uint64 `json:"index"` // a node that had no lease must apply this index before it serves
}

// TenantReport is a node's report about a tenant whose worker or copy it has.
type TenantReport struct {
	Tenant      bulkhead.TenantID   `json:"tenant"`
	Running     bool                `json:"running,omitempty"`   // the worker lives
	InFlight    int                 `json:"in_flight,omitempty"` // requests
	Position    *placement.Position `json:"copy,omitempty"`      // of its journal on this node
	Repairing   bool                `json:"mending,omitempty"`   // the copy does not count until it is repaired
	StartError  string              `json:"failing,omitempty"`   // why the worker does not start
	Damage      string              `json:"damage,omitempty"`    // damage found in a journal that has no other replica
	CoolingDown []string            `json:"resting,omitempty"`   // PROVIDER/MODEL of targets that its worker tries last, a few
}

func (r TenantReport) equal(o TenantReport) bool {
	if (r.Position == nil) != (o.Position == nil) || r.Position != nil && *r.Position != *o.Position {
		return false
	}
	return r.Tenant == o.Tenant && r.Running == o.Running && r.Repairing == o.Repairing && r.InFlight == o.InFlight && r.StartError == o.StartError && r.Damage == o.Damage &&
		slices.Equal(r.CoolingDown, o.CoolingDown)
}

type release struct {
	Boot string `json:"boot"`
}

type expiredQuestion struct {
	Node string `json:"node"`
}

type expiredAnswer struct {
	Gone bool          `json:"gone"`
	Wait time.Duration `json:"wait"` // time until the lease expires, unless it is renewed
}

type signRequest struct {
	CSR []byte `json:"csr"` // DER
}

type signed struct {
	Chain []byte `json:"chain"` // PEM: the certificate, then the root
}

type releaseTenant struct {
	Tenant  bulkhead.TenantID `json:"tenant"`
	To      string            `json:"to"`
	Timeout time.Duration     `json:"timeout"`
}

// nothing is the input or response of a call without one.
type nothing struct{}

type handler = func(ctx context.Context, peer string, in json.RawMessage) (any, error)

// callLeader calls the current leader, which may be this node.
func (s *Controller) callLeader(ctx context.Context, method string, in, out any) error {
	id, _ := s.raft.Leader()
	if id == "" {
		return noLeader()
	}
	return s.cfg.Peers.Call(ctx, id, method, in, out)
}

func noLeader() error {
	e := bulkhead.NewError(bulkhead.CodeNoLeader, "The cluster has no leader now.")
	e.RetryAfter = time.Second
	return e
}

func notLeading() error {
	e := &bulkhead.Error{Kind: bulkhead.Unavailable, Code: bulkhead.CodeNotLeader, Message: "This node does not lead the cluster."}
	e.RetryAfter = time.Second
	return e
}

// handles returns a handler that decodes its input and calls f.
func handles[T any](f func(ctx context.Context, peer string, in T) (any, error)) handler {
	return func(ctx context.Context, peer string, raw json.RawMessage) (any, error) {
		var in T
		if err := json.Unmarshal(raw, &in); err != nil {
			return nil, bulkhead.NewError(bulkhead.CodeInvalidCall, "The call cannot be decoded.").WithCause(err)
		}
		return f(ctx, peer, in)
	}
}

// startRequest registers a start of a node.
type startRequest struct {
	Start   command.StartNode `json:"start"`
	Earlier []string          `json:"earlier,omitempty"` // Boot of starts that the node's disk knows of
	Proof   *startProof       `json:"proof,omitempty"`   // for the leader, if another member passes the request on
}

// startProof is a startRequest without a proof, signed by the node that starts.
type startProof struct {
	Request     []byte `json:"request"`     // JSON
	Signature   []byte `json:"signature"`   // of its SHA-256: ECDSA, ASN.1
	Certificate []byte `json:"certificate"` // DER
}

// sign adds a proof to r.
func (r startRequest) sign(id *tls.Certificate) (startRequest, error) {
	request, err := json.Marshal(r)
	if err != nil {
		return r, err
	}
	sum := sha256.Sum256(request)
	signature, err := id.PrivateKey.(crypto.Signer).Sign(rand.Reader, sum[:], crypto.SHA256)
	r.Proof = &startProof{request, signature, id.Leaf.Raw}
	return r, err
}

// proven returns the request that the node itself has signed with its certificate of the cluster c.
func (r startRequest) proven(c state.Cluster) (own startRequest, err error) {
	if r.Proof == nil {
		return own, errors.New("no proof")
	}
	cert, err := x509.ParseCertificate(r.Proof.Certificate)
	if err != nil {
		return own, err
	}
	roots, err := ca.Roots(c.CACert)
	if err != nil {
		return own, err
	}
	node, err := ca.Verify(roots, c.ID, []*x509.Certificate{cert}, time.Now(), x509.ExtKeyUsageClientAuth)
	if err == nil {
		err = cert.CheckSignature(x509.ECDSAWithSHA256, r.Proof.Request, r.Proof.Signature)
	}
	if err == nil {
		err = json.Unmarshal(r.Proof.Request, &own)
	}
	if err == nil && own.Start.ID != node {
		err = errors.New("signed by " + node)
	}
	return own, err
}
