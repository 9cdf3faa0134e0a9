package erasure

import (
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"golang.org/x/mod/sumdb/note"
)

// Certificate states which data of a tenant was destroyed, when and by which nodes, and which data is not
// covered. Times come from the replicated state's clock. Hashes are hex-encoded SHA-256.
type Certificate struct {
	Cluster   string             `json:"cluster"`
	Tenant    bulkhead.TenantID  `json:"tenant"`
	Plan      string             `json:"plan"`
	Reason    string             `json:"reason"`
	By        string             `json:"by"`
	Started   time.Time          `json:"started"`
	Certified time.Time          `json:"certified"`
	Steps     []CompletedStep    `json:"steps"`
	Nodes     []NodeConfirmation `json:"nodes"`
	// hash of the destroyed key share; empty if the tenant never stored encrypted data
	Share       string    `json:"share,omitempty"`
	DataKey     string    `json:"data_key,omitempty"` // hash of the tenant's deleted data key, in its encrypted form
	KeysRevoked int       `json:"keys_revoked"`
	Export      string    `json:"export,omitempty"` // hash of the archive that was exported before the destruction
	Usage       []Total   `json:"usage"`            // usage totals that remain in the billing records
	AuditLog    AuditHead `json:"audit_log"`
	Method      []string  `json:"method"`
	NotCovered  []string  `json:"not_covered"`
}

// CompletedStep records when a step of the erasure was completed.
type CompletedStep struct {
	Step string    `json:"step"`
	At   time.Time `json:"at"`
}

// NodeConfirmation is a node's confirmation that it has completed its part of an erasure step.
type NodeConfirmation struct {
	Node string    `json:"node"`
	Step string    `json:"step"`
	At   time.Time `json:"at"`
}

// Total is the tenant's usage in one currency, which is empty for usage without a
// price.
type Total struct {
	Currency     string `json:"currency,omitempty"`
	Requests     int64  `json:"requests"`
	InputTokens  int64  `json:"input_tokens"`
	OutputTokens int64  `json:"output_tokens"`
	Cost         string `json:"cost"` // total cost as a decimal number
}

// AuditHead identifies the tenant's audit log at the time of the certificate.
type AuditHead struct {
	Name string `json:"name"`
	Size uint64 `json:"size"`
	Root string `json:"root"` // base64-encoded root hash of the log's RFC 6962 Merkle tree
}

// destructionMethodStatements returns the certificate's description of how the data was destroyed. Auditors rely on
// these statements, so they must be accurate.
func destructionMethodStatements() []string {
	return []string{
		"Cryptographic erase as defined in NIST SP 800-88r2: the tenant's log was encrypted from its first byte " +
			"with AES-256-GCM and a data key used only for this tenant.",
		"The data key was wrapped with the cluster key and with a key share stored outside the replicated state. " +
			"Every node named above overwrote and deleted its copy of the share, deleted the tenant's files, and confirmed this.",
		"The wrapped data key, the tenant's objects and the hashes of its API keys were then deleted from the replicated state, " +
			"and every node rewrote its log and snapshots.",
		"Overwriting is done through the file system. On media that remap blocks, the erasure relies on the combination " +
			"of the two deletions and not on the overwriting.",
	}
}

// dataNotDestroyedStatements returns the certificate's list of data that the erasure does not destroy.
func dataNotDestroyedStatements() []string {
	return []string{
		"Copies of key shares that were escrowed outside the nodes.",
		"Disk blocks that held files of the tenant's own language models: the files were deleted, " +
			"but they were not encrypted and were not overwritten.",
		"Exports of the tenant's data that were downloaded.",
		"Disk or machine images of nodes, and disks of nodes that were removed before they confirmed.",
		"Data retained by providers, clients and other systems outside the platform.",
		"The usage totals and the audit log listed above, which are retained.",
	}
}

// buildCertificate builds the certificate of an erasure from the replicated state.
func buildCertificate(view *state.View, erasure *command.Erasure, cluster string) (*Certificate, error) {
	c := &Certificate{
		Cluster:     cluster,
		Tenant:      erasure.Tenant,
		Plan:        erasure.ID,
		Reason:      erasure.Reason,
		By:          erasure.By,
		Started:     fromUnixMilli(erasure.StartedAt),
		Certified:   view.Time(),
		Share:       hex.EncodeToString(erasure.ShareID),
		DataKey:     hex.EncodeToString(erasure.DataKeySHA),
		KeysRevoked: erasure.KeysRevoked,
		Export:      hex.EncodeToString(erasure.ExportSHA256),
		Usage:       usageTotals(view, erasure.Tenant),
		Method:      destructionMethodStatements(),
		NotCovered:  dataNotDestroyedStatements(),
	}
	drained := slices.ContainsFunc(erasure.Confirmed, func(w command.Confirmation) bool { return w.Step == command.StepDrain })
	if erasure.AcceptLoss && !drained {
		c.NotCovered = append(c.NotCovered, "Usage that had not been committed to the ledger before the erasure: its loss was accepted.")
	}
	for _, s := range erasure.Passed {
		c.Steps = append(c.Steps, CompletedStep{s.Step, fromUnixMilli(s.At)})
	}
	for _, n := range erasure.Confirmed {
		c.Nodes = append(c.Nodes, NodeConfirmation{n.Node, n.Step, fromUnixMilli(n.At)})
	}
	name := audit.TenantLog(erasure.Tenant)
	c.AuditLog.Name = name
	log, ok := view.AuditLog(name)
	if !ok {
		log = audit.Log{Name: name}
	}
	root, err := log.Root()
	if err != nil {
		return nil, fmt.Errorf("certificate of %s: %w", erasure.Tenant, err)
	}
	c.AuditLog.Size, c.AuditLog.Root = log.Size, base64.StdEncoding.EncodeToString(root[:])
	return c, nil
}

func fromUnixMilli(ms int64) time.Time { return time.UnixMilli(ms).UTC() }

// usageTotals returns a tenant's usage by currency.
func usageTotals(view *state.View, id bulkhead.TenantID) []Total {
	sums := map[string]*Total{}
	costs := map[string]bulkhead.Total{}
	view.UsageOf(id, func(r state.UsageRow) bool {
		t := sums[r.Currency]
		if t == nil {
			t = &Total{Currency: r.Currency}
			sums[r.Currency] = t
		}
		t.Requests += r.Requests
		t.InputTokens += r.InputTokens
		t.OutputTokens += r.OutputTokens
		costs[r.Currency] = costs[r.Currency].Plus(r.Cost)
		return true
	})
	out := make([]Total, 0, len(sums))
	for currency, t := range sums {
		t.Cost = costs[currency].String()
		out = append(out, *t)
	}
	sort.Slice(out, func(i, j int) bool { return out[i].Currency < out[j].Currency })
	return out
}

// VerifyCertificate parses a certificate and checks its signature with vkey, a verifier
// key as shown by 'bulkhead tenant certificate'. It does no I/O. A valid signature
// proves only that the signer had the cluster key.
func VerifyCertificate(raw []byte, vkey string) (Certificate, error) {
	verifier, err := note.NewVerifier(vkey)
	if err != nil {
		return Certificate{}, fmt.Errorf("read verifier key: %w", err)
	}
	n, err := note.Open(raw, note.VerifierList(verifier))
	var unsigned *note.UnverifiedNoteError
	if errors.As(err, &unsigned) {
		return Certificate{}, errors.New("verify certificate: it is not signed by this key")
	}
	if err != nil {
		return Certificate{}, fmt.Errorf("verify certificate: %w", err)
	}
	c, err := parseCertificateText(n.Text)
	if err != nil {
		return Certificate{}, fmt.Errorf("read certificate: %w", err)
	}
	return *c, nil
}
