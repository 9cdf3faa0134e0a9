package control

import (
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// TenantConfig is all that a worker knows of the desired state: its own tenant's. It
// is sent whole; Rev grows with every change.
type TenantConfig struct {
	Rev          uint64                      `json:"rev"`
	Tenant       manifest.Tenant             `json:"tenant"`
	Projects     map[string]manifest.Project `json:"projects"`
	Accounts     []Account                   `json:"accounts"`
	Keys         []Key                       `json:"keys"`
	Providers    []Provider                  `json:"providers"`
	Routes       map[string]manifest.Route   `json:"routes"` // by name; tenant routes shadow platform routes
	Prices       Prices                      `json:"prices"`
	Policies     []Policy                    `json:"rules,omitempty"`        // the policies above the tenant and of it, sorted
	Instructions []Instructions              `json:"instructions,omitempty"` // sorted by project and name
	LegalHold    bool                        `json:"legal_hold,omitempty"`   // nothing leaves the log because of its age
}

// Policy is a policy that applies to the tenant: all rules must hold.
type Policy struct {
	Name   string            `json:"name"`
	Tenant bulkhead.TenantID `json:"tenant,omitempty"` // whose it is; empty = the platform's
	Spec   manifest.Policy   `json:"spec"`
	Until  time.Time         `json:"until,omitzero"` // end of its limits; zero = none
	Reason string            `json:"why,omitempty"`  // a sentence: what an alert has seen that put the limits on the tenant
}

// ID names the rule among all that apply to a tenant: NAME for one of the
// platform, TENANT/NAME for one of the tenant.
func (r Policy) ID() string {
	if r.Tenant == "" {
		return r.Name
	}
	return string(r.Tenant) + "/" + r.Name
}

// CheckProviderName returns the name of the provider of the rule's external check in TenantConfig.Providers. No
// document can have that name, so a tenant's provider cannot stand in for one of the platform.
func (r Policy) CheckProviderName() string { return "check:" + r.ID() }

// Instructions are those of a project.
type Instructions struct {
	Project string                `json:"project"`
	Name    string                `json:"name"`
	Spec    manifest.Instructions `json:"spec"`
}

// Account is a service account.
type Account struct {
	Project string                  `json:"project"`
	Name    string                  `json:"name"`
	Spec    manifest.ServiceAccount `json:"spec"`
}

// Key is what the worker knows of an API key: everything but the key.
type Key struct {
	ID        bulkhead.KeyID   `json:"id"`
	Project   string           `json:"project"`
	Env       string           `json:"env"`
	Account   string           `json:"account"`
	Owner     string           `json:"owner"`
	Service   string           `json:"service,omitempty"`   // what it is for; empty = what its account is for
	Personal  bool             `json:"personal,omitempty"`  // of a person, not of a service
	Models    []string         `json:"models,omitempty"`    // empty = what the environment allows
	Endpoints []string         `json:"endpoints,omitempty"` // e.g. "chat/completions"; empty = all
	ExpiresAt time.Time        `json:"expires_at,omitzero"` // the environment's and the rules' bounds included
	Revoked   bool             `json:"revoked,omitempty"`
	Suspended bool             `json:"suspended,omitempty"` // refused until it is resumed
	Limits    *manifest.Limits `json:"limits,omitempty"`    // of the key's own, beside those of its project, environment and account
}

// Provider is an upstream with its credentials in clear: this message is the
// only place where it travels so.
type Provider struct {
	Name        string            `json:"name"`
	Tenant      bulkhead.TenantID `json:"tenant,omitempty"` // whose it is; empty = the platform's, which tenants share
	Adapter     string            `json:"adapter"`
	Plugin      bool              `json:"plugin,omitempty"` // run as a plugin process
	Digest      string            `json:"digest,omitempty"` // SHA-256 (hex) of the plugin binary
	BaseURL     string            `json:"base_url,omitempty"`
	Credentials []Credential      `json:"credentials,omitempty"` // of one account: requests use them in turn
	CA          string            `json:"ca,omitempty"`          // PEM; empty = the system's
	ServerName  string            `json:"server_name,omitempty"` // in its certificate; empty = the host of BaseURL
	Private     bool              `json:"private,omitempty"`     // may be at a private address, and so reach others
	SelfHosted  bool              `json:"own,omitempty"`         // belongs to those who run the gateway
	Timeout     time.Duration     `json:"timeout,omitempty"`
	Hosted      bool              `json:"hosted,omitempty"`     // a model server of this node, which starts when it is dialled
	ColdStart   time.Duration     `json:"cold_start,omitempty"` // of a hosted one: longest wait for that
	Options     map[string]string `json:"options,omitempty"`
}

// Prices is the price book in force, parsed: pico-units per token.
type Prices struct {
	Version  string  `json:"version"` // name@generation; TENANT/name@generation of a tenant's own
	Currency string  `json:"currency"`
	Entries  []Price `json:"entries"`
}

// Price is the price of one of each class of a provider's model, for the requests that its
// other fields tell; see manifest.Price.
type Price struct {
	Provider       string         `json:"provider"`
	Model          string         `json:"model"`
	Book           string         `json:"book,omitempty"`  // as Prices.Version, with #N behind it if the model has several prices: it is the Nth of the book
	From           int64          `json:"from,omitempty"`  // Unix milliseconds
	Until          int64          `json:"until,omitempty"` // Unix milliseconds; 0 = for ever
	Above          int64          `json:"above,omitempty"` // tokens of the prompt
	Tier           string         `json:"tier,omitempty"`
	bulkhead.Rates `json:"rates"` // pico-units
}
