package control

import (
	"reflect"
	"strings"
	"testing"
)

func TestParseCredentialsForEachAuthMethod(t *testing.T) {
	entra := Credential{TenantID: "t/1", ClientID: "c", ClientSecret: "s",
		TokenURL: "https://login.microsoftonline.com/t%2F1/oauth2/v2.0/token", Scope: "https://cognitiveservices.azure.com/.default"}
	customEndpoint := entra
	customEndpoint.TokenURL, customEndpoint.Scope = "https://login.example/t", "x"
	for _, c := range []struct {
		name, auth, text string
		want             []Credential // nil if parsing must fail
	}{
		{"key", "", "sk-1\n", []Credential{{Text: "sk-1"}}},
		{"keys", "", "sk-1\r\n\n  sk-2  \n", []Credential{{Text: "sk-1"}, {Text: "sk-2"}}},
		{"a key that looks like JSON", "", `{"a":1}`, []Credential{{Text: `{"a":1}`}}},
		{"aws", "aws", "AKID:se/cr+et", []Credential{{AccessKeyID: "AKID", SecretAccessKey: "se/cr+et"}}},
		{"aws with token", "aws", "AKID:secret:to:ken==", []Credential{{AccessKeyID: "AKID", SecretAccessKey: "secret", SessionToken: "to:ken=="}}},
		{"aws export-credentials, twice", "aws", strings.Repeat(`{
  "Version": 1,
  "AccessKeyId": "AKID",
  "SecretAccessKey": "secret",
  "SessionToken": "token",
  "Expiration": "2026-12-24T20:00:00+00:00"
}
`, 2), []Credential{{AccessKeyID: "AKID", SecretAccessKey: "secret", SessionToken: "token"}, {AccessKeyID: "AKID", SecretAccessKey: "secret", SessionToken: "token"}}},
		{"aws without secret", "aws", "AKID", nil},
		{"google", "google", `{"type":"service_account","private_key_id":"1","private_key":"-----BEGIN","client_email":"a@b","token_uri":"https://t.example/token"}`,
			[]Credential{{ClientEmail: "a@b", PrivateKeyID: "1", PrivateKey: "-----BEGIN", TokenURL: "https://t.example/token", Scope: "https://www.googleapis.com/auth/cloud-platform"}}},
		{"google with a plain key", "google", "AIza", nil},
		{"entra", "entra", `{"tenant_id":"t/1","client_id":"c","client_secret":"s"}`, []Credential{entra}},
		{"entra elsewhere", "entra", `{"tenant_id":"t/1","client_id":"c","client_secret":"s","token_uri":"https://login.example/t","scope":"x"}`, []Credential{customEndpoint}},
		{"cut JSON", "entra", `{"tenant_id":"secret`, nil},
	} {
		got, err := ParseCredentials(c.auth, c.text)
		if !reflect.DeepEqual(got, c.want) || (err == nil) != (c.want != nil) {
			t.Errorf("%s: %+v, %v; want %+v", c.name, got, err, c.want)
		}
		if err != nil && (strings.Contains(err.Error(), "secret") || strings.Contains(err.Error(), "AKID")) {
			t.Errorf("%s: the error quotes the credential: %v", c.name, err)
		}
	}
}
