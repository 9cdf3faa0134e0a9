package control

import (
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// TenantConfig is the part of the cluster's desired state that applies to one tenant. It is all that
// a worker learns of that state. Every change is sent as a complete TenantConfig with a higher Rev.
type TenantConfig struct {
	Rev          uint64                      `json:"rev"`
	Tenant       manifest.Tenant             `json:"tenant"`
	Projects     map[string]manifest.Project `json:"projects"`
	Accounts     []Account                   `json:"accounts"`
	Keys         []Key                       `json:"keys"`
	Providers    []Provider                  `json:"providers"`
	Routes       map[string]manifest.Route   `json:"routes"` // by name; tenant routes shadow platform routes
	Prices       Prices                      `json:"prices"`
	Policies     []Policy                    `json:"policies,omitempty"`     // the platform's and the tenant's policies, sorted
	Instructions []Instructions              `json:"instructions,omitempty"` // sorted by project and name
	LegalHold    bool                        `json:"legal_hold,omitempty"`   // if set, log retention deletes nothing

	// WildcardModels maps the known model names that a wildcard route matches to their context window in tokens, or to
	// 0 if that is unknown. It is used only to list models.
	WildcardModels map[string]int64 `json:"wildcard_models,omitempty"`

	// UntrustedContext holds the names of the routes whose context window may be too small, and so must not be used to discard
	// the provider's usage report: it comes from the catalog, or the tenant states it for a model that the platform prices.
	UntrustedContext map[string]bool `json:"untrusted_context,omitempty"`

	// EnvironmentClasses also covers deleted environments, whose requests may still be in the request log.
	EnvironmentClasses manifest.EnvironmentClasses `json:"environment_classes,omitempty"`
}

// Policy is a platform or tenant policy that applies to the tenant. A request must satisfy all of them.
type Policy struct {
	Name   string            `json:"name"`
	Tenant bulkhead.TenantID `json:"tenant,omitempty"` // owner of the policy; empty for the platform
	Spec   manifest.Policy   `json:"spec"`
	Until  time.Time         `json:"until,omitzero"` // when the policy's limits expire; zero means never
	// If an alert created the policy automatically, Reason is a sentence that says what the alert detected.
	Reason string `json:"reason,omitempty"`
}

// ID returns a name that is unique among the tenant's policies: NAME for a platform policy and
// TENANT/NAME for a tenant policy.
func (p Policy) ID() string {
	if p.Tenant == "" {
		return p.Name
	}
	return string(p.Tenant) + "/" + p.Name
}

// CheckProviderName returns the name, in TenantConfig.Providers, of the provider that runs the policy's external
// content check (a guardrail service). The name is not valid in a manifest, so a tenant cannot shadow it.
func (p Policy) CheckProviderName() string { return "check:" + p.ID() }

// Instructions is a named system prompt that the gateway adds to the requests of a project.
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

// Key holds the metadata and restrictions of an API key, but not its secret.
type Key struct {
	ID      bulkhead.KeyID `json:"id"`
	Project string         `json:"project"`
	Env     string         `json:"env"`
	Account string         `json:"account"`
	Owner   string         `json:"owner"`
	// Name of the application that uses the key; if empty, the service account's setting applies.
	Service   string           `json:"service,omitempty"`
	Personal  bool             `json:"personal,omitempty"`  // the key belongs to a user, not to a service
	Models    []string         `json:"models,omitempty"`    // allowed models; empty means all that the environment allows
	Endpoints []string         `json:"endpoints,omitempty"` // allowed endpoints, such as "chat/completions"; empty means all
	ExpiresAt time.Time        `json:"expires_at,omitzero"` // effective expiry, after applying the environment and policies
	Revoked   bool             `json:"revoked,omitempty"`
	Suspended bool             `json:"suspended,omitempty"` // requests are refused until the key is resumed
	Limits    *manifest.Limits `json:"limits,omitempty"`    // apply in addition to the limits of the project, environment and account
}

// Provider is an upstream service with its decrypted credentials. No other message carries
// credentials in plain text.
type Provider struct {
	Name        string            `json:"name"`
	Tenant      bulkhead.TenantID `json:"tenant,omitempty"` // owner of the provider; empty for the platform's shared providers
	Adapter     string            `json:"adapter"`
	Plugin      bool              `json:"plugin,omitempty"` // the adapter runs as a plugin process
	Digest      string            `json:"digest,omitempty"` // SHA-256 (hex) of the plugin binary
	BaseURL     string            `json:"base_url,omitempty"`
	Credentials []Credential      `json:"credentials,omitempty"` // keys of a single account, used in round-robin order
	CA          string            `json:"ca,omitempty"`          // PEM root certificates; empty means the system roots
	// ServerName is the expected name in the TLS certificate; empty means the host of BaseURL
	ServerName string `json:"server_name,omitempty"`
	// Private is set if the provider may have a private IP address, so it could reach internal services
	Private    bool              `json:"private,omitempty"`
	SelfHosted bool              `json:"self_hosted,omitempty"` // the organization that operates the gateway also operates the provider
	Timeout    time.Duration     `json:"timeout,omitempty"`
	Hosted     bool              `json:"hosted,omitempty"`     // the provider is a model server that Bulkhead starts on the first dial
	ColdStart  time.Duration     `json:"cold_start,omitempty"` // maximum wait for a hosted model to start
	Options    map[string]string `json:"options,omitempty"`
}

// Prices holds the effective prices of the providers that the tenant can reach.
type Prices struct {
	Currency string  `json:"currency"` // the billing currency; empty if there is neither a price nor a platform price book
	Entries  []Price `json:"entries"`
}

// AnyModel is the Model of a Price that applies to every model of its provider that has no valid price of its own.
const AnyModel = ""

// Price holds the rates of a provider's model for each usage class. From, Until, Above and Tier
// restrict the requests that it applies to; see manifest.Price.
type Price struct {
	Provider string `json:"provider"`
	Model    string `json:"model"`
	// PriceBook names the source of the price: NAME@GENERATION for a price book, prefixed with TENANT/ if it is a
	// tenant's, or catalog@DATE, or free. If the source has several prices for the model, the suffix #N identifies
	// this one as its Nth entry.
	PriceBook      string         `json:"price_book,omitempty"`
	From           int64          `json:"from,omitempty"`  // start of validity in Unix milliseconds
	Until          int64          `json:"until,omitempty"` // end of validity in Unix milliseconds; 0 means no end
	Above          int64          `json:"above,omitempty"` // applies only to prompts with more tokens than this
	Tier           string         `json:"tier,omitempty"`  // service tier; empty means the standard tier
	bulkhead.Rates `json:"rates"` // in 10^-12 currency units per token or other unit of usage
}
