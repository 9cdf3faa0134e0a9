package client

import (
	"context"
	"encoding/json"
	"net/http"
	"strconv"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// This file has one method for each operation of the admin API. In methods that return a list, an
// empty tenant selects all tenants that the caller may see.

// Whoami returns the caller's identity, roles and permitted operations.
func (c *Client) Whoami(ctx context.Context) (wire.Whoami, error) {
	return sendAndDecode[wire.Whoami](ctx, c, get("whoami"))
}

// SignIn returns the identity providers with which users can sign in. It needs no token.
func (c *Client) SignIn(ctx context.Context) (wire.SignIn, error) {
	return sendAndDecode[wire.SignIn](ctx, c, get("sign-in"))
}

// CreateConsoleLink returns a one-time link that signs a browser in to the console as the caller.
func (c *Client) CreateConsoleLink(ctx context.Context) (wire.ConsoleLink, error) {
	return sendAndDecode[wire.ConsoleLink](ctx, c, post("console", "links"))
}

// ListObjects returns the objects of the desired state that match q, without credentials.
func (c *Client) ListObjects(ctx context.Context, q wire.ObjectsQuery) (wire.Objects, error) {
	return sendAndDecode[wire.Objects](ctx, c, get("objects").withQuery(q))
}

// Apply applies manifests atomically, or only computes the plan, and returns the plan.
func (c *Client) Apply(ctx context.Context, req wire.Apply) (wire.Applied, error) {
	return sendAndDecode[wire.Applied](ctx, c, post("apply").withBody(req))
}

// DeleteObject deletes an object that no other object refers to, or only computes the plan, and returns the plan.
func (c *Client) DeleteObject(ctx context.Context, ref manifest.Ref, options wire.PlanOptions) (wire.Applied, error) {
	q := wire.ObjectsQuery{Kind: string(ref.Kind), Tenant: string(ref.Tenant), Project: ref.Project, Name: ref.Name}
	return sendAndDecode[wire.Applied](ctx, c, del("objects").withQuery(q).withQuery(options))
}

// SealingKey returns the public key to which provider credentials must be sealed.
func (c *Client) SealingKey(ctx context.Context) (wire.SealingKey, error) {
	return sendAndDecode[wire.SealingKey](ctx, c, get("sealing-key"))
}

// ListKeys returns API keys, without their secrets.
func (c *Client) ListKeys(ctx context.Context, tenant string) (wire.Keys, error) {
	return sendAndDecode[wire.Keys](ctx, c, get("keys").withParam("tenant", tenant))
}

// CreateKey creates an API key. Its secret cannot be retrieved again.
func (c *Client) CreateKey(ctx context.Context, req wire.CreateKey) (wire.KeyCreated, error) {
	return sendAndDecode[wire.KeyCreated](ctx, c, post("keys").withBody(req))
}

// RotateKey creates a new API key that replaces the given one and has the same permissions.
func (c *Client) RotateKey(ctx context.Context, id string, req wire.RotateKey) (wire.KeyCreated, error) {
	return sendAndDecode[wire.KeyCreated](ctx, c, post("keys", id, "rotate").withBody(req))
}

// RevokeKey revokes a key permanently. It returns once every node rejects the key.
func (c *Client) RevokeKey(ctx context.Context, id string) (wire.Key, error) {
	return sendAndDecode[wire.Key](ctx, c, post("keys", id, "revoke"))
}

// SuspendKey makes every node reject a key until it is resumed.
func (c *Client) SuspendKey(ctx context.Context, id string) (wire.Key, error) {
	return sendAndDecode[wire.Key](ctx, c, post("keys", id, "suspend"))
}

// ResumeKey makes a suspended key valid again.
func (c *Client) ResumeKey(ctx context.Context, id string) (wire.Key, error) {
	return sendAndDecode[wire.Key](ctx, c, post("keys", id, "resume"))
}

// RevokeKeys revokes all keys of a user or a service account, or only computes which keys those are.
func (c *Client) RevokeKeys(ctx context.Context, req wire.RevokeKeys) (wire.RevokedKeys, error) {
	return sendAndDecode[wire.RevokedKeys](ctx, c, post("keys", "revoke").withBody(req))
}

// ListRotations returns rotated and imported keys that are still valid.
func (c *Client) ListRotations(ctx context.Context, tenant string) (wire.Rotations, error) {
	return sendAndDecode[wire.Rotations](ctx, c, get("keys", "rotations").withParam("tenant", tenant))
}

// UnwrapKey exchanges the token of a one-time link for its key. It needs no bearer token.
func (c *Client) UnwrapKey(ctx context.Context, token string) (wire.Unwrapped, error) {
	return sendAndDecode[wire.Unwrapped](ctx, c, post("unwrap").withBody(wire.Unwrap{Token: token}).withoutRetry())
}

// ListOrphans returns keys, service accounts and tenants that are unused or have no valid owner.
func (c *Client) ListOrphans(ctx context.Context, q wire.OrphansQuery) (wire.Orphans, error) {
	return sendAndDecode[wire.Orphans](ctx, c, get("orphans").withQuery(q))
}

// PassLaunch records that a project has passed the launch check, the readiness test that an environment can
// require before it issues long-lived API keys.
func (c *Client) PassLaunch(ctx context.Context, req wire.Launch) error {
	return c.do(ctx, post("launches").withBody(req), nil)
}

// ListTenants returns tenants with their nodes and states.
func (c *Client) ListTenants(ctx context.Context, q wire.TenantsQuery) (wire.Tenants, error) {
	return sendAndDecode[wire.Tenants](ctx, c, get("tenants").withQuery(q))
}

// SuspendTenant rejects all requests of a tenant and stops its worker.
func (c *Client) SuspendTenant(ctx context.Context, tenant string) (wire.TenantState, error) {
	return sendAndDecode[wire.TenantState](ctx, c, post("tenants", tenant, "suspend"))
}

// ResumeTenant serves a suspended tenant again.
func (c *Client) ResumeTenant(ctx context.Context, tenant string) (wire.TenantState, error) {
	return sendAndDecode[wire.TenantState](ctx, c, post("tenants", tenant, "resume"))
}

// RenewLog discards a tenant's lost or damaged journal and starts an empty one.
func (c *Client) RenewLog(ctx context.Context, tenant string) (wire.TenantState, error) {
	return sendAndDecode[wire.TenantState](ctx, c, post("tenants", tenant, "renew"))
}

// Worker returns the status of a tenant's worker without starting it.
func (c *Client) Worker(ctx context.Context, tenant string) (wire.Worker, error) {
	return sendAndDecode[wire.Worker](ctx, c, get("tenants", tenant, "worker"))
}

// EraseTenant starts the erasure of a tenant, or returns the erasure that is in progress.
func (c *Client) EraseTenant(ctx context.Context, tenant string, req wire.BeginErasure) (wire.Erasure, error) {
	return sendAndDecode[wire.Erasure](ctx, c, post("tenants", tenant, "erasure").withBody(req))
}

// ErasureStatus returns how much data a tenant has and the progress of its erasure, if any.
func (c *Client) ErasureStatus(ctx context.Context, tenant string) (wire.ErasureStatus, error) {
	return sendAndDecode[wire.ErasureStatus](ctx, c, get("tenants", tenant, "erasure"))
}

// CancelErasure cancels an erasure that has not started to destroy data.
func (c *Client) CancelErasure(ctx context.Context, tenant string) error {
	return c.do(ctx, del("tenants", tenant, "erasure"), nil)
}

// ListErasures returns all erasures, including finished ones.
func (c *Client) ListErasures(ctx context.Context) (wire.Erasures, error) {
	return sendAndDecode[wire.Erasures](ctx, c, get("erasures"))
}

// HoldTenant places a tenant under legal hold or releases the hold.
func (c *Client) HoldTenant(ctx context.Context, tenant string, hold bool) (wire.ErasureStatus, error) {
	return sendAndDecode[wire.ErasureStatus](ctx, c, post("tenants", tenant, "hold").withBody(wire.HoldTenant{Hold: hold}))
}

// Certificate returns the signed certificate which attests that an erased tenant's data was destroyed.
func (c *Client) Certificate(ctx context.Context, tenant string) (wire.Certificate, error) {
	return sendAndDecode[wire.Certificate](ctx, c, get("tenants", tenant, "certificate"))
}

// ExportTenant streams all data of a tenant to the callback read, as an archive that is encrypted to the age key
// recipient. Before that, onHeader gets the response headers; see [wire.HeaderExpectedBytes].
func (c *Client) ExportTenant(ctx context.Context, tenant, recipient string, onHeader func(http.Header), read StreamFunc) error {
	req := get("tenants", tenant, "export").withParam("recipient", recipient)
	req.onHeader = onHeader
	return c.stream(ctx, req, read)
}

// ConfirmExport reports that the export of a tenant's data with this SHA-256 was downloaded completely, so that
// an erasure of the tenant that is waiting for the export can continue.
func (c *Client) ConfirmExport(ctx context.Context, tenant, sha256 string) (wire.Erasure, error) {
	return sendAndDecode[wire.Erasure](ctx, c, post("tenants", tenant, "export").withBody(wire.ConfirmExport{SHA256: sha256}))
}

// ListGrants returns the time-limited permissions to read a tenant's request log, newest first.
func (c *Client) ListGrants(ctx context.Context, tenant string) (wire.Grants, error) {
	return sendAndDecode[wire.Grants](ctx, c, get("tenants", tenant, "grants"))
}

// CreateGrant lets a user read a tenant's request log for a limited time.
func (c *Client) CreateGrant(ctx context.Context, tenant string, req wire.CreateGrant) (wire.Grant, error) {
	return sendAndDecode[wire.Grant](ctx, c, post("tenants", tenant, "grants").withBody(req))
}

// RevokeGrant withdraws a user's time-limited permission to read a tenant's request log before it expires.
func (c *Client) RevokeGrant(ctx context.Context, tenant, id string) error {
	return c.do(ctx, del("tenants", tenant, "grants", id), nil)
}

// UsageReport returns totals of requests, tokens and cost from the ledger. Each row is a JSON object whose columns
// depend on q.
func (c *Client) UsageReport(ctx context.Context, q wire.UsageQuery) ([]json.RawMessage, error) {
	return sendAndDecode[[]json.RawMessage](ctx, c, get("usage").withQuery(q))
}

// ExplainUsage returns the causes of the cost difference to the previous period, one JSON object each.
func (c *Client) ExplainUsage(ctx context.Context, q wire.UsageFilter) ([]json.RawMessage, error) {
	return sendAndDecode[[]json.RawMessage](ctx, c, get("usage", "explain").withQuery(q))
}

// Overview returns today's spending.
func (c *Client) Overview(ctx context.Context, tenant string) (wire.Overview, error) {
	return sendAndDecode[wire.Overview](ctx, c, get("overview").withParam("tenant", tenant))
}

// Latency returns latency percentiles of recent requests.
func (c *Client) Latency(ctx context.Context, tenant string) (wire.Latency, error) {
	return sendAndDecode[wire.Latency](ctx, c, get("latency").withParam("tenant", tenant))
}

// WatchActivity streams periodic snapshots of the tenants' usage ([wire.Activity]) to the callback read, as JSON
// lines.
func (c *Client) WatchActivity(ctx context.Context, q wire.ActivityQuery, read StreamFunc) error {
	return c.stream(ctx, get("activity").withQuery(q), read)
}

// Limits returns the rate limits and budgets of the scope that q selects, such as a project or a key, the closest to
// exhaustion first.
func (c *Client) Limits(ctx context.Context, q wire.LimitsQuery) ([]control.LimitStatus, error) {
	return sendAndDecode[[]control.LimitStatus](ctx, c, get("limits").withQuery(q))
}

// ListEffectivePrices returns the current and future prices of models, with their sources.
func (c *Client) ListEffectivePrices(ctx context.Context, q wire.EffectivePricesQuery) (wire.EffectivePrices, error) {
	return sendAndDecode[wire.EffectivePrices](ctx, c, get("prices", "effective").withQuery(q))
}

// ListPrices returns versions of price books, newest first.
func (c *Client) ListPrices(ctx context.Context, q wire.PricesQuery) ([]wire.PriceBookVersion, error) {
	return sendAndDecode[[]wire.PriceBookVersion](ctx, c, get("prices").withQuery(q))
}

// Logs streams a tenant's request log to the callback read as JSON lines of [wire.LogLine].
func (c *Client) Logs(ctx context.Context, q wire.LogsQuery, read StreamFunc) error {
	return c.stream(ctx, get("logs").withQuery(q), read)
}

// ListRequests returns requests across tenants, without users, costs and content.
func (c *Client) ListRequests(ctx context.Context, q wire.RequestsQuery) (wire.Requests, error) {
	return sendAndDecode[wire.Requests](ctx, c, get("requests").withQuery(q))
}

// FollowRequests streams new requests to the callback read as JSON lines of [wire.RequestLine], until ctx is canceled.
func (c *Client) FollowRequests(ctx context.Context, q wire.RequestsQuery, read StreamFunc) error {
	return c.stream(ctx, get("requests", "follow").withQuery(q), read)
}

// Receipt returns the receipt of a request with a Merkle proof that it is in the tenant's signed log.
func (c *Client) Receipt(ctx context.Context, tenant, requestID string) (wire.ReceiptProof, error) {
	return sendAndDecode[wire.ReceiptProof](ctx, c, get("receipts", tenant, requestID))
}

// ListStatements returns the closed months, whose usage is final. Each of them has a signed billing statement.
func (c *Client) ListStatements(ctx context.Context, tenant string) ([]wire.ClosedMonth, error) {
	return sendAndDecode[[]wire.ClosedMonth](ctx, c, get("statements").withParam("tenant", tenant))
}

// Statement returns a tenant's signed statement for a month (YYYY-MM).
func (c *Client) Statement(ctx context.Context, tenant, month string) (wire.Statement, error) {
	return sendAndDecode[wire.Statement](ctx, c, get("statements", tenant, month))
}

// CorrectCharge records a correction of a tenant's charges for one day.
func (c *Client) CorrectCharge(ctx context.Context, correction wire.ChargeCorrection) error {
	return c.do(ctx, post("corrections").withBody(correction), nil)
}

// ListAlerts returns the alerts of the last 40 days, newest first.
func (c *Client) ListAlerts(ctx context.Context, tenant string) ([]wire.Alert, error) {
	return sendAndDecode[[]wire.Alert](ctx, c, get("alerts").withParam("tenant", tenant))
}

// AckAlert acknowledges an alert, which lifts any limits that the alert imposed.
func (c *Client) AckAlert(ctx context.Context, tenant, id string) error {
	return c.do(ctx, post("tenants", tenant, "alerts", id, "ack"), nil)
}

// TestAlertRule sends a test message to the destination of an AlertRule. An empty tenant selects a
// rule of the platform.
func (c *Client) TestAlertRule(ctx context.Context, tenant, name string) error {
	return c.do(ctx, post("alert-rules", name, "test").withParam("tenant", tenant), nil)
}

// UsageDigest returns the daily usage report for a tenant's owner.
func (c *Client) UsageDigest(ctx context.Context, tenant string) (wire.Digest, error) {
	return sendAndDecode[wire.Digest](ctx, c, get("tenants", tenant, "digest"))
}

// SearchAudit streams matching audit records to the callback read as JSON lines, newest first.
func (c *Client) SearchAudit(ctx context.Context, q wire.AuditQuery, read StreamFunc) error {
	return c.stream(ctx, get("audit").withQuery(q), read)
}

// VerifyAudit streams one JSON line per verified audit log to the callback read, and then a [wire.AuditVerifySummary].
func (c *Client) VerifyAudit(ctx context.Context, q wire.AuditLogQuery, read StreamFunc) error {
	return c.stream(ctx, get("audit", "verify").withQuery(q), read)
}

// ExportAudit streams an audit log with its signed checkpoints to the callback read.
func (c *Client) ExportAudit(ctx context.Context, q wire.AuditLogQuery, read StreamFunc) error {
	return c.stream(ctx, get("audit", "export").withQuery(q), read)
}

// AuditKey returns the public key that verifies the signatures on audit log checkpoints, audit log exports and
// billing statements.
func (c *Client) AuditKey(ctx context.Context) (wire.AuditKey, error) {
	return sendAndDecode[wire.AuditKey](ctx, c, get("audit", "key"))
}

// Status returns the status of the node that responds. withDigest adds a hash of its replicated state.
func (c *Client) Status(ctx context.Context, withDigest bool) (wire.Status, error) {
	return sendAndDecode[wire.Status](ctx, c, get("status").withParam("digest", strconv.FormatBool(withDigest)))
}

// ClusterStatus returns the members, the leader and the health of the cluster.
func (c *Client) ClusterStatus(ctx context.Context) (wire.ClusterStatus, error) {
	return sendAndDecode[wire.ClusterStatus](ctx, c, get("cluster"))
}

// CreateJoinToken creates a token with which one node can join the cluster.
func (c *Client) CreateJoinToken(ctx context.Context, req wire.CreateJoinToken) (wire.JoinToken, error) {
	return sendAndDecode[wire.JoinToken](ctx, c, post("cluster", "tokens").withBody(req))
}

// DrainNode starts or stops moving a node's tenants to other nodes.
func (c *Client) DrainNode(ctx context.Context, node string, req wire.Drain) (wire.NodeStatus, error) {
	return sendAndDecode[wire.NodeStatus](ctx, c, post("cluster", "nodes", node, "drain").withBody(req))
}

// TransferLeadership makes node the leader, or the most suitable voter if node is empty.
func (c *Client) TransferLeadership(ctx context.Context, node string) (wire.Transferred, error) {
	return sendAndDecode[wire.Transferred](ctx, c, post("cluster", "transfer").withBody(wire.Transfer{To: node}))
}

// RemoveNode removes a node from the cluster permanently. With acceptLoss it succeeds even if a tenant's journal
// loses the majority of its replicas, and therefore possibly some records.
func (c *Client) RemoveNode(ctx context.Context, node string, acceptLoss bool) error {
	return c.do(ctx, del("cluster", "nodes", node).withParam("accept_loss", strconv.FormatBool(acceptLoss)), nil)
}

// Rekey re-encrypts every stored secret with the new cluster key, which is the first in each node's key file.
func (c *Client) Rekey(ctx context.Context) (wire.Rekeyed, error) {
	return sendAndDecode[wire.Rekeyed](ctx, c, post("cluster", "rekey"))
}

// SaveSnapshot streams a snapshot of the replicated state to the callback read.
func (c *Client) SaveSnapshot(ctx context.Context, read StreamFunc) error {
	return c.stream(ctx, get("cluster", "snapshot"), read)
}

// DrillSnapshot reports the effects that restoring a snapshot would have, without restoring it.
func (c *Client) DrillSnapshot(ctx context.Context, snapshot Upload) (wire.SnapshotDrill, error) {
	return sendAndDecode[wire.SnapshotDrill](ctx, c, post("cluster", "snapshot", "drill").withUpload(snapshot).withoutRetry())
}

// RestoreSnapshot replaces the replicated state with a snapshot. planDigest is optional; see
// [wire.SnapshotDrill].
func (c *Client) RestoreSnapshot(ctx context.Context, snapshot Upload, planDigest string) (wire.SnapshotRestored, error) {
	req := put("cluster", "snapshot").withParam("plan_digest", planDigest).withUpload(snapshot).withoutRetry()
	return sendAndDecode[wire.SnapshotRestored](ctx, c, req)
}

// SaveShares passes a backup of the tenants' key shares (the secrets needed to decrypt their data) to the
// function read. The backup is encrypted to recipient, an age public key.
func (c *Client) SaveShares(ctx context.Context, recipient string, read StreamFunc) error {
	return c.stream(ctx, post("cluster", "shares", "escrow").withBody(wire.SaveShares{Recipient: recipient}), read)
}

// RestoreShares restores a batch of key shares (the tenants' decryption secrets) that is encrypted with the
// cluster's public key.
func (c *Client) RestoreShares(ctx context.Context, sealed []byte) (wire.SharesRestored, error) {
	return sendAndDecode[wire.SharesRestored](ctx, c, put("cluster", "shares").withBody(wire.RestoreShares{Sealed: sealed}))
}

// ListPlugins returns the registered plugins.
func (c *Client) ListPlugins(ctx context.Context) (wire.Plugins, error) {
	return sendAndDecode[wire.Plugins](ctx, c, get("plugins"))
}

// AddPlugin uploads a plugin binary and registers it under name.
func (c *Client) AddPlugin(ctx context.Context, name string, binary Upload) (wire.RegisteredPlugin, error) {
	return sendAndDecode[wire.RegisteredPlugin](ctx, c, put("plugins", name).withUpload(binary))
}

// RemovePlugin removes a plugin that no provider uses.
func (c *Client) RemovePlugin(ctx context.Context, name string) error {
	return c.do(ctx, del("plugins", name), nil)
}

// UploadWeights uploads one file of the Weights object name, unless the node has the file already.
// An empty tenant makes the file available to all tenants.
func (c *Client) UploadWeights(ctx context.Context, tenant, name, sha256 string, file Upload) error {
	req := put("weights", name, "files", sha256).withParam("tenant", tenant).withParam("size", strconv.FormatInt(file.Size, 10))
	return c.do(ctx, req.withUpload(file), nil)
}

// ListGPUs returns the hardware that the nodes offer to model servers.
func (c *Client) ListGPUs(ctx context.Context) (wire.Hardware, error) {
	return sendAndDecode[wire.Hardware](ctx, c, get("gpus"))
}

// ListSlices returns the status of slice claims, which are the tenants' requests for a share of a node's CPUs, memory
// and GPUs.
func (c *Client) ListSlices(ctx context.Context, tenant string) (wire.Slices, error) {
	return sendAndDecode[wire.Slices](ctx, c, get("slices").withParam("tenant", tenant))
}

// PlanSlices reports on which nodes and GPUs the SliceClaim objects among objects would be placed. It changes
// nothing.
func (c *Client) PlanSlices(ctx context.Context, objects wire.Objects) (wire.SlicePlan, error) {
	return sendAndDecode[wire.SlicePlan](ctx, c, post("slices", "plan").withBody(objects))
}

// ListModels returns the status of a tenant's hosted models.
func (c *Client) ListModels(ctx context.Context, tenant string) (wire.HostedModels, error) {
	return sendAndDecode[wire.HostedModels](ctx, c, get("models").withParam("tenant", tenant))
}

// ListAvailableModels returns the models that a tenant's clients can call, or the platform's if tenant is empty.
func (c *Client) ListAvailableModels(ctx context.Context, tenant string) (wire.AvailableModels, error) {
	return sendAndDecode[wire.AvailableModels](ctx, c, get("available-models").withParam("tenant", tenant))
}

// ModelOutput is like ListModels, but also returns the recent output of one model's servers.
func (c *Client) ModelOutput(ctx context.Context, tenant, model string) (wire.HostedModels, error) {
	return sendAndDecode[wire.HostedModels](ctx, c, get("models", model, "output").withParam("tenant", tenant))
}
