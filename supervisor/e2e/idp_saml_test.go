package e2e_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// samlProvider is a SAML identity provider to which Dex delegates sign-in.
type samlProvider struct {
	url          string
	process      idpProcess
	caCertBase64 string // base64 of the PEM certificate that signs its assertions
}

func (p idpDir) startSAML(t testing.TB, dexIssuer string, users []idpUser) *samlProvider {
	t.Helper()
	addr, dir := freeAddr(t), t.TempDir()
	s := &samlProvider{url: "http://" + addr}
	list, err := json.Marshal(users)
	requireNoError(t, err)
	cert := filepath.Join(dir, "cert.pem")
	s.process = idpProcess{
		t: t, name: p.programPath(t, "saml"), logPath: filepath.Join(dir, "saml.log"),
		args: []string{
			"-listen", addr, "-entity", dexIssuer, "-acs", dexIssuer + "/callback", "-cert", cert, "-users", string(list), "-password", userPassword,
		},
	}
	t.Cleanup(s.process.close)
	s.process.start(s.url + "/metadata")
	pem, err := os.ReadFile(cert)
	requireNoError(t, err)
	s.caCertBase64 = base64.StdEncoding.EncodeToString(pem)
	return s
}

// dexConnector returns the section of Dex's configuration that selects this provider.
func (s *samlProvider) dexConnector(dexIssuer string) string {
	return strings.TrimLeft(fmt.Sprintf(`
connectors:
- type: saml
  id: saml
  name: SAML
  config:
    ssoURL: %s/sso
    caData: %s
    redirectURI: %s/callback
    entityIssuer: %s
    ssoIssuer: %s/metadata
    usernameAttr: urn:oid:0.9.2342.19200300.100.1.1
    emailAttr: urn:oid:0.9.2342.19200300.100.1.3
    groupsAttr: urn:oid:1.3.6.1.4.1.5923.1.1.1.1
    nameIDPolicyFormat: transient
`, s.url, s.caCertBase64, dexIssuer, dexIssuer, s.url), "\n")
}
