package daemon

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/netip"

	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/dataplane/gateway"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/dataplane/keytable"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/dataplane/relay"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/sso"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
)

// keys implements gateway.Keys with the look-up table.
type keys struct {
	table *keytable.Table
	ready func() bool
}

func (k *keys) Lookup(hash *[32]byte) (gateway.Identity, bool) {
	e := k.table.Lookup(hash)
	if e == nil {
		return gateway.Identity{}, false
	}
	return gateway.Identity{
		Tenant: e.Tenant, Key: e.KeyID, Rev: e.Rev(), ExpiresAt: e.ExpiresAt,
		Revoked: e.Revoked, KeySuspended: e.KeySuspended, TenantSuspended: e.TenantSuspended(), Sources: e.Sources,
	}, true
}

func (k *keys) Ready() bool { return k.ready() }

// tokens implements gateway.Tokens with the identity providers and the look-up table.
type tokens struct {
	people *sso.Authenticator
	table  *keytable.Table
}

// newTokens returns nil if people is nil, because no identity provider is configured.
func newTokens(people *sso.Authenticator, table *keytable.Table) gateway.Tokens {
	if people == nil {
		return nil
	}
	return &tokens{people, table}
}

func (t *tokens) Authenticate(ctx context.Context, token string) (gateway.Identity, error) {
	m, err := t.people.IdentifyUser(ctx, token)
	if err != nil {
		return gateway.Identity{}, err
	}
	g := gateway.Identity{Tenant: m.Tenant, Key: m.ID, ExpiresAt: m.ExpiresAt, User: &m.User, TenantSuspended: true}
	if route := t.table.Tenant(m.Tenant); route != nil {
		g.Rev, g.TenantSuspended = route.Rev(), route.Suspended()
	}
	return g, nil
}

// newGateway opens the data port. people and refused may be nil.
func newGateway(cfg *configs.Server, k *keys, people gateway.Tokens, refused func(netip.Addr), r *relay.Router,
	conf *tls.Config, available func() bool, reg prometheus.Registerer, o gateway.Observer, log *zap.Logger) (*gateway.Gateway, error) {
	l, err := net.Listen("tcp", cfg.Listen)
	if err != nil {
		return nil, fmt.Errorf("open the data port: %w", err)
	}
	g := cfg.Gateway
	gw, err := gateway.New(gateway.Config{
		Listener: l, TLS: conf, AllowPlain: cfg.AllowPlain, Keys: k, Tokens: people, OnAuthFailure: refused, Workers: r,
		TrustedProxies: cfg.Balancer.Addresses, UseForwardedFor: cfg.Balancer.Client == configs.ForwardedFor, Available: available,
		Origins: g.Origins, Metrics: reg, Observer: o, Log: log.Named("gateway"),
		TenantLimits: gateway.TenantLimits{
			Connections: g.Connections, InFlight: g.InFlight, BufferedBytes: int64(g.BufferedBytes), MaxBody: int64(g.MaxBody),
			MinBodyRate: int64(g.MinBodyRate), WriteTimeout: g.WriteTimeout, ResponseTimeout: g.ResponseTimeout,
			RejectionDelay: g.RejectionDelay, MaxDelayedRejections: g.MaxDelayedRejections,
		},
		ListenerLimits: gateway.ListenerLimits{HeaderTimeout: g.HeaderTimeout},
	})
	if err != nil {
		l.Close()
		return nil, fmt.Errorf("set up the data port: %w", err)
	}
	return gw, nil
}
