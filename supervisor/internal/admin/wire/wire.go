// Package wire contains the request and response types of the admin API. The server and the client
// share them, and the OpenAPI document is generated from their tags, so a change here changes a
// public interface.
//
// # Secrets
//
// KeyCreated, Unwrap and Unwrapped contain an API key or the token of a link to one. Each is sent
// only once. Provider credentials are sealed to the cluster's public key, by the client or on arrival, and never
// returned.
//
// # Plan digests
//
// Some operations let a client show the effects to a user before executing them. The preview has a
// field plan_digest, which the client passes back with the confirmed request. If the effects are no
// longer the previewed ones, the server changes nothing and responds with 409 plan_changed.
package wire

import (
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// Header names.
const (
	// HeaderIdempotencyKey identifies a write. Repeating a write with the same value has no further
	// effect.
	HeaderIdempotencyKey = "Idempotency-Key"
	// HeaderRecord, if "true", requests an audit record for a read of the node or cluster status, which normally
	// leaves none. The read still succeeds if the record cannot be written.
	HeaderRecord = "X-Bulkhead-Record"
)

// Apply creates, updates or deletes objects of the desired state atomically.
type Apply struct {
	Objects             []manifest.Object `json:"objects" doc:"The manifests to apply."`
	Prune               bool              `json:"prune,omitempty" doc:"Delete all existing objects that are not listed, except plugins and weights. For a tenant owner, only objects of the tenants in the request are deleted."`
	DryRun              bool              `json:"dry_run,omitempty" doc:"Only return the plan."`
	DryRunIfDestructive bool              `json:"dry_run_if_destructive,omitempty" doc:"Only return the plan if it would delete objects, expire keys or remove a price that is in use."`
	PlanDigest          string            `json:"plan_digest,omitempty" maxLength:"64" doc:"Apply only if the plan is still that of the dry run that returned this digest."`
}

// PlanOptions lets a client preview and confirm a change. The fields mean the same as in Apply.
type PlanOptions struct {
	DryRun              bool   `query:"dry_run" doc:"Only return the plan."`
	DryRunIfDestructive bool   `query:"dry_run_if_destructive" doc:"Only return the plan if it would remove a price that is in use."`
	PlanDigest          string `query:"plan_digest" maxLength:"64" doc:"Proceed only if the plan is still that of the dry run that returned this digest."`
}

// Applied is the response to an Apply request and lists its changes. They were made unless DryRun is set.
type Applied struct {
	manifest.Plan
	DryRun     bool     `json:"dry_run"`
	Effects    []string `json:"effects,omitempty" doc:"Side effects of the plan, such as keys that expire and callable models that lose their price."`
	Warnings   []string `json:"warnings,omitempty" doc:"Valid settings that are probably mistakes, such as a limit that can never apply."`
	PlanDigest string   `json:"plan_digest,omitempty" doc:"Identifies the plan. Only set in a dry run."`
}

// Objects is a list of objects of the desired state, sorted by kind, tenant, project and name.
type Objects struct {
	Objects []manifest.Object `json:"objects"`
}

// TenantState reports whether a tenant is suspended.
type TenantState struct {
	Tenant    bulkhead.TenantID `json:"tenant"`
	Suspended bool              `json:"suspended"`
}

// SealingKey is the public key with which clients encrypt provider credentials before sending them.
type SealingKey struct {
	PublicKey []byte `json:"public_key"`
}

// RegisteredPlugin identifies the binary of a plugin.
type RegisteredPlugin struct {
	Name   string `json:"name"`
	SHA256 string `json:"sha256"`
	Size   int64  `json:"size"`
}

// Plugins is a list of registered plugins.
type Plugins struct {
	Plugins []RegisteredPlugin `json:"plugins"`
}

// Status is the status of the node that responds.
type Status struct {
	Version string `json:"version"`
	Node    string `json:"node"`
	Healthy bool   `json:"healthy"`
	Reason  string `json:"reason,omitempty" doc:"Explains why the node is not healthy."`
	Index   uint64 `json:"index" doc:"Raft index of the last applied command."`
	Tenants int    `json:"tenants"`
	Digest  string `json:"digest,omitempty" doc:"SHA-256 of the applied state. It is the same on every node at the same index."`

	InferenceAddr string `json:"inference_addr,omitempty" doc:"Listen address of the node's inference API, as HOST:PORT."`
}

// LogLine is one request in a tenant's request log.
type LogLine struct {
	RequestID    bulkhead.RequestID `json:"request_id"`
	Tenant       bulkhead.TenantID  `json:"tenant"`
	Project      string             `json:"project"`
	Env          string             `json:"env"`
	Account      string             `json:"service_account"`
	KeyID        bulkhead.KeyID     `json:"key_id"`
	KeyOwner     string             `json:"key_owner"`
	User         string             `json:"user"`
	Feature      string             `json:"feature"`
	Endpoint     string             `json:"endpoint"`
	Model        string             `json:"model"`
	Provider     string             `json:"provider"`
	Status       int                `json:"status" doc:"HTTP status. 499 means that the client disconnected."`
	Outcome      bulkhead.Outcome   `json:"outcome"`
	Code         string             `json:"code" doc:"Error code, if the request was not served."`
	Attempts     int                `json:"attempts"`
	InputTokens  int64              `json:"input_tokens"`
	OutputTokens int64              `json:"output_tokens"`
	Cost         bulkhead.Money     `json:"cost" doc:"Decimal amount."`
	Currency     string             `json:"currency"`
	LatencyMS    int64              `json:"latency_ms"`
	QueueMS      int64              `json:"queue_ms"`
	StartedAt    string             `json:"started_at" format:"date-time" doc:"Always has three fractional digits, so that it sorts as text."`
	Epoch        bulkhead.Epoch     `json:"epoch" doc:"Generation of the worker that settled the request."`
	Seq          uint64             `json:"seq" doc:"Sequence number in the tenant's log, for the parameter before."`

	UpstreamModel    string         `json:"upstream_model"`
	CacheReadTokens  int64          `json:"cache_read_tokens" doc:"Included in input_tokens."`
	CacheWriteTokens int64          `json:"cache_write_tokens" doc:"Included in input_tokens."`
	ReasoningTokens  int64          `json:"reasoning_tokens" doc:"Included in output_tokens."`
	Estimated        bool           `json:"estimated" doc:"Whether the gateway estimated some of the tokens and cost because the provider did not report them."`
	Suspect          bool           `json:"suspect" doc:"Whether some of the provider's usage was implausible and is omitted."`
	Unknown          bool           `json:"unknown" doc:"Whether the provider's charge is unknown. If so, cost is 0 and upper_bound is its maximum."`
	UpperBound       bulkhead.Money `json:"upper_bound" doc:"Decimal amount. Only set if unknown is true."`
	Unpriced         bool           `json:"unpriced" doc:"Whether the model has no price. If so, cost is 0."`
	PriceBook        string         `json:"price_book" doc:"Version of the price book, as NAME@GENERATION."`
	FirstMS          int64          `json:"first_ms" doc:"Time from arrival to the first byte of the response, or 0 if there was none."`
	Stream           bool           `json:"stream"`
	Clamped          int64          `json:"clamped" doc:"Maximum output tokens that the gateway imposed, or 0 if it imposed none."`
	SettledAt        string         `json:"settled_at" format:"date-time"`
	Day              string         `json:"day" doc:"Billing day in the tenant's time zone."`
	// Usage maps the billable kinds of usage, such as "input" and "output" tokens, to their counts.
	Usage        map[string]int64 `json:"usage,omitempty" doc:"Usage reported by the provider, in disjoint classes that each have a price."`
	Found        string           `json:"found,omitempty" doc:"Values that masking detected in the request and, if enabled, in the response, as space-separated DETECTOR:COUNT."`
	Instructions string           `json:"instructions,omitempty" doc:"Space-separated NAME@VERSION of the Instructions and policies whose text was sent to the model. A policy's version is a prefix of the SHA-256 of its text."`

	receipt.Details
}

// RequestLine is the part of a LogLine that platform staff may see without the tenant's permission. It has no
// users, costs or content.
type RequestLine struct {
	StartedAt     string             `json:"started_at"`
	RequestID     bulkhead.RequestID `json:"request_id"`
	Tenant        bulkhead.TenantID  `json:"tenant"`
	Project       string             `json:"project"`
	Env           string             `json:"env"`
	Account       string             `json:"service_account"`
	Endpoint      string             `json:"endpoint"`
	Model         string             `json:"model" doc:"The model name that the client requested."`
	Provider      string             `json:"provider"`
	UpstreamModel string             `json:"upstream_model"`
	Status        int                `json:"status"`
	Outcome       bulkhead.Outcome   `json:"outcome"`
	Code          string             `json:"code"`
	Attempts      int                `json:"attempts"`
	QueueMS       int64              `json:"queue_ms"`
	LatencyMS     int64              `json:"latency_ms"`
}

// Requests is a list of requests across tenants, newest first.
type Requests struct {
	Requests     []RequestLine       `json:"requests"`
	More         bool                `json:"more" doc:"Whether there are older matching requests."`
	Unresponsive []bulkhead.TenantID `json:"silent,omitempty" doc:"Tenants whose requests are missing because their workers did not respond."`
}

// FormatMillis formats Unix milliseconds as RFC 3339 in UTC. All results have the same length, so
// they sort chronologically.
func FormatMillis(ms int64) string {
	return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z")
}

// ClosedMonth is a month whose usage is final for one tenant.
type ClosedMonth struct {
	Tenant bulkhead.TenantID `json:"tenant"`
	Month  string            `json:"month" doc:"YYYY-MM in the tenant's time zone."`
	Bytes  int64             `json:"bytes" doc:"Size of the month's archive file, which every node stores."`
	Moved  bool              `json:"moved" doc:"False while nodes are still fetching the archive file and the usage is also in the replicated state."`
}

// PriceBookVersion describes one version of a price book.
type PriceBookVersion struct {
	Version  string              `json:"version" doc:"NAME@GENERATION as in receipts, prefixed with TENANT/ for a tenant's own price book."`
	Currency string              `json:"currency"`
	Count    int                 `json:"count" doc:"Number of prices."`
	From     int64               `json:"from" doc:"When the version took effect, in Unix milliseconds."`
	Until    int64               `json:"until,omitempty" doc:"When the version was replaced, in Unix milliseconds."`
	Spec     *manifest.PriceBook `json:"spec,omitempty" doc:"The prices. Only set if a single version was requested."`
}

// Statement is a tenant's signed billing statement for one month.
type Statement struct {
	Note string `json:"note" doc:"A C2SP signed note whose text is JSON. The audit key verifies it."`
}

// ReceiptProof proves that a receipt (the record of an attempt's usage and cost) is included in its tenant's signed
// Merkle log.
type ReceiptProof struct {
	Receipt receipt.Receipt `json:"receipt" doc:"The receipt. Its canonical form is a leaf of the log."`
	Proof   string          `json:"proof" doc:"A C2SP tlog-proof whose checkpoint is signed with the audit key."`
}
