package console

import (
	"compress/gzip"
	"context"
	"crypto/sha256"
	"embed"
	"fmt"
	"html/template"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/signin"
	"go.uber.org/zap"
)

//go:embed pages assets
var embeddedFiles embed.FS

// assetTypes maps the files in assets/ to their media types.
var assetTypes = map[string]string{"console.css": "text/css", "console.js": "text/javascript", "icon.svg": "image/svg+xml"}

// contentSecurityPolicy is sent with every response.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types console"

const (
	maxFormBytes       = 4 << 20  // size limit of a form from a signed-in browser
	maxSignInFormBytes = 8 << 10  // size limit of the sign-in form, which needs no session
	maxJSONLinesBytes  = 64 << 20 // size limit of a streamed API response, which an untrusted worker may produce

	browserIOTimeout  = 30 * time.Second // limits sending a form and receiving a response
	pageTimeout       = 30 * time.Second // limits the API calls of one page
	formActionTimeout = 5 * time.Minute  // limits the API calls of one action
)

// Config configures a Console. All fields except Providers are required.
type Config struct {
	// API is the handler of the admin API, which the console calls in process.
	API      http.Handler
	Sessions *Sessions
	// Node is the ID of this node. It is part of cookie names, so that nodes on one host do not share cookies.
	Node string
	// Providers lists the identity providers. Without any, users can sign in only with one-time links.
	Providers []signin.Provider
	// Launch tests whether team, which is TENANT/PROJECT, is ready for production, and returns the findings. The
	// check sends requests to model or, if that is empty, to a route that the user can see.
	Launch func(ctx context.Context, api *client.Client, team, model string) (any, error)
	// OnAuthFailure is called with the browser's address for every invalid link.
	OnAuthFailure func(addr netip.Addr)
	Log           *zap.Logger
}

// Console is the handler of all paths under /console/. It is safe for concurrent use.
type Console struct {
	cfg         Config
	mux         *http.ServeMux
	crossOrigin http.CrossOriginProtection
	templates   *template.Template
	assetURLs   map[string]string // relative URLs by file name
}

// New returns a Console. It fails if a template does not parse.
func New(cfg Config) (*Console, error) {
	templates, err := template.New("").Funcs(templateFuncs()).ParseFS(embeddedFiles, "pages/*.html")
	if err != nil {
		return nil, fmt.Errorf("parse the console's templates: %w", err)
	}

	c := &Console{cfg: cfg, mux: http.NewServeMux(), templates: templates, assetURLs: map[string]string{}}
	if err := c.registerAssets(); err != nil {
		return nil, err
	}
	c.registerPages()
	return c, nil
}

// registerAssets serves each asset under a URL that contains its hash, so that browsers can cache it forever.
func (c *Console) registerAssets() error {
	for name, mediaType := range assetTypes {
		body, err := embeddedFiles.ReadFile("assets/" + name)
		if err != nil {
			return fmt.Errorf("read the console's assets: %w", err)
		}
		c.assetURLs[name] = fmt.Sprintf("assets/%.8x/%s", sha256.Sum256(body), name)
		c.mux.HandleFunc("GET /console/"+c.assetURLs[name], func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
			writeResponse(w, r, http.StatusOK, mediaType, body)
		})
	}
	return nil
}

// pageHandler serves one request. If it returns an error, the error is shown as a page.
type pageHandler func(*pageContext) error

// registerPages registers all pages directly under /console/, so that every link can be relative.
func (c *Console) registerPages() {
	c.handlePublic(http.MethodGet, "{$}", func(p *pageContext) error { return p.redirect("overview") })
	c.handlePublic(http.MethodGet, "{other}", func(*pageContext) error { return userError(http.StatusNotFound, "Page not found.") })
	c.handlePublic(http.MethodGet, "sign-in", func(p *pageContext) error { return p.renderSignIn(http.StatusOK, "") })
	c.handlePublic(http.MethodPost, "sign-in", (*pageContext).redeemSignInLink)
	c.handlePublic(http.MethodGet, "sso", (*pageContext).beginSSO)
	c.handlePublic(http.MethodGet, "callback", (*pageContext).finishSSO)
	c.handlePublic(http.MethodPost, "sign-out", (*pageContext).signOut)

	c.handleSignedIn(http.MethodGet, "live", maxSessionLifetime, (*pageContext).streamLiveRequests)
	c.handleSignedIn(http.MethodGet, "statement.note", pageTimeout, (*pageContext).downloadStatement)
	for _, page := range pages {
		c.handleSignedIn(http.MethodGet, page.Name, pageTimeout, page.serve)
	}
	for _, action := range formActions {
		c.handleSignedIn(http.MethodGet, action.Name, pageTimeout, action.serveForm)
		c.handleSignedIn(http.MethodPost, action.Name, formActionTimeout, action.submit)
	}
}

// handlePublic registers a handler that needs no session.
func (c *Console) handlePublic(method, name string, handler pageHandler) {
	c.mux.HandleFunc(method+" /console/"+name, func(w http.ResponseWriter, r *http.Request) {
		p := &pageContext{console: c, w: w, r: r, form: r.URL.Query(), Now: time.Now().UTC()}
		if err := handler(p); err != nil {
			p.renderError(err)
		}
	})
}

// handleSignedIn registers a handler that needs a session. Its API calls are canceled after timeout.
func (c *Console) handleSignedIn(method, name string, timeout time.Duration, handler pageHandler) {
	c.handlePublic(method, name, func(p *pageContext) error {
		ctx, cancel := context.WithTimeout(p.ctx(), timeout)
		defer cancel()
		p.r = p.r.WithContext(ctx)

		if err := p.loadSession(); err != nil {
			return err
		}
		return handler(p)
	})
}

// ServeHTTP sets the security headers, rejects forms from other origins and routes the request.
func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	header := w.Header()
	header.Set("Content-Security-Policy", contentSecurityPolicy)
	header.Set("Cache-Control", "no-store")
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Referrer-Policy", "same-origin") // With no-referrer, the Origin header of a form would be null.
	header.Set("Cross-Origin-Opener-Policy", "same-origin")
	header.Set("Cross-Origin-Resource-Policy", "same-origin")

	// CrossOriginProtection accepts a POST that names no origin at all, although no browser sends one.
	lacksOrigin := r.Method == http.MethodPost && r.Header.Get("Origin") == "" && r.Header.Get("Sec-Fetch-Site") == ""
	if lacksOrigin || c.crossOrigin.Check(r) != nil {
		http.Error(w, "The console accepts forms from its own pages only.", http.StatusForbidden)
		return
	}
	c.mux.ServeHTTP(w, r)
}

// writeResponse writes a complete response. It never compresses the response to a form, which may contain a
// secret next to text that an attacker chose (the BREACH attack).
func writeResponse(w http.ResponseWriter, r *http.Request, status int, mediaType string, body []byte) {
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(browserIOTimeout)) // It fails only without a connection.
	w.Header().Set("Content-Type", mediaType+"; charset=utf-8")
	w.Header().Set("Vary", "Accept-Encoding")

	out := io.Writer(w)
	if r.Method == http.MethodGet && strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		w.Header().Set("Content-Encoding", "gzip")
		compressor := gzip.NewWriter(w)
		defer compressor.Close()
		out = compressor
	}
	w.WriteHeader(status)
	out.Write(body)
}
