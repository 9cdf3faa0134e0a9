package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/signin"
	"github.com/spf13/cobra"
)

// signInTimeout limits how long the user may take to sign in.
const signInTimeout = 10 * time.Minute

func (a *app) loginCommand() *cobra.Command {
	var issuer, issuerCA string
	var device, noOpen bool
	c := &cobra.Command{
		Use: "login", Short: "Sign in with single sign-on (SSO), using a browser or a device code", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			addrs, err := a.adminAddrs()
			if err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), signInTimeout)
			defer cancel()
			s, err := a.newSession(ctx, addrs, issuer)
			if err != nil {
				return err
			}
			s.IssuerCA = issuerCA
			p, err := identityProvider(s)
			if err != nil {
				return err
			}
			if device {
				s.Token, err = p.SignInWithDeviceCode(ctx, a.showDeviceCode)
			} else {
				s.Token, err = p.SignInWithBrowser(ctx, func(url string) { a.showSignInURL(url, !noOpen) })
			}
			if err != nil {
				return err
			}
			if err := signin.Save(a.sessionFile(), s); err != nil {
				return err
			}
			fmt.Fprintln(a.streams.Err, "Signed in with "+s.Issuer+".")
			return nil
		},
	}
	f := c.Flags()
	f.StringVar(&issuer, "issuer", "", "identity provider to use, if several are configured")
	f.StringVar(&issuerCA, "issuer-ca-file", "", "PEM file with CA certificates for the identity provider (default: the system's)")
	f.BoolVar(&device, "device", false, "print a code to enter in a browser on any machine")
	f.BoolVar(&noOpen, "no-browser", false, "print the sign-in URL without opening a browser")
	return c
}

func (a *app) logoutCommand() *cobra.Command {
	return &cobra.Command{
		Use: "logout", Short: "Remove the local session; the session at the identity provider stays active", Args: noArgs,
		RunE: func(*cobra.Command, []string) error {
			if _, err := a.adminAddrs(); err != nil {
				return err
			}
			return signin.Remove(a.sessionFile())
		},
	}
}

func (a *app) showSignInURL(url string, open bool) {
	fmt.Fprintln(a.streams.Err, "Open this address in a browser on this machine to sign in:\n\n  "+url+"\n")
	if open && a.streams.Progress {
		// The URL is already printed, so a browser that fails to start is not an error.
		if cmd := exec.Command("xdg-open", url); cmd.Start() == nil {
			go cmd.Wait()
		}
	}
}

func (a *app) showDeviceCode(url, code string) {
	fmt.Fprintf(a.streams.Err, "Open %s in any browser and enter the code %s\n", url, code)
}

// newSession returns a session without a token for the chosen identity provider of the cluster at addrs.
func (a *app) newSession(ctx context.Context, addrs []string, issuer string) (signin.Session, error) {
	api, err := a.newClientWithToken(addrs, "")
	if err != nil {
		return signin.Session{}, err
	}
	info, err := api.SignIn(ctx)
	if err != nil {
		return signin.Session{}, err
	}
	var names []string
	for _, p := range info.Providers {
		names = append(names, p.Issuer)
		if issuer == "" || issuer == p.Issuer || issuer == p.Name {
			return signin.Session{
				Addrs: addrs, Issuer: p.Issuer, ClientID: p.ClientID, Scopes: p.Scopes, Audience: p.Audience, UseIDToken: p.UseIDToken,
			}, nil
		}
	}
	if len(names) == 0 {
		return signin.Session{}, errors.New("no identity provider is configured: use the node's admin token (BULKHEAD_TOKEN)")
	}
	return signin.Session{}, usageErrorf("--issuer %s: expected one of %s", issuer, strings.Join(names, ", "))
}

func identityProvider(s signin.Session) (signin.Provider, error) {
	hc := &http.Client{Timeout: 30 * time.Second}
	if s.IssuerCA != "" {
		conf, err := client.LoadTLSConfig(s.IssuerCA)
		if err != nil {
			return signin.Provider{}, err
		}
		hc.Transport = &http.Transport{TLSClientConfig: conf, Proxy: http.ProxyFromEnvironment}
	}
	return signin.Provider{Issuer: s.Issuer, ClientID: s.ClientID, Scopes: s.Scopes,
		Audience: s.Audience, UseIDToken: s.UseIDToken, HTTP: hc}, nil
}

// sessionFile returns the path of the login session. Each context has its own.
func (a *app) sessionFile() string {
	if f := a.streams.Getenv("BULKHEAD_SESSION_FILE"); f != "" {
		return f
	}
	return a.configFilePath(strings.TrimSuffix("session-"+a.contextName, "-") + ".json")
}

// loadSession reads the session at path, checks that it covers addrs, and reports whether its token is
// about to expire.
func loadSession(path string, addrs []string) (s signin.Session, isExpiring bool, err error) {
	if s, err = signin.Load(path); err != nil {
		return signin.Session{}, false, err
	}
	for _, addr := range addrs {
		if !slices.Contains(s.Addrs, addr) {
			return signin.Session{}, false, fmt.Errorf("%w at %s: sign in with bulkhead login --addr %s", signin.ErrNoSession, addr, addr)
		}
	}
	return s, !s.Token.Expiry.IsZero() && time.Until(s.Token.Expiry) <= 30*time.Second, nil
}

// sessionToken returns the token of the login session, refreshing it if necessary. It fails for addresses
// that the session was not created for, so that the token is not sent to another cluster.
func (a *app) sessionToken(ctx context.Context, addrs []string) (string, error) {
	path := a.sessionFile()
	s, isExpiring, err := loadSession(path, addrs)
	if err != nil || !isExpiring {
		return s.Token.Bearer, err
	}

	// Only one of several concurrent commands may refresh, because identity providers end a session whose
	// refresh token is used twice.
	unlock, err := signin.Lock(ctx, path)
	if err != nil {
		return "", err
	}
	defer unlock()
	if s, isExpiring, err = loadSession(path, addrs); err != nil || !isExpiring {
		return s.Token.Bearer, err
	}
	p, err := identityProvider(s)
	if err != nil {
		return "", err
	}
	if s.Token, err = p.Renew(ctx, s.Token); err != nil {
		return "", fmt.Errorf("%w; sign in again with bulkhead login", err)
	}
	return s.Token.Bearer, signin.Save(path, s)
}
