package upstream

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// sigV4 computes the Signature Version 4 of a request as AWS documents it for services other than
// S3, for which each segment of the path is encoded twice.
func sigV4(r *http.Request, body, secret string) string {
	_, auth, _ := strings.Cut(r.Header.Get("Authorization"), "AWS4-HMAC-SHA256 Credential=")
	credential, rest, _ := strings.Cut(auth, ", SignedHeaders=")
	signed, _, _ := strings.Cut(rest, ", ")
	_, scope, _ := strings.Cut(credential, "/")
	path := strings.NewReplacer("%", "%25", ":", "%3A").Replace(strings.Split(r.RequestURI, "?")[0])
	canonical := r.Method + "\n" + path + "\n" + r.URL.RawQuery + "\n"
	for name := range strings.SplitSeq(signed, ";") {
		value := r.Header.Get(name)
		switch name {
		case "host":
			value = r.Host
		case "content-length":
			value = fmt.Sprint(len(body))
		}
		canonical += name + ":" + value + "\n"
	}
	hash := func(s string) string { sum := sha256.Sum256([]byte(s)); return hex.EncodeToString(sum[:]) }
	canonical += "\n" + signed + "\n" + hash(body)
	key := []byte("AWS4" + secret)
	for _, part := range append(strings.Split(scope, "/"), "AWS4-HMAC-SHA256\n"+r.Header.Get("X-Amz-Date")+"\n"+scope+"\n"+hash(canonical)) {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(part))
		key = mac.Sum(nil)
	}
	return hex.EncodeToString(key)
}

func TestAWSRequestsAreSignedForTheirServiceAndRegion(t *testing.T) {
	var got *http.Request
	var body []byte
	d := startProvider(t, func(_ http.ResponseWriter, r *http.Request) {
		got = r.Clone(context.Background())
		body, _ = io.ReadAll(r.Body)
	})
	pool := New(d, validLease{}, nil)
	defer pool.Close()
	for host, scope := range map[string]string{
		"bedrock-runtime.eu-west-1.amazonaws.com":               "/eu-west-1/bedrock/aws4_request",
		"bedrock-runtime-fips.us-gov-west-1.amazonaws.com":      "/us-gov-west-1/bedrock/aws4_request",
		"bedrock-mantle.us-east-2.api.aws":                      "/us-east-2/bedrock-mantle/aws4_request",
		"vpce-1-a.bedrock-runtime.us-east-1.vpce.amazonaws.com": "/us-east-1/bedrock/aws4_request",
		"runtime.sagemaker.ap-southeast-2.amazonaws.com":        "/ap-southeast-2/sagemaker/aws4_request",
		"proxy.example:8443 region=eu-north-1":                  "/eu-north-1/bedrock/aws4_request",
		"gateway.rack-7.example region=eu-north-1":              "/eu-north-1/bedrock/aws4_request",
	} {
		host, options, _ := strings.Cut(host, " ")
		p := &control.Provider{Name: "main", BaseURL: "http://" + host, Options: map[string]string{}, Credentials: []control.Credential{{AccessKeyID: "AKID", SecretAccessKey: "se/cret", SessionToken: "tok"}}}
		_, p.Options["region"], _ = strings.Cut(options, "=")
		r := &provider.Request{Path: "/model/arn%3Aaws%2Fx-v1:0/converse", Query: "a=1&b=2", Body: []byte(`{"a":1}`), Header: map[string]string{"accept": "x/y"}}
		resp, err := pool.Send(t.Context(), requestTo(p, r))
		if err != nil {
			t.Fatal(err)
		}
		readBody(t, resp)
		auth := got.Header.Get("Authorization")
		if !strings.Contains(auth, scope+", ") || !strings.HasSuffix(auth, "Signature="+sigV4(got, string(body), "se/cret")) || got.Header.Get("X-Amz-Security-Token") != "tok" {
			t.Errorf("%s: %s", host, auth)
		}
	}
}

// dialerByHostName is a fake egress broker. It maps the names that the worker may dial to network addresses, and denies
// all other names.
type dialerByHostName map[string]string

func (h dialerByHostName) Dial(ctx context.Context, name string) (net.Conn, error) {
	if h[name] == "" {
		return nil, &control.BrokerError{Op: control.OpDial, Code: control.CodeDenied}
	}
	return new(net.Dialer).DialContext(ctx, "tcp", h[name])
}

// The OAuth token endpoint is dialed through the egress broker too, over a different connection than the provider.
func TestOAuthTokenIsCachedAndRenewedInBackground(t *testing.T) {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	private := pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})
	google, _ := json.Marshal(map[string]string{"client_email": "me@x", "private_key": string(private), "token_uri": "http://token.example/t"})
	for auth, text := range map[string]string{"google": string(google), "entra": `{"tenant_id":"t","client_id":"c","client_secret":"s","token_uri":"http://token.example/t"}`} {
		var exchanges atomic.Int64
		issuerStatus := atomic.Value{}
		issuer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			n := exchanges.Add(1)
			checkTokenRequest(t, auth, r)
			w.Header().Set("Content-Type", "application/json")
			if status := issuerStatus.Load().(int); status != 200 {
				w.WriteHeader(status)
			}
			// Entra's response omits the optional expiry
			fmt.Fprintf(w, `{"access_token":"t%d","token_type":"Bearer"%s}`, n, map[string]string{"google": `,"expires_in":3600`}[auth])
		}))
		defer issuer.Close()
		api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, r.Header.Get("Authorization")) }))
		defer api.Close()
		credentials, err := control.ParseCredentials(auth, text)
		if err != nil {
			t.Fatal(err)
		}
		p := &control.Provider{Name: "main", BaseURL: "http://api.example", Credentials: credentials}
		pool := New(dialerByHostName{"main": api.Listener.Addr().String(), "main@0": issuer.Listener.Addr().String()}, validLease{}, nil)
		defer pool.Close()
		send := func() (string, error) {
			resp, err := pool.Send(t.Context(), requestTo(p, testRequest()))
			if err != nil {
				return "", err
			}
			return readBody(t, resp), nil
		}

		issuerStatus.Store(401)
		var e *bulkhead.Error
		if _, err := send(); !IsNotSent(err) || !errors.As(err, &e) || e.Code != bulkhead.CodeUpstreamAuthFailed || !strings.Contains(e.Error(), "401") || strings.Contains(e.Error(), "access_token") {
			t.Errorf("%s: refused key: %v", auth, err)
		}
		issuerStatus.Store(200)
		for range 3 {
			if got, err := send(); got != "Bearer t2" || err != nil {
				t.Errorf("%s: %q, %v", auth, got, err)
			}
		}

		// Near its expiry, the token stays in use while its successor is fetched.
		source := pool.transports["main"].tokenSources[0]
		last := *source.current.Load()
		last.renewAt = time.Now()
		source.current.Store(&last)
		if got, err := send(); got != "Bearer t2" || err != nil {
			t.Errorf("%s: while it is renewed: %q, %v", auth, got, err)
		}
		_, _, _ = source.tokenFetchGroup.Do("", func() (any, error) { return nil, nil }) // waits for the token renewal
		if got, err := send(); got != "Bearer t3" || err != nil || exchanges.Load() != 3 {
			t.Errorf("%s: renewed: %q, %v after %d exchanges", auth, got, err, exchanges.Load())
		}

		p.Credentials = slices.Clone(credentials)
		p.Credentials[0].ClientID = "other"
		if got, err := send(); got != "Bearer t4" || err != nil {
			t.Errorf("%s: another key: %q, %v", auth, got, err)
		}

		delete(pool.dialer.(dialerByHostName), "main@0")
		source = pool.transports["main"].tokenSources[0]
		last = *source.current.Load()
		last.renewAt = time.Now()
		source.current.Store(&last)
		if _, err := source.fetchToken(); err == nil || !time.Now().Before(source.current.Load().renewAt) {
			t.Errorf("%s: after a failure, %v, it asks again at once", auth, err)
		}
		source.current.Store(nil)
		if _, err := send(); !IsNotSent(err) || !strings.Contains(err.Error(), "denied") {
			t.Errorf("%s: token endpoint out of reach: %v", auth, err)
		}
	}
}

// No part of a hostile response from the token endpoint may reach the provider or an error message.
func TestMaliciousOAuthTokenResponseIsNotQuotedInErrors(t *testing.T) {
	var providerCalls, redirectedCalls atomic.Int64
	api := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { providerCalls.Add(1) }))
	defer api.Close()
	inside := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { redirectedCalls.Add(1) }))
	defer inside.Close()
	for name, respond := range map[string]http.HandlerFunc{
		"redirect": func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, inside.URL, http.StatusTemporaryRedirect)
		},
		"header injected": func(w http.ResponseWriter, _ *http.Request) {
			io.WriteString(w, `{"access_token":"secret\r\nX-Evil: 1"}`)
		},
		"no token": func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, `{"secret":1}`) },
		"a page":   func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, `<html>secret`) },
		"endless": func(w http.ResponseWriter, _ *http.Request) {
			for range 1000 {
				if _, err := io.WriteString(w, strings.Repeat(" secret", 10_000)); err != nil {
					return
				}
			}
		},
	} {
		issuer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			respond(w, r)
		}))
		credentials, err := control.ParseCredentials("entra", `{"tenant_id":"t","client_id":"c","client_secret":"s","token_uri":"http://token.example/t"}`)
		if err != nil {
			t.Fatal(err)
		}
		pool := New(dialerByHostName{"main": api.Listener.Addr().String(), "main@0": issuer.Listener.Addr().String()}, validLease{}, nil)
		_, err = pool.Send(t.Context(), requestTo(&control.Provider{Name: "main", BaseURL: "http://api.example", Credentials: credentials}, testRequest()))
		if !IsNotSent(err) || strings.Contains(err.Error(), "secret") || providerCalls.Load()+redirectedCalls.Load() > 0 {
			t.Errorf("%s: %v; the provider was asked %d times, another host %d times", name, err, providerCalls.Load(), redirectedCalls.Load())
		}
		pool.Close()
		issuer.Close()
	}
}

// checkTokenRequest verifies the grant that r presents for the given kind of credential.
func checkTokenRequest(t *testing.T, auth string, r *http.Request) {
	form := map[string]string{"google": "urn:ietf:params:oauth:grant-type:jwt-bearer", "entra": "client_credentials"}
	hasProof := strings.Count(r.FormValue("assertion"), ".") == 2
	if auth == "entra" {
		hasProof = r.FormValue("client_secret") == "s" && r.FormValue("scope") != ""
	}
	if r.Host != "token.example" || r.FormValue("grant_type") != form[auth] || !hasProof {
		t.Errorf("%s: asked %s with %v", auth, r.Host, r.Form)
	}
}
