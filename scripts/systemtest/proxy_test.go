package systemtest

import (
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"net/url"
)

// runProxy, at args[0] for the server args[1], is the bare Go reverse proxy that Bulkhead's cost is held against:
// no authentication, no limits, no log.
func runProxy(args []string) error {
	target, err := url.Parse(args[1])
	if err != nil {
		return err
	}
	proxy := &httputil.ReverseProxy{
		Rewrite:       func(r *httputil.ProxyRequest) { r.SetURL(target) },
		FlushInterval: -1,
		ErrorLog:      log.New(io.Discard, "", 0), // clients hang up on purpose
		Transport:     &http.Transport{MaxIdleConnsPerHost: 4096, DisableCompression: true},
	}
	return http.ListenAndServe(args[0], proxy)
}
