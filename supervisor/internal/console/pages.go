package console

import (
	"cmp"
	"net/http"
	"slices"
)

// page describes a read-only page of the console.
type page struct {
	Name   string // the last element of the page's URL path, and the name of its template
	Title  string
	Group  string // heading under which the navigation lists it; empty if it is not listed
	Parent string // for a page that is not in the navigation, the page that links to it

	// The navigation menu lists the page for users who may call one of these API operations
	operationsThatShowNavLink []string
	needsTenant               bool // a tenant must be selected first
	isFragment                bool // JavaScript inserts this page into another, so it has no layout
}

// pages lists all pages in the order of the navigation.
var pages = []page{
	{Name: "overview", Title: "Overview", Group: "Monitoring", operationsThatShowNavLink: []string{"overview"}},
	{Name: "tenant", Title: "Limits and spend", Group: "Monitoring", operationsThatShowNavLink: []string{"limits"}, needsTenant: true},
	{Name: "requests", Title: "Requests", Group: "Monitoring", operationsThatShowNavLink: []string{"logs", "list-requests"}},
	{Name: "tenants", Title: "Tenants", Group: "Access", operationsThatShowNavLink: []string{"list-tenants"}},
	{Name: "keys", Title: "API keys", Group: "Access", operationsThatShowNavLink: []string{"list-keys"}, needsTenant: true},
	{Name: "users", Title: "Users and grants", Group: "Access", operationsThatShowNavLink: []string{"list-objects"}, needsTenant: true},
	{Name: "policies", Title: "Policies", Group: "Access", operationsThatShowNavLink: []string{"list-objects"}},
	{Name: "models", Title: "Models", Group: "Infrastructure", operationsThatShowNavLink: []string{"list-available-models"}},
	{Name: "routes", Title: "Providers and routes", Group: "Infrastructure", operationsThatShowNavLink: []string{"list-objects"}},
	{Name: "gpus", Title: "GPUs and models", Group: "Infrastructure", operationsThatShowNavLink: []string{"list-slices"}},
	{Name: "cluster", Title: "Cluster", Group: "Infrastructure", operationsThatShowNavLink: []string{"cluster-status"}},
	{Name: "audit", Title: "Audit log", Group: "Compliance", operationsThatShowNavLink: []string{"audit"}},
	{Name: "statements", Title: "Statements", Group: "Compliance", operationsThatShowNavLink: []string{"list-statements"}},
	{Name: "launch", Title: "Launch check", Group: "Compliance", operationsThatShowNavLink: []string{"pass-launch"}, needsTenant: true},
	{Name: "request", Title: "Request", Parent: "requests", needsTenant: true},
	{Name: "statement", Title: "Statement", Parent: "statements", needsTenant: true},
	{Name: "latency", isFragment: true},
	{Name: "nodes", isFragment: true},
}

// pageOrDefault returns the page with the given name, or the overview if there is none.
func pageOrDefault(name string) page {
	i := slices.IndexFunc(pages, func(pg page) bool { return pg.Name == name })
	return pages[max(i, 0)]
}

// serve renders the page, or redirects to the list of tenants if the page needs one and none is selected.
func (pg page) serve(p *pageContext) error {
	if pg.needsTenant && p.Tenant == "" {
		return p.redirect(p.URL("tenants", "for", cmp.Or(pg.Parent, pg.Name)))
	}
	p.Page = pg
	return p.render(http.StatusOK, pg.Name)
}

// Navigation returns the pages that the navigation lists for the user.
func (p *pageContext) Navigation() []page {
	var listed []page
	for _, pg := range pages {
		if p.Can(pg.operationsThatShowNavLink...) {
			listed = append(listed, pg)
		}
	}
	return listed
}
