package receipt

import "github.com/bulkhead-ai/bulkhead"

// Receipt is the record of one attempt of a request, and a line of the tenant's
// bill and log. Its identity is (Tenant, Seq); Seq is the number of its record
// in the tenant's journal, so receipts have gaps in Seq but never repeat one.
//
// Exactly one receipt of a request has Final set: it says how the request ended
// and is counted as a request. Tokens and cost of every receipt count.
//
// A receipt with HeldMS belongs to no request. It says for how long the tenant held a
// slice for a hosted model, or for how long on behalf of one key. Those of one Interval
// add up to its length.
type Receipt struct {
	Tenant  bulkhead.TenantID  `json:"tenant"`
	Seq     uint64             `json:"seq"`
	Epoch   bulkhead.Epoch     `json:"epoch"`
	Request bulkhead.RequestID `json:"request_id"`
	Attempt int                `json:"attempt"` // 1, 2, ...; 0 = refused before any attempt
	Final   bool               `json:"final"`
	Outcome bulkhead.Outcome   `json:"outcome"`           // of the attempt; of the request when Final
	Unknown bool               `json:"unknown,omitempty"` // a crash or cut left open whether the provider charged: Cost is 0, UpperBound says the most it can be
	Code    string             `json:"code,omitempty"`    // error code when not served
	Status  int                `json:"status"`            // HTTP status given to the client, 499 when it left

	StartedAt int64  `json:"started_at"` // Unix milliseconds, arrival at the worker
	SettledAt int64  `json:"settled_at"` // Unix milliseconds
	Day       string `json:"day"`        // YYYY-MM-DD of StartedAt in the tenant's time zone

	Project  string         `json:"project"`
	Env      string         `json:"env"`
	Account  string         `json:"service_account"`
	Key      bulkhead.KeyID `json:"key_id"`
	KeyOwner string         `json:"key_owner"`
	User     string         `json:"user,omitempty"`
	Feature  string         `json:"feature,omitempty"`

	Endpoint      string `json:"endpoint"`
	Model         string `json:"model"` // what the client named, when it is routed; else ""
	Provider      string `json:"provider,omitempty"`
	UpstreamModel string `json:"upstream_model,omitempty"`

	Usage      bulkhead.Usage `json:"usage"`
	Estimated  bool           `json:"estimated,omitempty"` // a part of usage is the gateway's estimate: the provider did not count it
	Suspect    bool           `json:"suspect,omitempty"`   // a part of the provider's usage was not believable and is left out
	Cost       bulkhead.Money `json:"cost"`
	Unpriced   bool           `json:"unpriced,omitempty"`    // no price: Cost 0 says nothing
	UpperBound bulkhead.Money `json:"upper_bound,omitempty"` // with Unknown: the reservation's cost
	Currency   string         `json:"currency,omitempty"`
	PriceBook  string         `json:"price_book,omitempty"` // name@generation; TENANT/name@generation of a tenant's own; #N behind it = the Nth price, if the model has several

	LatencyMS int64  `json:"latency_ms"` // arrival to last byte
	QueueMS   int64  `json:"queue_ms"`
	FirstMS   int64  `json:"first_ms,omitempty"` // arrival to first byte
	Stream    bool   `json:"stream,omitempty"`
	Clamped   int64  `json:"clamped,omitempty"`  // output ceiling that the gateway set
	Claim     string `json:"claim,omitempty"`    // with HeldMS: name of the SliceClaim
	Interval  string `json:"interval,omitempty"` // with HeldMS: id of the interval that it is a part of
	HeldMS    int64  `json:"held_ms,omitempty"`  // 0 = the receipt is of a request
	Profile   string `json:"profile,omitempty"`  // with HeldMS: MIG profile or model of the card, or cpu

	Masked       string `json:"found,omitempty"`        // values that a masking found, as DETECTOR:NUMBER separated by spaces
	Instructions string `json:"instructions,omitempty"` // that the model got, as NAME@VERSION separated by spaces

	RequestHash  string `json:"request_hash,omitempty"`  // BodyHash of the request's body, without its compression; empty = it has none, or did not come whole
	ResponseHash string `json:"response_hash,omitempty"` // BodyHash of all that the client was sent as the answer's body; empty = the answer was cut off
	Salt         string `json:"salt"`                    // 16 random bytes, hex: a witness cannot guess the leaf
}
