package cli

import (
	"context"
	"errors"
	"strings"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/signin"
)

// client reads addresses and token from the flags and the environment.
func (a *app) client() (*client.Client, error) {
	addrs, err := a.addrs()
	if err != nil {
		return nil, err
	}
	token, err := a.credential(addrs)
	if err != nil {
		return nil, err
	}
	return a.clientWith(addrs, token)
}

// do makes one call to the node, and decodes the answer into out unless that is nil.
func (a *app) do(ctx context.Context, call client.Call, out any) error {
	cl, err := a.client()
	if err != nil {
		return err
	}
	if call.Stream == nil && call.Upload == nil {
		defer a.waiting()()
	}
	return cl.Do(ctx, call, out)
}

// credential is the bearer token that this command line has: of the file that was
// named, else of the environment, the context, or the person who signed in for these
// addresses. All but the last may be the node's or a person's.
func (a *app) credential(addrs []string) (string, error) {
	token := strings.TrimSpace(a.streams.Getenv("BULKHEAD_TOKEN"))
	if token != "" && a.tokenFile == "" {
		return token, nil
	}
	if file := firstOf(a.tokenFile, a.streams.Getenv("BULKHEAD_TOKEN_FILE"), a.place.TokenFile); file != "" {
		return wire.ReadToken(file)
	}
	token, err := a.signedIn(context.Background(), addrs)
	if errors.Is(err, signin.ErrNoSession) {
		return "", usagef("no admin token: set BULKHEAD_TOKEN or BULKHEAD_TOKEN_FILE, give --token-file, or sign in with bulkhead login")
	}
	return token, err
}

// stranger is a client that shows no token.
func (a *app) stranger() (*client.Client, error) {
	addrs, err := a.addrs()
	if err != nil {
		return nil, err
	}
	return a.clientWith(addrs, "")
}

// clientWith is a client for the addresses with a token.
func (a *app) clientWith(addrs []string, token string) (*client.Client, error) {
	if err := checkReason(a.reason); err != nil {
		return nil, err
	}
	return client.New(client.Config{
		Addrs: addrs, Token: token, Reason: a.reason, CAFile: a.authorities(),
		Hints: client.Hints{Addr: "BULKHEAD_ADDR or --addr", Token: "BULKHEAD_TOKEN and --token-file", Reason: "--reason TEXT", CA: "BULKHEAD_CA_FILE or --ca-file"},
	})
}

// authorities returns the file with the certificates to trust; "" = the system's.
func (a *app) authorities() string {
	return firstOf(a.caFile, a.streams.Getenv("BULKHEAD_CA_FILE"), a.place.CAFile)
}

// addrs returns the admin addresses. Unless flag or environment name some, it takes up the
// context that the person has chosen, whose token no other address sees.
func (a *app) addrs() ([]string, error) {
	list := firstOf(a.addr, a.streams.Getenv("BULKHEAD_ADDR"))
	if list == "" {
		c, err := a.contexts()
		if err != nil {
			return nil, err
		}
		a.chosen, a.place = c.Current, c.Places[c.Current]
		list = firstOf(a.place.Addr, client.DefaultAddr)
	}
	return parseAddrs(list)
}

func firstOf(values ...string) string {
	for _, v := range values {
		if v != "" {
			return v
		}
	}
	return ""
}

func parseAddrs(list string) ([]string, error) {
	var out []string
	for part := range strings.SplitSeq(list, ",") {
		if strings.TrimSpace(part) == "" {
			continue
		}
		addr, err := client.ParseAddr(part)
		if err != nil {
			return nil, usagef("%s", err)
		}
		out = append(out, addr)
	}
	if len(out) == 0 {
		return nil, usagef("no admin address: set BULKHEAD_ADDR or give --addr")
	}
	return out, nil
}
