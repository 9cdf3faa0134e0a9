package daemon

import (
	"net/url"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/egress"

	"golang.org/x/net/http/httpproxy"
)

// egressConfig returns the egress settings that apply to each tenant.
func egressConfig(cfg *configs.Egress) egress.Config {
	proxies := map[string]egress.Proxy{}
	for name, proxy := range cfg.Proxies {
		proxyURL, _ := url.Parse(proxy.URL) // validated with the configuration
		proxies[name] = egress.Proxy{Address: proxyURL.Host, User: proxy.User, PasswordFile: proxy.PasswordFile}
	}

	// Package httpproxy implements the syntax of NO_PROXY. The proxy's address is a placeholder.
	matcher := httpproxy.Config{HTTPSProxy: "http://proxy", NoProxy: strings.Join(cfg.NoProxy, ",")}
	proxyFor := matcher.ProxyFunc()

	return egress.Config{
		MaxOpen:   2048,
		DialRate:  500,
		DialBurst: 1024,
		Allow:     cfg.Allow,
		Source:    cfg.Source,
		Proxy:     cfg.Proxy,
		Proxies:   proxies,
		Bypass: func(address string) bool {
			proxy, err := proxyFor(&url.URL{Scheme: "https", Host: address})
			return err == nil && proxy == nil
		},
	}
}

// caBundlePaths lists where Linux distributions keep their CA certificates.
var caBundlePaths = []string{"/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"}

// systemCACache caches the host's CA certificates for workers, which cannot read files. It is safe for
// concurrent use.
type systemCACache struct {
	mu      sync.Mutex
	modTime time.Time // modification time of the file when pem was read
	pem     []byte
}

// read returns the certificates as PEM, or nil if there are none. It rereads a changed file.
func (r *systemCACache) read() []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, path := range caBundlePaths {
		info, err := os.Stat(path)
		if err != nil {
			continue
		}
		if !info.ModTime().Equal(r.modTime) {
			// An empty or unreadable file is being replaced, so the old certificates stay.
			if pem, err := os.ReadFile(path); err == nil && len(pem) > 0 {
				r.pem, r.modTime = pem, info.ModTime()
			}
		}
		break
	}
	return r.pem
}
