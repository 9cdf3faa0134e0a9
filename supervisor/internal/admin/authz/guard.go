package authz

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/problem"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
	"github.com/danielgtaylor/huma/v2"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"go.uber.org/zap"
)

// Authenticator identifies users by their bearer tokens. It must be safe for concurrent use.
type Authenticator interface {
	// Identify returns the user to whom token belongs. It returns a *bulkhead.Error of kind
	// Unauthenticated if the token is invalid, and of kind Unavailable if it cannot be checked now.
	Identify(ctx context.Context, token string) (access.Principal, error)
}

// Recorder writes to the audit log. It must be safe for concurrent use.
type Recorder interface {
	// Record returns nil once event is committed to the named log.
	Record(ctx context.Context, log string, event audit.Event) error
}

// Config selects the credentials that a Guard accepts and where it records requests.
type Config struct {
	// Token is the admin token. It is required.
	Token Token
	// TokenReadsContent lets the holder of the admin token read tenants' request logs without a
	// grant. Set it only if no identity provider is configured, because then no tenant owner can
	// sign in to create a grant.
	TokenReadsContent bool
	// Users identifies users by their SSO tokens. If nil, only the admin token is accepted.
	Users Authenticator
	// Recorder receives the audit events. It is required.
	Recorder Recorder
	// OnAuthFailure, if not nil, is called with the client's address for every invalid credential.
	// It must not block.
	OnAuthFailure func(addr netip.Addr)
	// Metrics, if not nil, registers the Guard's counter of writes whose outcome could not be recorded in the audit
	// log.
	Metrics prometheus.Registerer
	// TrustedProxies lists the load balancers that may report in X-Forwarded-Proto that a client used HTTPS.
	TrustedProxies []netip.Prefix
}

// Node gives a Guard access to the node on which it runs. All fields are required.
type Node struct {
	ID  string
	Log *zap.Logger
	// View returns the current replicated state, which holds the tenants and their grants.
	View func() *state.View
	// NoLeaderMessage returns a diagnosis if the cluster has no leader, and "" otherwise. That is
	// the usual reason why an audit event cannot be committed.
	NoLeaderMessage func(ctx context.Context) string
}

// Guard authorizes and audits the operations that are registered with it. It is safe for concurrent
// use once all operations are registered.
type Guard struct {
	cfg  Config
	node Node

	publicPatterns              map[string]bool // ServeMux patterns of the operations that need no credential
	operationsWithoutAccessRule []string        // IDs of the operations that have no rule in package access
	failedOutcomeAuditCounter   prometheus.Counter
}

// NewGuard returns a Guard without operations. It fails if a required field of cfg is missing.
func NewGuard(cfg Config, node Node) (*Guard, error) {
	if cfg.Token.isZero() || cfg.Recorder == nil {
		return nil, errors.New("an admin token and an audit recorder are required")
	}
	if cfg.OnAuthFailure == nil {
		cfg.OnAuthFailure = func(netip.Addr) {}
	}

	lostOutcomes := promauto.With(cfg.Metrics).NewCounter(prometheus.CounterOpts{
		Name: "bulkhead_admin_outcomes_unrecorded_total",
		Help: "Changes that were made but whose outcome is missing from the audit log.",
	})
	return &Guard{cfg: cfg, node: node, publicPatterns: map[string]bool{}, failedOutcomeAuditCounter: lostOutcomes}, nil
}

// CheckRules returns an error if an operation was passed to Register that has no rule in package
// access. Such an operation is not served.
func (g *Guard) CheckRules() error {
	if len(g.operationsWithoutAccessRule) > 0 {
		return fmt.Errorf("package access has no rule for %s", strings.Join(g.operationsWithoutAccessRule, ", "))
	}
	return nil
}

// DescribeFunc returns the resource that a request with the given input acts on. It runs before
// authorization, so it must not change the replicated state.
//
// Its error is returned to the client, unless the caller may not perform the operation on the
// resource's tenants. A 404 error is always returned, so it must be the same for a missing object
// and for a hidden one.
type DescribeFunc[I any] func(ctx context.Context, in *I) (Resource, error)

// Register adds op to api. Its handler runs only after the request has been authorized and, if it is a write,
// announced in the audit log. The package comment lists the steps.
func Register[I, O any](g *Guard, api huma.API, op huma.Operation, describe DescribeFunc[I], handle func(context.Context, *I) (*O, error)) {
	rule, ok := access.Find(op.OperationID)
	if !ok {
		g.operationsWithoutAccessRule = append(g.operationsWithoutAccessRule, op.OperationID)
		return
	}
	if rule.Public {
		g.publicPatterns[op.Method+" "+op.Path] = true
		op.Security = []map[string][]string{{}}
	}
	if !rule.Unaudited {
		op.Parameters = append(op.Parameters, auditReasonHeaderParam(rule.RequiresReason))
	}

	huma.Register(api, op, func(ctx context.Context, in *I) (*O, error) {
		caller := CallerFrom(ctx)
		if !rule.Public && !caller.Principal.IsAuthenticated() {
			// Authenticate has rejected such requests already. This is a second line of defense.
			g.node.Log.DPanic("internal error: an unauthenticated request reached " + rule.Action)
			return nil, problem.New(http.StatusUnauthorized, bulkhead.CodeUnauthenticated, tokenRequiredMessage)
		}
		caller.accessRule = rule

		resource, err := describe(ctx, in)
		req := &request{guard: g, caller: caller, resource: resource, isWrite: op.Method != http.MethodGet}
		if err := req.authorizeAndAuditStart(ctx, err); err != nil {
			return nil, err
		}

		out, err := handle(ctx, in)
		if err := req.recordHandlerResult(ctx, err); err != nil {
			return nil, err
		}
		return out, nil
	})
}

// auditReasonHeaderParam returns the OpenAPI description of the header wire.HeaderReason.
func auditReasonHeaderParam(required bool) *huma.Param {
	return &huma.Param{
		Name:        wire.HeaderReason,
		In:          "header",
		Description: "Reason for the request, which is recorded in the audit log. Required when using a grant.",
		Required:    required,
		Schema:      &huma.Schema{Type: huma.TypeString, MaxLength: new(audit.MaxText)},
	}
}
