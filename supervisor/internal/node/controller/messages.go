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
	"fmt"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/placement"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/cluster/transport/ca"
)

// Method names of the calls between nodes. All except callReleaseTenant are sent to the leader.
const (
	callRenewLease      = "lease/renew"
	callReleaseLease    = "lease/release"
	callLeaseExpiry     = "lease/expiry"
	callStatus          = "cluster/status"
	callSignCertificate = "node/sign"
	callRegisterStart   = "node/start"
	callReleaseTenant   = "tenant/release"
)

// renewLeaseRequest asks the leader to renew a node's lease and reports the node's status.
type renewLeaseRequest struct {
	Boot         string        `json:"boot"` // random ID of the node's current run
	DiskID       string        `json:"disk_id"`
	HoldsLease   bool          `json:"holds_lease"`   // the lease was still valid when the request was sent
	AppliedIndex uint64        `json:"applied_index"` // last Raft entry applied to the node's state
	LastIndex    uint64        `json:"last_index"`    // last Raft entry on the node's disk
	FsyncP99     time.Duration `json:"fsync_p99"`
	DiskFull     bool          `json:"disk_full,omitempty"`
	// Names of the replicated files and secrets that the node lacks; see wire.NodeStatus.
	Missing   []string          `json:"missing,omitempty"`
	Checksums []state.Checksums `json:"checksums,omitempty"` // the latest checksums of the node's state

	// TermID identifies the leader term that received the node's earlier tenant reports, which Reports only updates.
	TermID  string         `json:"term_id,omitempty"`
	Reports []TenantReport `json:"reports,omitempty"` // the reports that have changed since the last renewal
}

// renewLeaseResponse is the leader's response to a successful lease renewal.
type renewLeaseResponse struct {
	TermID string `json:"term_id"`
	Index  uint64 `json:"index"` // a node that had lost its lease must apply this Raft index before it serves
}

// TenantReport is the status of a tenant on a node that runs its worker or stores a replica of its
// journal.
type TenantReport struct {
	Tenant     bulkhead.TenantID   `json:"tenant"`
	Running    bool                `json:"running,omitempty"`     // the worker process is running
	InFlight   int                 `json:"in_flight,omitempty"`   // number of requests being served
	Position   *placement.Position `json:"position,omitempty"`    // end of the tenant's journal on this node
	Repairing  bool                `json:"repairing,omitempty"`   // the journal replica is damaged and is being repaired
	StartError string              `json:"start_error,omitempty"` // why the worker fails to start
	Damage     string              `json:"damage,omitempty"`      // damage found in a journal that has no other replica
	// CoolingDown lists up to eight route targets, as PROVIDER/MODEL, that the worker tries last because they have
	// recently failed.
	CoolingDown []string `json:"cooling_down,omitempty"`
}

func (r TenantReport) equal(other TenantReport) bool {
	samePosition := r.Position == other.Position
	if r.Position != nil && other.Position != nil {
		samePosition = *r.Position == *other.Position
	}
	return samePosition &&
		r.Tenant == other.Tenant &&
		r.Running == other.Running &&
		r.InFlight == other.InFlight &&
		r.Repairing == other.Repairing &&
		r.StartError == other.StartError &&
		r.Damage == other.Damage &&
		slices.Equal(r.CoolingDown, other.CoolingDown)
}

type releaseLeaseRequest struct {
	Boot string `json:"boot"`
}

type leaseExpiryRequest struct {
	Node string `json:"node"`
}

type leaseExpiryResponse struct {
	Expired   bool          `json:"expired"`
	Remaining time.Duration `json:"remaining"` // time until the lease expires, unless it is renewed
}

type signCertificateRequest struct {
	CSR []byte `json:"csr"` // DER-encoded certificate signing request
}

type signCertificateResponse struct {
	Chain []byte `json:"chain"` // the PEM-encoded certificate, followed by the root certificate
}

type releaseTenantRequest struct {
	Tenant  bulkhead.TenantID `json:"tenant"`
	To      string            `json:"to"`
	Timeout time.Duration     `json:"timeout"`
}

// emptyMessage is the request or response of a call that carries no data.
type emptyMessage struct{}

// callHandler handles a call from the authenticated node peer.
type callHandler = func(ctx context.Context, peer string, in json.RawMessage) (any, error)

// jsonHandler returns a callHandler that decodes the request and passes it to handle.
func jsonHandler[T any](handle func(ctx context.Context, peer string, req T) (any, error)) callHandler {
	return func(ctx context.Context, peer string, raw json.RawMessage) (any, error) {
		var req T
		if err := json.Unmarshal(raw, &req); err != nil {
			return nil, bulkhead.NewError(bulkhead.CodeInvalidCall, "The call cannot be decoded.").WithCause(err)
		}
		return handle(ctx, peer, req)
	}
}

// callLeader calls the current leader, which may be this node.
func (c *Controller) callLeader(ctx context.Context, method string, req, resp any) error {
	leader, _ := c.raft.Leader()
	if leader == "" {
		return noLeaderError()
	}
	return c.cfg.Peers.Call(ctx, leader, method, req, resp)
}

func noLeaderError() error {
	err := bulkhead.NewError(bulkhead.CodeNoLeader, "The cluster currently has no leader.")
	err.RetryAfter = time.Second
	return err
}

func notLeaderError() error {
	return &bulkhead.Error{
		Kind:       bulkhead.Unavailable,
		Code:       bulkhead.CodeNotLeader,
		Message:    "This node is not the cluster leader.",
		RetryAfter: time.Second,
	}
}

func notMemberError() error {
	return &bulkhead.Error{
		Kind:    bulkhead.PermissionDenied,
		Code:    bulkhead.CodeNodeUnknown,
		Message: "The node is not a member of the cluster.",
	}
}

// hasCode reports whether err is a *bulkhead.Error with the given code.
func hasCode(err error, code bulkhead.Code) bool {
	var apiErr *bulkhead.Error
	return errors.As(err, &apiErr) && apiErr.Code == code
}

// registerStartRequest asks the leader to register a start of a node.
type registerStartRequest struct {
	Start        command.StartNode   `json:"start"`
	EarlierBoots []string            `json:"earlier_boots,omitempty"` // boot IDs recorded on the node's disk
	Proof        *signedStartRequest `json:"proof,omitempty"`         // authenticates a request that another member forwards
}

// signedStartRequest is a copy of a registerStartRequest, signed by the starting node.
type signedStartRequest struct {
	Request     []byte `json:"request"`     // the JSON encoding of the request without its proof
	Signature   []byte `json:"signature"`   // ASN.1 ECDSA signature over the SHA-256 of Request
	Certificate []byte `json:"certificate"` // the node's DER-encoded certificate
}

// sign returns r with a proof that is signed with the node's identity.
func (r registerStartRequest) sign(identity *tls.Certificate) (registerStartRequest, error) {
	encoded, err := json.Marshal(r)
	if err != nil {
		return r, err
	}
	digest := sha256.Sum256(encoded)
	signature, err := identity.PrivateKey.(crypto.Signer).Sign(rand.Reader, digest[:], crypto.SHA256)
	if err != nil {
		return r, err
	}
	r.Proof = &signedStartRequest{Request: encoded, Signature: signature, Certificate: identity.Leaf.Raw}
	return r, nil
}

// verify checks that the proof was signed by the node that it registers, with a certificate issued
// by the cluster. It returns the signed copy of the request.
func (r registerStartRequest) verify(cluster state.Cluster) (registerStartRequest, error) {
	if r.Proof == nil {
		return registerStartRequest{}, errors.New("the request is not signed")
	}
	cert, err := x509.ParseCertificate(r.Proof.Certificate)
	if err != nil {
		return registerStartRequest{}, err
	}
	roots, err := ca.Roots(cluster.CACert)
	if err != nil {
		return registerStartRequest{}, err
	}
	signer, err := ca.Verify(roots, cluster.ID, []*x509.Certificate{cert}, time.Now(), x509.ExtKeyUsageClientAuth)
	if err != nil {
		return registerStartRequest{}, err
	}
	if err := cert.CheckSignature(x509.ECDSAWithSHA256, r.Proof.Request, r.Proof.Signature); err != nil {
		return registerStartRequest{}, err
	}

	var signed registerStartRequest
	if err := json.Unmarshal(r.Proof.Request, &signed); err != nil {
		return registerStartRequest{}, err
	}
	if signed.Start.ID != signer {
		return registerStartRequest{}, fmt.Errorf("the request for %s is signed by %s", signed.Start.ID, signer)
	}
	return signed, nil
}
