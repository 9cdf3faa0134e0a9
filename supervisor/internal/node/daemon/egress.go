package daemon

import (
	"net/url"
	"strings"

	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/egress"
	"golang.org/x/net/http/httpproxy"
)

// wayOut returns the egress of every tenant as the configuration says.
func wayOut(cfg *configs.Egress) egress.Config {
	out := egress.Config{MaxOpen: 2048, DialRate: 500, DialBurst: 1024, Allow: cfg.Allow, Source: cfg.Source, Proxy: cfg.Proxy, Proxies: map[string]egress.Proxy{}}
	for name, p := range cfg.Proxies {
		u, _ := url.Parse(p.URL) // was checked
		out.Proxies[name] = egress.Proxy{Address: u.Host, User: p.User, PasswordFile: p.PasswordFile}
	}
	byHost := (&httpproxy.Config{HTTPSProxy: "http://proxy", NoProxy: strings.Join(cfg.NoProxy, ",")}).ProxyFunc()
	out.Bypass = func(address string) bool {
		via, err := byHost(&url.URL{Scheme: "https", Host: address})
		return err == nil && via == nil
	}
	return out
}
