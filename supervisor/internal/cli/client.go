package cli

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/signin"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/launchcheck"
)

// newClient returns an admin API client for the addresses and token from the flags, the environment or
// the current context.
func (a *app) newClient() (*client.Client, error) {
	addrs, err := a.adminAddrs()
	if err != nil {
		return nil, err
	}
	token, err := a.adminToken(addrs)
	if err != nil {
		return nil, err
	}
	return a.newClientWithToken(addrs, token)
}

// adminToken returns the bearer token from the first of these sources: --token-file, the environment,
// the current context, the dev node of the current directory, or the login session for addrs.
func (a *app) adminToken(addrs []string) (string, error) {
	token := strings.TrimSpace(a.streams.Getenv("BULKHEAD_TOKEN"))
	if token != "" && a.tokenFile == "" {
		return token, nil
	}
	if file := cmp.Or(a.tokenFile, a.streams.Getenv("BULKHEAD_TOKEN_FILE"), a.currentContext.TokenFile); file != "" {
		return wire.ReadToken(file)
	}
	if token := a.devEnv["BULKHEAD_TOKEN"]; token != "" {
		return token, nil
	}
	token, err := a.sessionToken(context.Background(), addrs)
	if errors.Is(err, signin.ErrNoSession) {
		return "", usageErrorf(
			"no admin token: set BULKHEAD_TOKEN or BULKHEAD_TOKEN_FILE, use --token-file, or run bulkhead login\n" +
				"  for a node that bulkhead dev started, load the dev.env in its data directory: . " + devEnvPath)
	}
	return token, err
}

// newAnonymousClient returns an admin API client that sends no token.
func (a *app) newAnonymousClient() (*client.Client, error) {
	addrs, err := a.adminAddrs()
	if err != nil {
		return nil, err
	}
	return a.newClientWithToken(addrs, "")
}

func (a *app) newClientWithToken(addrs []string, token string) (*client.Client, error) {
	if err := checkAuditReason(a.auditReason); err != nil {
		return nil, err
	}
	return client.New(client.Config{
		Addrs:  addrs,
		Token:  token,
		Reason: a.auditReason,
		CAFile: a.caFilePath(),
		OnWait: a.startWaitIndicator,
		Hints: client.Hints{
			Addr:   "BULKHEAD_ADDR or --addr",
			Token:  "BULKHEAD_TOKEN and --token-file",
			Reason: "--reason TEXT",
			CA:     "BULKHEAD_CA_FILE or --ca-file",
		},
	})
}

// caFilePath returns the file with the trusted CA certificates, or "" to use the system's.
func (a *app) caFilePath() string {
	return cmp.Or(a.caFile, a.streams.Getenv("BULKHEAD_CA_FILE"), a.currentContext.CAFile)
}

// adminAddrs returns the admin API addresses. It loads the current context only if neither --addr nor
// the environment gives an address, so that the context's token is never sent to another address. If neither an
// address nor a credential is configured, it selects the node that bulkhead dev has started in the current directory.
func (a *app) adminAddrs() ([]string, error) {
	list := cmp.Or(a.addr, a.streams.Getenv("BULKHEAD_ADDR"))
	if list == "" {
		c, err := a.loadContexts()
		if err != nil {
			return nil, err
		}
		a.contextName, a.currentContext = c.Current, c.Contexts[c.Current]
		if a.contextName == "" && !a.hasCredentialSource() {
			a.devEnv = readDevEnv()
		}
		list = cmp.Or(a.currentContext.Addr, a.devEnv["BULKHEAD_ADDR"], client.DefaultAddr)
	}
	return parseAddrs(list)
}

// newInferenceClient returns a client for the inference API at addr, which may end in /v1. If addr is empty, it
// uses BULKHEAD_URL.
func (a *app) newInferenceClient(addr string) (*launchcheck.Gateway, error) {
	addr = cmp.Or(addr, a.streams.Getenv("BULKHEAD_URL"))
	if addr == "" {
		return nil, usageErrorf("no inference API address: set BULKHEAD_URL or use --url")
	}
	if !strings.Contains(addr, "://") {
		addr = "http://" + addr
	}
	u, err := url.Parse(addr)
	if err != nil || u.Host == "" || !slices.Contains([]string{"http", "https"}, u.Scheme) || u.User != nil || u.RawQuery != "" {
		return nil, usageErrorf("--url %q: expected http://HOST:PORT or https://HOST:PORT", addr)
	}

	transport := &http.Transport{DisableKeepAlives: true, TLSHandshakeTimeout: 5 * time.Second, ResponseHeaderTimeout: 2 * time.Minute}
	if file := a.caFilePath(); file != "" {
		transport.TLSClientConfig, err = client.LoadTLSConfig(file)
		if err != nil {
			return nil, err
		}
	}
	path := strings.TrimSuffix(strings.TrimRight(u.Path, "/"), "/v1")
	return &launchcheck.Gateway{
		URL: u.Scheme + "://" + u.Host + path,
		HTTP: &http.Client{
			Transport: transport,
			Timeout:   3 * time.Minute,
			// Following a redirect would send the API key to an address that the user did not choose.
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
	}, nil
}

func parseAddrs(list string) ([]string, error) {
	var out []string
	for part := range strings.SplitSeq(list, ",") {
		if strings.TrimSpace(part) == "" {
			continue
		}
		addr, err := client.ParseAddr(part)
		if err != nil {
			return nil, usageErrorf("%s", err)
		}
		out = append(out, addr)
	}
	if len(out) == 0 {
		return nil, usageErrorf("no admin address: set BULKHEAD_ADDR or use --addr")
	}
	return out, nil
}

// hasStatus reports whether err is an admin API error with one of the given HTTP status codes.
func hasStatus(err error, codes ...int) bool {
	p, ok := errors.AsType[*client.Problem](err)
	return ok && slices.Contains(codes, p.Status)
}
