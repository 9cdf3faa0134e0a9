package launchcheck

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// environmentTestRun holds the temporary credentials and the observed responses for one environment.
type environmentTestRun struct {
	environment
	account          string // name of the temporary service account
	key              wire.KeyCreated
	model            string
	servedResponse   Response // response to the first test request, which must succeed
	rejectedResponse Response // response to the second test request, which must hit the limit
}

// checkTeam runs the checks of one team, and always removes the objects that it creates.
func (c *Checker) checkTeam(ctx context.Context, t Team) {
	if ctx.Err() != nil {
		c.addFinding(t, "", "check", Failed, "interrupted before it started")
		return
	}
	envs, err := c.environmentsToCheck(t)
	success := "the project has prod and a non-production environment"
	if len(envs) == 1 {
		success = "the project has no prod, so only " + envs[0].name + " is checked"
	}
	c.addPassOrFailFinding(t, "", "environments", success, errorText(err))
	if err != nil {
		return
	}

	testRuns := make([]*environmentTestRun, len(envs))
	for i, e := range envs {
		c.checkLimitsPresent(e)
		testRuns[i] = &environmentTestRun{
			environment: e,
			account:     fmt.Sprintf("%s-%s-%s", launchCheckName, e.name, c.runID),
			model:       c.chooseModel(e, envs),
		}
	}
	c.checkKeys(t)

	defer c.removeCredentials(ctx, t, testRuns)
	if err := c.createCredentials(ctx, t, testRuns, 1); err != nil {
		c.addFinding(t, "", "prepare", Failed, err.Error())
		return
	}
	c.checkServiceAccountOwnerRequired(ctx, t)
	for _, tr := range testRuns {
		c.checkCostAttributionTagsRequired(ctx, tr)
	}
	nonProd := len(testRuns) - 1
	for _, prod := range testRuns[:nonProd] {
		c.checkTestKeyCannotUseProdModel(ctx, prod, testRuns[nonProd])
	}
	for _, tr := range testRuns {
		c.checkFirstRequestServedAndSecondLimited(ctx, tr)
	}
	for _, tr := range testRuns {
		c.checkRevocation(ctx, tr)
	}
	for _, tr := range testRuns {
		c.checkLogRecord(ctx, tr)
		c.checkUsageWasBilled(ctx, tr)
	}
	c.checkRequestIDsUnique(t, testRuns)
}

// createCredentials creates a temporary service account and API key for each environment under test. Each
// account is limited to dailyRequests requests per day.
func (c *Checker) createCredentials(ctx context.Context, t Team, testRuns []*environmentTestRun, dailyRequests int64) error {
	owner := c.tenant(t).Owner
	if me, err := c.cfg.Admin.Whoami(ctx); err == nil && manifest.ValidOwner(me.Email) {
		owner = me.Email
	}
	var accounts []manifest.Object
	for _, tr := range testRuns {
		accounts = append(accounts, manifest.Object{
			Ref: accountRef(t, tr.account),
			Spec: &manifest.ServiceAccount{
				Owner: owner, Service: launchCheckName, Limits: &manifest.Limits{Daily: &manifest.Window{Requests: &dailyRequests}},
			},
		})
	}
	if _, err := c.cfg.Admin.Apply(ctx, wire.Apply{Objects: accounts}); err != nil {
		return err
	}

	for _, tr := range testRuns {
		key, err := c.cfg.Admin.CreateKey(ctx, wire.CreateKey{
			Tenant: t.Tenant, Project: t.Project, Env: tr.name, ServiceAccount: tr.account,
			Label: "launch check " + c.runID, ExpiresAt: time.Now().Add(wire.TrialKeyLifetime).UTC(),
		})
		if err != nil {
			return err
		}
		tr.key = key
	}
	return nil
}

// removeCredentials revokes the keys and deletes the service accounts of the environments under test, even if ctx
// has been canceled. It revokes by account, which also covers a key whose creation was interrupted.
func (c *Checker) removeCredentials(ctx context.Context, t Team, testRuns []*environmentTestRun) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()

	var problems []string
	for _, tr := range testRuns {
		_, err := c.cfg.Admin.RevokeKeys(ctx, wire.RevokeKeys{Tenant: t.Tenant, Project: t.Project, ServiceAccount: tr.account})
		if err != nil && !isNotFound(err) {
			problems = append(problems, fmt.Sprintf("the keys of service account %s were not revoked: %v", tr.account, err))
		}
		_, err = c.cfg.Admin.DeleteObject(ctx, accountRef(t, tr.account), wire.PlanOptions{})
		if err != nil && !isNotFound(err) {
			problems = append(problems, fmt.Sprintf("service account %s was not deleted: %v", tr.account, err))
		}
	}
	c.addPassOrFailFinding(t, "", "cleaned up", "the temporary keys and service accounts were removed", problems...)
}

func accountRef(t Team, name string) manifest.Ref {
	return manifest.Ref{Kind: manifest.KindServiceAccount, Tenant: t.Tenant, Project: t.Project, Name: name}
}

// isNotFound reports whether err is a 404 from the admin API itself, as opposed to a proxy.
func isNotFound(err error) bool {
	p, ok := errors.AsType[*client.Problem](err)
	return ok && p.Status == http.StatusNotFound && !p.Unrecognized
}

// sendChatCompletion sends a small chat completion with the temporary API key of tr. If there is no response, it
// adds a failed finding for check and returns false.
func (c *Checker) sendChatCompletion(ctx context.Context, tr *environmentTestRun, check, model string, tagged bool) (Response, bool) {
	body, _ := json.Marshal(map[string]any{ // Encoding these types cannot fail.
		"model":      model,
		"max_tokens": 8,
		"messages":   []map[string]string{{"role": "user", "content": "launch check: reply with ok"}},
	})
	resp, err := c.cfg.Gateway.ChatCompletion(ctx, tr.key.Key, body, tagged)
	if err != nil {
		c.addFinding(tr.team, tr.name, check, Failed, err.Error())
		return resp, false
	}
	return resp, true
}

// checkServiceAccountOwnerRequired verifies that the API rejects a service account without an owner.
func (c *Checker) checkServiceAccountOwnerRequired(ctx context.Context, t Team) {
	account := manifest.Object{Ref: accountRef(t, launchCheckName+"-no-owner-"+c.runID), Spec: &manifest.ServiceAccount{}}
	_, err := c.cfg.Admin.Apply(ctx, wire.Apply{Objects: []manifest.Object{account}, DryRun: true})

	problem := ""
	p, isProblem := errors.AsType[*client.Problem](err)
	switch {
	case err == nil:
		problem = "a service account without an owner would be accepted"
	case !isProblem || p.Status != http.StatusUnprocessableEntity:
		problem = err.Error()
	}
	c.addPassOrFailFinding(t, "", "required tags", "a service account without an owner is rejected", problem)
}

// checkCostAttributionTagsRequired verifies that a request without attribution tags (the feature and user headers) is rejected, if
// the environment requires a tag that clients set.
func (c *Checker) checkCostAttributionTagsRequired(ctx context.Context, tr *environmentTestRun) {
	const check = "required tags"
	clientTags := slices.DeleteFunc(slices.Clone(tr.settings.RequiredTags), func(tag string) bool {
		return tag != manifest.TagFeature && tag != manifest.TagUser
	})
	if len(clientTags) == 0 {
		c.addFinding(tr.team, tr.name, check, Skipped, fmt.Sprintf("the required tags %v all come from the key", tr.settings.RequiredTags))
		return
	}
	resp, ok := c.sendChatCompletion(ctx, tr, check, tr.model, false)
	if !ok {
		return
	}
	problem := ""
	if resp.Status != http.StatusForbidden || resp.Code != bulkhead.CodeMissingTag {
		problem = fmt.Sprintf("a request without %v got %s, expected 403 missing_tag", clientTags, resp)
	}
	c.addPassOrFailFinding(tr.team, tr.name, check, fmt.Sprintf("a request without %v is rejected", clientTags), problem)
}

// checkTestKeyCannotUseProdModel verifies that the test key cannot use a model that only prod may use.
func (c *Checker) checkTestKeyCannotUseProdModel(ctx context.Context, prod, test *environmentTestRun) {
	const check = "models separated"
	i := slices.IndexFunc(prod.allowedModels, func(m string) bool { return !slices.Contains(test.allowedModels, m) })
	if i < 0 {
		c.addFinding(test.team, test.name, check, Skipped, test.name+" may use every model that "+prod.name+" may use")
		return
	}
	model := prod.allowedModels[i]
	resp, ok := c.sendChatCompletion(ctx, test, check, model, true)
	if !ok {
		return
	}
	problem := ""
	if resp.Status != http.StatusForbidden {
		problem = fmt.Sprintf("a request for %s, which only %s may use, got %s, expected 403", model, prod.name, resp)
	}
	c.addPassOrFailFinding(test.team, test.name, check, model+", which only "+prod.name+" may use, is rejected", problem)
}

// checkFirstRequestServedAndSecondLimited verifies that the first request is served and that the second exceeds the account's
// limit of one request a day.
func (c *Checker) checkFirstRequestServedAndSecondLimited(ctx context.Context, tr *environmentTestRun) {
	var ok bool
	tr.servedResponse, ok = c.sendChatCompletion(ctx, tr, "request", tr.model, true)
	if !ok {
		return
	}
	problem := ""
	switch {
	case tr.servedResponse.Status != http.StatusOK:
		problem = "got " + tr.servedResponse.String()
	case tr.servedResponse.RequestID == "":
		problem = "the response has no x-request-id"
	}
	c.addPassOrFailFinding(tr.team, tr.name, "request", fmt.Sprintf("model %s responded", tr.model), problem)
	if problem != "" {
		return
	}

	const check = "limit enforced"
	tr.rejectedResponse, ok = c.sendChatCompletion(ctx, tr, check, tr.model, true)
	if !ok {
		return
	}
	if tr.rejectedResponse.Status != http.StatusTooManyRequests || tr.rejectedResponse.Code != bulkhead.CodeDailyRequestsExceeded {
		problem = fmt.Sprintf("the second request under a limit of one a day got %s, expected 429 daily_requests_exceeded",
			tr.rejectedResponse)
	}
	c.addPassOrFailFinding(tr.team, tr.name, check, "the second request is rejected by the account's limit", problem)
}

// checkRevocation revokes the temporary API key of tr and verifies that it is rejected immediately.
func (c *Checker) checkRevocation(ctx context.Context, tr *environmentTestRun) {
	const check = "revocation"
	if _, err := c.cfg.Admin.RevokeKey(ctx, string(tr.key.ID)); err != nil {
		c.addFinding(tr.team, tr.name, check, Failed, err.Error())
		return
	}
	resp, ok := c.sendChatCompletion(ctx, tr, check, tr.model, true)
	if !ok {
		return
	}
	problem := ""
	if resp.Status != http.StatusUnauthorized {
		problem = fmt.Sprintf("the revoked key got %s, expected 401", resp)
	}
	c.addPassOrFailFinding(tr.team, tr.name, check, "the revoked key is rejected", problem)
}

// checkRequestIDsUnique verifies that no two test requests, in any of the environments, got the same request ID.
func (c *Checker) checkRequestIDsUnique(t Team, testRuns []*environmentTestRun) {
	envByID := map[bulkhead.RequestID]string{}
	problem := ""
	for _, tr := range testRuns {
		for _, id := range []bulkhead.RequestID{tr.servedResponse.RequestID, tr.rejectedResponse.RequestID} {
			if env, seen := envByID[id]; seen && id != "" {
				problem = fmt.Sprintf("request ID %s was used for requests in %s and %s", id, env, tr.name)
			}
			envByID[id] = tr.name
		}
	}
	c.addPassOrFailFinding(t, "", "unique request IDs", "every request has its own ID", problem)
}
