package e2e_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// userPassword is the password of every user of the test identity providers.
const userPassword = "password"

// passwordHash is the bcrypt hash of userPassword.
const passwordHash = "$2a$10$2b2cU8CPhOTaGrs1HRQuAueS7JTT5ZHsHSzYiFPm1leZck7Mc8T4W"

// The OAuth client IDs at the identity providers. All are public clients without a secret.
const (
	adminClientID     = "bulkhead-cli"
	inferenceClientID = "bulkhead-data"
	unrelatedClientID = "another-application"
)

// dexServer is a running instance of the identity provider Dex.
type dexServer struct {
	issuer  string
	t       testing.TB
	process idpProcess
	saml    *samlProvider
}

// dexOptions configures the users and the token lifetimes of Dex.
type dexOptions struct {
	emails    []string  // email addresses of Dex's own users
	samlUsers []idpUser // if not nil, Dex delegates sign-in to a SAML provider with these users
	// signingKeyLifetime is the lifetime of a signing key, such as "4s". The default is 6 hours.
	signingKeyLifetime string
	// tokenLifetime is the lifetime of an ID token. The default is 1 hour.
	tokenLifetime string
}

// idpUser is an account at an identity provider.
type idpUser struct {
	Email  string
	Groups []string
	Tenant string // value of the tenant claim; supported by oidcProvider only
}

// startDex starts Dex on loopback with in-memory storage.
func (p idpDir) startDex(t testing.TB, cfg dexOptions) *dexServer {
	t.Helper()
	program := p.programPath(t, "dex")
	addr, dir := freeAddr(t), t.TempDir()
	d := &dexServer{issuer: "http://" + addr + "/dex", t: t}
	file := filepath.Join(dir, "dex.yaml")
	text := dexConfig(addr, d.issuer, cfg)
	if cfg.samlUsers != nil {
		d.saml = p.startSAML(t, d.issuer, cfg.samlUsers)
		text += d.saml.dexConnector(d.issuer)
	}
	requireNoError(t, os.WriteFile(file, []byte(text), 0o600))
	d.process = idpProcess{t: t, name: program, args: []string{"serve", file}, logPath: filepath.Join(dir, "dex.log")}
	t.Cleanup(d.process.close)
	d.start()
	return d
}

func dexConfig(addr, issuer string, cfg dexOptions) string {
	var b strings.Builder
	rotate, life := cmp.Or(cfg.signingKeyLifetime, "6h"), cmp.Or(cfg.tokenLifetime, "1h")
	fmt.Fprintf(&b, `issuer: %s
storage: {type: memory}
web: {http: %s}
logger: {level: error}
expiry: {signingKeys: %s, idTokens: %s}
staticClients:
`, issuer, addr, rotate, life)
	for _, id := range []string{adminClientID, inferenceClientID, unrelatedClientID} {
		fmt.Fprintf(&b, "- {id: %s, name: %s, public: true}\n", id, id)
	}
	if cfg.samlUsers != nil { // With a single connector, Dex shows no selection page.
		b.WriteString("oauth2: {skipApprovalScreen: true}\n")
		return b.String()
	}
	b.WriteString("oauth2: {skipApprovalScreen: true, passwordConnector: local}\nenablePasswordDB: true\nstaticPasswords:\n")
	for i, email := range cfg.emails {
		fmt.Fprintf(&b, "- {email: %q, hash: %q, username: %q, userID: user-%d}\n", email, passwordHash, email, i)
	}
	return b.String()
}

// start starts Dex. Because its storage is in memory, it has new signing keys after each start.
func (d *dexServer) start() { d.process.start(d.issuer + "/.well-known/openid-configuration") }

// stop kills Dex.
func (d *dexServer) stop() { d.process.stop() }

// issueToken returns a user's ID token for a client, using the password grant.
func (d *dexServer) issueToken(client, email string) string {
	d.t.Helper()
	resp, err := http.PostForm(d.issuer+"/token", url.Values{
		"grant_type": {"password"}, "client_id": {client}, "scope": {"openid email profile groups"},
		"username": {email}, "password": {userPassword},
	})
	if err != nil {
		d.t.Fatal(err)
	}
	defer resp.Body.Close()
	var response struct {
		IDToken string `json:"id_token"`
		Error   string `json:"error_description"`
	}
	if err := json.NewDecoder(resp.Body).Decode(&response); err != nil || response.IDToken == "" {
		d.t.Fatalf("token of %s for %s: %s %q %v", email, client, resp.Status, response.Error, err)
	}
	return response.IDToken
}

// keyIDs returns the IDs of the signing keys that Dex publishes.
func (d *dexServer) keyIDs() (ids []string) {
	d.t.Helper()
	for _, key := range d.signingKeys() {
		ids = append(ids, key["kid"])
	}
	return ids
}

// publicKey returns the newest signing key as a JWK.
func (d *dexServer) publicKey() map[string]string { return d.signingKeys()[0] }

func (d *dexServer) signingKeys() []map[string]string {
	d.t.Helper()
	resp, err := http.Get(d.issuer + "/keys")
	if err != nil {
		d.t.Fatal(err)
	}
	defer resp.Body.Close()
	var set struct{ Keys []map[string]string }
	if err := json.NewDecoder(resp.Body).Decode(&set); err != nil || len(set.Keys) == 0 {
		d.t.Fatalf("keys of Dex: %v", err)
	}
	return set.Keys
}
