package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"html/template"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
	"go.uber.org/zap"
)

// visit is one request of a browser. Templates get it as their data and use its exported names.
type visit struct {
	console *Console
	w       http.ResponseWriter
	r       *http.Request
	form    url.Values // the query, and of a POST the form before it
	session *session
	roles   access.Principal
	rules   []access.Rule

	Now     time.Time
	Me      wire.Whoami // zero = nobody is signed in
	Tenant  string      // that the page is about; "" = all that the person may see
	Screen  screen
	Action  *action       // whose form is shown
	Result  any           // of the action
	Trouble string        // why the request failed
	Body    template.HTML // what a frame, such as the layout, encloses
}

// enter finds the browser's session, reads its form and asks the API who it is.
func (v *visit) enter() error {
	u := touch
	if v.background() {
		u = peek
	}
	if v.session = v.findSession(u); v.session == nil {
		return problem(http.StatusUnauthorized, "")
	}
	if err := v.identify(); err != nil {
		return err
	}
	if v.FromElsewhere() {
		v.form.Del("reason") // another site must not write into the audit trail in this person's name
	}
	if err := v.readForm(maxForm); err != nil {
		return err
	}
	if name := v.Q("tenant"); name != "" && !bulkhead.ValidName(name) {
		return problem(http.StatusNotFound, "That is not the name of a tenant.")
	}
	if v.Tenant = v.Q("tenant"); v.Tenant == "" && len(v.Me.Platform) == 0 && len(v.Me.Tenants) > 0 {
		v.Tenant = string(v.Me.Tenants[0].Tenant)
		v.form.Set("tenant", v.Tenant)
	}
	return nil
}

// FromElsewhere reports whether the browser says that a page of another origin has sent it here.
func (v *visit) FromElsewhere() bool {
	return slices.Contains([]string{"cross-site", "same-site"}, v.r.Header.Get("Sec-Fetch-Site"))
}

// background reports whether the page's script sent the request, and not the person.
func (v *visit) background() bool {
	name := path.Base(v.r.URL.Path)
	return name == "live" || screenNamed(name).part
}

// readForm reads the form of a POST, of at most limit bytes.
func (v *visit) readForm(limit int64) error {
	if v.r.Method != http.MethodPost {
		return nil
	}
	conn := http.NewResponseController(v.w)
	_ = conn.SetReadDeadline(time.Now().Add(clientTimeout)) // fails only without a connection
	v.r.Body = http.MaxBytesReader(v.w, v.r.Body, limit)
	if err := v.r.ParseForm(); err != nil {
		return problem(http.StatusBadRequest, "The form cannot be read: %v.", err)
	}
	_ = conn.SetReadDeadline(time.Time{})
	v.form = v.r.Form
	return nil
}

// identify sets v.Me to the owner of the session's token.
func (v *visit) identify() error {
	if err := v.do(get("/whoami"), &v.Me); err != nil {
		return err
	}
	v.rules = access.Table()
	v.roles = access.Principal{Subject: v.Me.Subject, Method: v.Me.Method, ReadsContent: v.Me.ReadsContent, Tenants: map[bulkhead.TenantID]access.Role{}}
	for _, role := range v.Me.Platform {
		v.roles.Platform = append(v.roles.Platform, access.Role(role))
	}
	for _, in := range v.Me.Tenants {
		v.roles.Tenants[in.Tenant] = access.Role(in.Role)
	}
	return nil
}

// May reports whether a role of the person admits to one of the API's operations in v.Tenant. It
// decides what is offered; the API decides what is allowed.
func (v *visit) May(operations ...string) bool {
	return slices.ContainsFunc(v.rules, func(r access.Rule) bool {
		if !slices.Contains(operations, r.Action) {
			return false
		}
		within, all := r.VisibleTenants(v.roles)
		return all || slices.Contains(within, bulkhead.TenantID(v.Tenant))
	})
}

// Writes reports whether the person may write objects of that kind in v.Tenant.
func (v *visit) Writes(kind string) bool {
	return slices.Contains(v.roles.Platform, access.PlatformAdmin) || access.CanWrite(v.Role(), manifest.Kind(kind))
}

// Role returns the person's role in v.Tenant, or "".
func (v *visit) Role() access.Role { return v.roles.Tenants[bulkhead.TenantID(v.Tenant)] }

// Q returns a field of the form or the query.
func (v *visit) Q(name string) string { return strings.TrimSpace(v.form.Get(name)) }

// Asset returns the URL of a file in assets/.
func (v *visit) Asset(name string) string { return v.console.assets[name] }

// SessionEnds returns when the session ends at the latest.
func (v *visit) SessionEnds() time.Time { return v.session.ends.UTC() }

// To returns the URL of a page about v.Tenant. pairs are as for query, and may name another tenant.
func (v *visit) To(page string, pairs ...any) string {
	return address(page, query(append([]any{"tenant", v.Tenant}, pairs...)...))
}

// Keep is like To, but keeps the rest of the present query.
func (v *visit) Keep(page string, pairs ...any) string {
	var kept []any
	for name := range v.form {
		kept = append(kept, name, v.Q(name))
	}
	return v.To(page, append(kept, pairs...)...)
}

// query returns pairs of names and values as a query. Later pairs replace earlier ones, and
// empty values are left out.
func query(pairs ...any) url.Values {
	q := url.Values{}
	for pair := range slices.Chunk(pairs, 2) {
		if q.Del(text(pair[0])); text(pair[1]) != "" {
			q.Set(text(pair[0]), text(pair[1]))
		}
	}
	return q
}

func address(page string, q url.Values) string { return strings.TrimSuffix(page+"?"+q.Encode(), "?") }

// redirect sends the browser on. Unlike http.Redirect it leaves a relative URL relative, so
// that a proxy may serve the console below a prefix.
func (v *visit) redirect(to string) error {
	v.w.Header().Set("Location", to)
	v.w.WriteHeader(http.StatusSeeOther)
	return nil
}

// render executes the templates in turn, each with the output of the one before as v.Body, and sends
// the result, in the layout unless the script asked for it. It sends nothing if one fails.
func (v *visit) render(status int, names ...string) error {
	if !v.background() {
		names = append(names, "layout")
	}
	for _, name := range names {
		var out strings.Builder
		if err := v.console.pages.ExecuteTemplate(&out, name, v); err != nil {
			return err
		}
		v.Body = template.HTML(out.String())
	}
	send(v.w, v.r, status, "text/html", []byte(v.Body))
	return nil
}

// fail shows err with its status. A person who is not signed in is sent to do so, and then back.
func (v *visit) fail(err error) {
	status, why := describe(err)
	if status == http.StatusUnauthorized && !v.background() {
		v.redirect(address("sign-in", query("next", address(path.Base(v.r.URL.Path), v.r.URL.Query()))))
		return
	}
	if status == http.StatusInternalServerError {
		v.console.cfg.Log.Error("show a page", zap.String("path", v.r.URL.Path), zap.Error(err))
	}
	v.Screen.Title, v.Trouble = http.StatusText(status), why
	if v.render(status, "trouble") != nil {
		http.Error(v.w, why, status)
	}
}

// problem returns an error that the browser may read, in the form of the API's own.
func problem(status int, format string, args ...any) error {
	return &client.Problem{Status: status, Detail: fmt.Sprintf(format, args...)}
}

// describe returns the HTTP status of err and a text that the browser may read.
func describe(err error) (int, string) {
	p, ok := errors.AsType[*client.Problem](err)
	switch {
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return http.StatusGatewayTimeout, "The node took too long. If this was a change, look whether it was made."
	case !ok:
		return http.StatusInternalServerError, "The console failed; the node's log says why."
	case p.Status == http.StatusUnauthorized:
		return p.Status, "Sign in again."
	case p.Code == "reason_required":
		return p.Status, "Give a reason; it is kept in the audit trail."
	}
	why := cmp.Or(p.Detail, p.Title)
	for _, e := range p.Errors {
		if !strings.Contains(why, e.Message) {
			why += "\n" + strings.TrimPrefix(e.Location+": "+e.Message, ": ")
		}
	}
	return p.Status, why
}
