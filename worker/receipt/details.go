package receipt

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
)

// Details holds diagnostic information about a request that never leaves the tenant's worker, except
// through queries of its request log. Details are stored next to the receipt in the journal, but they
// are neither signed nor sent to the ledger. Zero fields are omitted.
type Details struct {
	Client         string             `json:"client,omitempty" doc:"IP address of the client"`
	Trace          string             `json:"trace,omitempty" doc:"trace ID from the client's traceparent header (W3C Trace Context)"`
	Retry          int                `json:"retry,omitempty" doc:"retry count that the client reported; 1 is its second try"`
	ReplayOf       bulkhead.RequestID `json:"replay_of,omitempty" doc:"ID of the request whose stored response was replayed; that request was charged"`
	CheckOf        bulkhead.RequestID `json:"check_of,omitempty" doc:"the request for which this external check was made"`
	RequestedModel string             `json:"asked,omitempty" doc:"model named in a refused request"`
	Limit          string             `json:"limit,omitempty" doc:"limit that refused the request, as described to the client"`
	Reason         string             `json:"reason,omitempty" doc:"why the request failed, as written to the node's log"`
	ProviderError  string             `json:"provider_error,omitempty" doc:"the provider's status and error message, with secrets and request content redacted"`
	Changed        string             `json:"changed,omitempty" doc:"space-separated request fields that were changed or removed for the provider; includes prompt if the provider truncated it"`
	Unchecked      bool               `json:"unchecked,omitempty" doc:"an external check returned no verdict, and its policy allowed the request"`
	Score          *float64           `json:"score,omitempty" doc:"latest score from POST /v1/feedback, from -1 to 1"`
	ScoreCount     int                `json:"scored,omitempty" doc:"number of scores that the request has received"`
	ContentDropped bool               `json:"unlogged,omitempty" doc:"the environment logs content, but the journal had no space for this request's"`
	ContentSeq     uint64             `json:"content,omitempty" doc:"journal record of the logged prompt, if the environment logs content"`
	Prompt         string             `json:"prompt,omitempty" doc:"logged request text, if the query asked for content"`
	Response       string             `json:"reply,omitempty" doc:"logged response text, if the query asked for content"`
	Overrun        bool               `json:"overrun,omitempty" doc:"the provider reported more usage than was reserved"`
	FailedAttempts []FailedAttempt    `json:"tried,omitempty" doc:"attempts before the last one, oldest first"`
	SkippedTargets string             `json:"passed_over,omitempty" doc:"space-separated PROVIDER/MODEL of preferred targets that were skipped because of earlier failures"`
}

// FailedAttempt is an attempt after which the request failed over to another target.
type FailedAttempt struct {
	Provider      string `json:"provider"`
	UpstreamModel string `json:"upstream_model"`
	Code          string `json:"code" doc:"error code of the failure"`
	ProviderError string `json:"provider_error,omitempty" doc:"the provider's status and error message, redacted"`
	StartMS       int64  `json:"start_ms" doc:"milliseconds from the arrival of the request to the start of the attempt"`
	LatencyMS     int64  `json:"latency_ms" doc:"milliseconds from the start of the attempt to its failure"`
}

// AddFailedAttempt appends the attempt with the receipt r to d.FailedAttempts. providerError is as in
// Details.ProviderError.
func (d *Details) AddFailedAttempt(r *Receipt, providerError string) {
	start := r.QueueMS
	if n := len(d.FailedAttempts); n > 0 {
		previous := d.FailedAttempts[n-1]
		start = previous.StartMS + previous.LatencyMS
	}
	attempt := FailedAttempt{
		Provider: r.Provider, UpstreamModel: r.UpstreamModel, Code: r.Code, ProviderError: providerError,
		StartMS: start, LatencyMS: max(r.LatencyMS-start, 0),
	}
	d.FailedAttempts = append(slices.Clip(d.FailedAttempts), attempt) // copies of d may share the array
}

// MaxDetails is the size in bytes to which Details.Encode shortens its result.
const MaxDetails = 2048

// Encode returns d as a compact JSON object, or nil if all fields are zero. If the result would
// exceed MaxDetails, Encode shortens the providers' errors, and then omits the oldest entries of d.FailedAttempts.
func (d Details) Encode() []byte {
	for {
		b, err := json.Marshal(d)
		switch {
		case err != nil:
			panic("internal error: encode details: " + err.Error())
		case len(b) == len("{}"):
			return nil
		case len(b) <= MaxDetails || !d.shorten():
			return b
		}
	}
}

// shorten halves the longest provider error of d or, if none is left, removes the oldest failed attempt. It returns
// false if d has neither.
func (d *Details) shorten() bool {
	d.FailedAttempts = slices.Clone(d.FailedAttempts) // copies of d may share the array
	longest := &d.ProviderError
	for i := range d.FailedAttempts {
		if text := &d.FailedAttempts[i].ProviderError; len(*text) > len(*longest) {
			longest = text
		}
	}

	switch {
	case *longest != "":
		*longest = strings.ToValidUTF8((*longest)[:len(*longest)/2], "")
	case len(d.FailedAttempts) > 0:
		d.FailedAttempts = d.FailedAttempts[1:]
	default:
		return false
	}
	return true
}

// Record is an entry of the tenant's request log: a receipt and its details.
type Record struct {
	Receipt
	Details
}

// Join merges an encoded receipt and encoded details into the JSON object of a Record. Both must be
// compact JSON objects, except that details may be empty.
func Join(receipt, details []byte) []byte {
	if len(details) == 0 {
		return receipt
	}
	return bytes.Join([][]byte{receipt[:len(receipt)-1], details[1:]}, []byte(","))
}
