package cli

import (
	"cmp"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/apikey"
)

// devEnvPath is the file to which bulkhead dev writes its addresses, admin token and API keys by default.
const devEnvPath = "./.bulkhead/dev.env"

// hasCredentialSource reports whether the user has configured a token or has signed in.
func (a *app) hasCredentialSource() bool {
	if cmp.Or(a.tokenFile, a.streams.Getenv("BULKHEAD_TOKEN"), a.streams.Getenv("BULKHEAD_TOKEN_FILE")) != "" {
		return true
	}
	_, err := os.Stat(a.sessionFile())
	return err == nil
}

// readDevEnv returns the variables of the node that bulkhead dev has started in the current directory, or nil if there is none.
// Somebody else may have written the directory, so a file that names another machine is ignored.
func readDevEnv() map[string]string {
	text, err := os.ReadFile(devEnvPath)
	if err != nil {
		return nil
	}
	vars := map[string]string{}
	for line := range strings.Lines(string(text)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		vars[name] = value
	}

	addrs, err := parseAddrs(vars["BULKHEAD_ADDR"])
	if err != nil || slices.ContainsFunc(addrs, isRemoteURL) {
		return nil
	}
	return vars
}

// isRemoteURL reports whether the host of rawURL is anything other than a loopback IP address.
func isRemoteURL(rawURL string) bool {
	parsed, err := url.Parse(rawURL)
	if err != nil {
		return true
	}
	addr, err := netip.ParseAddr(parsed.Hostname())
	return err != nil || !addr.IsLoopback()
}

// devAPIKey returns shell text for an API key of a tenant of bulkhead dev, or "" if none is known. The text refers to the
// variable if the shell has loaded dev.env, and is the key itself otherwise.
func (a *app) devAPIKey(tenant string) string {
	variable := strings.ToUpper(tenant) + "_PROD_KEY"
	if a.streams.Getenv(variable) != "" {
		return "$" + variable
	}

	// Only a well-formed key is safe to paste into a shell.
	if key := a.devEnv[variable]; apikey.ParseKey([]byte(key)) == nil {
		return key
	}
	return ""
}
