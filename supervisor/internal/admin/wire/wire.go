// Package wire contains the request and response types of the admin API. The OpenAPI
// document is generated from them, so a change here changes a public interface.
//
// Secrets: KeyCreated, Unwrap and Unwrapped contain an API key or the token of a link
// to one. Each is sent only once. Providers' credentials are sealed to the cluster's
// public key and never sent back.
package wire

import (
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// Header names.
const (
	// HeaderIdempotencyKey is the header that identifies a write. Repeating a write with the
	// same value has no second effect.
	HeaderIdempotencyKey = "Idempotency-Key"
	// HeaderRecord is the header that, if "true", has a read of status recorded in the audit trail like
	// any other. Such a read is still answered when the trail cannot be written.
	HeaderRecord = "X-Bulkhead-Record"
)

// Apply creates, updates or deletes objects of desired state, all or none.
type Apply struct {
	Objects             []manifest.Object `json:"objects" doc:"the desired objects; credentials sealed"`
	Prune               bool              `json:"prune,omitempty" doc:"delete what is in force and not among the objects, except plugins"`
	DryRun              bool              `json:"dry_run,omitempty" doc:"only answer the plan"`
	DryRunIfDestructive bool              `json:"ask,omitempty" doc:"only answer the plan if it deletes objects or ends keys"`
}

// Applied is the plan of an Apply request. It was executed unless DryRun is set, also where the request asked for a plan only if need be.
type Applied struct {
	manifest.Plan
	DryRun   bool     `json:"dry_run"`
	Effects  []string `json:"effects,omitempty" doc:"what ends because of it, such as keys"`
	Warnings []string `json:"warnings,omitempty" doc:"what is in order and yet likely a mistake, such as a limit that cannot count"`
}

// Objects is a list of desired state, sorted by kind, tenant, project and name.
type Objects struct {
	Objects []manifest.Object `json:"objects"`
}

// TenantState says whether a tenant is served.
type TenantState struct {
	Tenant    bulkhead.TenantID `json:"tenant"`
	Suspended bool              `json:"suspended"`
}

// SealingKey is the public key that credentials are sealed to.
type SealingKey struct {
	PublicKey []byte `json:"public_key"`
}

// RegisteredPlugin is a registered plugin.
type RegisteredPlugin struct {
	Name   string `json:"name"`
	SHA256 string `json:"sha256"`
	Size   int64  `json:"size"`
}

// Plugins is a list of registered plugins.
type Plugins struct {
	Plugins []RegisteredPlugin `json:"plugins"`
}

// Status is what a node says about itself.
type Status struct {
	Version string `json:"version"`
	Node    string `json:"node"`
	Healthy bool   `json:"healthy"`
	Reason  string `json:"reason,omitempty" doc:"why it is not healthy"`
	Index   uint64 `json:"index" doc:"last applied command"`
	Tenants int    `json:"tenants"`
	Digest  string `json:"digest,omitempty" doc:"SHA-256 of the applied state: the same on every node at the same index"`
}

// LogLine is one request in a tenant's log.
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
	Status       int                `json:"status" doc:"HTTP status; 499: the client went away"`
	Outcome      bulkhead.Outcome   `json:"outcome"`
	Code         string             `json:"code" doc:"error code when not served"`
	Attempts     int                `json:"attempts"`
	InputTokens  int64              `json:"input_tokens"`
	OutputTokens int64              `json:"output_tokens"`
	Cost         bulkhead.Money     `json:"cost" doc:"decimal"`
	Currency     string             `json:"currency"`
	LatencyMS    int64              `json:"latency_ms"`
	QueueMS      int64              `json:"queue_ms"`
	StartedAt    string             `json:"started_at" format:"date-time" doc:"three digits of a second, so that it sorts as text"`
	Epoch        bulkhead.Epoch     `json:"epoch" doc:"generation of the tenant's assignment that settled it"`
	Seq          uint64             `json:"seq" doc:"number in the tenant's log, for before"`

	UpstreamModel    string         `json:"upstream_model"`
	CacheReadTokens  int64          `json:"cache_read_tokens" doc:"of input_tokens"`
	CacheWriteTokens int64          `json:"cache_write_tokens" doc:"of input_tokens"`
	ReasoningTokens  int64          `json:"reasoning_tokens" doc:"of output_tokens"`
	Estimated        bool           `json:"estimated" doc:"a part of tokens and cost is the gateway's estimate: the provider did not count it"`
	Suspect          bool           `json:"suspect" doc:"a part of the provider's usage was not believable and is left out"`
	Unknown          bool           `json:"unknown" doc:"it is not known what the provider charged: cost is 0, upper_bound the most that it can be"`
	UpperBound       bulkhead.Money `json:"upper_bound" doc:"decimal; only if unknown"`
	Unpriced         bool           `json:"unpriced" doc:"no price is known: cost is 0"`
	PriceBook        string         `json:"price_book" doc:"name@generation"`
	FirstMS          int64          `json:"first_ms" doc:"arrival to first byte of the answer; 0: there was none"`
	Stream           bool           `json:"stream"`
	Clamped          int64          `json:"clamped" doc:"ceiling of output tokens that the gateway set; 0: none"`
	SettledAt        string         `json:"settled_at" format:"date-time"`
	Day              string         `json:"day" doc:"of the bill, in the tenant's time zone"`
	// Usage has the classes of usage that are counted, by their names in price books.
	Usage        map[string]int64 `json:"usage,omitempty" doc:"what the provider counted, in disjoint classes with a price each"`
	Found        string           `json:"found,omitempty" doc:"values that a masking found in the request, and in the answer where it looks there, as DETECTOR:NUMBER separated by spaces"`
	Instructions string           `json:"instructions,omitempty" doc:"NAME@VERSION of the Instructions and policies whose text the model got, separated by spaces; the version of a policy is the beginning of the SHA-256 of its text"`

	receipt.Details
}

// RequestLine is what the log of any tenant has about a request, without the people behind it,
// what it cost and what was in it.
type RequestLine struct {
	StartedAt     string             `json:"started_at"`
	RequestID     bulkhead.RequestID `json:"request_id"`
	Tenant        bulkhead.TenantID  `json:"tenant"`
	Project       string             `json:"project"`
	Env           string             `json:"env"`
	Account       string             `json:"service_account"`
	Endpoint      string             `json:"endpoint"`
	Model         string             `json:"model" doc:"that was asked for"`
	Provider      string             `json:"provider"`
	UpstreamModel string             `json:"upstream_model"`
	Status        int                `json:"status"`
	Outcome       bulkhead.Outcome   `json:"outcome"`
	Code          string             `json:"code"`
	Attempts      int                `json:"attempts"`
	QueueMS       int64              `json:"queue_ms"`
	LatencyMS     int64              `json:"latency_ms"`
}

// Requests are requests of all tenants, the newest first.
type Requests struct {
	Requests     []RequestLine       `json:"requests"`
	More         bool                `json:"more" doc:"there are older ones that match"`
	Unresponsive []bulkhead.TenantID `json:"silent,omitempty" doc:"tenants whose logs could not be asked: their workers do not start"`
}

// FormatMillis returns the text of a time in Unix milliseconds. All such texts have the same
// length, so they sort as the times do.
func FormatMillis(ms int64) string {
	return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z")
}

// ClosedMonth is a month of a tenant whose usage does not change any more.
type ClosedMonth struct {
	Tenant bulkhead.TenantID `json:"tenant"`
	Month  string            `json:"month" doc:"YYYY-MM in the tenant's time zone"`
	Bytes  int64             `json:"bytes" doc:"size of its file, which every node keeps"`
	Moved  bool              `json:"moved" doc:"false: the nodes are still fetching the file, and the cluster's state has the usage, too"`
}

// PriceBookVersion is a version of a price book.
type PriceBookVersion struct {
	Version  string              `json:"version" doc:"as in receipts: name@generation, after TENANT/ for a tenant's own"`
	Currency string              `json:"currency"`
	Count    int                 `json:"count" doc:"number of prices"`
	From     int64               `json:"from" doc:"Unix milliseconds at which it came in force"`
	Until    int64               `json:"until,omitempty" doc:"Unix milliseconds at which it was replaced"`
	Spec     *manifest.PriceBook `json:"spec,omitempty" doc:"only if one version is asked for"`
}

// Statement is the signed statement of a month.
type Statement struct {
	Note string `json:"note" doc:"a C2SP signed note; the text is JSON, the key that of audit-key"`
}

// ReceiptProof shows that a receipt is in the signed log of its tenant.
type ReceiptProof struct {
	Receipt receipt.Receipt `json:"receipt" doc:"in its canonical form, a record of the log"`
	Proof   string          `json:"proof" doc:"a C2SP tlog-proof, whose checkpoint the key of audit-key has signed"`
}
