package console

import (
	"bufio"
	"context"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

func TestTenantLimitsChangeOnlyAfterUserConfirmsThePreview(t *testing.T) {
	f := newFixture(t)
	b, owner := f.signIn("admin"), f.signIn("owner")
	const raise = "set-limits?tenant=fraud&revision=1&daily_cost=555.00"

	plan := b.expect(200, b.newPostRequest(raise), "400.00", "555.00")
	b.expect(422, b.newConfirmRequest(plan, "support"), "type fraud")
	b.expect(422, b.newPostRequest(raise, "burst", "many"), "not a whole number", "555.00")
	owner.expect(403, owner.newConfirmRequest(plan, "fraud"))
	b.expect(200, b.newGetRequest(raise+"&confirm=fraud"))
	// Without the hash of the previewed changes, the preview is shown again.
	b.expect(200, b.newPostRequest(raise, "confirm", "fraud"), "This is the plan")
	b.expect(200, b.newGetRequest("set-limits?tenant=fraud"), `value="400.00"`)

	b.expect(303, b.newConfirmRequest(plan, "fraud"))
	b.expect(303, b.newConfirmRequest(plan, "fraud")) // Submitting the form again is harmless.
	// The form was filled from an outdated revision of the tenant.
	b.expect(409, b.newPostRequest(raise, "daily_cost", "1.00"))
	b.expect(200, b.newGetRequest("set-limits?tenant=fraud"), `value="555.00"`)
}

func TestSubmittingLimitsFormLeavesOtherTenantSettingsUnchanged(t *testing.T) {
	b := newFixture(t).signIn("admin")
	b.expect(422, b.newPostRequest("set-limits?tenant=fraud", "daily_cost", `1", tokens: "5`))

	b.submitAndConfirmPreview(b.newPostRequest("set-limits?tenant=fraud&burst=7&requests_per_minute=60&monthly_tokens=2000000"), "fraud")
	b.expect(200, b.newGetRequest("set-limits?tenant=fraud"), `value="7"`, `value="2000000"`, "!400.00")

	b.submitAndConfirmPreview(b.newPostRequest("set-limits?tenant=fraud"), "fraud")
	b.expect(200, b.newGetRequest("set-limits?tenant=fraud"), `!value="7"`)
	b.expect(200, b.newGetRequest("tenant?tenant=fraud"), "Fraud prevention")
}

func TestAPIKeyCanBeCreatedRightAfterCreatingATenant(t *testing.T) {
	b := newFixture(t).signIn("admin")
	b.expect(404, b.newGetRequest("tenant?tenant=new"))

	b.submitAndConfirmPreview(b.newPostRequest("create-tenant?name=new&owner=o@bank.example&cost_center=7&project=app&account=bot"), "new")
	b.expect(200, b.newPostRequest("create-key?tenant=new&account=app/bot&env=prod&seconds=86400"), "expires <time")
	b.expect(409, b.newPostRequest("create-tenant", "name", "fraud"), "already exists")
}

// policyManifest returns a policy named few that allows one model, with a browser's line endings.
func policyManifest(tenant, model string) string {
	return "kind: Policy\r\nmetadata: {name: few, tenant: " + tenant + "}\r\nspec: {models: [" + model + "]}"
}

func TestOutdatedChangePreviewIsRefreshedInsteadOfBeingApplied(t *testing.T) {
	f := newFixture(t)
	b, colleague := f.signIn("owner"), f.signIn("admin")
	allowedModel := func() string {
		policy, _, _ := f.Cluster.State().View().Object(manifest.Ref{Kind: manifest.KindPolicy, Tenant: "fraud", Name: "few"})
		return policy.Spec.(*manifest.Policy).Models[0]
	}

	createPlan := b.expect(200, b.newPostRequest("edit-policy", "document", policyManifest("fraud", "private")), ">create<")
	colleague.submitAndConfirmPreview(colleague.newPostRequest("edit-policy", "document", policyManifest("fraud", "fast")), "few")

	updatePlan := b.expect(409, b.newConfirmRequest(createPlan, "few"), "no longer the one that was confirmed", ">update<")
	if got := allowedModel(); got != "fast" {
		t.Fatalf("the policy allows %s, so a plan that the user had not seen overwrote it", got)
	}

	b.expect(303, b.newConfirmRequest(updatePlan, "few"))
	if got := allowedModel(); got != "private" {
		t.Errorf("the policy allows %s after the new plan was confirmed, want private", got)
	}
}

func TestManifestEditorRejectsObjectsOfOtherTenantsAndObjectsWithCredentials(t *testing.T) {
	b := newFixture(t).signIn("owner")
	b.expect(200, b.newGetRequest("edit-policy?kind=Policy&id=cards"), "profile: pci")
	b.submitAndConfirmPreview(b.newPostRequest("edit-policy", "document", policyManifest("fraud", "private")), "few")
	b.expect(200, b.newGetRequest("policies"), "few", "private")

	b.expect(404, b.newPostRequest("edit-policy", "document", policyManifest("support", "fast")))
	const provider = `
kind: Provider
metadata: {name: p, tenant: fraud}
spec: {adapter: openai, base_url: 'https://x.example', credential: {env: HOME}}`
	b.expect(422, b.newPostRequest("edit-route", "document", provider), "set credentials with")
}

func TestNewAPIKeySecretIsShownOnlyOnce(t *testing.T) {
	b := newFixture(t).signIn("owner")
	const create = "create-key?account=scoring/backend&env=test&idempotency_key=ABCDEFGHIJKLMNOPQRSTUVWXYZ"
	created := regexp.MustCompile(`"(bh_\w+)"> <small>(key_\w+)`).FindStringSubmatch(b.expect(200, b.newPostRequest(create)).Body.String())
	secret, id := created[1], created[2]
	b.expect(409, b.newPostRequest(create), "!"+secret)

	b.expect(422, b.newPostRequest("revoke-key", "id", id))
	b.expect(200, b.newPostRequest("rotate-key", "id", id, "confirm", id, "seconds", 3600), `"bh_`, "!"+secret)
	b.expect(200, b.newGetRequest("keys"), id, "Rotated keys", "!"+secret)

	b.expect(303, b.newPostRequest("revoke-key", "id", id, "confirm", id))
	b.expect(200, b.newGetRequest("keys"), "!"+id)
}

func TestOperatorActionsRequireThePlatformAdminRole(t *testing.T) {
	f := newFixture(t).withSampleData()
	b, auditor := f.signIn("admin"), f.signIn("auditor")
	for _, tt := range []struct{ form, resultPage, wantText string }{
		{"suspend-tenant?tenant=fraud&confirm=fraud", "tenants", "suspended"},
		{"resume-tenant?tenant=fraud", "tenants", "!suspended"},
		{"drain-node?id=n2&confirm=n2", "cluster", "Draining n2"},
		{"undrain-node?id=n2", "cluster", "!Draining n2"},
		{"ack-alert?tenant=support&id=a1&reason=known", "overview", "No open alerts"},
	} {
		b.expect(200, b.newGetRequest(tt.form))
		auditor.expect(403, auditor.newPostRequest(tt.form))
		b.expect(303, b.newPostRequest(tt.form))
		b.expect(200, b.newGetRequest(tt.resultPage), tt.wantText)
	}
}

func TestAuditorCanVerifyAuditLogAndBillingStatement(t *testing.T) {
	f := newFixture(t).withSampleData()
	b := f.signIn("tenant-auditor")
	b.expect(200, b.newPostRequest("verify-audit"), "is intact", "tenant/fraud", "!support")

	downloaded := b.expect(200, b.newGetRequest("statement.note?month="+f.finalizedBillingMonth)).Body.String()
	pasted := strings.ReplaceAll(downloaded, "\n", "\r\n")
	b.expect(200, b.newPostRequest("verify-statement", "note", pasted), "Verified", "812.34")
	b.expect(422, b.newPostRequest("verify-statement", "note", strings.Replace(pasted, "812.34", "812.33", 1)), "is not valid")
}

// The console's live list of requests must also leave only one audit record and must not wake the workers of idle
// tenants.
func TestLiveRequestListStreamsRequestsMatchingItsFilterUntilSignOut(t *testing.T) {
	for user, action := range map[string]string{"owner": "logs", "admin": "follow-requests"} {
		t.Run(user, func(t *testing.T) {
			t.Parallel()
			f := newFixture(t)
			f.recordRequests(f.successfulRequestUsageRecord("lending/assistant", time.Now().Add(-3*time.Hour), 1, 0))
			b := f.signIn(user)
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			events := bufio.NewScanner(f.openStream(f.console, b.newGetRequest("live?model=fast").WithContext(ctx)).Body)

			// Each round records one request that matches the filter and one that does not.
			nextRound := func() (matchingID, row string) {
				matching := f.successfulRequestUsageRecord("fraud/scoring", time.Now(), 1, 0)
				f.recordRequests(f.successfulRequestUsageRecord("fraud/scoring", time.Now(), 1, 1), matching)
				for events.Scan() {
					if strings.HasPrefix(events.Text(), "data:") {
						return string(matching.Request), events.Text()
					}
				}
				return string(matching.Request), ""
			}
			for range 2 {
				if id, row := nextRound(); !strings.Contains(row, id) {
					t.Fatalf("got the row %q, want request %s", row, id)
				}
			}

			if n := b.countAuditRecords(action); n != 1 {
				t.Errorf("%d audit records, want 1", n)
			}
			if n := f.workerQueryCount("lending"); n != 0 {
				t.Errorf("an idle worker was queried %d times", n)
			}

			b.expect(303, b.newPostRequest("sign-out"))
			if _, row := nextRound(); row != "" || ctx.Err() != nil {
				t.Errorf("after the sign-out: row %q, error %v", row, ctx.Err())
			}
		})
	}
}

// countAuditRecords returns how many records with the given action the audit page shows.
func (b *fakeBrowser) countAuditRecords(action string) int {
	b.t.Helper()
	return strings.Count(b.expect(200, b.newGetRequest("audit?all=true&action="+action)).Body.String(), "<data")
}

func TestFormErrorsIncludeLineNumbersOnlyForUserEnteredYAML(t *testing.T) {
	b := newFixture(t).signIn("admin")
	b.expect(422, b.newPostRequest("set-limits?tenant=fraud", "daily_cost", "-1"), "must not be negative", "!form:")
	b.expect(422, b.newPostRequest("edit-policy?tenant=fraud", "document", "a: ["), "form:2")
}

func TestKeyFormOffersOnlyExistingEnvironments(t *testing.T) {
	b := newFixture(t).signIn("user")
	b.expect(200, b.newGetRequest("create-key"), ">test<", ">prod<", "!>sandbox<")
}

func TestPlanShowsTheSettingsOfNewObjects(t *testing.T) {
	b := newFixture(t).signIn("admin")
	const form = "create-tenant?owner=o@bank.example&cost_center=7&project=app&account=bot&daily_cost=12.50"
	b.expect(200, b.newPostRequest(form, "name", "new"), "<pre>owner: o@bank.example", "cost: &#34;12.50&#34;", "!Before")
	b.expect(422, b.newPostRequest(form, "name", "Data Science"), "is not a valid tenant name", "such as data-science")
}

func TestProviderFormStoresTheAPIKeySealedAndNeverShowsIt(t *testing.T) {
	f := newFixture(t)
	b := f.signIn("owner")
	const secret = "sk-canary-0123456789"
	const form = "add-provider?tenant=fraud&preset=openai"
	b.expect(200, b.newGetRequest(form), `type="password"`, `value="anthropic"`, "!allow_private")
	b.expect(403, b.newPostRequest(form, "name", "own", "api_key", secret), "unencrypted HTTP", "!"+secret)

	b = f.signInFrom("127.0.0.1:4711", "owner")
	throughLocalProxy := b.newPostRequest(form, "name", "own", "api_key", secret)
	throughLocalProxy.Header.Set("X-Forwarded-Proto", "http")
	b.expect(403, throughLocalProxy, "unencrypted HTTP")
	b.expect(422, b.newPostRequest(form, "name", "Own", "api_key", secret), "is not a valid name", "!"+secret)
	b.expect(303, b.newPostRequest(form, "name", "own", "api_key", secret))
	b.expect(409, b.newPostRequest(form, "name", "own", "api_key", "other"), "already exists")

	object, _, _ := f.Cluster.State().View().Object(manifest.Ref{Kind: manifest.KindProvider, Tenant: "fraud", Name: "own"})
	stored, err := f.Box.OpenCredential("fraud", "own", object.Spec.(*manifest.Provider).Credential.Sealed)
	if err != nil || string(stored) != secret {
		t.Errorf("the stored credential is %q, %v", stored, err)
	}
}
