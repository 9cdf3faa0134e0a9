package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// maxCeilings is the maximum length of what told decodes in bytes.
const maxCeilings = 16 << 20

type limitsInput struct {
	Tenant  string `query:"tenant" required:"true" maxLength:"63"`
	Project string `query:"project" maxLength:"63"`
	Env     string `query:"env" enum:"prod,test,sandbox"`
	Account string `query:"service_account" maxLength:"63"`
	Key     string `query:"key" maxLength:"64" doc:"id of a key: what applies to its requests"`
}

func (a *API) aboutLimits(_ context.Context, in *limitsInput) (subject, error) {
	m, err := a.ofTenant(in.Tenant)
	m.object = "limits of " + in.Tenant
	return m, err
}

func (a *API) limits(ctx context.Context, in *limitsInput) (*reply[[]control.LimitStatus], error) {
	tenant := bulkhead.TenantID(in.Tenant)
	if in.Key != "" {
		k, ok := a.cfg.Cluster.State().View().Key(bulkhead.KeyID(in.Key))
		if !ok || k.Tenant != tenant {
			return nil, noKey(in.Key)
		}
		in.Project, in.Env, in.Account = k.Project, k.Env, k.Account
	}
	for _, ref := range []manifest.Ref{{Kind: manifest.KindProject, Tenant: tenant, Name: in.Project}, {Kind: manifest.KindServiceAccount, Tenant: tenant, Project: in.Project, Name: in.Account}} {
		if _, _, ok := a.cfg.Cluster.State().View().Object(ref); !ok && ref.Name != "" && (ref.Kind == manifest.KindProject || in.Project != "") {
			return nil, coded(http.StatusNotFound, "object_not_found", "there is no "+ref.String())
		}
	}
	list, err := QueryLimits(ctx, a.cfg.Workers, tenant, url.Values{"project": {in.Project}, "env": {in.Env}, "account": {in.Account}, "key": {in.Key}})
	if err != nil {
		return nil, a.fail("query limits", err)
	}
	return answer(list), nil
}

// QueryLimits asks a tenant's worker for the limits that apply to a project, env, account and key, each
// optional, with the nearest first.
func QueryLimits(ctx context.Context, workers Workers, tenant bulkhead.TenantID, of url.Values) (list []control.LimitStatus, err error) {
	err = told(ctx, workers, tenant, "limits", of, &list)
	return list, err
}

// QueryKeyNetworks asks a tenant's worker from how many networks each key was used today, if from several.
func QueryKeyNetworks(ctx context.Context, workers Workers, tenant bulkhead.TenantID) (networks map[bulkhead.KeyID]int, err error) {
	err = told(ctx, workers, tenant, "client-networks", nil, &networks)
	return networks, err
}

// told decodes into out what a tenant's worker answers to a question.
func told(ctx context.Context, workers Workers, tenant bulkhead.TenantID, what string, q url.Values, out any) error {
	answer, err := ask(ctx, workers, tenant, what, q, nil)
	if err != nil {
		return err
	}
	defer answer.Close()
	if err := json.NewDecoder(io.LimitReader(answer, maxCeilings)).Decode(out); err != nil {
		return fmt.Errorf("read the worker's answer: %w", err)
	}
	return nil
}
