package gateway

import (
	"io"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// clientOf returns the address of the client whose request came over a connection from peer, with
// these lines of X-Forwarded-For. Only balancers are believed, each about who is before it: the
// client is the last address that is not a balancer's.
func (g *Gateway) clientOf(peer netip.Addr, lines []string) netip.Addr {
	if !g.cfg.UseForwardedFor || !from(g.cfg.TrustedProxies, peer) {
		return peer
	}
	for _, text := range slices.Backward(strings.Split(strings.Join(lines, ","), ",")) {
		text = strings.TrimSpace(text)
		a, err := netip.ParseAddr(strings.Trim(text, "[]"))
		if ap, bad := netip.ParseAddrPort(text); bad == nil { // Azure's balancers add the port
			a, err = ap.Addr(), nil
		}
		if err != nil {
			return peer
		}
		if peer = a.Unmap().WithZone(""); !from(g.cfg.TrustedProxies, peer) {
			return peer
		}
	}
	return peer
}

// healthCheck answers the questions of balancers, which have no key: /healthz whether the node
// runs, /readyz whether it wants requests. OPTIONS / is what HAProxy asks unless told otherwise. It
// returns false for other requests.
func (x *exchange) healthCheck() bool {
	status, path := http.StatusOK, x.r.URL.Path
	switch {
	case path == "/healthz" && (x.r.Method == http.MethodGet || x.r.Method == http.MethodHead):
	case path == "/readyz" && (x.r.Method == http.MethodGet || x.r.Method == http.MethodHead), path == "/" && x.r.Method == http.MethodOptions:
		if !x.g.cfg.Available() {
			status = http.StatusServiceUnavailable
		}
	default:
		return false
	}
	x.w.Header()["Cache-Control"] = []string{"no-store"}
	x.w.WriteHeader(status)
	io.WriteString(x.w, strings.ToLower(http.StatusText(status))+"\n")
	return true
}
