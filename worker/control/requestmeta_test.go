package control

import (
	"crypto/sha256"
	"encoding/base64"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

func userRequestMeta() RequestMeta {
	return RequestMeta{Request: "req_1", Key: UserID(sha256.Sum256([]byte("iss\x00sub"))), Rev: 7, User: &User{
		Project: "scoring", Env: "test", Account: "people", Owner: "ann@bank.example", ExpiresAt: 1_800_000_000_000,
	}}
}

func parseHeaderValues(values ...string) (RequestMeta, error) {
	return ParseRequestMeta(http.Header{HeaderRequest: values})
}

func TestRequestMetadataSurvivesEncodingAsHeaders(t *testing.T) {
	h := http.Header{}
	for _, d := range []RequestMeta{{Request: "req_1", Key: "key_1", Rev: 0}, {Request: "req_1", Key: "key_1", Client: netip.MustParseAddr("2001:db8::1")}, {Request: "req_1", Key: "key_1", Rev: 1<<64 - 1}, userRequestMeta()} {
		d.SetHeaders(h)
		got, err := ParseRequestMeta(h)
		if err != nil || got.Request != d.Request || got.Key != d.Key || got.Rev != d.Rev || (got.User == nil) != (d.User == nil) || got.Client != d.Client {
			t.Fatalf("%q: %+v, %v", h, got, err)
		}
		if d.User != nil && *got.User != *d.User {
			t.Errorf("user %+v", got.User)
		}
	}
}

// Besides malformed values, the test covers headers that would make an API key pass for a signed-in user, or the
// reverse.
func TestParseRequestMetaRejectsMalformedHeaders(t *testing.T) {
	good := userRequestMeta().HeaderValue()
	id := string(userRequestMeta().Key)
	b64 := base64.RawURLEncoding.EncodeToString
	edit := func(change func(*User)) string {
		d := userRequestMeta()
		change(d.User)
		return d.HeaderValue()
	}
	for name, values := range map[string][]string{
		"none":                        nil,
		"two lines":                   {good, good},
		"empty":                       {""},
		"no rev":                      {"req_1 key_1"},
		"no key":                      {"req_1  7"},
		"rev":                         {"req_1 key_1 x"},
		"non-canonical rev":           {"req_1 key_1 07"},
		"rev with a sign":             {"req_1 key_1 +7"},
		"API key with user fields":    {"req_1 key_1 7 " + strings.SplitN(good, " ", 4)[3]},
		"a space after a key":         {"req_1 key_1 7 "},
		"user ID without user fields": {"req_1 " + id + " 7"},
		"user with a short id":        {strings.Replace(good, id, id[:len(id)-1], 1)},
		"user with a other id":        {strings.Replace(good, id, "user_0123456789abcdeF", 1)},
		"one field less":              {good[:strings.LastIndexByte(good, ' ')]},
		"one field more":              {good + " 1"},
		"padding":                     {strings.Replace(good, b64([]byte("test")), "dGVzdA==", 1)},
		"trailing bits":               {strings.Replace(good, b64([]byte("test")), "dGVzdB", 1)},
		"no project":                  {edit(func(m *User) { m.Project = "" })},
		"env is no name":              {edit(func(m *User) { m.Env = "../prod" })},
		"account is no name":          {edit(func(m *User) { m.Account = "a b" })},
		"no owner":                    {edit(func(m *User) { m.Owner = "" })},
		"owner breaks a line":         {edit(func(m *User) { m.Owner = "a\r\nX-Bulkhead-Request: b" })},
		"owner is no text":            {edit(func(m *User) { m.Owner = "\xff" })},
		"long owner":                  {edit(func(m *User) { m.Owner = strings.Repeat("a", 257) })},
		"no expiry":                   {edit(func(m *User) { m.ExpiresAt = 0 })},
		"negative expiry":             {edit(func(m *User) { m.ExpiresAt = -1 })},
		"non-canonical expiry":        {strings.Replace(good, " 1800000000000", " 01800000000000", 1)},
	} {
		if d, err := parseHeaderValues(values...); err == nil {
			t.Errorf("%s: %q is %+v %+v", name, values, d, d.User)
		}
	}
}

func TestSignedInUserMetadataCannotInjectHTTPHeaders(t *testing.T) {
	evil := "a b\r\nX-Bulkhead-User: root\r\n\r\n\x00"
	v := RequestMeta{Request: "r", Key: "k", User: &User{evil, evil, evil, evil, 1}}.HeaderValue()
	if strings.ContainsAny(v, "\r\n\x00") || strings.Count(v, " ") != 7 {
		t.Errorf("%q", v)
	}
}

func TestIsUserIDAcceptsOnlyCanonicalIDs(t *testing.T) {
	id := UserID([32]byte{0xab, 1})
	if id != "user_ab01000000000000" || !IsUserID(id) {
		t.Errorf("id %s", id)
	}
	for _, s := range []string{"", "user_", "user_ab0100000000000", "user_ab010000000000000", "user_AB01000000000000", "key_ab01000000000000", "user_ab0100000000000g"} {
		if IsUserID(bulkhead.KeyID(s)) {
			t.Errorf("%q is taken for a user ID", s)
		}
	}
}

func TestUserTokenExpiresAtExpiryTime(t *testing.T) {
	m := &User{ExpiresAt: 1000}
	if m.Expired(time.UnixMilli(999)) || !m.Expired(time.UnixMilli(1000)) {
		t.Error("the token does not expire exactly at ExpiresAt")
	}
}

// FuzzParseRequestMeta checks that every accepted value is canonical and has valid fields.
func FuzzParseRequestMeta(f *testing.F) {
	f.Add("req_1 key_1 7")
	f.Add(userRequestMeta().HeaderValue())
	f.Add("req_1 user_0123456789abcdef 7 YQ YQ YQ YQ 1")
	f.Fuzz(func(t *testing.T, value string) {
		d, err := parseHeaderValues(value)
		if err != nil {
			return
		}
		if d.HeaderValue() != value || d.Request == "" || d.Key == "" || IsUserID(d.Key) != (d.User != nil) {
			t.Fatalf("%q is %+v, which is %q", value, d, d.HeaderValue())
		}
		if m := d.User; m != nil && (!bulkhead.ValidName(m.Project) || !bulkhead.ValidName(m.Env) || !bulkhead.ValidName(m.Account) ||
			m.Owner == "" || strings.ContainsAny(m.Owner, "\r\n\x00") || m.ExpiresAt <= 0) {
			t.Fatalf("%q is %+v", value, m)
		}
	})
}
