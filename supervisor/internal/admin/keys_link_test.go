package admin_test

import (
	"encoding/base64"
	"encoding/hex"
	"errors"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
)

// keyRequestWithOneTimeLink returns a request for a key that is delivered through a one-time link.
func keyRequestWithOneTimeLink() wire.CreateKey {
	req := serviceAccountKeyRequest("prod")
	req.WrapSeconds = 3600
	return req
}

// redeemOneTimeLink opens a link without authentication, and ends the test unless the response has the given status.
func (f *fixture) redeemOneTimeLink(status int, linkToken string) response {
	f.t.Helper()
	return f.withHeader("Authorization", "").expect(status, "POST", "/unwrap", wire.Unwrap{Token: linkToken})
}

// stateText returns the serialized replicated state.
func (f *fixture) stateText() string {
	f.t.Helper()
	var text strings.Builder
	_, err := f.view().WriteTo(&text)
	requireNoError(f.t, err)
	return text.String()
}

func TestOneTimeLinkRevealsItsKeyOnce(t *testing.T) {
	f := newAcmeFixture(t)
	var created wire.KeyCreated
	resp := f.withToken(acmeOwner).expect(201, "POST", "/keys", keyRequestWithOneTimeLink())
	resp.decode(&created)
	if created.Key != "" || strings.Contains(resp.body, "bh_") || created.Link != apiPrefix+"/unwrap#"+created.LinkToken {
		t.Fatalf("got %v, want a link instead of the key", resp)
	}
	if remaining := time.Until(created.ExpiresAt); remaining > time.Hour || remaining < 50*time.Minute {
		t.Errorf("the link expires in %s, want an hour", remaining)
	}

	var unwrapped wire.Unwrapped
	f.redeemOneTimeLink(200, created.LinkToken).decode(&unwrapped)
	if unwrapped.ID != created.ID || !strings.HasPrefix(unwrapped.Key, "bh_") {
		t.Errorf("unwrapped %+v, want key %s", unwrapped, created.ID)
	}
	f.redeemOneTimeLink(404, created.LinkToken).mustContain(`"wrap_not_found"`)
}

func TestUseAndReuseOfAOneTimeKeyLinkAreAudited(t *testing.T) {
	f := newAcmeFixture(t)
	created := f.createKey(keyRequestWithOneTimeLink())
	object := "Key " + string(created.ID)
	f.clearRecordedEventsAndCalls()

	f.redeemOneTimeLink(200, created.LinkToken)
	events := f.AuditRecorder.TakeEvents()
	if len(events) != 2 || events[0].Phase != audit.Intent || events[1].Result != audit.Done {
		t.Fatalf("events of the first use = %+v, want an intent and an outcome", events)
	}
	if e := events[0]; e.Log != "tenant/acme" || e.Action != "unwrap-key" || e.Object != object || e.Actor.Method != access.Anonymous {
		t.Errorf("intent = %+v", e)
	}

	f.redeemOneTimeLink(404, created.LinkToken)
	events = f.AuditRecorder.TakeEvents()
	if len(events) != 1 {
		t.Fatalf("events of the second use = %+v, want one", events)
	}
	if e := events[0]; e.Log != "tenant/acme" || e.Result != audit.Denied || e.Object != object || e.Code != "wrap_not_found" {
		t.Errorf("event of the second use = %+v", e)
	}

	// Reuse is recorded at most once a minute, so that an anonymous caller cannot flood the log.
	f.redeemOneTimeLink(404, created.LinkToken)
	f.checkAuditEvents()
}

func TestGuessedKeyLinkGetsSameErrorAsUsedLinkAndCountsAsAuthFailure(t *testing.T) {
	f := newAcmeFixture(t)
	created := f.createKey(keyRequestWithOneTimeLink())
	var unwrapped wire.Unwrapped
	f.redeemOneTimeLink(200, created.LinkToken).decode(&unwrapped)
	used := f.redeemOneTimeLink(404, created.LinkToken)
	f.clearRecordedEventsAndCalls()

	guesses := []string{"", "x", "bhl_" + strings.Repeat("0", 69), unwrapped.Key, strings.Replace(created.LinkToken, "bhl_", "bhx_", 1)}
	for _, guess := range guesses {
		if resp := f.redeemOneTimeLink(404, guess); resp.body != used.body {
			t.Errorf("guessed link: %v\nused link: %v", resp, used)
		}
	}
	f.checkAuditEvents()
	if f.users.failedAuthCount < len(guesses) {
		t.Errorf("counted %d authentication failures, want at least %d", f.users.failedAuthCount, len(guesses))
	}
}

// The secrets must not leak even if a client sends them in the wrong place or in a malformed body.
func TestKeyAndLinkTokenAreNeverStoredLoggedOrEchoed(t *testing.T) {
	f := newAcmeFixture(t)
	created := f.createKey(keyRequestWithOneTimeLink())
	token := created.LinkToken
	texts := []string{f.stateText()}

	var unwrapped wire.Unwrapped
	f.redeemOneTimeLink(200, token).decode(&unwrapped)
	texts = append(texts, f.redeemOneTimeLink(404, token).body, f.redeemOneTimeLink(404, unwrapped.Key).body)

	for _, secret := range []string{unwrapped.Key, token, "bh_" + unwrapped.Key} {
		id := bulkhead.KeyID(secret[:min(len(secret), 64)])
		for _, action := range []string{"revoke", "rotate"} {
			texts = append(texts, f.expect(404, "POST", keyPath(id, action), nil).body)
		}
	}
	for _, body := range []string{
		`{"token":"` + token + `","more":1}`,
		`{"token":"` + token,
		`"` + token + `"`,
		`{"token":["` + token + `"]}`,
		`{"token":"` + strings.Repeat(token, 8) + `"}`,
	} {
		resp := f.do("POST", "/unwrap", body)
		if resp.status != 400 && resp.status != 422 {
			t.Errorf("malformed body: got %v, want status 400 or 422", resp)
		}
		texts = append(texts, resp.body)
	}

	texts = append(texts, f.stateText(), f.logText(), toJSON(t, f.AuditRecorder.TakeEvents()))
	text := strings.Join(texts, "\n")
	checkNoSecret(t, text, unwrapped.Key)
	checkNoSecret(t, text, token)
}

// checkNoSecret searches text for common encodings of secret. It also searches for the secret's random middle
// part, which would survive truncation and quoting.
func checkNoSecret(t *testing.T, text, secret string) {
	t.Helper()
	middle := secret[len(secret)-40 : len(secret)-8]
	for _, encoded := range []string{
		middle,
		url.QueryEscape(middle),
		hex.EncodeToString([]byte(middle)),
		base64.StdEncoding.EncodeToString([]byte(secret)),
		base64.StdEncoding.EncodeToString([]byte("Bearer " + secret)),
		base64.RawURLEncoding.EncodeToString([]byte(secret))[:40],
	} {
		if i := strings.Index(text, encoded); i >= 0 {
			t.Errorf("the secret %.8s... appears after %q", secret, text[max(0, i-60):i])
		}
	}
}

func TestRevokingAnAPIKeyInvalidatesItsOneTimeRetrievalLink(t *testing.T) {
	f := newAcmeFixture(t)
	created := f.createKey(keyRequestWithOneTimeLink())
	f.expect(200, "POST", keyPath(created.ID, "revoke"), nil)
	f.redeemOneTimeLink(404, created.LinkToken)
}

func TestAPIKeyRotationCanDeliverTheNewKeyThroughAOneTimeLink(t *testing.T) {
	f := newAcmeFixture(t)
	old := f.createKey(keyRequestWithOneTimeLink())
	successor := f.rotateKey(old.ID, wire.RotateKey{WrapSeconds: 60})

	var unwrapped wire.Unwrapped
	f.redeemOneTimeLink(200, successor.LinkToken).decode(&unwrapped)
	if unwrapped.ID != successor.ID {
		t.Errorf("the link revealed key %s, want %s", unwrapped.ID, successor.ID)
	}
	f.redeemOneTimeLink(200, old.LinkToken)
}

func TestOneTimeKeyLinkStaysUsableIfItsUseCannotBeAudited(t *testing.T) {
	f := newAcmeFixture(t)
	created := f.createKey(keyRequestWithOneTimeLink())
	f.AuditRecorder.Fail(func(audit.Event) error { return errors.New("disk full") })
	f.redeemOneTimeLink(503, created.LinkToken)
	f.AuditRecorder.Fail(nil)
	f.redeemOneTimeLink(200, created.LinkToken)
}

func TestNewAPIKeyIsRevokedIfItsOneTimeLinkCannotBeStored(t *testing.T) {
	f := newAcmeFixture(t)
	attempts := 0
	f.Cluster.SetProposeHook(func(cmd command.Command) error {
		if _, ok := cmd.(*command.CreateWrappedKey); ok {
			attempts++
			return bulkhead.NewError(bulkhead.CodeNoLeader, "The cluster has no leader.")
		}
		return nil
	})

	f.expect(503, "POST", "/keys", keyRequestWithOneTimeLink())
	if keys := f.view().Keys("acme"); attempts != 1 || len(keys) != 1 || keys[0].RevokedAt == 0 {
		t.Errorf("after %d attempts to store the link, keys = %+v; want one revoked key", attempts, keys)
	}
}
