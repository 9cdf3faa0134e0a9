package gateway

import (
	"net/http"
	"slices"
)

// share lets pages of the configured origins read the response (CORS, section 3.2 of the
// Fetch standard). It never allows cookies, with which a page could act for its visitor.
func (x *exchange) share() {
	if len(x.g.cfg.Origins) == 0 {
		return
	}
	h, origin := x.w.Header(), x.r.Header.Get("Origin")
	h["Vary"] = []string{"Origin"}
	if slices.Contains(x.g.cfg.Origins, origin) {
		h["Access-Control-Allow-Origin"], h["Access-Control-Expose-Headers"] = []string{origin}, []string{"*"}
	}
}

// preflight answers the request by which a browser asks whether a page may send another
// one. It has no key. preflight returns false if the request is none, or if the page's
// origin is not configured.
func (x *exchange) preflight() bool {
	h := x.w.Header()
	if x.r.Method != http.MethodOptions || x.r.Header["Access-Control-Request-Method"] == nil || h["Access-Control-Allow-Origin"] == nil {
		return false
	}
	h["Access-Control-Allow-Methods"] = []string{"GET, HEAD, POST"}
	if names := x.r.Header["Access-Control-Request-Headers"]; len(names) > 0 {
		h["Access-Control-Allow-Headers"] = names
	}
	h["Access-Control-Max-Age"] = []string{"7200"} // seconds; browsers use no longer time
	x.w.WriteHeader(http.StatusNoContent)
	return true
}
