package gateway

import (
	"net/http"
	"slices"
)

// setCORSHeaders lets web pages of the configured origins read the response (Fetch standard,
// section 3.2). It never allows cookies, which would let a page act on behalf of its visitor.
func (x *exchange) setCORSHeaders() {
	if len(x.g.cfg.Origins) == 0 {
		return
	}
	h, origin := x.w.Header(), x.r.Header.Get("Origin")
	h["Vary"] = []string{"Origin"}
	if slices.Contains(x.g.cfg.Origins, origin) {
		h["Access-Control-Allow-Origin"], h["Access-Control-Expose-Headers"] = []string{origin}, []string{"*"}
	}
}

// servePreflight responds to a CORS preflight request, which carries no credential. It returns
// false if the request is not a preflight request or its origin is not allowed.
func (x *exchange) servePreflight() bool {
	h := x.w.Header()
	if x.r.Method != http.MethodOptions || x.r.Header["Access-Control-Request-Method"] == nil || h["Access-Control-Allow-Origin"] == nil {
		return false
	}
	h["Access-Control-Allow-Methods"] = []string{"GET, HEAD, POST"}
	if names := x.r.Header["Access-Control-Request-Headers"]; len(names) > 0 {
		h["Access-Control-Allow-Headers"] = names
	}
	h["Access-Control-Max-Age"] = []string{"7200"} // In seconds; browsers cap it at two hours.
	x.w.WriteHeader(http.StatusNoContent)
	return true
}
