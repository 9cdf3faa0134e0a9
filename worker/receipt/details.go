package receipt

import (
	"bytes"
	"encoding/json"

	"github.com/bulkhead-ai/bulkhead"
)

// Details are facts about a request that stay within its tenant's walls. They are in
// the tenant's journal and logbook beside the request's receipt, but neither signed nor
// sent to the ledger. A zero field says nothing.
type Details struct {
	Client         string             `json:"client,omitempty" doc:"IP address that the request came from"`
	Trace          string             `json:"trace,omitempty" doc:"trace id of the client's traceparent (W3C Trace Context)"`
	Retry          int                `json:"retry,omitempty" doc:"number of the client's retry, as the client says; 1 = its second try"`
	ReplayOf       bulkhead.RequestID `json:"replay_of,omitempty" doc:"the request that was charged for the same answer"`
	CheckOf        bulkhead.RequestID `json:"check_of,omitempty" doc:"the request for which this external check was made"`
	RequestedModel string             `json:"asked,omitempty" doc:"model that a refused request named"`
	Limit          string             `json:"limit,omitempty" doc:"which limit refused the request, in the words that the client got"`
	Reason         string             `json:"reason,omitempty" doc:"why the request failed, in the words of the node's log"`
	Changed        string             `json:"changed,omitempty" doc:"fields of the request that the provider got otherwise or not at all, and prompt if it has cut that off; separated by spaces"`
	Unchecked      bool               `json:"unchecked,omitempty" doc:"an external check gave no verdict, and its policy let the request pass"`
	Score          *float64           `json:"score,omitempty" doc:"from -1 to 1: the last that POST /v1/feedback gave the request"`
	ScoreCount     int                `json:"scored,omitempty" doc:"how many scores the request was given"`
	ContentDropped bool               `json:"unlogged,omitempty" doc:"the environment logs texts, but the journal had no room for these"`
	ContentSeq     uint64             `json:"content,omitempty" doc:"record of the journal where the text of the request begins, if the environment logs it"`
	Prompt         string             `json:"prompt,omitempty" doc:"the request as it was logged, if it was asked for"`
	Response       string             `json:"reply,omitempty" doc:"the answer as it was logged, if it was asked for"`
	Overrun        bool               `json:"overrun,omitempty" doc:"the provider reported more usage than was reserved"`
	FailedAttempts []FailedAttempt    `json:"tried,omitempty" doc:"attempts before the last one, the first first"`
	SkippedTargets string             `json:"passed_over,omitempty" doc:"PROVIDER/MODEL of targets that the route has before the first that was tried, and that had failed; separated by spaces"`
}

// FailedAttempt is an attempt that failed, and after which the request went on to another target.
type FailedAttempt struct {
	Provider      string `json:"provider"`
	UpstreamModel string `json:"upstream_model"`
	Code          string `json:"code" doc:"why it failed"`
	StartMS       int64  `json:"start_ms" doc:"arrival of the request to the start of the attempt"`
	LatencyMS     int64  `json:"latency_ms" doc:"start to failure"`
}

// AddFailedAttempt adds the attempt whose receipt is r to d.Tried.
func (d *Details) AddFailedAttempt(r *Receipt) {
	start, n := r.QueueMS, len(d.FailedAttempts)
	if n > 0 {
		start = d.FailedAttempts[n-1].StartMS + d.FailedAttempts[n-1].LatencyMS
	}
	d.FailedAttempts = append(d.FailedAttempts[:n:n], FailedAttempt{r.Provider, r.UpstreamModel, r.Code, start, max(r.LatencyMS-start, 0)})
}

// MaxDetails is the longest result of Details.Encode in bytes.
const MaxDetails = 2048

// Encode returns d as a JSON object without spaces, or nil if all fields are zero. If
// that is longer than MaxDetails, the first of d.Tried are left out.
func (d Details) Encode() []byte {
	for {
		b, err := json.Marshal(d)
		switch {
		case err != nil:
			panic("internal error: encode details: " + err.Error())
		case len(b) == len("{}"):
			return nil
		case len(b) <= MaxDetails || len(d.FailedAttempts) == 0:
			return b
		}
		d.FailedAttempts = d.FailedAttempts[1:]
	}
}

// Record is a receipt with its details: what the tenant's log holds of an attempt.
type Record struct {
	Receipt
	Details
}

// Join returns the JSON object of a Record: the members of receipt, then those of
// details. Both are JSON objects without spaces; details may be empty.
func Join(receipt, details []byte) []byte {
	if len(details) == 0 {
		return receipt
	}
	return bytes.Join([][]byte{receipt[:len(receipt)-1], details[1:]}, []byte(","))
}
