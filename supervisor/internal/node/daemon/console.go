package daemon

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/console"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/signin"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/launchcheck"
)

// newConsole returns the web console, which is a client of api.
func (n *Node) newConsole(api http.Handler) (http.Handler, error) {
	cfg := console.Config{
		API:           api,
		Sessions:      &n.sessions,
		Node:          n.cfg.NodeID,
		Launch:        n.checkProductionReadiness,
		OnAuthFailure: n.authFailureCounter("admin"),
		Log:           n.log.Named("console"),
	}
	for _, provider := range signInOptions(n.cfg.Access).Providers {
		cfg.Providers = append(cfg.Providers, signin.Provider{
			Issuer:     provider.Issuer,
			ClientID:   provider.ClientID,
			Scopes:     provider.Scopes,
			Audience:   provider.Audience,
			UseIDToken: provider.UseIDToken,
			HTTP:       n.sso.Client(provider.Issuer),
		})
	}
	return console.New(cfg)
}

// NewConsoleLink returns the path of a single-use link that signs in to the console with token.
// user is the name that the console shows.
func (n *Node) NewConsoleLink(user, token string) string {
	return n.sessions.NewLink(user, token).Link
}

// checkProductionReadiness checks whether a team's setup is ready for production (see package launchcheck), with test
// requests to this node's own inference port.
func (n *Node) checkProductionReadiness(ctx context.Context, api *client.Client, team, model string) (any, error) {
	scheme := "http://"
	transport := &http.Transport{DisableKeepAlives: true}
	if n.certs != nil {
		// The certificate need not be valid for the loopback address, so it is pinned instead.
		scheme = "https://"
		transport.TLSClientConfig = &tls.Config{InsecureSkipVerify: true, VerifyConnection: n.verifyOwnCertificate}
	}

	teams, err := launchcheck.ParseTeams([]string{team})
	if err != nil {
		return nil, err
	}
	gateway := &launchcheck.Gateway{URL: scheme + LocalDialAddr(n.DataAddr().String()), HTTP: &http.Client{Transport: transport}}
	checker, err := launchcheck.New(ctx, launchcheck.Config{Admin: api, Gateway: gateway, Model: model})
	if err != nil {
		return nil, err
	}
	return checker.CheckTeams(ctx, teams)
}

// verifyOwnCertificate returns an error unless the server of conn presented this node's certificate.
func (n *Node) verifyOwnCertificate(conn tls.ConnectionState) error {
	if !bytes.Equal(n.certs.current().Certificate[0], conn.PeerCertificates[0].Raw) {
		return errors.New("the data port did not present this node's certificate")
	}
	return nil
}

// LocalDialAddr returns the address at which programs on this host reach a listener on addr. It
// replaces an unspecified host by the loopback address.
func LocalDialAddr(addr string) string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return addr
	}
	if host == "" || net.ParseIP(host).IsUnspecified() {
		return net.JoinHostPort("127.0.0.1", port)
	}
	return addr
}
