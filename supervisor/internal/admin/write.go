package admin

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/danielgtaylor/huma/v2"
	"go.uber.org/zap"
)

// effectTimeout limits how long a change waits until workers enforce it. A worker that
// does not follow is killed well before that.
const effectTimeout = 30 * time.Second

// WriteInput is embedded in the input of every write. It is exported because huma fills
// only exported embedded fields.
type WriteInput struct {
	Op  string `header:"Idempotency-Key" doc:"names this write: the same name again has no second effect; default: a new one" minLength:"8" maxLength:"100" pattern:"^[!-~]+$"`
	who string
}

var _ huma.Resolver = (*WriteInput)(nil)

// Resolve implements huma.Resolver. It makes idempotency keys unique to the caller, so
// that nobody can read or block another person's write by reusing its key.
func (w *WriteInput) Resolve(ctx huma.Context) []error {
	p := callerOf(ctx.Context()).principal
	w.who = p.Method + "\x00" + p.Issuer + "\x00" + p.Subject
	return nil
}

// op returns the command id of the write. It is the same for every repetition with the
// same idempotency key.
func (w WriteInput) op() string {
	if w.Op == "" {
		return "admin-" + rand.Text()
	}
	sum := sha256.Sum256([]byte("bulkhead/write\x00" + w.who + "\x00" + w.Op))
	return "admin-" + hex.EncodeToString(sum[:16])
}

// fix sets a random idempotency key if the client sent none. Writes need one if they
// consist of several commands, or if their event names an id derived from the key.
func (w *WriteInput) fix() {
	if w.Op == "" {
		w.Op = rand.Text()
	}
}

// Inputs that several operations have.
type (
	// tenantsInput is that of a list.
	tenantsInput struct {
		Tenant string `query:"tenant" maxLength:"63" doc:"default: all tenants that the caller may see"`
	}
	ofTenantInput struct {
		Tenant string `path:"tenant" maxLength:"63"`
	}
	bodyInput[T any] struct {
		WriteInput
		Body T
	}
	tenantBodyInput[T any] struct {
		WriteInput
		Tenant string `path:"tenant" maxLength:"63"`
		Body   T
	}
)

// reply is the output of an operation that answers JSON.
type reply[T any] struct{ Body T }

func answer[T any](body T) *reply[T] { return &reply[T]{body} }

// operation returns the description of a route. Reads use GET; changes use POST, PUT or
// DELETE.
func operation(id, method, path, summary string) huma.Operation {
	return huma.Operation{
		OperationID: id, Method: method, Path: "/admin/v1" + path, Summary: summary,
		MaxBodyBytes: 1 << 20, BodyReadTimeout: 30 * time.Second,
		Errors: []int{http.StatusUnauthorized, http.StatusUnprocessableEntity, http.StatusInternalServerError},
	}
}

// propose commits cmd to the replicated log under the id op, and returns its result.
// Then it waits until every node acts on the change for the given tenants. what names
// the change in the log of the process.
func (a *API) propose(ctx context.Context, what, op string, cmd command.Command, tenants ...bulkhead.TenantID) (any, error) {
	result, err := a.cfg.Cluster.ProposeID(ctx, op, cmd)
	if err != nil {
		return nil, a.fail(what, err)
	}
	a.cfg.Log.Info(what, zap.String("op", op))
	return result, a.await(ctx, what, tenants)
}

// hasten is like propose, but does not fail if other nodes are slow: the change may
// have created a key that can be shown only now. It waits for them no longer than
// spread.
func (a *API) hasten(ctx context.Context, what, op string, cmd command.Command, tenant bulkhead.TenantID) error {
	if _, err := a.cfg.Cluster.ProposeID(ctx, op, cmd); err != nil {
		return a.fail(what, err)
	}
	a.cfg.Log.Info(what, zap.String("op", op))
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), effectTimeout)
	defer cancel()
	if err := a.awaitHere(ctx, what, []bulkhead.TenantID{tenant}); err != nil {
		return err
	}
	bounded, stop := context.WithTimeout(ctx, spread)
	defer stop()
	if err := a.everywhere(bounded); err != nil {
		a.cfg.Log.Warn(what+": not yet known on every node", zap.Error(err))
	}
	return nil
}

// await returns once the change is in force for the given tenants, on this node and on
// every other one that may still serve. It goes on if the client disconnects.
func (a *API) await(ctx context.Context, what string, tenants []bulkhead.TenantID) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), effectTimeout)
	defer cancel()
	if err := a.awaitHere(ctx, what, tenants); err != nil {
		return err
	}
	if len(tenants) == 0 {
		return nil
	}
	if err := a.everywhere(ctx); err != nil {
		a.cfg.Log.Error(what+": wait for the other nodes", zap.Error(err))
		return huma.Error504GatewayTimeout("the change is stored, but not every node has confirmed that it is in force; repeat it")
	}
	return nil
}

// awaitHere returns once this node acts on the current state of the given tenants.
func (a *API) awaitHere(ctx context.Context, what string, tenants []bulkhead.TenantID) error {
	for _, id := range tenants {
		t, _ := a.cfg.Cluster.State().View().Tenant(id)
		if err := a.cfg.Effects.Await(ctx, id, t.Rev); err != nil {
			a.cfg.Log.Error(what+": wait for effect", zap.String("tenant", string(id)), zap.Error(err))
			return huma.Error504GatewayTimeout("the change is stored, but this node has not confirmed that it is in force; repeat it")
		}
	}
	return nil
}
