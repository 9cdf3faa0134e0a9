package e2e_test

import (
	"bufio"
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// cliUser is a user of the CLI who has no admin token, and a home directory for a sign-in session.
type cliUser struct {
	node    *node
	email   string
	homeDir string
}

func (n *node) newCLIUser(email string) *cliUser {
	n.t.Helper()
	origin, err := os.MkdirTemp(n.Dir, "home-")
	requireNoError(n.t, err)
	return &cliUser{n, email, origin}
}

// command returns a CLI command with the user's home directory and no inherited Bulkhead settings.
func (p *cliUser) command(args ...string) *exec.Cmd {
	cmd := exec.Command(programPath("bulkhead"), args...)
	for _, e := range os.Environ() {
		if !strings.HasPrefix(e, "BULKHEAD_") && !strings.HasPrefix(e, "XDG_") && !strings.HasPrefix(e, "HOME=") {
			cmd.Env = append(cmd.Env, e)
		}
	}
	cmd.Env = append(cmd.Env, "HOME="+p.homeDir, "BULKHEAD_ADDR="+p.node.AdminURL)
	return cmd
}

// run runs a CLI command as the user.
func (p *cliUser) run(args ...string) testbed.CommandResult {
	p.node.t.Helper()
	cmd := p.command(args...)
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	cmd.Run()
	return testbed.CommandResult{Stdout: out.String(), Stderr: errs.String(), ExitCode: cmd.ProcessState.ExitCode()}
}

func (p *cliUser) mustRun(args ...string) string {
	p.node.t.Helper()
	result := p.run(args...)
	if result.ExitCode != 0 {
		p.node.t.Fatalf("%s: bulkhead %s: exit %d\n%s%s", p.email, strings.Join(args, " "), result.ExitCode, result.Stdout, result.Stderr)
	}
	return result.Stdout
}

// expectDenied requires a command to fail with status 1, without output, and with want in its error.
func (p *cliUser) expectDenied(want string, args ...string) {
	p.node.t.Helper()
	result := p.run(args...)
	if result.ExitCode != 1 || !strings.Contains(result.Stderr, want) || result.Stdout != "" {
		p.node.t.Errorf("%s: bulkhead %s: exit %d, want 1 and %q\n%s%s", p.email, strings.Join(args, " "),
			result.ExitCode, want, result.Stdout, result.Stderr)
	}
}

var (
	signInURLPattern  = regexp.MustCompile(`http://\S+`)
	deviceCodePattern = regexp.MustCompile(`enter the code (\S+)`)
)

// signIn runs `bulkhead login` and completes the sign-in at the URL that the command prints.
func (p *cliUser) signIn(more ...string) {
	t := p.node.t
	t.Helper()
	cmd := p.command(append([]string{"login", "--no-browser"}, more...)...)
	errs, err := cmd.StderrPipe()
	requireNoError(t, err)
	requireNoError(t, cmd.Start())
	var output strings.Builder
	seen := make(chan string, 1)
	lines := bufio.NewScanner(errs)
	for lines.Scan() {
		fmt.Fprintln(&output, lines.Text())
		address := signInURLPattern.FindString(lines.Text())
		if address == "" {
			continue
		}
		code := ""
		if m := deviceCodePattern.FindStringSubmatch(lines.Text()); m != nil {
			code = m[1]
		}
		go func() {
			page, err := completeSignIn(address, p.email, code)
			seen <- fmt.Sprint(page, err)
			if err != nil {
				cmd.Process.Kill()
			}
		}()
		break
	}
	hang := time.AfterFunc(testbed.Timeout, func() { cmd.Process.Kill() })
	defer hang.Stop()
	rest, _ := io.ReadAll(errs)
	if err := cmd.Wait(); err != nil {
		t.Fatalf("login of %s: %v\n%s%s\nin the browser: %s", p.email, err, output.String(), rest, <-seen)
	}
}

// bearerToken returns the token of the user's saved session.
func (p *cliUser) bearerToken() string {
	p.node.t.Helper()
	raw, err := os.ReadFile(filepath.Join(p.homeDir, ".config", "bulkhead", "session.json"))
	requireNoError(p.node.t, err)
	return decode[struct{ Token struct{ Bearer string } }](p.node.t, string(raw)).Token.Bearer
}

// parsedJWT is a valid token in its parts, from which tests derive forged ones.
type parsedJWT struct {
	t            testing.TB
	header       map[string]any
	claims       map[string]any
	encodedParts [3]string // header, claims and signature in base64url
}

func parseJWT(t testing.TB, token string) *parsedJWT {
	t.Helper()
	parts := strings.Split(token, ".")
	if len(parts) != 3 {
		t.Fatalf("a token of %d parts", len(parts))
	}
	f := &parsedJWT{t: t, encodedParts: [3]string(parts)}
	for i, into := range []*map[string]any{&f.header, &f.claims} {
		raw, err := base64.RawURLEncoding.DecodeString(parts[i])
		requireNoError(t, err)
		requireNoError(t, json.Unmarshal(raw, into))
	}
	return f
}

// encodePart encodes a JWT header or claim set.
func (f *parsedJWT) encodePart(m map[string]any) string {
	raw, err := json.Marshal(m)
	requireNoError(f.t, err)
	return base64.RawURLEncoding.EncodeToString(raw)
}

// withClaims returns the token with some claims replaced and the original signature.
func (f *parsedJWT) withClaims(claims map[string]any) string {
	all := maps.Clone(f.claims)
	maps.Copy(all, claims)
	return f.encodedParts[0] + "." + f.encodePart(all) + "." + f.encodedParts[2]
}

// unsigned returns the token with the algorithm "none".
func (f *parsedJWT) unsigned() string {
	return f.encodePart(map[string]any{"alg": "none", "typ": "JWT"}) + "." + f.encodedParts[1] + "."
}

// signedWithHMAC returns an HS256 token for the encoded claims. With the issuer's public key as the
// secret, this is the algorithm confusion attack.
func (f *parsedJWT) signedWithHMAC(secret []byte, claims string) string {
	text := f.encodePart(map[string]any{"alg": "HS256", "typ": "JWT", "kid": f.header["kid"]}) + "." + claims
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte(text))
	return text + "." + base64.RawURLEncoding.EncodeToString(mac.Sum(nil))
}
