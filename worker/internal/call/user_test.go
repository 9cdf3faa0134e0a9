package call_test

import (
	"context"
	"crypto/sha256"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

var annUserID = control.UserID(sha256.Sum256([]byte("https://login.bank.example\x00ann")))

// signedInUserMetadata returns the metadata of a request by the signed-in user Ann, who acts as app/prod/bot with
// a token that is valid for an hour. change, if not nil, edits the user.
func signedInUserMetadata(change func(*control.User)) control.RequestMeta {
	m := &control.User{Project: "app", Env: "prod", Account: "bot", Owner: "ann@bank.example", ExpiresAt: time.Now().Add(time.Hour).UnixMilli()}
	if change != nil {
		change(m)
	}
	return control.RequestMeta{Request: bulkhead.NewRequestID(time.Now()), Key: annUserID, User: m}
}

// doWithMetadata is like do but sends the given request metadata.
func (f *fixture) doWithMetadata(meta control.RequestMeta, req testRequest) testResponse {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	r := f.newHTTPRequest(ctx, req)
	r.Header.Del(control.HeaderRequest)
	meta.SetHeaders(r.Header)
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		f.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return testResponse{resp.StatusCode, resp.Header, string(body), err}
}

// allowPersonalKeys lets people, as opposed to services, send requests in every environment. By default the
// production environment admits only services.
func allowPersonalKeys(cfg *control.TenantConfig) {
	for name, project := range cfg.Projects {
		for env, spec := range project.Environments {
			spec.PersonalKeys = new(true)
			project.Environments[env] = spec
		}
		cfg.Projects[name] = project
	}
}

func TestSignedInUsersRequestIsAttributedToUserProjectAndEnvironment(t *testing.T) {
	f := newFixture(t, fixtureOptions{editTenant: allowPersonalKeys, main: providerReplying(200, chatCompletionJSON(validUsageJSON))})
	if resp := f.doWithMetadata(signedInUserMetadata(nil), testRequest{body: chatBody}); resp.status != 200 {
		t.Fatalf("%d %s", resp.status, resp.body)
	}
	r := f.lastReceipt(1)
	if r.Outcome != bulkhead.Served || r.Key != annUserID || r.KeyOwner != "ann@bank.example" || r.User != "ann@bank.example" ||
		r.Project != "app" || r.Env != "prod" || r.Account != "bot" || r.Usage.InputTokens() != 5 {
		t.Errorf("receipt %+v", r)
	}
	if resp := f.doWithMetadata(signedInUserMetadata(nil), testRequest{body: chatBody, header: map[string]string{control.HeaderUser: "bob@bank.example"}}); resp.status != 200 {
		t.Fatalf("%d %s", resp.status, resp.body)
	}
	if r := f.lastReceipt(2); r.User != "bob@bank.example" || r.KeyOwner != "ann@bank.example" {
		t.Errorf("with a user tag: user %s, owner %s", r.User, r.KeyOwner)
	}
	if resp := f.doWithMetadata(signedInUserMetadata(nil), testRequest{endpoint: "models"}); resp.status != 200 || !strings.Contains(resp.body, `"solo"`) {
		t.Errorf("models: %d %s", resp.status, resp.body)
	}
}

func TestSignedInUserHasNoMoreRightsThanAPIKeyOfSameServiceAccount(t *testing.T) {
	upstream := new(requestRecorder)
	f := newFixture(t, fixtureOptions{editTenant: allowPersonalKeys, main: upstream.wrap(providerReplying(200, chatCompletionJSON(validUsageJSON)))})
	n := 0
	for name, row := range map[string]struct {
		change     func(*control.User)
		body       string
		status     int
		code       string
		attributed bool // whether the receipt is attributed to the user and project
	}{
		"no project":        {func(m *control.User) { m.Project = "other" }, chatBody, 403, "scope_not_found", false},
		"no environment":    {func(m *control.User) { m.Env = "sandbox" }, chatBody, 403, "scope_not_found", false},
		"no account":        {func(m *control.User) { m.Account = "people" }, chatBody, 403, "scope_not_found", false},
		"expired":           {func(m *control.User) { m.ExpiresAt = time.Now().Add(-time.Second).UnixMilli() }, chatBody, 401, "invalid_token", true},
		"environment model": {func(m *control.User) { m.Env = "test" }, chatBodyWithFallback, 403, "model_not_allowed", true},
	} {
		n++
		resp := f.doWithMetadata(signedInUserMetadata(row.change), testRequest{body: row.body})
		if resp.status != row.status || resp.errorCode() != row.code {
			t.Errorf("%s: %d %s", name, resp.status, resp.body)
		}
		r := f.lastReceipt(n)
		if (r.Key == annUserID) != row.attributed || (r.Project != "") != row.attributed {
			t.Errorf("%s: receipt %+v", name, r)
		}
	}
	if upstream.count() != 0 {
		t.Errorf("%d requests went upstream", upstream.count())
	}
}

func TestSignedInUsersAndAPIKeysShareTheirServiceAccountsLimit(t *testing.T) {
	two := int64(2)
	f := newFixture(t, fixtureOptions{main: providerReplying(200, chatCompletionJSON(validUsageJSON)), editTenant: func(cfg *control.TenantConfig) {
		allowPersonalKeys(cfg)
		cfg.Accounts[0].Spec.Limits = &manifest.Limits{Daily: &manifest.Window{Requests: &two}}
	}})
	if resp := f.do(testRequest{body: chatBody}); resp.status != 200 {
		t.Fatalf("%d %s", resp.status, resp.body)
	}
	if resp := f.doWithMetadata(signedInUserMetadata(nil), testRequest{body: chatBody}); resp.status != 200 {
		t.Fatalf("%d %s", resp.status, resp.body)
	}
	if resp := f.doWithMetadata(signedInUserMetadata(nil), testRequest{body: chatBody}); resp.status != 429 {
		t.Errorf("the third request: %d %s", resp.status, resp.body)
	}
}

func TestProductionEnvironmentRefusesSignedInUsersByDefault(t *testing.T) {
	f := newFixture(t, fixtureOptions{main: providerReplying(200, chatCompletionJSON(validUsageJSON))})
	if resp := f.doWithMetadata(signedInUserMetadata(nil), testRequest{body: chatBody}); resp.status != 403 || resp.errorCode() != "personal_key_not_allowed" {
		t.Errorf("%d %s", resp.status, resp.body)
	}
}

// A key ID with user details and a user ID without them are both refused before any lookup.
func TestRequestMixingUserIdentityAndAPIKeyIDIsRefused(t *testing.T) {
	f := newFixture(t, fixtureOptions{editTenant: func(cfg *control.TenantConfig) {
		allowPersonalKeys(cfg)
		cfg.Keys = append(cfg.Keys, control.Key{ID: annUserID, Project: "app", Env: "prod", Account: "bot", Owner: "o"})
	}})
	meta := signedInUserMetadata(nil)
	meta.Key = "key_bot"
	if resp := f.doWithMetadata(meta, testRequest{body: chatBody}); resp.status != 500 {
		t.Errorf("a key ID with user details: %d %s", resp.status, resp.body)
	}
	meta = signedInUserMetadata(nil)
	meta.User = nil
	if resp := f.doWithMetadata(meta, testRequest{body: chatBody}); resp.status != 500 {
		t.Errorf("a user ID without user details: %d %s", resp.status, resp.body)
	}
}
