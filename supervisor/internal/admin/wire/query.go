package wire

import "time"

// The types in this file are the query parameters of operations. The server decodes them and the
// client encodes them by the same query tags. A zero field is not sent. Types with JSON tags are
// also recorded in the audit log.

// ObjectsQuery selects objects of the desired state.
type ObjectsQuery struct {
	Kind    string `query:"kind" json:"kind,omitempty" maxLength:"63" doc:"Only objects of this kind, such as Tenant."`
	Tenant  string `query:"tenant" json:"tenant,omitempty" maxLength:"63" doc:"Only this tenant and its objects."`
	Project string `query:"project" json:"project,omitempty" maxLength:"63"`
	Name    string `query:"name" json:"name,omitempty" maxLength:"256"`
}

// TenantsQuery selects one page of the list of tenants.
type TenantsQuery struct {
	Search string `query:"search" maxLength:"63" doc:"Only names that contain this text."`
	After  string `query:"after" maxLength:"63" doc:"Only names that sort after this one. Use it to get the next page."`
	Limit  int    `query:"limit" minimum:"1" doc:"Maximum number of tenants. Default: all."`
}

// UsageFilter selects the period and the tenant of a usage report.
type UsageFilter struct {
	From   string `query:"from" json:"from,omitempty" maxLength:"10" doc:"Start on the first day of this period, in the tenant's time zone: today, yesterday, week, month, 2026, 2026-11, 2026-W48 or 2026-11-30."`
	To     string `query:"to" json:"to,omitempty" maxLength:"10" doc:"End on the last day of this period."`
	Tenant string `query:"tenant" json:"tenant,omitempty" maxLength:"63" doc:"Default: all tenants that the caller may see."`
}

// UsageQuery describes a usage report.
type UsageQuery struct {
	UsageFilter
	By      string `query:"by" json:"by,omitempty" maxLength:"256" doc:"Comma-separated dimensions to group by. Default: one total."`
	Sort    string `query:"sort" json:"sort,omitempty" maxLength:"64" doc:"Numeric column to sort by, in descending order. Default: sort by the dimensions."`
	UTC     bool   `query:"utc" json:"utc,omitempty" doc:"Count days in UTC instead of the tenant's time zone."`
	Compare bool   `query:"compare" json:"compare,omitempty" doc:"Add the owner of each row and its cost in the previous period. That is the previous day, week or month if rows are grouped by it, and otherwise the same number of days or whole months."`
}

// LimitsQuery selects the tenant, project, environment, service account or key whose rate limits and budgets are
// listed.
type LimitsQuery struct {
	Tenant  string `query:"tenant" required:"true" maxLength:"63"`
	Project string `query:"project" maxLength:"63"`
	Env     string `query:"env" enum:"prod,test,sandbox"`
	Account string `query:"service_account" maxLength:"63"`
	Key     string `query:"key" maxLength:"64" doc:"ID of a key. Lists the limits that apply to its requests."`
}

// PricesQuery selects versions of price books.
type PricesQuery struct {
	Tenant  string `query:"tenant" json:"tenant,omitempty" maxLength:"63" doc:"Only this tenant's own price books."`
	Version string `query:"version" json:"version,omitempty" maxLength:"256" doc:"Only this version (NAME@NUMBER, as in receipts), with its prices. NAME alone selects the newest version, and catalog the built-in list prices."`
}

// ActivityQuery configures a stream of periodic usage updates; see [Activity]. A stream lasts at most a minute, so
// that the caller is authorized and audited again at least that often.
type ActivityQuery struct {
	Tenant string `query:"tenant" maxLength:"63"`
	Rows   int    `query:"rows" default:"20" minimum:"1" maximum:"100" doc:"Maximum number of tenants in a frame."`
	Frames int    `query:"frames" default:"1" minimum:"1" maximum:"30" doc:"Number of frames. They are sent two seconds apart."`
}

// OrphansQuery configures the report of unused and ownerless keys, service accounts and tenants.
type OrphansQuery struct {
	Tenant     string `query:"tenant" maxLength:"63" doc:"Default: all tenants that the caller may see."`
	Owner      string `query:"owner" maxLength:"254" doc:"List everything that this user owns instead, so that it can be handed over."`
	UnusedDays int    `query:"unused_days" keepZero:"true" minimum:"0" maximum:"3650" default:"90" doc:"Number of days without a request after which an item counts as unused."`
}

// LogsQuery selects requests in the request log of one tenant.
type LogsQuery struct {
	Tenant  string    `query:"tenant" required:"true" maxLength:"63"`
	Request string    `query:"request" maxLength:"64" doc:"Only requests with this ID or ID prefix."`
	Project string    `query:"project" maxLength:"63"`
	Env     string    `query:"env" maxLength:"63" doc:"Only the environment with this name. Required of callers who may not read all environments."`
	Account string    `query:"service_account" maxLength:"63"`
	Key     string    `query:"key" maxLength:"64"`
	Model   string    `query:"model" maxLength:"128"`
	User    string    `query:"user" maxLength:"256"`
	Outcome string    `query:"outcome" enum:"served,failed,timed_out,cancelled,refused_limit,refused_policy,refused_auth"`
	Failed  bool      `query:"failed" doc:"Only requests that were neither served nor canceled by the client."`
	Follow  bool      `query:"follow" doc:"Send the most recent lines, oldest first, and then each new line."`
	From    time.Time `query:"from" doc:"Only requests at or after this time."`
	To      time.Time `query:"to" doc:"Only requests before this time."`
	Before  uint64    `query:"before" doc:"Only requests with a lower seq. Use it to get the next page."`
	Content bool      `query:"content" doc:"Include prompts and responses, if the environment logs them."`
	Grep    string    `query:"grep" maxLength:"256" doc:"Only requests whose logged prompt or response contains these whole words in this order, ignoring case."`
	Limit   int       `query:"limit" minimum:"1" doc:"Return only this many of the newest requests. Default: all."`
}

// RequestsQuery selects requests across tenants.
type RequestsQuery struct {
	Tenant  string    `query:"tenant" maxLength:"63" doc:"Only this tenant's requests."`
	Recent  bool      `query:"recent" doc:"Query only the 16 most recently active tenants, so that other workers keep hibernating. Ignored if tenant or request is set."`
	Env     string    `query:"env" enum:"prod,test,sandbox"`
	Model   string    `query:"model" maxLength:"128"`
	Request string    `query:"request" maxLength:"64" doc:"Only requests with this ID or ID prefix."`
	Failed  bool      `query:"failed" doc:"Only requests that were neither served nor canceled by the client."`
	From    time.Time `query:"from" doc:"Only requests at or after this time. Default: an hour ago, or the time in the request ID."`
	To      time.Time `query:"to" doc:"Only requests before this time."`
	Limit   int       `query:"limit" minimum:"1" maximum:"10000" default:"1000" doc:"Return only this many of the newest requests."`
}

// AuditLogQuery selects one audit log, either by its tenant or by its name.
type AuditLogQuery struct {
	Tenant string `query:"tenant" maxLength:"63" doc:"Select this tenant's audit log."`
	Log    string `query:"log" maxLength:"80" doc:"Select the audit log by name: platform or tenant/NAME."`
}

// AuditQuery selects records of one audit log.
type AuditQuery struct {
	AuditLogQuery
	After   uint64    `query:"after" doc:"Only records with a higher seq. Use it to poll for new records."`
	Before  uint64    `query:"before" doc:"Only records with a lower seq. Use it to get the next page."`
	From    time.Time `query:"from" doc:"Only records at or after this time."`
	To      time.Time `query:"to" doc:"Only records before this time."`
	Action  string    `query:"action" maxLength:"128"`
	Actor   string    `query:"actor" maxLength:"256" doc:"Subject, email address or client address."`
	Object  string    `query:"object" maxLength:"256"`
	Result  string    `query:"result" enum:"pending,done,denied,failed,unknown"`
	Request string    `query:"request" maxLength:"64"`
	Changes bool      `query:"changes" doc:"Only the outcomes of changes, without intents and reads."`
	Limit   int       `query:"limit" minimum:"1" doc:"Return only this many of the newest records. Default: all."`
}
