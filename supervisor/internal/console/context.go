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
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
	"go.uber.org/zap"
)

// pageSize is the number of rows that a table shows at a time.
const pageSize = 50

// pageContext holds the state of one request from a browser. It is the data of every template, so templates
// refer to its exported fields and methods by name.
type pageContext struct {
	console     *Console
	w           http.ResponseWriter
	r           *http.Request
	form        url.Values // the fields of a POST, followed by the query parameters
	session     *session
	principal   access.Principal // the user's roles from Me, in the form that Can and CanWrite need
	accessRules []access.Rule

	Now    time.Time
	Me     wire.Whoami // the signed-in user; zero before sign-in
	Tenant string      // the selected tenant; empty for all tenants that the user may see
	Page   page
	Action *formAction // the action whose form or result is shown, if any
	Result any         // the result of Action
	Error  string      // message that explains why the request failed
	// Body is the HTML rendered so far. An enclosing template, such as the page layout, inserts it.
	Body template.HTML
}

func (p *pageContext) ctx() context.Context { return p.r.Context() }

// loadSession finds the browser's session, identifies its user, reads the form and selects the tenant.
func (p *pageContext) loadSession() error {
	mode := sessionLookupResetIdleTimer
	if p.isBackgroundRequest() {
		mode = sessionLookupReadOnly // Automatic refreshes must not keep an unattended session alive.
	}
	p.session = p.findSession(mode)
	if p.session == nil {
		return userError(http.StatusUnauthorized, "")
	}
	if err := p.identifyUser(); err != nil {
		return err
	}

	if p.IsCrossSite() {
		p.form.Del("reason") // Another site must not be able to write to the audit log in the user's name.
	}
	if err := p.readForm(maxFormBytes); err != nil {
		return err
	}
	return p.selectTenant()
}

// selectTenant sets p.Tenant from the form. Users without a platform role default to their first tenant.
func (p *pageContext) selectTenant() error {
	p.Tenant = p.Param("tenant")
	if p.Tenant != "" && !bulkhead.ValidName(p.Tenant) {
		p.Tenant = ""
		return userError(http.StatusNotFound, "The tenant was not found, because its name is not valid.")
	}
	if p.Tenant == "" && len(p.Me.Platform) == 0 && len(p.Me.Tenants) > 0 {
		p.Tenant = string(p.Me.Tenants[0].Tenant)
		p.form.Set("tenant", p.Tenant)
	}
	return nil
}

// IsCrossSite reports whether the browser marks the request as coming from a page of another origin.
func (p *pageContext) IsCrossSite() bool {
	site := p.r.Header.Get("Sec-Fetch-Site")
	return site == "cross-site" || site == "same-site"
}

// isBackgroundRequest reports whether the request came from the page's script instead of the user.
func (p *pageContext) isBackgroundRequest() bool {
	name := path.Base(p.r.URL.Path)
	return name == "live" || pageOrDefault(name).isFragment
}

// readForm reads the body of a POST, which may have at most limit bytes, into p.form.
func (p *pageContext) readForm(limit int64) error {
	if p.r.Method != http.MethodPost {
		return nil
	}

	conn := http.NewResponseController(p.w)
	_ = conn.SetReadDeadline(time.Now().Add(browserIOTimeout)) // It fails only without a connection.
	p.r.Body = http.MaxBytesReader(p.w, p.r.Body, limit)
	if err := p.r.ParseForm(); err != nil {
		return userError(http.StatusBadRequest, "The form cannot be read: %v.", err)
	}
	_ = conn.SetReadDeadline(time.Time{})

	p.form = p.r.Form
	return nil
}

// identifyUser asks the API to whom the session's token belongs, and sets p.Me and p.principal.
func (p *pageContext) identifyUser() error {
	me, err := p.client().Whoami(p.ctx())
	if err != nil {
		return err
	}

	p.Me = me
	p.accessRules = access.Table()
	p.principal = access.Principal{
		Subject:      me.Subject,
		Method:       me.Method,
		ReadsContent: me.ReadsContent,
		Tenants:      map[bulkhead.TenantID]access.Role{},
	}
	for _, role := range me.Platform {
		p.principal.Platform = append(p.principal.Platform, access.Role(role))
	}
	for _, membership := range me.Tenants {
		p.principal.Tenants[membership.Tenant] = access.Role(membership.Role)
	}
	return nil
}

// Can reports whether the user's roles allow one of the API operations in the selected tenant. It only
// controls which links are shown; the API enforces the permissions.
func (p *pageContext) Can(operations ...string) bool {
	return slices.ContainsFunc(p.accessRules, func(rule access.Rule) bool {
		if !slices.Contains(operations, rule.Action) {
			return false
		}
		tenants, all := rule.VisibleTenants(p.principal)
		return all || slices.Contains(tenants, bulkhead.TenantID(p.Tenant))
	})
}

// CanWrite reports whether the user may write objects of the given kind in the selected tenant.
func (p *pageContext) CanWrite(kind string) bool {
	return p.principal.IsPlatformAdmin() || access.CanWrite(p.Role(), manifest.Kind(kind))
}

// Role returns the user's role in the selected tenant, or "".
func (p *pageContext) Role() access.Role { return p.principal.Tenants[bulkhead.TenantID(p.Tenant)] }

// Param returns a form field or query parameter, without surrounding white space.
func (p *pageContext) Param(name string) string { return strings.TrimSpace(p.form.Get(name)) }

// FieldValue returns the value to show in a form field: the submitted value if the form is shown again after
// an error, and initial otherwise.
func (p *pageContext) FieldValue(name string, initial any) string {
	if p.r.Method == http.MethodPost {
		return p.Param(name)
	}
	return toText(initial)
}

// AssetURL returns the URL of a file in assets/.
func (p *pageContext) AssetURL(name string) string { return p.console.assetURLs[name] }

// SessionExpiry returns when the session ends even if the user stays active.
func (p *pageContext) SessionExpiry() time.Time { return p.session.expiresAt.UTC() }

// URL returns the relative URL of a page for the selected tenant. params are as for buildQuery, and may select
// another tenant.
func (p *pageContext) URL(page string, params ...any) string {
	return pageURL(page, buildQuery(append([]any{"tenant", p.Tenant}, params...)...))
}

// URLKeepingQuery is like URL, but also keeps the parameters of the current request.
func (p *pageContext) URLKeepingQuery(page string, params ...any) string {
	var current []any
	for name := range p.form {
		current = append(current, name, p.Param(name))
	}
	return p.URL(page, append(current, params...)...)
}

// tablePage is the part of a list that a table shows.
type tablePage struct {
	Rows []any
	// PreviousURL and NextURL lead to the neighboring parts. They are empty if there is no such part.
	PreviousURL, NextURL string
}

// Paginate returns up to pageSize elements of list, starting at the offset in the query parameter offsetParam.
func (p *pageContext) Paginate(offsetParam string, list any) tablePage {
	rows, _ := list.([]any)
	start, _ := strconv.Atoi(p.Param(offsetParam))
	start = max(0, min(start, len(rows)))
	end := min(start+pageSize, len(rows))

	table := tablePage{Rows: rows[start:end]}
	if start > 0 {
		table.PreviousURL = p.URLKeepingQuery(p.Page.Name, offsetParam, max(0, start-pageSize))
	}
	if end < len(rows) {
		table.NextURL = p.URLKeepingQuery(p.Page.Name, offsetParam, end)
	}
	return table
}

// buildQuery converts alternating names and values to a query. A later value replaces an earlier one with the
// same name, and an empty value removes the parameter.
func buildQuery(params ...any) url.Values {
	query := url.Values{}
	for pair := range slices.Chunk(params, 2) {
		name, value := toText(pair[0]), toText(pair[1])
		if value == "" {
			query.Del(name)
		} else {
			query.Set(name, value)
		}
	}
	return query
}

// pageURL returns the relative URL of a page with the given query.
func pageURL(page string, query url.Values) string {
	return strings.TrimSuffix(page+"?"+query.Encode(), "?")
}

// redirect responds with 303 See Other and returns nil. Unlike http.Redirect it leaves a relative URL relative,
// so that a proxy can serve the console under a prefix.
func (p *pageContext) redirect(location string) error {
	p.w.Header().Set("Location", location)
	p.w.WriteHeader(http.StatusSeeOther)
	return nil
}

// render executes the named templates in order, each with the output of the previous one as p.Body, and sends
// the result. It adds the layout unless the page's JavaScript made the request. If a template fails, nothing is sent.
func (p *pageContext) render(status int, templates ...string) error {
	if !p.isBackgroundRequest() {
		templates = append(templates, "layout")
	}
	for _, name := range templates {
		var out strings.Builder
		if err := p.console.templates.ExecuteTemplate(&out, name, p); err != nil {
			return err
		}
		p.Body = template.HTML(out.String())
	}
	writeResponse(p.w, p.r, status, "text/html", []byte(p.Body))
	return nil
}

// renderError shows err as a page. It redirects a user who is not signed in to the sign-in page, which then
// returns to the requested page.
func (p *pageContext) renderError(err error) {
	status, message := explainError(err)
	if status == http.StatusUnauthorized && !p.isBackgroundRequest() {
		requested := pageURL(path.Base(p.r.URL.Path), p.r.URL.Query())
		_ = p.redirect(pageURL("sign-in", buildQuery("next", requested)))
		return
	}
	if status == http.StatusInternalServerError {
		p.console.cfg.Log.Error("render a page", zap.String("path", p.r.URL.Path), zap.Error(err))
	}

	p.Page.Title = http.StatusText(status)
	p.Error = message
	if err := p.render(status, "error"); err != nil {
		http.Error(p.w, message, status)
	}
}

// userError returns an error whose message is shown to the user, like an error of the API.
func userError(status int, format string, args ...any) error {
	return &client.Problem{Status: status, Detail: fmt.Sprintf(format, args...)}
}

// explainError returns the HTTP status of err and a message that is safe to show to the user.
func explainError(err error) (status int, message string) {
	problem, ok := errors.AsType[*client.Problem](err)
	switch {
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return http.StatusGatewayTimeout, "The request timed out. If it was a change, check whether it was applied."
	case errors.Is(err, client.ErrInvalidName):
		return http.StatusBadRequest, "A name or ID is missing or not valid."
	case !ok:
		return http.StatusInternalServerError, "An internal error occurred. See the node's log for details."
	case problem.Status == http.StatusUnauthorized:
		return problem.Status, "Sign in again."
	case problem.Code == string(bulkhead.CodeReasonRequired):
		return problem.Status, "Give a reason. It is recorded in the audit log."
	}

	message = cmp.Or(problem.Detail, problem.Title)
	for _, field := range problem.Errors {
		if !strings.Contains(message, field.Message) {
			message += "\n" + strings.TrimPrefix(field.Location+": "+field.Message, ": ")
		}
	}
	return problem.Status, message
}
