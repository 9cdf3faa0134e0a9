package gateway

import (
	"io"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// clientAddr returns the client's address, given the connection's remote address peer and the
// lines of X-Forwarded-For. Each trusted proxy is believed about the hop before it, so the
// client is the last address in the list that is not a trusted proxy.
func (g *Gateway) clientAddr(peer netip.Addr, lines []string) netip.Addr {
	if !g.cfg.UseForwardedFor || !containsAddr(g.cfg.TrustedProxies, peer) {
		return peer
	}
	for _, text := range slices.Backward(strings.Split(strings.Join(lines, ","), ",")) {
		text = strings.TrimSpace(text)
		a, err := netip.ParseAddr(strings.Trim(text, "[]"))
		if ap, portErr := netip.ParseAddrPort(text); portErr == nil { // Azure's load balancers append the port.
			a, err = ap.Addr(), nil
		}
		if err != nil {
			return peer
		}
		peer = a.Unmap().WithZone("")
		if !containsAddr(g.cfg.TrustedProxies, peer) {
			return peer
		}
	}
	return peer
}

// serveHealthCheck responds to the unauthenticated probes of load balancers and reports whether
// the request was one. /healthz succeeds while the node runs, and /readyz while it can serve
// requests. OPTIONS /, HAProxy's default probe, is treated like /readyz.
func (x *exchange) serveHealthCheck() bool {
	status, path := http.StatusOK, x.r.URL.Path
	isRead := x.r.Method == http.MethodGet || x.r.Method == http.MethodHead
	switch {
	case path == "/healthz" && isRead:
	case path == "/readyz" && isRead, path == "/" && x.r.Method == http.MethodOptions:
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
