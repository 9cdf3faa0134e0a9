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
)

// deployment adds a target to the route of the model's name.
func (c *conversion) deployment(m map[string]any) {
	name := text(m["model_name"])
	params := c.resolve(block(m["litellm_params"]))
	info := block(m["model_info"])
	model := text(params["model"])
	prefix, id, _ := strings.Cut(model, "/")
	if own := text(params["custom_llm_provider"]); own != "" || id == "" {
		prefix, id = cmp.Or(own, map[bool]string{true: "anthropic"}[strings.HasPrefix(model, "claude-")], "openai"), strings.TrimPrefix(model, own+"/")
	}
	vendor, ok := vendors[prefix]
	p, problem := upstream(vendor.preset, params)
	switch mode := text(info["mode"]); {
	case text(params[unset]) != "":
		problem = "a variable is not set here: " + text(params[unset])
	case id == "":
		problem = "it is not said which one it is"
	case !ok || (prefix == "vertex_ai" && strings.HasPrefix(id, "claude")):
		problem = "no adapter speaks to " + model
	case !slices.Contains(modes, mode):
		problem = "there is no endpoint for " + mode
	case !bulkhead.ValidModel(name):
		problem = "clients cannot name it so"
	}
	if problem != "" {
		c.note(MissingPrefix+"model %s: %s", name, problem)
		return
	}
	t := manifest.Target{Provider: c.provider(p, vendor.env, params), Model: strings.TrimPrefix(strings.TrimPrefix(id, "converse/"), "invoke/")}
	for field, v := range map[*int64]string{&t.MaxOutput: cmp.Or(text(params["max_tokens"]), text(info["max_output_tokens"])), &t.Context: text(info["max_input_tokens"]), &t.Weight: text(params["weight"])} {
		if n := number(v); n != nil {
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
	c.price(t, params, info)
	c.parameters(name, r, params)
}

// unset is a field for the name of a variable that has no value here.
const unset = " unset"

// resolve returns the fields of a deployment with those of its credential, and with the values of
// variables. Secrets stay names of variables.
func (c *conversion) resolve(params map[string]any) map[string]any {
	out := map[string]any{}
	for _, v := range list(c.config["credential_list"]) {
		if shared := block(v); text(shared["credential_name"]) == text(params["litellm_credential_name"]) {
			maps.Copy(out, block(shared["credential_values"]))
		}
	}
	maps.Copy(out, params)
	for field, v := range out {
		variable, ok := strings.CutPrefix(text(v), "os.environ/")
		if !ok || slices.Contains(secrets, field) {
			continue
		}
		value := cmp.Or(text(block(c.config["environment_variables"])[variable]), c.to.Getenv(variable))
		out[field] = value
		if value == "" && slices.Contains(translated, field) {
			out[unset] = variable
		}
	}
	return out
}

// upstream describes the provider of a deployment.
func upstream(preset string, params map[string]any) (p manifest.Provider, problem string) {
	region := cmp.Or(text(params["vertex_location"]), text(params["aws_region_name"]))
	p = manifest.Provider{Preset: preset, BaseURL: strings.TrimRight(text(params["api_base"]), "/")}
	u, err := url.Parse(p.BaseURL)
	switch {
	case err != nil || (p.BaseURL != "" && u.Host == ""):
		return p, "its api_base is no address"
	case (preset == "vertex" || preset == "bedrock") && region == "":
		return p, "its region is not named"
	case preset == "vertex":
		p.BaseURL, p.Options = "https://"+region+"-aiplatform.googleapis.com/v1", map[string]string{"vertex": text(params["vertex_project"]) + "/" + region}
	case preset == "bedrock":
		p.BaseURL = cmp.Or(p.BaseURL, "https://bedrock-runtime."+region+".amazonaws.com")
	case preset == "azure" && u.Host != "":
		p.BaseURL = u.Scheme + "://" + u.Host + "/openai/v1"
	case preset == "ollama" && u.Path == "":
		p.BaseURL += "/v1" // LiteLLM speaks its native API
	}
	if params["aws_access_key_id"] != nil {
		p.Auth = manifest.AuthAWS
	} else if params["client_secret"] != nil {
		p.Auth = manifest.AuthEntra
	}
	addr, err := netip.ParseAddr(u.Hostname())
	inside := err != nil && (!strings.Contains(u.Hostname(), ".") || strings.HasSuffix(u.Hostname(), ".internal") || strings.HasSuffix(u.Hostname(), ".local"))
	p.AllowPrivate = u.Host != "" && (inside || addr.IsPrivate() || addr.IsLoopback())
	return p, ""
}

// provider returns the name of p, which deployments with the same address and key share.
func (c *conversion) provider(p manifest.Provider, env string, params map[string]any) string {
	key := cmp.Or(text(params["api_key"]), text(params["vertex_credentials"]), text(params["aws_access_key_id"]), text(params["client_secret"]))
	id, stem := fmt.Sprint(p.Preset, p.BaseURL, p.Options, key), p.Preset
	if u, err := url.Parse(p.BaseURL); stem == "openai" && err == nil {
		stem = slug(u.Hostname(), stem)
	}
	name := stem
	for n := 2; c.ids[name] != "" && c.ids[name] != id; n++ {
		name = fmt.Sprintf("%s-%d", stem, n)
	}
	if c.ids[name] == "" {
		c.ids[name], c.providers[name] = id, &p
		variable, named := strings.CutPrefix(key, "os.environ/")
		if key == "" && !p.AllowPrivate {
			variable = env
		} else if key != "" && (!named || p.Auth != "") {
			variable = strings.ToUpper(strings.ReplaceAll(name, "-", "_")) + "_CREDENTIAL"
			c.note("provider %s: set %s to its credential, which is not copied%s", name, variable, map[string]string{manifest.AuthAWS: ", as ID:SECRET", manifest.AuthEntra: ", as JSON with tenant_id, client_id and client_secret"}[p.Auth])
		}
		if variable != "" {
			p.Credential = &manifest.Credential{Env: variable}
		}
	}
	longest, _ := time.ParseDuration(c.providers[name].Timeout) // else 0
	if d, _ := time.ParseDuration(text(params["timeout"]) + "s"); d > longest {
		c.providers[name].Timeout = d.String()
	}
	return name
}

// parameters are what LiteLLM adds to requests.
func (c *conversion) parameters(name string, r *manifest.Route, params map[string]any) {
	fields, body := maps.Clone(params), block(params["extra_body"])
	maps.Copy(fields, body)
	for field, v := range fields {
		value := text(v)
		if raw, err := json.Marshal(v); err == nil && value == "" {
			value = string(raw)
		}
		switch old, ok := r.Parameters[field]; {
		case v == nil || field == unset || slices.Contains(translated, field) || slices.Contains(secrets, field) || strings.Contains(field, "cost"):
		case field == "rpm" || field == "tpm" || field == "max_parallel_requests":
			c.note("model %s: %s is left out; limits are of tenants, projects and keys", name, field)
		case body[field] == nil && !slices.Contains(parameters, field):
			c.note(MissingPrefix+"model %s: %s has no counterpart", name, field)
		case ok && old != value:
			c.note("model %s: %s differs between its targets; the first one's is for all", name, field)
		default:
			r.Parameters[field] = value
		}
	}
}

// price keeps the prices of a target, if there are any.
func (c *conversion) price(t manifest.Target, params, info map[string]any) {
	all := maps.Clone(params)
	maps.Copy(all, info)
	prices, err := Prices(t.Provider, t.Model, all, func(field string) bool {
		c.note(MissingPrefix+"model %s of %s: the price %s has no counterpart", t.Model, t.Provider, field)
		return true
	})
	if err != nil {
		c.note(MissingPrefix+"model %s of %s has no price: %s", t.Model, t.Provider, err)
	} else if len(prices) > 0 {
		c.prices[t.Provider+"\x00"+t.Model] = prices
	}
}

// book makes the tenant's own price book. LiteLLM counts in US dollars.
func (c *conversion) book() {
	if len(c.prices) == 0 {
		return
	}
	b := &manifest.PriceBook{Currency: "USD"}
	for _, id := range slices.Sorted(maps.Keys(c.prices)) {
		b.Prices = append(b.Prices, c.prices[id]...)
	}
	c.add(manifest.KindPriceBook, c.to.Tenant, "", manifest.DefaultPriceBook, b)
}
