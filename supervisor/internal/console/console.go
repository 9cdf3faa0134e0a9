package console

import (
	"cmp"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"embed"
	"errors"
	"fmt"
	"html/template"
	"io"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	plain "text/template"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/signin"
	"go.uber.org/zap"
)

//go:embed pages assets
var files embed.FS

// contentPolicy is the Content-Security-Policy of every response.
const contentPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; " +
	"base-uri 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types console"

// Limits of a request.
const (
	maxForm       = 4 << 20          // bytes, from a browser that is signed in
	maxSignIn     = 8 << 10          // bytes of the sign-in form
	maxLines      = 64 << 20         // bytes of a list from the API, which passes on what a worker sends
	clientTimeout = 30 * time.Second // for a browser to send a form or to take a response
	screenTimeout = 30 * time.Second
	actionTimeout = 5 * time.Minute
)

// Config configures a Console. All fields but Providers are required.
type Config struct {
	API       http.Handler // the admin API
	Sessions  *Sessions
	Node      string            // id of this node; it keeps the cookies of nodes on one host apart
	Providers []signin.Provider // none = only links sign in
	// Launch runs the launch check of a team, named TENANT/PROJECT, and returns its findings.
	// It asks model or, if that is empty, one of the routes that the person can see.
	Launch func(ctx context.Context, api *client.Client, team, model string) (any, error)
	// OnAuthFailure is called with the browser's address for every link that is not valid.
	OnAuthFailure func(addr netip.Addr)
	Log           *zap.Logger
}

// Console is the handler of all paths below /console/. Its methods may be called concurrently.
type Console struct {
	cfg     Config
	mux     *http.ServeMux
	origins http.CrossOriginProtection
	pages   *template.Template
	bodies  *plain.Template
	assets  map[string]string // relative URLs by file name
}

// New returns a Console. It fails if a template does not parse.
func New(cfg Config) (*Console, error) {
	c := &Console{cfg: cfg, mux: http.NewServeMux(), assets: map[string]string{}}
	var inPages, inBodies error
	c.pages, inPages = template.New("").Funcs(formats()).ParseFS(files, "pages/*.html")
	c.bodies, inBodies = plain.New("").Funcs(formats()).ParseFS(files, "pages/bodies.tmpl")
	if err := errors.Join(inPages, inBodies); err != nil {
		return nil, fmt.Errorf("parse the console's pages: %w", err)
	}
	for name, kind := range map[string]string{"console.css": "text/css", "console.js": "text/javascript", "icon.svg": "image/svg+xml"} {
		body, _ := files.ReadFile("assets/" + name) // it is embedded
		c.assets[name] = fmt.Sprintf("assets/%.8x/%s", sha256.Sum256(body), name)
		c.mux.HandleFunc("GET /console/"+c.assets[name], func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
			send(w, r, http.StatusOK, kind, body)
		})
	}
	c.routes()
	return c, nil
}

// routes registers all pages in one folder, so that every link can be relative.
func (c *Console) routes() {
	c.open("GET", "{$}", func(v *visit) error { return v.redirect("overview") })
	c.open("GET", "{other}", func(*visit) error { return problem(http.StatusNotFound, "There is no such page.") })
	c.open("GET", "sign-in", func(v *visit) error { return v.signInPage(http.StatusOK, "") })
	c.open("POST", "sign-in", (*visit).redeemLink)
	c.open("GET", "sso", (*visit).beginSSO)
	c.open("GET", "callback", (*visit).finishSSO)
	c.open("POST", "sign-out", (*visit).signOut)
	c.private("GET", "live", sessionLife, (*visit).live)
	c.private("GET", "statement.note", screenTimeout, (*visit).downloadStatement)
	for _, s := range screens() {
		c.private("GET", s.Name, screenTimeout, s.show)
	}
	for _, a := range actions() {
		c.private("GET", a.Name, screenTimeout, a.showForm)
		c.private("POST", a.Name, actionTimeout, a.submit)
	}
}

// open registers a page that needs no session. An error of serve is shown as a page.
func (c *Console) open(method, name string, serve func(*visit) error) {
	c.mux.HandleFunc(method+" /console/"+name, func(w http.ResponseWriter, r *http.Request) {
		v := &visit{console: c, w: w, r: r, form: r.URL.Query(), Now: time.Now().UTC()}
		if err := serve(v); err != nil {
			v.fail(err)
		}
	})
}

// private registers a page that needs a session, and whose calls of the API end after timeout.
func (c *Console) private(method, name string, timeout time.Duration, serve func(*visit) error) {
	c.open(method, name, func(v *visit) error {
		ctx, cancel := context.WithTimeout(v.r.Context(), timeout)
		defer cancel()
		v.r = v.r.WithContext(ctx)
		if err := v.enter(); err != nil {
			return err
		}
		return serve(v)
	})
}

// ServeHTTP sets the security headers, refuses forms of other origins and routes the request.
func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", contentPolicy)
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "same-origin") // with no-referrer the Origin of a form is null
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	// CrossOriginProtection alone passes a request that names no origin, which no browser sends.
	nameless := r.Method == http.MethodPost && r.Header.Get("Origin") == "" && r.Header.Get("Sec-Fetch-Site") == ""
	if nameless || c.origins.Check(r) != nil {
		http.Error(w, "The console accepts forms from its own pages only.", http.StatusForbidden)
		return
	}
	c.mux.ServeHTTP(w, r)
}

// send writes a whole response. It never compresses the answer to a form, which may hold a secret
// beside text that an attacker chose (BREACH).
func send(w http.ResponseWriter, r *http.Request, status int, kind string, body []byte) {
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(clientTimeout)) // fails only without a connection
	w.Header().Set("Content-Type", kind+"; charset=utf-8")
	w.Header().Set("Vary", "Accept-Encoding")
	out := io.Writer(w)
	if r.Method == http.MethodGet && strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		w.Header().Set("Content-Encoding", "gzip")
		z := gzip.NewWriter(w)
		defer z.Close()
		out = z
	}
	w.WriteHeader(status)
	out.Write(body)
}

// screen is a page that only reads.
type screen struct {
	Name     string // of its path and its template
	Title    string
	Group    string // heading in the navigation; "" = it is not listed
	Under    string // the listed screen that leads to it
	needs    string // operations of the API, space-separated; it is listed for who may use one
	ofTenant bool   // a tenant must be chosen first
	part     bool   // the script loads it into another screen
}

// screens returns all screens in the order of the navigation.
func screens() []screen {
	return []screen{
		{Name: "overview", Title: "Overview", Group: "Watch", needs: "overview"},
		{Name: "tenant", Title: "Limits and spend", Group: "Watch", needs: "limits", ofTenant: true},
		{Name: "requests", Title: "Requests", Group: "Watch", needs: "logs list-requests"},
		{Name: "keys", Title: "Keys", Group: "Access", needs: "list-keys", ofTenant: true},
		{Name: "people", Title: "People and grants", Group: "Access", needs: "list-objects", ofTenant: true},
		{Name: "policies", Title: "Policies", Group: "Access", needs: "list-objects"},
		{Name: "routes", Title: "Providers and routes", Group: "Serve", needs: "list-objects"},
		{Name: "gpus", Title: "GPUs and models", Group: "Serve", needs: "list-slices"},
		{Name: "cluster", Title: "Cluster", Group: "Serve", needs: "cluster-status"},
		{Name: "audit", Title: "Audit trail", Group: "Prove", needs: "audit"},
		{Name: "statements", Title: "Statements", Group: "Prove", needs: "list-statements"},
		{Name: "launch", Title: "Launch check", Group: "Prove", needs: "pass-launch", ofTenant: true},
		{Name: "tenants", Title: "Tenants"},
		{Name: "request", Title: "Request", Under: "requests", ofTenant: true},
		{Name: "statement", Title: "Statement", Under: "statements", ofTenant: true},
		{Name: "latency", part: true},
		{Name: "nodes", part: true},
	}
}

// screenNamed returns the screen with that name, or the first if there is none.
func screenNamed(name string) screen {
	all := screens()
	return all[max(0, slices.IndexFunc(all, func(s screen) bool { return s.Name == name }))]
}

func (s screen) show(v *visit) error {
	if s.ofTenant && v.Tenant == "" {
		return v.redirect(v.To("tenants", "for", cmp.Or(s.Under, s.Name)))
	}
	v.Screen = s
	return v.render(http.StatusOK, s.Name)
}

// Navigation returns the screens that are listed for the person.
func (v *visit) Navigation() []screen {
	return slices.DeleteFunc(screens(), func(s screen) bool { return !v.May(strings.Fields(s.needs)...) })
}
