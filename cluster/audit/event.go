package audit

import (
	"encoding/json"

	"github.com/bulkhead-ai/bulkhead"
)

// Platform is the name of the log for events that do not concern a single tenant.
const Platform = "platform"

// TenantLog returns the name of a tenant's log. The prefix keeps it distinct from Platform.
func TenantLog(id bulkhead.TenantID) string { return "tenant/" + string(id) }

// Phase tells whether an event was recorded before or after its action.
type Phase string

// The phases in which an audit event is recorded. An intent without an outcome means that the node stopped
// in between, so it is unknown whether the action took effect.
const (
	Intent  Phase = "intent"  // recorded before the action takes effect
	Outcome Phase = "outcome" // recorded after the action has completed or was rejected
	Single  Phase = "single"  // the only record of a rejected or automatic action
)

// Event describes an action for the audit log. It never contains secrets. The creator of an event
// must truncate strings to MaxText bytes, and Before and After to MaxDetail bytes.
type Event struct {
	Op      string            `json:"op"` // operation ID, shared by the intent and the outcome of one action
	Phase   Phase             `json:"phase"`
	Action  string            `json:"action"` // an admin API operation such as create-key, or an action defined in package auditlog
	Tenant  bulkhead.TenantID `json:"tenant,omitempty"`
	Actor   Actor             `json:"actor"`
	Object  string            `json:"object,omitempty"` // target of the action, such as "Tenant acme"
	Before  json.RawMessage   `json:"before,omitempty"`
	After   json.RawMessage   `json:"after,omitempty"`
	Reason  string            `json:"reason,omitempty"` // justification given by the actor
	Result  Result            `json:"result"`
	Status  int               `json:"status,omitempty"` // HTTP status of the response
	Code    string            `json:"code,omitempty"`   // error code, if the action failed
	Request string            `json:"request,omitempty"`
	Node    string            `json:"node"`            // node that recorded the event
	Count   int64             `json:"count,omitempty"` // number of identical events that this event summarizes; 0 means 1
}

// Result is how an action ended.
type Result string

// The ways in which an audited action can end.
const (
	Pending Result = "pending" // the result of an intent, before the outcome is known
	Done    Result = "done"
	Denied  Result = "denied" // the actor lacked permission
	Failed  Result = "failed" // the action was permitted but did not succeed
	Unknown Result = "unknown"
)

// Actor identifies who performed an action.
type Actor struct {
	Subject string `json:"subject,omitempty"` // stable ID: the OIDC subject, or the name of the token
	Name    string `json:"name,omitempty"`    // email address
	Method  string `json:"method"`            // authentication method: token, oidc, key, node or none
	Issuer  string `json:"issuer,omitempty"`
	Role    string `json:"role,omitempty"` // role that permitted the action
	Address string `json:"address,omitempty"`
}

// Size limits in bytes.
const (
	MaxText   = 512       // maximum size of each string of an Event
	MaxDetail = 32 << 10  // maximum size of Event.Before and of Event.After
	MaxLine   = 128 << 10 // maximum size of an encoded Record
)

// Record is an event together with its position in a log.
type Record struct {
	Log  string `json:"log"`
	Seq  uint64 `json:"seq"`  // starts at 1
	At   int64  `json:"at"`   // Unix milliseconds; never earlier than the previous record
	Prev string `json:"prev"` // hex leaf hash of the previous record; empty for the first record
	Event
}
