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
	maxOptions = 32
	maxNamed   = 256
	MaxSealed  = 64 << 10 // bytes of a sealed credential
	maxTimeout = time.Hour
)

// Provider is an upstream service.
type Provider struct {
	Preset       string            `json:"preset,omitempty" doc:"A provider of the catalogue, see bulkhead provider presets. What it says is the default of adapter, base_url and options."`
	Adapter      string            `json:"adapter,omitempty" doc:"anthropic, bedrock, echo, gemini, openai or the name of a plugin."`
	Plugin       bool              `json:"plugin,omitempty" doc:"Run the adapter as a plugin process though it is linked in."`
	BaseURL      string            `json:"base_url,omitempty" doc:"http or https; the adapter echo needs none."`
	AllowPrivate bool              `json:"allow_private,omitempty" doc:"Allow loopback and private addresses."`
	Credential   *Credential       `json:"credential,omitempty" doc:"What the provider wants as a credential. The command line reads it and seals it to the cluster."`
	Auth         string            `json:"auth,omitempty" doc:"Kind of credential. aws: ID:SECRET[:TOKEN] or the JSON of aws configure export-credentials, signs requests. google: the JSON of a service account. entra: JSON with tenant_id, client_id and client_secret. certificate: PEM of a client certificate and its key, with a key for the header on a line before if the provider wants one, too. Default: a key. Several keys of one account stand on lines of their own."`
	Proxy        string            `json:"proxy,omitempty" doc:"Forward proxy on the way, by its name in the nodes' configuration, or direct. Default: what that configuration says."`
	CA           string            `json:"ca,omitempty" doc:"PEM certificates that the provider's certificate must come from, in place of the system's."`
	ServerName   string            `json:"server_name,omitempty" doc:"Name in the provider's certificate. Default: the host of base_url."`
	Timeout      string            `json:"timeout,omitempty" doc:"Longest time that the provider may send nothing; default 10m for an answer in one piece, 2m for a stream."`
	Options      map[string]string `json:"options,omitempty" doc:"Options of the adapter."`
	Models       []string          `json:"models,omitempty" doc:"Models of the provider that clients may name without a route."`
	Hosting      string            `json:"hosting,omitempty" doc:"own says that the service is under your own roof: requests that a masking sends to own providers only may go there. Hosted models and the adapter echo always are."`
}

// HostingOwn is the Hosting of a provider that belongs to those who run the gateway.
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

// The kinds of credentials that are no plain keys, for Provider.Auth.
const (
	AuthAWS    = "aws"
	AuthGoogle = "google"
	AuthEntra  = "entra"

	// AuthCertificate is PEM of a certificate and its private key, shown in the TLS handshake; a key
	// for the header may stand on a line before.
	AuthCertificate = "certificate"
)

// CredentialHolder is the Spec of an object that can have a credential.
type CredentialHolder interface {
	Spec
	Secret() *Credential           // nil = none
	WithSecret(c *Credential) Spec // a copy with another one
}

// Credential names where the command line reads a provider credential (Env or
// File), or holds it sealed to the cluster. Only Sealed ever leaves the command
// line.
type Credential struct {
	Env    string `json:"-" yaml:"env" doc:"Environment variable of \x60bulkhead apply\x60 that has it."`
	File   string `json:"-" yaml:"file" doc:"Or a file with it."`
	Sealed []byte `json:"sealed,omitempty" yaml:"-"`
}

// Summary implements Spec.
func (p *Provider) Summary() string {
	return strings.Join(strings.Fields(p.Preset+" "+p.Adapter+" "+p.BaseURL), " ")
}

func (p *Provider) check(c *object) {
	if p.Preset == "" || p.Plugin || p.Adapter != "" {
		c.name("spec.adapter", p.Adapter, bulkhead.ValidName, "want "+strings.Join(linked[:], ", ")+" or the name of a plugin")
	}
	if p.BaseURL != "" {
		c.baseURL("spec.base_url", p.BaseURL)
	} else if p.Adapter != "echo" && p.Preset == "" {
		c.add("spec.base_url", "is missing; only the adapter echo and presets need none")
	}
	if len(p.Models) > maxNamed {
		c.add("spec.models", fmt.Sprintf("more than %d models", maxNamed))
	}
	for i, m := range p.Models {
		field := fmt.Sprintf("spec.models[%d]", i)
		c.name(field, m, bulkhead.ValidUpstreamModel, "want the provider's model name")
		c.name(field, m, bulkhead.ValidModel, "clients cannot name it; make a route to it")
	}
	if !slices.Contains([]string{"", AuthAWS, AuthGoogle, AuthEntra, AuthCertificate}, p.Auth) {
		c.add("spec.auth", "want aws, google, entra or certificate")
	}
	if p.Hosting != "" && p.Hosting != HostingOwn {
		c.add("spec.hosting", "want own, or nothing")
	}
	if p.Proxy != "" && !bulkhead.ValidName(p.Proxy) {
		c.add("spec.proxy", "want a name of the nodes' configuration, or direct")
	}
	if p.CA != "" && (len(p.CA) > MaxSealed || !x509.NewCertPool().AppendCertsFromPEM([]byte(p.CA))) {
		c.add("spec.ca", "want PEM certificates")
	}
	if len(p.ServerName) > 253 || strings.ContainsAny(p.ServerName, "/: ") {
		c.add("spec.server_name", "want a host name")
	}
	c.optional("spec.timeout", p.Timeout, time.Millisecond, maxTimeout)
	c.secret(p.Credential)
	if len(p.Options) > maxOptions {
		c.add("spec.options", fmt.Sprintf("more than %d options", maxOptions))
	}
	for k, v := range p.Options {
		if len(k) == 0 || len(k) > 64 || len(v) > 1024 {
			c.add("spec.options", "want names of 1 to 64 and values of at most 1024 bytes")
			break
		}
	}
}

// Secret implements Secured.
func (p *Provider) Secret() *Credential { return p.Credential }

// WithSecret implements Secured.
func (p *Provider) WithSecret(c *Credential) Spec {
	next := *p
	next.Credential = c
	return &next
}

func (c *object) secret(s *Credential) {
	if s != nil && len(s.Sealed) > MaxSealed {
		c.add("spec.credential", fmt.Sprintf("larger than %d bytes", MaxSealed))
	}
}

func (c *object) baseURL(field, s string) {
	u, err := url.Parse(s)
	switch {
	case len(s) > 2048 || err != nil:
		c.add(field, "is no URL")
	case u.Scheme != "http" && u.Scheme != "https":
		c.add(field, "want http:// or https://")
	case u.Hostname() == "":
		c.add(field, "has no host")
	case u.Port() != "" && !validPort(u.Port()):
		c.add(field, "want a port from 1 to 65535")
	case u.User != nil:
		c.add(field, "must not carry a user or password; use credential")
	case u.RawQuery != "" || u.ForceQuery || strings.Contains(s, "#"):
		c.add(field, "must not carry a query or fragment")
	}
}

func validPort(s string) bool {
	n, err := strconv.ParseUint(s, 10, 16)
	return err == nil && n > 0
}

func (p *Provider) refer(c *set, from Ref) {
	ofPreset := p.Adapter == "" && !p.Plugin // presets have adapters that are linked in
	if !ofPreset && (p.Plugin || !LinkedIn(p.Adapter)) && !c.seen[Ref{Kind: KindPlugin, Name: p.Adapter}] {
		c.add(from, "spec.adapter", fmt.Sprintf("no plugin %q is registered (see bulkhead plugin add)", p.Adapter))
	}
	if p.Credential != nil && len(p.Credential.Sealed) == 0 {
		c.add(from, "spec.credential", "is not sealed to this cluster")
	}
}

// linked is a read-only table of the adapters that every worker has linked in.
var linked = [...]string{"anthropic", "bedrock", "echo", "gemini", "openai"}

// LinkedIn reports whether every worker has the adapter linked in. Any other is a plugin.
func LinkedIn(adapter string) bool { return slices.Contains(linked[:], adapter) }
