package daemon

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/netip"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/dataplane/gateway"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/dataplane/keytable"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/dataplane/relay"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/sso"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
)

// openRouter creates the router, which passes each request to the node that runs its tenant. The
// agent, the controller and the gateway are created later, so they are reached through closures.
func (n *Node) openRouter() error {
	var err error
	n.router, err = relay.New(relay.Config{
		Node:             n.cfg.NodeID,
		Table:            n.apiKeyTable,
		Workers:          relay.Local{Manager: n.tenants},
		Dialer:           n.streams,
		Caller:           n.transport,
		Members:          n.memberIDs,
		HoldsLease:       func() bool { return n.agent.Lease().Held() },
		WaitLeaseExpired: func(ctx context.Context, node string) error { return n.controller.WaitLeaseExpired(ctx, node) },
		AdmitRemote:      func(tenant bulkhead.TenantID) (func(), error) { return n.gateway.AdmitRemote(tenant) },
		Metrics:          n.metrics,
		Log:              n.log.Named("relay"),
	})
	if err != nil {
		return fmt.Errorf("set up the relay: %w", err)
	}
	return nil
}

// openDataPort loads the TLS certificate and opens the port of the inference API.
func (n *Node) openDataPort() error {
	var err error
	n.certs, err = newCertReloader(n.cfg.TLS, n.log)
	if err != nil {
		return err
	}

	deps := gatewayDeps{
		keys:           &apiKeys{table: n.apiKeyTable, ready: n.canServe},
		onAuthFailure:  n.authFailureCounter("data"),
		router:         n.router,
		tls:            n.certs.dataPortConfig(),
		acceptsTraffic: n.acceptsTraffic,
		metrics:        n.metrics,
		observer:       n.telemetry,
		log:            n.log.Named("gateway"),
	}
	if n.sso != nil {
		deps.tokens = &userTokens{sso: n.sso, table: n.apiKeyTable}
	}
	n.gateway, err = newGateway(&n.cfg, deps)
	if err != nil {
		return err
	}
	n.onClose(func() { n.gateway.Close() })
	return nil
}

// DataAddr returns the address of the inference API.
func (n *Node) DataAddr() net.Addr { return n.gateway.Addr() }

// gatewayDeps holds the components that newGateway needs to create the HTTP server of the inference API.
type gatewayDeps struct {
	keys           gateway.Keys
	tokens         gateway.Tokens // nil if no identity provider is configured
	onAuthFailure  func(client netip.Addr)
	router         *relay.Router
	tls            *tls.Config // nil for plain HTTP
	acceptsTraffic func() bool // result of the health check for load balancers
	metrics        prometheus.Registerer
	observer       gateway.Observer
	log            *zap.Logger
}

// newGateway listens on cfg.Listen and returns a gateway for that listener.
func newGateway(cfg *configs.Server, deps gatewayDeps) (*gateway.Gateway, error) {
	listener, err := listen("listen", cfg.Listen)
	if err != nil {
		return nil, err
	}

	limits := cfg.Gateway
	gw, err := gateway.New(gateway.Config{
		Listener:        listener,
		TLS:             deps.tls,
		AllowPlain:      cfg.AllowPlain,
		Keys:            deps.keys,
		Tokens:          deps.tokens,
		OnAuthFailure:   deps.onAuthFailure,
		Workers:         deps.router,
		TrustedProxies:  cfg.Balancer.Addresses,
		UseForwardedFor: cfg.Balancer.Client == configs.ForwardedFor,
		Available:       deps.acceptsTraffic,
		Origins:         cfg.Gateway.Origins,
		Metrics:         deps.metrics,
		Observer:        deps.observer,
		Log:             deps.log,
		TenantLimits: gateway.TenantLimits{
			Connections:          limits.Connections,
			InFlight:             limits.InFlight,
			BufferedBytes:        int64(limits.BufferedBytes),
			MaxBody:              int64(limits.MaxBody),
			MinBodyRate:          int64(limits.MinBodyRate),
			WriteTimeout:         limits.WriteTimeout,
			ResponseTimeout:      limits.ResponseTimeout,
			RejectionDelay:       limits.RejectionDelay,
			MaxDelayedRejections: limits.MaxDelayedRejections,
		},
		ListenerLimits: gateway.ListenerLimits{HeaderTimeout: limits.HeaderTimeout},
	})
	if err != nil {
		listener.Close()
		return nil, fmt.Errorf("set up the data port: %w", err)
	}
	return gw, nil
}

// apiKeys implements gateway.Keys. It looks up clients' API keys in the node's in-memory table of key hashes.
type apiKeys struct {
	table *keytable.Table
	ready func() bool
}

// Lookup implements gateway.Keys.
func (k *apiKeys) Lookup(hash *[32]byte) (gateway.Identity, bool) {
	entry := k.table.Lookup(hash)
	if entry == nil {
		return gateway.Identity{}, false
	}
	return gateway.Identity{
		Tenant:          entry.Tenant,
		Key:             entry.KeyID,
		Rev:             entry.Rev(),
		ExpiresAt:       entry.ExpiresAt,
		Revoked:         entry.Revoked,
		KeySuspended:    entry.KeySuspended,
		TenantSuspended: entry.TenantSuspended(),
		Sources:         entry.Sources,
	}, true
}

// Ready implements gateway.Keys.
func (k *apiKeys) Ready() bool { return k.ready() }

// userTokens implements gateway.Tokens with the identity providers and the key table.
type userTokens struct {
	sso   *sso.Authenticator
	table *keytable.Table
}

// Authenticate implements gateway.Tokens. A tenant that is not in the table counts as suspended.
func (t *userTokens) Authenticate(ctx context.Context, token string) (gateway.Identity, error) {
	user, err := t.sso.IdentifyUser(ctx, token)
	if err != nil {
		return gateway.Identity{}, err
	}
	identity := gateway.Identity{Tenant: user.Tenant, Key: user.ID, ExpiresAt: user.ExpiresAt, User: &user.User, TenantSuspended: true}
	if route := t.table.Tenant(user.Tenant); route != nil {
		identity.Rev = route.Rev()
		identity.TenantSuspended = route.Suspended()
	}
	return identity, nil
}
