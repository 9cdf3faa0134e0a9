package litellm

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/configs/providers"
)

// addDeployment converts an entry of LiteLLM's model_list to an upstream target, and adds it to the Bulkhead route
// that has the entry's model name.
func (c *conversion) addDeployment(m map[string]any) {
	name := asString(m["model_name"])
	params := c.resolveParams(asMap(m["litellm_params"]))
	info := asMap(m["model_info"])
	model := asString(params["model"])
	prefix, id, _ := strings.Cut(model, "/")
	if own := asString(params["custom_llm_provider"]); own != "" || id == "" {
		prefix, id = own, strings.TrimPrefix(model, own+"/")
		if prefix == "" && strings.HasPrefix(model, "claude-") {
			prefix = "anthropic"
		}
		prefix = cmp.Or(prefix, "openai")
	}
	vendor, ok := providerPresetsByModelPrefix[prefix]
	p, problem := providerSpec(vendor.preset, params)
	switch mode := asString(info["mode"]); {
	case asString(params[missingEnvVarMapKey]) != "":
		problem = "environment variable is not set: " + asString(params[missingEnvVarMapKey])
	case id == "":
		problem = "no upstream model is given"
	case !ok || (prefix == "vertex_ai" && strings.HasPrefix(id, "claude")):
		problem = "no adapter supports " + model
	case !slices.Contains(supportedModelModes, mode):
		problem = "there is no endpoint for " + mode
	case !bulkhead.ValidModel(name):
		problem = "the name is not a valid model name"
	}
	if problem != "" {
		c.addNote(MissingPrefix+"model %s: %s", name, problem)
		return
	}
	t := manifest.Target{Provider: c.addProvider(p, vendor.env, params),
		Model: strings.TrimPrefix(strings.TrimPrefix(id, "converse/"), "invoke/")}
	numericFields := map[*int64]string{
		&t.MaxOutput: cmp.Or(asString(params["max_tokens"]), asString(info["max_output_tokens"])),
		&t.Context:   asString(info["max_input_tokens"]),
		&t.Weight:    asString(params["weight"]),
	}
	for field, v := range numericFields {
		if n := asInt(v); n != nil {
			*field = *n
		}
	}
	r := c.routes[name]
	if r == nil {
		r = &manifest.Route{Parameters: map[string]string{}}
		c.routes[name] = r
	}
	r.Targets = append(r.Targets, t)
	r.Order = ""
	if len(r.Targets) > 1 && params["order"] == nil {
		r.Order = manifest.Weighted
	}
	c.addPrices(t, params, info)
	c.addParameters(name, r, params)
}

// missingEnvVarMapKey is the key under which resolveParams reports a variable that has no value. The leading
// space keeps it distinct from LiteLLM's fields.
const missingEnvVarMapKey = " unset"

// resolveParams returns a LiteLLM deployment's parameters merged with those of its named credential, and with
// environment variables expanded. References to secrets are not expanded.
func (c *conversion) resolveParams(params map[string]any) map[string]any {
	out := map[string]any{}
	for _, v := range asList(c.config["credential_list"]) {
		if shared := asMap(v); asString(shared["credential_name"]) == asString(params["litellm_credential_name"]) {
			maps.Copy(out, asMap(shared["credential_values"]))
		}
	}
	maps.Copy(out, params)
	for field, v := range out {
		variable, ok := strings.CutPrefix(asString(v), "os.environ/")
		if !ok || slices.Contains(secretFields, field) {
			continue
		}
		value := cmp.Or(asString(asMap(c.config["environment_variables"])[variable]), c.outputSettings.Getenv(variable))
		out[field] = value
		if value == "" && slices.Contains(handledDeploymentFields, field) {
			out[missingEnvVarMapKey] = variable
		}
	}
	return out
}

// providerSpec returns the Bulkhead Provider for a LiteLLM deployment (an entry of model_list), or the reason why it
// cannot be converted.
func providerSpec(preset string, params map[string]any) (p manifest.Provider, problem string) {
	region := cmp.Or(asString(params["vertex_location"]), asString(params["aws_region_name"]))
	p = manifest.Provider{Preset: preset, BaseURL: strings.TrimRight(asString(params["api_base"]), "/")}
	p.RoutesOnly = len(providers.KnownModels(preset)) > 0 // Clients keep exactly the models that they had in LiteLLM.
	u, err := url.Parse(p.BaseURL)
	switch {
	case err != nil || (p.BaseURL != "" && u.Host == ""):
		return p, "its api_base is not a valid URL"
	case (preset == "vertex" || preset == "bedrock") && region == "":
		return p, "its region is missing"
	case preset == "vertex":
		p.BaseURL, p.Options = "https://"+region+
			"-aiplatform.googleapis.com/v1", map[string]string{"vertex": asString(params["vertex_project"]) + "/" + region}
	case preset == "bedrock":
		p.BaseURL = cmp.Or(p.BaseURL, "https://bedrock-runtime."+region+".amazonaws.com")
	case preset == "azure" && u.Host != "":
		p.BaseURL = u.Scheme + "://" + u.Host + "/openai/v1"
	case preset == "ollama" && u.Path == "":
		p.BaseURL += "/v1" // LiteLLM uses Ollama's native API, Bulkhead the OpenAI-compatible API.
	}
	if params["aws_access_key_id"] != nil {
		p.Auth = manifest.AuthAWS
	} else if params["client_secret"] != nil {
		p.Auth = manifest.AuthEntra
	}
	addr, err := netip.ParseAddr(u.Hostname())
	isInternalName := err != nil && (!strings.Contains(u.Hostname(), ".") ||
		strings.HasSuffix(u.Hostname(), ".internal") || strings.HasSuffix(u.Hostname(), ".local"))
	p.AllowPrivate = u.Host != "" && (isInternalName || addr.IsPrivate() || addr.IsLoopback())
	return p, ""
}

// credentialFormats describes the format of the credential for authentication methods that need several values.
var credentialFormats = map[string]string{
	manifest.AuthAWS:   ", as ID:SECRET",
	manifest.AuthEntra: ", as JSON with tenant_id, client_id and client_secret",
}

// addProvider adds p and returns its name. Deployments with the same address and key share one provider.
// env is the variable from which LiteLLM reads the vendor's key by default.
func (c *conversion) addProvider(p manifest.Provider, env string, params map[string]any) string {
	key := cmp.Or(asString(params["api_key"]), asString(params["vertex_credentials"]),
		asString(params["aws_access_key_id"]), asString(params["client_secret"]))
	id, stem := fmt.Sprint(p.Preset, p.BaseURL, p.Options, key), p.Preset
	if u, err := url.Parse(p.BaseURL); stem == "openai" && err == nil {
		stem = slug(u.Hostname(), stem)
	}
	name := stem
	for n := 2; c.endpointAndAPIKeyByProviderName[name] != "" && c.endpointAndAPIKeyByProviderName[name] != id; n++ {
		name = fmt.Sprintf("%s-%d", stem, n)
	}
	if c.endpointAndAPIKeyByProviderName[name] == "" {
		c.endpointAndAPIKeyByProviderName[name], c.providers[name] = id, &p
		variable, named := strings.CutPrefix(key, "os.environ/")
		if key == "" && !p.AllowPrivate {
			variable = env
		} else if key != "" && (!named || p.Auth != "") {
			variable = strings.ToUpper(strings.ReplaceAll(name, "-", "_")) + "_CREDENTIAL"
			c.addNote("provider %s: set %s to its credential, which is not copied%s", name, variable, credentialFormats[p.Auth])
		}
		if variable != "" {
			p.Credential = &manifest.Credential{Env: variable}
		}
	}
	longest, _ := time.ParseDuration(c.providers[name].Timeout) // An empty timeout counts as 0.
	if d, _ := time.ParseDuration(asString(params["timeout"]) + "s"); d > longest {
		c.providers[name].Timeout = d.String()
	}
	return name
}

// addParameters copies the request parameters of a LiteLLM deployment, such as temperature, to the route r. It
// adds a note for the user about the parameters that it cannot convert.
func (c *conversion) addParameters(name string, r *manifest.Route, params map[string]any) {
	fields, body := maps.Clone(params), asMap(params["extra_body"])
	maps.Copy(fields, body)
	for field, v := range fields {
		value := asString(v)
		if raw, err := json.Marshal(v); err == nil && value == "" {
			value = string(raw)
		}
		switch old, ok := r.Parameters[field]; {
		case v == nil || field == missingEnvVarMapKey || slices.Contains(handledDeploymentFields, field) ||
			slices.Contains(secretFields, field) || strings.Contains(field, "cost"):
		case field == "rpm" || field == "tpm" || field == "max_parallel_requests":
			c.addNote("model %s: %s is skipped; limits apply to tenants, projects and keys", name, field)
		case body[field] == nil && !slices.Contains(requestParameters, field):
			c.addNote(MissingPrefix+"model %s: %s is not supported", name, field)
		case ok && old != value:
			c.addNote("model %s: %s differs between its targets; the first value is used for all", name, field)
		default:
			r.Parameters[field] = value
		}
	}
}

// addPrices stores the prices that a LiteLLM deployment's params and info give for the route target t, if any.
func (c *conversion) addPrices(t manifest.Target, params, info map[string]any) {
	all := maps.Clone(params)
	maps.Copy(all, info)
	prices, skipped, err := Prices(t.Provider, t.Model, all)
	for _, field := range skipped {
		c.addNote(MissingPrefix+"model %s of %s: the price %s is not supported", t.Model, t.Provider, field)
	}
	if err != nil {
		c.addNote(MissingPrefix+"model %s of %s has no price: %s", t.Model, t.Provider, err)
	} else if len(prices) > 0 {
		c.prices[t.Provider+"\x00"+t.Model] = prices
	}
}

// addPriceBook adds the tenant's price book. LiteLLM's prices are in US dollars.
func (c *conversion) addPriceBook() {
	if len(c.prices) == 0 {
		return
	}
	b := &manifest.PriceBook{Currency: "USD"}
	for _, id := range slices.Sorted(maps.Keys(c.prices)) {
		b.Prices = append(b.Prices, c.prices[id]...)
	}
	c.addObject(manifest.KindPriceBook, c.outputSettings.Tenant, "", manifest.DefaultPriceBook, b)
}
