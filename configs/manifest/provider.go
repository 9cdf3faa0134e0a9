package manifest

import (
	"crypto/x509"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

const (
	maxProviderOptions     = 32
	maxNameListLength      = 256
	MaxSealed              = 64 << 10 // maximum size of an encrypted credential in bytes
	maxConfigurableTimeout = time.Hour
)

// Provider is an upstream service.
type Provider struct {
	Preset       string            `json:"preset,omitempty" doc:"Name of a provider preset, which supplies defaults for adapter, base_url and options; see bulkhead provider presets."`
	Adapter      string            `json:"adapter,omitempty" doc:"anthropic, bedrock, echo, gemini, openai or the name of a plugin."`
	Plugin       bool              `json:"plugin,omitempty" doc:"Runs the adapter as a plugin process even if it is built in."`
	BaseURL      string            `json:"base_url,omitempty" doc:"An http or https URL. The echo adapter does not need one."`
	AllowPrivate bool              `json:"allow_private,omitempty" doc:"Allow loopback and private addresses."`
	Credential   *Credential       `json:"credential,omitempty" doc:"The provider's API key or other credential. It is stored encrypted and never returned."`
	Auth         string            `json:"auth,omitempty" doc:"Type of the credential. aws: ID:SECRET[:TOKEN] or the JSON output of aws configure export-credentials, used to sign requests. google: the JSON key of a service account. entra: JSON with tenant_id, client_id and client_secret. certificate: a PEM client certificate and its key, optionally preceded by a line with an API key. Default: an API key. To use several keys of one account, put each on its own line."`
	Proxy        string            `json:"proxy,omitempty" doc:"Name of a forward proxy in the node configuration, or direct. Default: the node's egress.proxy."`
	CA           string            `json:"ca,omitempty" doc:"PEM root certificates for verifying the provider's certificate, instead of the system's roots."`
	ServerName   string            `json:"server_name,omitempty" doc:"Expected name in the provider's certificate. Default: the host of base_url."`
	Timeout      string            `json:"timeout,omitempty" doc:"Maximum time without data from the provider. Default: 10m for non-streaming responses and 2m for streams."`
	Options      map[string]string `json:"options,omitempty" doc:"Settings of the adapter. Adapter openai: max_tokens_field (max_tokens or max_completion_tokens) is the field that carries an output limit that the gateway adds; responses: off translates Responses API requests to chat completions; stream_usage: off omits stream_options, and streams are then charged by estimate; effort: on sends reasoning_effort to every model; thinking_field is the message field in which earlier reasoning is sent back; organization and project are sent as OpenAI-Organization and OpenAI-Project. Adapters anthropic and bedrock: betas lists the allowed anthropic-beta values and without lists request fields to remove, both comma-separated. Adapter bedrock: region is the signing region if base_url does not contain it. Adapter gemini: vertex is PROJECT/LOCATION on Vertex AI. Adapter echo, for tests: latency and delay are durations before the first byte and between chunks; chunks and tokens set the size of the response; fail responds with that HTTP status; cut aborts and hang stalls after that many chunks; tool responds with a tool call; directives: true applies [[echo ...]] directives in prompts."`
	Models       []string          `json:"models,omitempty" doc:"Models of the provider that clients can use without a route. Default: the models of the preset."`
	RoutesOnly   bool              `json:"routes_only,omitempty" doc:"Do not offer the models of the preset. Clients then reach the provider only through routes, which still use the catalog's prices and context windows."`
	Free         bool              `json:"free,omitempty" doc:"Every model costs 0 unless a price book has a price for it, and the catalog's prices do not apply. Use it for a self-hosted server, so that budgets do not reject its models as unpriced."`
	Hosting      string            `json:"hosting,omitempty" doc:"Set to own if the service runs on your own infrastructure. Usage reports then count it as own, and the masking action route may send requests to it. Hosted models and the echo adapter always count as own. allow_private does not imply it."`
}

// HostingOwn is the value of Provider.Hosting for a service that the gateway's operator runs.
const HostingOwn = "own"

// SelfHosted reports whether requests to the provider stay within the operator's infrastructure.
// That is the case if the manifest says "hosting: own", and for the echo adapter, which makes no
// network call. AllowPrivate has no effect, because vendors offer private endpoints too.
//
// Masking and usage reports both use this definition. The state machine records the result in
// usage rows, so changing it requires a new feature level.
func (p *Provider) SelfHosted() bool {
	return p.Hosting == HostingOwn || p.Adapter == "echo"
}

// OffersPresetModels reports whether clients can use the models of the provider's preset without a route.
// The state machine calls it, so changing it requires a new feature level.
func (p *Provider) OffersPresetModels() bool {
	return p.Preset != "" && len(p.Models) == 0 && !p.RoutesOnly
}

// The values of Provider.Auth. The default, an empty string, stands for a plain API key.
const (
	AuthAWS    = "aws"
	AuthGoogle = "google"
	AuthEntra  = "entra"

	// AuthCertificate is a PEM client certificate and private key for mutual TLS. An API key for
	// the request header may precede them on a line of its own.
	AuthCertificate = "certificate"
)

// Summary describes the object in a few words for listings. It implements Spec.
func (p *Provider) Summary() string {
	return strings.Join(strings.Fields(p.Preset+" "+p.Adapter+" "+p.BaseURL), " ")
}

func (p *Provider) check(c *objectChecker) {
	if p.Preset == "" || p.Plugin || p.Adapter != "" {
		c.checkName("spec.adapter", p.Adapter, bulkhead.ValidName, "use "+strings.Join(builtinAdapters[:], ", ")+" or the name of a plugin")
	}
	if p.BaseURL != "" {
		c.checkBaseURL("spec.base_url", p.BaseURL)
	} else if p.Adapter != "echo" && p.Preset == "" {
		c.addProblem("spec.base_url", "is missing; it can be omitted only for presets and the echo adapter")
	}
	if len(p.Models) > maxNameListLength {
		c.addProblem("spec.models", tooManyMessage(len(p.Models), maxNameListLength, "models"))
	}
	if p.RoutesOnly && len(p.Models) > 0 {
		c.addProblem("spec.routes_only", "cannot be combined with models")
	}
	for i, m := range p.Models {
		field := fmt.Sprintf("spec.models[%d]", i)
		c.checkName(field, m, bulkhead.ValidUpstreamModel, "use the provider's model name")
		c.checkName(field, m, bulkhead.ValidModel, "clients cannot use this name; create a route to the model")
	}
	if p.Hosting != "" && p.Hosting != HostingOwn {
		c.addProblem("spec.hosting", `must be "own" or omitted`)
	}
	p.checkConnection(c)

	if len(p.Options) > maxProviderOptions {
		c.addProblem("spec.options", tooManyMessage(len(p.Options), maxProviderOptions, "options"))
	}
	for k, v := range p.Options {
		if len(k) == 0 || len(k) > 64 || len(v) > 1024 {
			c.addProblem("spec.options", "names must have 1 to 64 bytes and values at most 1024 bytes")
			break
		}
	}
}

// checkConnection validates the authentication, proxy, TLS and timeout settings.
func (p *Provider) checkConnection(c *objectChecker) {
	if !slices.Contains([]string{"", AuthAWS, AuthGoogle, AuthEntra, AuthCertificate}, p.Auth) {
		c.addProblem("spec.auth", "must be aws, google, entra or certificate")
	}
	if p.Proxy != "" && !bulkhead.ValidName(p.Proxy) {
		c.addProblem("spec.proxy", `must be "direct" or the name of a proxy in the node configuration`)
	}
	if p.CA != "" && (len(p.CA) > MaxSealed || !x509.NewCertPool().AppendCertsFromPEM([]byte(p.CA))) {
		c.addProblem("spec.ca", "must contain PEM certificates")
	}
	if len(p.ServerName) > 253 || strings.ContainsAny(p.ServerName, "/: ") {
		c.addProblem("spec.server_name", "must be a host name")
	}
	c.checkOptionalDuration("spec.timeout", p.Timeout, time.Millisecond, maxConfigurableTimeout)
	c.checkCredential(p.Credential)
}

// Secret returns the credential, or nil if there is none. It implements CredentialHolder.
func (p *Provider) Secret() *Credential { return p.Credential }

// WithSecret returns a copy of the spec that has the credential c. It implements CredentialHolder.
func (p *Provider) WithSecret(c *Credential) Spec {
	next := *p
	next.Credential = c
	return &next
}

func (c *objectChecker) checkBaseURL(field, s string) {
	u, err := url.Parse(s)
	switch {
	case len(s) > 2048 || err != nil:
		c.addProblem(field, "is not a valid URL")
	case u.Scheme != "http" && u.Scheme != "https":
		c.addProblem(field, "must start with http:// or https://")
	case u.Hostname() == "":
		c.addProblem(field, "has no host")
	case u.Port() != "" && !validPort(u.Port()):
		c.addProblem(field, "must have a port between 1 and 65535")
	case u.User != nil:
		c.addProblem(field, "must not contain a user or password; use credential")
	case u.RawQuery != "" || u.ForceQuery || strings.Contains(s, "#"):
		c.addProblem(field, "must not contain a query or fragment")
	}
}

func validPort(s string) bool {
	n, err := strconv.ParseUint(s, 10, 16)
	return err == nil && n > 0
}

func (p *Provider) checkReferences(c *referenceChecker, from Ref) {
	// If no adapter is named, the provider's preset supplies one, and that is always built in.
	needsPlugin := p.Plugin || (p.Adapter != "" && !LinkedIn(p.Adapter))
	if needsPlugin && !c.knownRefs[Ref{Kind: KindPlugin, Name: p.Adapter}] {
		c.addProblem(from, "spec.adapter", fmt.Sprintf("plugin %q is not registered; register it with bulkhead plugin add", p.Adapter))
	}
	c.checkCredentialIsSealed(from, p.Credential)
}

// builtinAdapters lists the adapters that are built into the worker. It is read-only.
var builtinAdapters = [...]string{"anthropic", "bedrock", "echo", "gemini", "openai"}

// LinkedIn reports whether the adapter is built into the worker. Any other adapter is a plugin.
func LinkedIn(adapter string) bool { return slices.Contains(builtinAdapters[:], adapter) }
