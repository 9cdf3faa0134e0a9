package control

import (
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// SimulatedRequest is a past request that never took place. The demo sends a stream of them, as JSON and oldest first,
// to POST /history on the query socket. That route exists only if Tuning.AcceptSimulatedHistory is set.
type SimulatedRequest struct {
	At       time.Time         `json:"at"` // arrival, in whole milliseconds
	Key      bulkhead.KeyID    `json:"key"`
	User     string            `json:"user,omitempty"`
	Feature  string            `json:"feature,omitempty"`
	Endpoint bulkhead.Endpoint `json:"endpoint"`
	Model    string            `json:"model"`            // name of a route whose first target uses the echo adapter
	Masked   string            `json:"masked,omitempty"` // see receipt.Receipt.Masked
	Latency  time.Duration     `json:"latency"`
	Usage    bulkhead.Usage    `json:"usage"`             // ignored if Failure is set
	Failure  bulkhead.Code     `json:"failure,omitempty"` // the provider's error; empty if the provider responds
}
