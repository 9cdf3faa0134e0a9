package receipt

import "github.com/bulkhead-ai/bulkhead"

// Receipt is the record of one attempt of a request. It is an entry in the tenant's request log and
// the basis of its bill. Tenant and Seq identify it. Seq is the receipt's record number in the
// tenant's journal, so the numbers of consecutive receipts have gaps but never repeat.
//
// Exactly one receipt of each request has Final set. That receipt holds the request's outcome and
// counts as one request. Tokens and cost count in every receipt.
//
// A receipt with HeldMS set belongs to no request. It charges a share of the time during which the
// tenant held a slice for a hosted model. The shares with the same Interval add up to its length.
type Receipt struct {
	Tenant  bulkhead.TenantID  `json:"tenant"`
	Seq     uint64             `json:"seq"`
	Epoch   bulkhead.Epoch     `json:"epoch"`
	Request bulkhead.RequestID `json:"request_id"`
	Attempt int                `json:"attempt"` // starts at 1; 0 if the request ended before any attempt
	Final   bool               `json:"final"`
	Outcome bulkhead.Outcome   `json:"outcome"` // outcome of the attempt and, if Final is set, of the request
	// Unknown is set if a crash or a lost connection left it open whether the provider charged for
	// the attempt. Cost is then 0, and UpperBound is the most that the provider can have charged.
	Unknown bool   `json:"unknown,omitempty"`
	Code    string `json:"code,omitempty"` // error code if the attempt was not served
	Status  int    `json:"status"`         // HTTP status sent to the client; 499 if it disconnected

	StartedAt int64  `json:"started_at"` // arrival at the worker in Unix milliseconds
	SettledAt int64  `json:"settled_at"` // creation of the receipt in Unix milliseconds
	Day       string `json:"day"`        // date of StartedAt in the tenant's time zone, as YYYY-MM-DD

	Project  string         `json:"project"`
	Env      string         `json:"env"`
	Account  string         `json:"service_account"`
	Key      bulkhead.KeyID `json:"key_id"`
	KeyOwner string         `json:"key_owner"`
	User     string         `json:"user,omitempty"`
	Feature  string         `json:"feature,omitempty"`

	Endpoint      string `json:"endpoint"`
	Model         string `json:"model"` // model that the client requested; empty if it has no route
	Provider      string `json:"provider,omitempty"`
	UpstreamModel string `json:"upstream_model,omitempty"`

	Usage      bulkhead.Usage `json:"usage"`
	Estimated  bool           `json:"estimated,omitempty"` // part of Usage is an estimate that the provider did not report
	Suspect    bool           `json:"suspect,omitempty"`   // part of the reported usage was implausible and is omitted
	Cost       bulkhead.Money `json:"cost"`
	Unpriced   bool           `json:"unpriced,omitempty"`    // no price is known, so a Cost of 0 does not mean free
	UpperBound bulkhead.Money `json:"upper_bound,omitempty"` // reserved cost, set only with Unknown
	Currency   string         `json:"currency,omitempty"`
	// PriceBook is NAME@GENERATION, prefixed with TENANT/ for a tenant's own price book, or catalog@DATE, or free.
	// If the model has several prices, the suffix #N identifies the entry that was used.
	PriceBook string `json:"price_book,omitempty"`

	LatencyMS int64 `json:"latency_ms"`         // time from arrival to the last byte of the response
	QueueMS   int64 `json:"queue_ms"`           // time from arrival to admission
	FirstMS   int64 `json:"first_ms,omitempty"` // time from arrival to the first byte of the response
	Stream    bool  `json:"stream,omitempty"`
	Clamped   int64 `json:"clamped,omitempty"` // max output tokens, if the gateway imposed a maximum
	// For GPU or CPU slice usage: name of the SliceClaim that reserved the slice.
	Claim    string `json:"claim,omitempty"`
	Interval string `json:"interval,omitempty"` // slice usage only: ID of the charged time interval
	// Milliseconds of GPU or CPU slice time that are charged; 0 in the receipt of a request.
	HeldMS  int64  `json:"held_ms,omitempty"`
	Profile string `json:"profile,omitempty"` // slice usage only: MIG profile, GPU model or "cpu"

	Masked       string `json:"found,omitempty"`        // values detected by masking, as space-separated DETECTOR:COUNT
	Instructions string `json:"instructions,omitempty"` // instructions added to the prompt, as space-separated NAME@VERSION

	// RequestHash is the BodyHash of the decompressed request body. It is empty if the request has no
	// body or the body did not arrive completely.
	RequestHash string `json:"request_hash,omitempty"`
	// ResponseHash is the BodyHash of the response body that was sent to the client. It is empty if
	// the response was interrupted.
	ResponseHash string `json:"response_hash,omitempty"`
	// Salt is 16 random bytes in hex. It prevents guessing a receipt from its hash.
	Salt string `json:"salt"`
}
