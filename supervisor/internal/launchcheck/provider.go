package launchcheck

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/configs/providers"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// ErrNoModel is returned by CheckProvider if Config.Model is empty and no object names a model of the
// provider.
var ErrNoModel = errors.New("no model of the provider is known")

// providerProbe is a request that tests one capability of a provider.
type providerProbe struct {
	name                        string
	extraRequestJSONFields      string // JSON appended to the basic chat completion
	expectedText                string // text that the response must contain
	adviceIfExpectedTextMissing string // shown if the response lacks expectedText
	adviceIfRejected            string // advice if the request fails; the default is from errorAdvice
}

const toolCallingUnsupportedAdvice = " If tools cannot be enabled on its server, set unsupported: [tools] on the targets of its routes."

var providerProbes = []providerProbe{
	{name: "connection and credential", expectedText: `"choices"`, adviceIfExpectedTextMissing: "the response has no choices"},
	{name: "usage", expectedText: `"total_tokens"`, adviceIfExpectedTextMissing: "it does not report usage, so charges are estimated"},
	{
		name: "stream", extraRequestJSONFields: `,"stream":true`, expectedText: "data: [DONE]",
		adviceIfExpectedTextMissing: "its stream does not end properly", adviceIfRejected: " Clients must not request streams.",
	},
	{
		name: "tools",
		extraRequestJSONFields: `,"tool_choice":"required","tools":[{"type":"function","function":` +
			`{"name":"weather","parameters":{"type":"object","properties":{"city":{"type":"string"}}}}}]`,
		expectedText:                `"weather"`,
		adviceIfExpectedTextMissing: "it did not call the tool." + toolCallingUnsupportedAdvice,
		adviceIfRejected:            toolCallingUnsupportedAdvice,
	},
}

// errorAdvice suggests a fix for each error that a misconfigured provider typically causes.
var errorAdvice = map[bulkhead.Code]string{
	bulkhead.CodeUpstreamUnreachable:     " Check base_url. A private address needs allow_private: true; each node must trust the CA.",
	bulkhead.CodeUpstreamAuthFailed:      " Check the credential; bulkhead apply reads it again.",
	bulkhead.CodeUpstreamNotFound:        " Check the model name and base_url, which usually ends in /v1.",
	bulkhead.CodeUpstreamInvalidResponse: " Check base_url: it may point to another service.",
	bulkhead.CodeUpstreamInterrupted:     " Check whether base_url needs http or https.",
	bulkhead.CodeUpstreamTimeout:         " Check that the model is loaded, or increase the provider's timeout.",
	bulkhead.CodeUpstreamQuotaExhausted:  " Add credit to the account, or use another credential.",
}

// CheckProvider sends test requests to the named provider on behalf of tenant, which pays for them. It
// creates a temporary project, route and key, and always removes them again.
func (c *Checker) CheckProvider(ctx context.Context, tenant bulkhead.TenantID, name string) ([]Finding, error) {
	team := Team{tenant, "provider-test-" + c.runID}
	if c.tenant(team) == nil {
		return nil, fmt.Errorf("tenant %s was not found, or you cannot access it", tenant)
	}
	var available []string
	for _, o := range c.objectsFor(tenant) {
		if o.Kind == manifest.KindProvider {
			available = append(available, o.Name)
		}
	}
	if !slices.Contains(available, name) {
		return nil, fmt.Errorf("tenant %s has no provider %s; its providers are: %s", tenant, name, strings.Join(available, ", "))
	}
	model := cmp.Or(c.cfg.Model, c.findUpstreamModel(tenant, name))
	if model == "" {
		return nil, fmt.Errorf("%s: %w", name, ErrNoModel)
	}

	if err := c.probeProvider(ctx, team, manifest.Target{Provider: name, Model: model}); err != nil {
		return nil, err
	}
	for i := range c.findings {
		// Name the provider in place of the temporary project, which has been deleted.
		c.findings[i].Team = string(tenant) + "/" + name
	}
	return c.findings, nil
}

// findUpstreamModel returns a model that the provider offers or that a route uses with it, or "".
func (c *Checker) findUpstreamModel(tenant bulkhead.TenantID, provider string) string {
	for _, o := range c.objectsFor(tenant) {
		switch spec := o.Spec.(type) {
		case *manifest.Provider:
			if offered := providers.OfferedModels(spec); o.Name == provider && len(offered) > 0 {
				return offered[0]
			}
		case *manifest.Route:
			for _, t := range spec.Targets {
				if t.Provider == provider && !strings.Contains(t.Model, "*") {
					return t.Model
				}
			}
		}
	}
	return ""
}

// probeProvider creates the team's project and a route of the same name to target, and sends providerProbes.
func (c *Checker) probeProvider(ctx context.Context, team Team, target manifest.Target) error {
	route := team.Project
	tr := &environmentTestRun{environment: environment{team: team, name: "test"}, account: "provider-test"}
	objects := []manifest.Object{
		{
			Ref:  manifest.Ref{Kind: manifest.KindProject, Tenant: team.Tenant, Name: team.Project},
			Spec: &manifest.Project{Environments: map[string]manifest.Environment{tr.name: {Models: []string{route}}}},
		},
		{
			Ref:  manifest.Ref{Kind: manifest.KindRoute, Tenant: team.Tenant, Name: route},
			Spec: &manifest.Route{Targets: []manifest.Target{target}},
		},
	}
	if _, err := c.cfg.Admin.Apply(ctx, wire.Apply{Objects: objects}); err != nil {
		return err
	}
	defer c.removeObjects(ctx, team, objects)
	defer c.removeCredentials(ctx, team, []*environmentTestRun{tr})
	if err := c.createCredentials(ctx, team, []*environmentTestRun{tr}, int64(len(providerProbes))); err != nil {
		return err
	}

	for i, probe := range providerProbes {
		c.cfg.Progress(i, len(providerProbes), probe.name)
		start := time.Now()
		body := fmt.Appendf(nil, `{"model":%q,"max_tokens":256,"messages":[{"role":"user","content":"How warm is it in Rome?"}]%s}`,
			route, probe.extraRequestJSONFields)
		resp, err := c.cfg.Gateway.ChatCompletion(ctx, tr.key.Key, body, true)
		switch {
		case err != nil:
			return err
		case resp.Status != http.StatusOK:
			advice := c.loggedProviderError(ctx, tr, resp) + cmp.Or(probe.adviceIfRejected, errorAdvice[resp.Code])
			resp.Message = withoutRemedy(resp)
			c.addFinding(team, "", probe.name, Failed, fmt.Sprintf("%s: %s%s", target.Model, resp, advice))
			if probe.extraRequestJSONFields == "" {
				return nil // If a basic request fails, the other probes cannot succeed.
			}
		case !bytes.Contains(resp.Body, []byte(probe.expectedText)):
			c.addFinding(team, "", probe.name, Failed, fmt.Sprintf("%s responded, but %s", target.Model, probe.adviceIfExpectedTextMissing))
		default:
			elapsed := time.Since(start).Round(time.Millisecond)
			c.addFinding(team, "", probe.name, Passed, fmt.Sprintf("%s responded in %s", target.Model, elapsed))
		}
	}
	return nil
}

// withoutRemedy returns the message of resp without the remedy for clients, which may be to ask for this very test, if
// errorAdvice has better advice.
func withoutRemedy(resp Response) string {
	for _, spec := range bulkhead.InferenceCodes() {
		if spec.Code == resp.Code && errorAdvice[resp.Code] != "" {
			return strings.Replace(resp.Message, " "+spec.Remedy, "", 1)
		}
	}
	return resp.Message
}

// removeObjects deletes temporary objects, even if ctx has been canceled.
func (c *Checker) removeObjects(ctx context.Context, team Team, objects []manifest.Object) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	for _, o := range objects {
		if _, err := c.cfg.Admin.DeleteObject(ctx, o.Ref, wire.PlanOptions{}); err != nil {
			c.addFinding(team, "", "cleaned up", Failed, err.Error())
		}
	}
}
