package terraform_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/hashicorp/terraform-plugin-go/tftypes"
)

// newFixtureWithAccount returns a fixture that has the service account acme/web/bot.
func newFixtureWithAccount(t *testing.T) (*admintest.Fixture, *fakeTofuCore) {
	t.Helper()
	f := admintest.New(t, nil)
	c := newFakeTofuCore(t, f)
	c.create("bulkhead_tenant", `{"name": "acme", "owner": "owner@acme.example", "cost_center": "CC-1"}`)
	c.create("bulkhead_project", `{"name": "web", "tenant": "acme", "environments": {"prod": {}, "test": {"max_key_life": "48h"}}}`)
	c.create("bulkhead_service_account",
		`{"name": "bot", "tenant": "acme", "project": "web", "owner": "dev@acme.example", "service": "Bot"}`)
	c.create("bulkhead_provider", `{"name": "echo", "tenant": "acme", "adapter": "echo"}`)
	for _, model := range []string{"a", "b"} {
		c.create("bulkhead_route", `{"name": "`+model+`", "tenant": "acme", "targets": [{"provider": "echo", "model": "echo"}]}`)
	}
	return f, c
}

func keyConfig(more string) string {
	return `{"tenant": "acme", "project": "web", "env": "prod", "service_account": "bot"` + more + `}`
}

// storedKey returns the cluster's record of the key in state.
func storedKey(t *testing.T, f *admintest.Fixture, state tftypes.Value) command.Key {
	t.Helper()
	k, ok := f.Cluster.State().View().Key(bulkhead.KeyID(stringAttr(t, state, "id")))
	if !ok {
		t.Fatalf("there is no key %s", stringAttr(t, state, "id"))
	}
	return k
}

// matchesStoredHash reports whether the secret in state has the hash that the cluster stores.
func matchesStoredHash(t *testing.T, f *admintest.Fixture, state tftypes.Value) bool {
	t.Helper()
	sum := sha256.Sum256([]byte(stringAttr(t, state, "key")))
	return bytes.Equal(sum[:], storedKey(t, f, state).Hash)
}

func TestKeyIsCreatedReplacedAndRevoked(t *testing.T) {
	f, c := newFixtureWithAccount(t)
	config := keyConfig(`, "label": "ci", "models": ["b", "a"], "endpoints": ["chat/completions"],
		"sources": ["192.0.2.7", "10.1.2.3/8"], "expires_at": "2100-01-01T01:00:00+01:00"`)
	state := c.create("bulkhead_key", config)
	if !matchesStoredHash(t, f, state) {
		t.Error("the key in the state is not the key that was created")
	}
	k := storedKey(t, f, state)
	if k.Owner != "dev@acme.example" || k.Label != "ci" || fmt.Sprint(k.Sources) != "[192.0.2.7/32 10.0.0.0/8]" ||
		k.ExpiresAt != time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli() {
		t.Errorf("made: %+v", k)
	}
	for name, want := range map[string]string{"owner": "dev@acme.example", "service": "Bot",
		"display": k.Display, "key_expires_at": "2100-01-01T00:00:00Z"} {
		if got := stringAttr(t, state, name); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
	read := c.read("bulkhead_key", state)
	if !read.Equal(state) {
		t.Errorf("read\n%s\nafter\n%s", read, state)
	}
	c.expectEmptyPlan("bulkhead_key", config, read)
	elsewhere := strings.Replace(config, "2100-01-01T01:00:00+01:00", "2100-01-01T00:00:00Z", 1) // the same instant
	if read = c.update("bulkhead_key", elsewhere, read); stringAttr(t, read, "id") != string(k.ID) {
		t.Error("the same expiry in another time zone replaced the key")
	}

	// Changing what the key may access replaces the key and revokes the old one.
	state = c.update("bulkhead_key", strings.Replace(config, `"b", "a"`, `"a"`, 1), read)
	if again := storedKey(t, f, state); again.ID == k.ID || len(again.Models) != 1 {
		t.Errorf("made: %+v", again)
	}
	if old := storedKey(t, f, read); old.RevokedAt == 0 {
		t.Error("the key with the old scope is still valid")
	}
	c.destroy("bulkhead_key", state)
	if k := storedKey(t, f, state); k.RevokedAt == 0 {
		t.Error("a destroyed key is still valid")
	}
	if got := c.read("bulkhead_key", state); !got.IsNull() {
		t.Errorf("reading a revoked key returned %s", got)
	}
}

func TestAPIKeyIsRotatedWhenRotateWhenAttributeChanges(t *testing.T) {
	f, c := newFixtureWithAccount(t)
	first := c.create("bulkhead_key", keyConfig(`, "rotate_when": {"quarter": "1"}`))
	// Changing the overlap (how long the old key stays valid after a rotation) does not rotate the key.
	same := c.update("bulkhead_key", keyConfig(`, "rotate_when": {"quarter": "1"}, "overlap": "1h"`), first)
	if stringAttr(t, same, "id") != stringAttr(t, first, "id") || !matchesStoredHash(t, f, same) {
		t.Errorf("the key was rotated, or lost: %s", same)
	}
	second := c.update("bulkhead_key", keyConfig(`, "rotate_when": {"quarter": "2"}, "overlap": "1h"`), same)
	if stringAttr(t, second, "id") == stringAttr(t, first, "id") || !matchesStoredHash(t, f, second) {
		t.Errorf("it was not rotated: %s", second)
	}
	old := storedKey(t, f, first)
	if left := time.Until(time.UnixMilli(old.ExpiresAt)); old.RevokedAt != 0 || left < 50*time.Minute || left > time.Hour {
		t.Errorf("the old key expires in %s, revoked at %d; want an overlap of one hour", left, old.RevokedAt)
	}
	c.expectEmptyPlan("bulkhead_key", keyConfig(`, "rotate_when": {"quarter": "2"}, "overlap": "1h"`), c.read("bulkhead_key", second))

	third := c.update("bulkhead_key", keyConfig(`, "rotate_when": {"quarter": "3"}, "overlap": "0s"`), second)
	if k := storedKey(t, f, second); k.RevokedAt == 0 && k.ExpiresAt > time.Now().UnixMilli() {
		t.Error("the old key is still valid with an overlap of 0")
	}
	c.destroy("bulkhead_key", third)
	for i, state := range []tftypes.Value{first, second, third} {
		if k := storedKey(t, f, state); k.RevokedAt == 0 && k.ExpiresAt > time.Now().UnixMilli() {
			t.Errorf("key %d of 3 is still valid after destroy", i+1)
		}
	}
}

func TestSecretOfKeyDeliveredByOneTimeLinkIsNotInTerraformState(t *testing.T) {
	f, c := newFixtureWithAccount(t)
	config := keyConfig(`, "wrap_for": "10m", "rotate_when": {"n": "1"}`)
	state := c.create("bulkhead_key", config)
	for n := 1; n <= 2; n++ {
		if got := stringAttr(t, state, "key"); got != "" ||
			strings.Contains(strings.ReplaceAll(state.String(), stringAttr(t, state, "display"), ""), "bh_") {
			t.Fatalf("the key is in the state: %s", state)
		}
		got := unwrap(t, f, stringAttr(t, state, "link_token"))
		sum := sha256.Sum256([]byte(got.Key))
		if !bytes.Equal(sum[:], storedKey(t, f, state).Hash) {
			t.Errorf("the link returns a different key")
		}
		if stringAttr(t, state, "link_expires_at") == "" {
			t.Error("the link's expiry is not set")
		}
		c.expectEmptyPlan("bulkhead_key", strings.Replace(config, `"1"`, fmt.Sprintf("%q", fmt.Sprint(n)), 1),
			c.read("bulkhead_key", state))
		state = c.update("bulkhead_key", keyConfig(`, "wrap_for": "10m", "rotate_when": {"n": "2"}`), state)
	}
}

func unwrap(t *testing.T, f *admintest.Fixture, token string) (out wire.Unwrapped) {
	t.Helper()
	body, err := json.Marshal(wire.Unwrap{Token: token})
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.Post(f.URL+"/admin/v1/unwrap", "application/json", bytes.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(resp.Body).Decode(&out); err != nil || out.Key == "" {
		t.Fatalf("unwrap: %s %v", resp.Status, err)
	}
	return out
}

func TestRevokedAndExpiredKeysAreRemovedFromState(t *testing.T) {
	f, c := newFixtureWithAccount(t)
	revoked := c.create("bulkhead_key", keyConfig(""))
	propose(t, f, &command.RevokeKey{ID: bulkhead.KeyID(stringAttr(t, revoked, "id"))})
	if got := c.read("bulkhead_key", revoked); !got.IsNull() {
		t.Errorf("reading an externally revoked key returned %s", got)
	}
	// The environment limits this key's lifetime although expires_at is not set.
	ends := c.create("bulkhead_key", strings.Replace(keyConfig(""), "prod", "test", 1))
	end, err := time.Parse(time.RFC3339, stringAttr(t, ends, "key_expires_at"))
	if left := time.Until(end); err != nil || left < 47*time.Hour || left > 48*time.Hour {
		t.Errorf("the key expires in %s (%v), want 48h", left, err)
	}
	c.expectEmptyPlan("bulkhead_key", strings.Replace(keyConfig(""), "prod", "test", 1), c.read("bulkhead_key", ends))
	past := c.create("bulkhead_key", keyConfig(`, "expires_at": "2100-01-01T00:00:00Z"`))
	k := storedKey(t, f, past)
	end = time.UnixMilli(k.CreatedAt + 50) // The fake cluster's clock gains 1 ms per command, so add a margin.
	propose(t, f, &command.RotateKey{Old: k.ID, OldExpiresAt: end.UnixMilli(), Key: successorOf(k)})
	time.Sleep(time.Until(end))
	if k = storedKey(t, f, past); k.RevokedAt != 0 {
		t.Fatal("the key was revoked, want expired")
	}
	if got := c.read("bulkhead_key", past); !got.IsNull() {
		t.Errorf("reading an expired key returned %s", got)
	}
}

func successorOf(k command.Key) command.Key {
	k.ID, k.Hash = "key_ffffffffffffffffffff", bytes.Repeat([]byte{7}, 32)
	return k
}

func TestImportedKeyIsNotReplacedAlthoughItsSecretIsUnknown(t *testing.T) {
	_, c := newFixtureWithAccount(t)
	config := keyConfig(`, "label": "ci", "models": ["b", "a"], "sources": ["10.0.0.0/8"], "expires_at": "2100-01-01T01:00:00+01:00"`)
	state := c.create("bulkhead_key", config)
	got, err := c.importResource("bulkhead_key", stringAttr(t, state, "id"))
	if err != nil {
		t.Fatal(err)
	}
	if stringAttr(t, got, "key") != "" {
		t.Error("the imported state contains the secret key")
	}
	after, err := c.apply("bulkhead_key", c.parseConfig("bulkhead_key", config), got)
	if err != nil || stringAttr(t, after, "id") != stringAttr(t, state, "id") || stringAttr(t, after, "expires_at") == "" {
		t.Errorf("the plan changes an imported key: %s %v", after, err)
	}
	// A different expiry replaces the key, although the imported state has no expires_at.
	other := strings.Replace(config, "2100", "2101", 1)
	if _, replace, err := c.plan("bulkhead_key", c.parseConfig("bulkhead_key", other), got); err != nil || !replace {
		t.Errorf("a different expiry does not replace the key: %v", err)
	}
	if got, err := c.importResource("bulkhead_key", "key_0000"); err == nil && !got.IsNull() {
		t.Errorf("imported a key that does not exist: %s", got)
	}
}

// If the response to a key creation is lost, the error must name the key, so that it can be revoked.
func TestErrorAfterLostCreateResponseIdentifiesTheKey(t *testing.T) {
	f, _ := newFixtureWithAccount(t)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		got := httptest.NewRecorder()
		f.API.ServeHTTP(got, r)
		if got.Code == http.StatusCreated {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(got.Code)
		w.Write(got.Body.Bytes())
	}))
	defer server.Close()
	c := newUnconfiguredCore(t, func(string) string { return "" })
	if err := c.configure(fmt.Sprintf(`{"addrs": [%q], "token": %q}`, server.URL, admintest.Token)); err != nil {
		t.Fatal(err)
	}
	bad := c.applyExpectingError("bulkhead_key", c.parseConfig("bulkhead_key", keyConfig("")), c.nullValue("bulkhead_key"))
	made := 0
	f.Cluster.State().View().RangeKeys(func(k *command.Key) bool {
		made++
		if !strings.Contains(bad.Error(), string(k.ID)) {
			t.Errorf("%s was created, but the error is %s", k.ID, bad)
		}
		return true
	})
	if made != 1 {
		t.Errorf("%d keys were created, want 1", made)
	}
}
