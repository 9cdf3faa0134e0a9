package admin

import (
	"bufio"
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/problem"
	"github.com/danielgtaylor/huma/v2"
	"go.uber.org/zap"
)

const (
	// configEnforcementTimeout limits how long a write waits until workers enforce it. A worker that does
	// not accept a new configuration is killed well before that.
	configEnforcementTimeout = 30 * time.Second

	// newKeyPropagationTimeout limits how long the response with a new API key waits for the other nodes to learn
	// about the key. It is longer than a node's lease, the time for which a node keeps serving without contact
	// to the cluster.
	newKeyPropagationTimeout = 6 * time.Second
)

// Cluster gives access to the replicated state.
type Cluster interface {
	// ProposeID commits cmd unless a command with the same id was committed before, and returns the
	// state machine's result.
	ProposeID(ctx context.Context, id string, cmd command.Command) (any, error)
	// State returns the state that this node has applied.
	State() *state.State
	// Healthy returns nil if this node can serve requests, and the reason otherwise.
	Healthy() error
}

// DataPlane reports when this node enforces a change of the state.
type DataPlane interface {
	// Await returns nil once this node authenticates API keys according to the current state, and no worker of
	// the tenant uses a configuration older than the revision rev (see state.Tenant.Rev). It returns an error if
	// ctx ends first.
	Await(ctx context.Context, tenant bulkhead.TenantID, rev uint64) error
}

// Propagation reports when the other nodes enforce a change of the state.
type Propagation interface {
	// WaitApplied returns once every node that may still serve requests has applied the Raft log up
	// to index and enforces it. For an unreachable node it waits until the node's lease has expired.
	WaitApplied(ctx context.Context, index uint64) error
}

// handlerBase is embedded in the groups of handlers. It reads and changes the replicated state and reports
// errors. In its methods, action names the operation in the process log.
type handlerBase struct {
	cluster     Cluster
	dataPlane   DataPlane
	propagation Propagation
	log         *zap.Logger
}

// stateSnapshot returns an immutable snapshot of the current state.
func (b *handlerBase) stateSnapshot() *state.View { return b.cluster.State().View() }

// toHTTPError converts an error of a dependency into the error for the client.
func (b *handlerBase) toHTTPError(action string, err error) error {
	return problem.FromError(b.log, action, err)
}

// commitCommand commits cmd and returns its result, without waiting until the change takes effect on the nodes.
func (b *handlerBase) commitCommand(ctx context.Context, action, commandID string, cmd command.Command) (any, error) {
	result, err := b.cluster.ProposeID(ctx, commandID, cmd)
	if err != nil {
		return nil, b.toHTTPError(action, err)
	}
	b.log.Info(action, zap.String("op", commandID))
	return result, nil
}

// commitAndAwaitEnforcement commits cmd, waits until every node enforces it for the given tenants, and returns its result.
func (b *handlerBase) commitAndAwaitEnforcement(ctx context.Context, action, commandID string, cmd command.Command,
	tenants ...bulkhead.TenantID) (any, error) {
	result, err := b.commitCommand(ctx, action, commandID, cmd)
	if err != nil {
		return nil, err
	}
	return result, b.awaitTenantConfigOnAllNodes(ctx, action, tenants...)
}

// proposeBestEffort commits cmd and waits until this node enforces it. It waits at most
// newKeyPropagationTimeout for the other nodes and only logs a timeout, because the response may contain an
// API key that is shown once.
func (b *handlerBase) proposeBestEffort(ctx context.Context, action, commandID string, cmd command.Command,
	tenant bulkhead.TenantID) error {
	if _, err := b.commitCommand(ctx, action, commandID, cmd); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), configEnforcementTimeout)
	defer cancel()
	if err := b.awaitTenantConfigOnThisNode(ctx, action, tenant); err != nil {
		return err
	}

	ctx, cancel = context.WithTimeout(ctx, newKeyPropagationTimeout)
	defer cancel()
	if err := b.propagation.WaitApplied(ctx, b.stateSnapshot().Index()); err != nil {
		b.log.Warn(action+": not yet applied on every node", zap.Error(err))
	}
	return nil
}

// awaitTenantConfigOnAllNodes waits until every node that may still serve requests enforces the current state of the
// given tenants. It keeps waiting if the client disconnects.
func (b *handlerBase) awaitTenantConfigOnAllNodes(ctx context.Context, action string, tenants ...bulkhead.TenantID) error {
	if len(tenants) == 0 {
		return nil
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), configEnforcementTimeout)
	defer cancel()
	if err := b.awaitTenantConfigOnThisNode(ctx, action, tenants...); err != nil {
		return err
	}
	if err := b.propagation.WaitApplied(ctx, b.stateSnapshot().Index()); err != nil {
		b.log.Error(action+": wait for the other nodes", zap.Error(err))
		return huma.Error504GatewayTimeout("the change is stored, but not every node has confirmed that it is in effect; retry")
	}
	return nil
}

// awaitTenantConfigOnThisNode waits until this node enforces the current state of the given tenants.
func (b *handlerBase) awaitTenantConfigOnThisNode(ctx context.Context, action string, tenants ...bulkhead.TenantID) error {
	for _, id := range tenants {
		tenant, _ := b.stateSnapshot().Tenant(id)
		if err := b.dataPlane.Await(ctx, id, tenant.Rev); err != nil {
			b.log.Error(action+": wait for the data plane", zap.String("tenant", string(id)), zap.Error(err))
			return huma.Error504GatewayTimeout("the change is stored, but this node has not confirmed that it is in effect; retry")
		}
	}
	return nil
}

// requireTenant returns a 404 error if the tenant does not exist.
func (b *handlerBase) requireTenant(id bulkhead.TenantID) error {
	if _, ok := b.stateSnapshot().Tenant(id); !ok {
		return authz.TenantNotFound(id)
	}
	return nil
}

// authzResourceForTenant returns the resource to authorize and audit for a request that acts on one tenant. If the
// tenant does not exist, it also returns a 404 error.
func (b *handlerBase) authzResourceForTenant(name string) (authz.Resource, error) {
	id := bulkhead.TenantID(name)
	return authz.Resource{Tenants: []bulkhead.TenantID{id}, Object: "Tenant " + name}, b.requireTenant(id)
}

// authzResourceForTenantRead returns the resource to authorize for a read whose URL path names a tenant. It is an
// authz.DescribeFunc.
func (b *handlerBase) authzResourceForTenantRead(_ context.Context, in *tenantReadInput) (authz.Resource, error) {
	return b.authzResourceForTenant(in.Tenant)
}

// authzResourceForList returns the resource to authorize for a list request. The list is restricted to tenant or, if
// that is empty, covers all tenants that the caller may see. Each of those tenants gets an audit record.
func authzResourceForList(ctx context.Context, tenant, object string) authz.Resource {
	if tenant != "" {
		return authz.Resource{Tenants: []bulkhead.TenantID{bulkhead.TenantID(tenant)}, Object: object}
	}
	visible, _ := authz.CallerFrom(ctx).VisibleTenants()
	return authz.Resource{Tenants: visible, Object: object}
}

// authzResourceForListOrNotFound is like authzResourceForList, but also returns a 404 error for an unknown tenant.
func (b *handlerBase) authzResourceForListOrNotFound(ctx context.Context, tenant, object string) (authz.Resource, error) {
	resource := authzResourceForList(ctx, tenant, object)
	if tenant == "" {
		return resource, nil
	}
	return resource, b.requireTenant(bulkhead.TenantID(tenant))
}

// authzResourceFuncForList returns a function that determines the resource to authorize for a list request with an optional
// tenant filter. object names the list in audit events.
func (b *handlerBase) authzResourceFuncForList(object string) authz.DescribeFunc[tenantFilterInput] {
	return func(ctx context.Context, in *tenantFilterInput) (authz.Resource, error) {
		return b.authzResourceForListOrNotFound(ctx, in.Tenant, object)
	}
}

// matchesFilter reports whether value passes an optional filter: the filter is empty or equals value.
func matchesFilter[S ~string](filter string, value S) bool {
	return filter == "" || filter == string(value)
}

// shouldListTenant reports whether a list includes the rows of a tenant. They must pass the optional tenant
// filter, and the caller must be allowed to see them.
func shouldListTenant(ctx context.Context, tenantFilter string, tenant bulkhead.TenantID) bool {
	return matchesFilter(tenantFilter, tenant) && authz.CallerFrom(ctx).CanSeeTenant(tenant)
}

// callerName returns the caller's email address, or else the subject, for records that name an author.
func callerName(ctx context.Context) string {
	const maxLength = 256
	principal := authz.CallerFrom(ctx).Principal
	name := cmp.Or(principal.Email, principal.Subject)
	return name[:min(len(name), maxLength)]
}

// timeFromMillis converts Unix milliseconds to a time in UTC, and 0 to the zero time. It truncates to
// whole seconds, so that all results have the same length in JSON and sort as text.
func timeFromMillis(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms).UTC().Truncate(time.Second)
}

// lineWriter buffers the body of a streamed response.
type lineWriter struct {
	*bufio.Writer
	flusher http.Flusher // nil if the connection cannot be flushed
}

// flushToClient sends the buffered lines now. It also returns the error of any earlier write.
func (w lineWriter) flushToClient() error {
	err := w.Flush()
	if w.flusher != nil {
		w.flusher.Flush()
	}
	return err
}

// streamLines returns a response of JSON lines that write produces. If write fails, the connection is
// aborted, so that the client cannot mistake a truncated response for a complete one.
func (b *handlerBase) streamLines(action string, write func(ctx context.Context, out lineWriter) error) *huma.StreamResponse {
	return &huma.StreamResponse{Body: func(resp huma.Context) {
		resp.SetHeader("Content-Type", mediaTypeJSONLines)
		body := resp.BodyWriter()
		out := lineWriter{Writer: bufio.NewWriterSize(body, 32<<10)}
		out.flusher, _ = body.(http.Flusher)

		err := write(resp.Context(), out)
		if err == nil {
			err = out.Flush()
		}
		if err != nil {
			b.log.Warn(action, zap.Error(err))
			panic(http.ErrAbortHandler)
		}
	}}
}

// sleep waits for delay and returns true, or returns false as soon as ctx ends.
func sleep(ctx context.Context, delay time.Duration) bool {
	select {
	case <-time.After(delay):
		return true
	case <-ctx.Done():
		return false
	}
}
