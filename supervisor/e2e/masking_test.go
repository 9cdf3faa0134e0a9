package e2e_test

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"math/big"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"filippo.io/age"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// sensitiveValueGenerators has one function for each kind of personal data that the gateway detects. Each returns
// a random valid value of its kind.
var sensitiveValueGenerators = []func(r *rand.Rand) string{
	func(r *rand.Rand) string { // payment card number with a Luhn check digit
		s := fmt.Sprintf("4%014d", r.Int64N(1e14))
		for c := 0; ; c++ {
			total := c
			for i, d := range s {
				n := int(d-'0') * (2 - i%2)
				total += n/10 + n%10
			}
			if total%10 == 0 {
				return s + fmt.Sprint(c)
			}
		}
	},
	func(r *rand.Rand) string { // IBAN
		account := fmt.Sprintf("125%013d", r.Int64N(1e13))
		whole, _ := new(big.Int).SetString(account+"203500", 10) // "KZ00" as digits
		return fmt.Sprintf("KZ%02d%s", 98-new(big.Int).Mod(whole, big.NewInt(97)).Int64(), account)
	},
	func(r *rand.Rand) string { // Kazakh individual identification number
		for {
			s := fmt.Sprintf("%02d%02d%02d%d%04d", r.IntN(100), 1+r.IntN(12), 1+r.IntN(28), 3+r.IntN(2), r.IntN(1e4))
			sum := 0
			for i, d := range s {
				sum += (i + 1) * int(d-'0')
			}
			if sum%11 < 10 {
				return s + fmt.Sprint(sum%11)
			}
		}
	},
	func(r *rand.Rand) string { return fmt.Sprintf("ann%06d@bank.example", r.IntN(1e6)) },
	func(r *rand.Rand) string { return fmt.Sprintf("+7701%07d", 1e6+r.IntN(9e6)) },
	func(r *rand.Rand) string {
		return fmt.Sprintf("1%02d.1%02d.1%02d.1%02d", 30+r.IntN(60), r.IntN(100), r.IntN(100), r.IntN(100))
	},
	func(r *rand.Rand) string {
		n := r.IntN(1e8)
		return fmt.Sprintf("%08d%c", n, "TRWAGMYFPDXBNJZSQVHLCKE"[n%23]) // Spain's DNI
	},
	// Passport number, which is detected only after a keyword.
	func(r *rand.Rand) string { return fmt.Sprintf("N%08d", r.IntN(1e8)) },
	func(r *rand.Rand) string { return fmt.Sprintf("ghp_%018x%018x", r.Uint64(), r.Uint64()) },
}

// sensitiveValueIndex indexes strings by their prefix, so that a single pass over a text finds all of them.
type sensitiveValueIndex map[string][]string

const sensitiveValuePrefixLen = 9 // length in bytes of the prefix by which sensitive values are indexed; no value is shorter

func (p sensitiveValueIndex) add(value string) {
	p[value[:sensitiveValuePrefixLen]] = append(p[value[:sensitiveValuePrefixLen]], value)
}

// findIn returns the values that occur in text.
func (p sensitiveValueIndex) findIn(text []byte) map[string]bool {
	found, first := map[string]bool{}, [256]bool{}
	for prefix := range p {
		first[prefix[0]] = true
	}
	for i := 0; i+sensitiveValuePrefixLen <= len(text); i++ {
		if !first[text[i]] {
			continue
		}
		for _, value := range p[string(text[i:i+sensitiveValuePrefixLen])] {
			if bytes.HasPrefix(text[i:], []byte(value)) {
				found[value] = true
			}
		}
	}
	return found
}

// promptEchoingProvider responds with the text between « and » in the request. It splits streams into
// events whose size varies between requests.
type promptEchoingProvider struct {
	mu        sync.Mutex
	received  []byte // URL, headers and body of every request
	eventSize int    // bytes per event for the latest request
}

func (p *promptEchoingProvider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	p.mu.Lock()
	p.received = append(fmt.Appendf(p.received, "%s %v\n", r.URL, r.Header), body...)
	p.eventSize = p.eventSize%23 + 1
	cut := p.eventSize
	p.mu.Unlock()
	_, text, _ := strings.Cut(string(body), "«")
	text, _, _ = strings.Cut(text, "»")
	o := testbed.Directive{InputTokens: 3, OutputTokens: 5}
	if !bytes.Contains(body, []byte(`"stream":true`)) {
		w.Header().Set("Content-Type", "application/json")
		io.WriteString(w, strings.ReplaceAll(testbed.ResponseBody(r.URL.Path, "", o), "reply", text))
		return
	}
	var before []string
	piece := `data: {"choices":[{"index":0,"delta":{"content":"%s"},"finish_reason":null}]}`
	after := testbed.ChatEvents(o)
	switch r.URL.Path {
	case "/v1/completions":
		piece = `data: {"choices":[{"index":0,"text":"%s","finish_reason":null}]}`
		after = testbed.CompletionEvents(o)[2:]
	case "/v1/responses":
		all := testbed.ResponseEvents(o)
		before = all[:1]
		piece = strings.Replace(all[1], "reply", "%s", 1)
		after = all[2:]
	}
	w.Header().Set("Content-Type", "text/event-stream")
	for _, e := range before {
		io.WriteString(w, strings.ReplaceAll(e, "reply", "")+"\n\n")
	}
	for len(text) > 0 {
		n := min(cut, len(text))
		fmt.Fprintf(w, piece+"\n\n", text[:n])
		text = text[n:]
	}
	for _, e := range after {
		io.WriteString(w, e+"\n\n")
	}
}

// sensitiveRequestTemplates holds the request templates, for each endpoint, into which the test inserts
// sensitive values. They have the placeholders TEXT and STREAM.
var sensitiveRequestTemplates = []struct{ endpoint, body string }{
	{"chat/completions", `{"model":"model","stream":STREAM,"messages":[{"role":"user","content":"TEXT"}]}`},
	{"chat/completions", `{"model":"model","stream":STREAM,"messages":[{"role":"user","content":"x"},{"role":"assistant","tool_calls":[{"id":"c","type":"function","function":{"name":"f","arguments":"{\"a\":\"TEXT\"}"}}]},{"role":"tool","tool_call_id":"c","content":"TEXT"}]}`},
	{"messages", `{"model":"model","stream":STREAM,"max_tokens":9,"system":"TEXT","messages":[{"role":"user","content":[{"type":"text","text":"TEXT"}]}]}`},
	{"responses", `{"model":"model","stream":STREAM,"input":"TEXT"}`},
	{"completions", `{"model":"model","stream":STREAM,"prompt":"TEXT"}`},
	{"embeddings", `{"model":"model","input":["TEXT"]}`},
	{"moderations", `{"model":"model","input":"TEXT"}`},
	{"images/generations", `{"model":"model","prompt":"TEXT"}`},
	{"audio/speech", `{"model":"model","input":"TEXT","voice":"alloy"}`},
}

var sensitiveValueCount = flag.Int("planted", 10_000, "number of sensitive values that the masking test sends for each tenant")

// Random personal data of every detectable kind, such as card numbers, are sent through every endpoint, with
// responses split at all positions. With masking, they return to the client but reach neither the provider nor any
// log, metric, export or file. As a control, the same search finds the values of a tenant without masking.
func TestMaskedPersonalDataReachesNoProviderLogOrFile(t *testing.T) {
	longParallelTest(t)
	values, each := *sensitiveValueCount, 40
	if testing.Short() {
		values, each = 180, 10
	}
	traces := startCollector(t)
	n := startServer(t, "worker: {idle_timeout: 0s}\n"+traces.nodeConfig(1)) // The node logs at debug level.
	r := rand.New(rand.NewPCG(16, 1))
	logged := map[string]string{"bank": "masked", "open": "full"}
	sent, providers := map[string]sensitiveValueIndex{}, map[string]*promptEchoingProvider{}
	for tenant, content := range logged {
		p := &promptEchoingProvider{}
		upstream := httptest.NewServer(p)
		t.Cleanup(upstream.Close)
		key := n.createTenant(tenant, "{}", &testbed.Upstream{URL: upstream.URL})
		n.apply("kind: Project\nmetadata: {name: app, tenant: %s}\nspec: {environments: {prod: {log_content: %s, trace_content: true}}}\n",
			tenant, content)
		if tenant == "bank" {
			n.apply("kind: Policy\nmetadata: {name: pii, tenant: bank}\n" +
				"spec: {masking: {detectors: [card, iban, email, phone, ip, iin, national_id, passport, secret]}}\n")
		}
		sent[tenant], providers[tenant] = sensitiveValueIndex{}, p
		for i := 0; i*each < values; i++ {
			var text []string
			mine := sensitiveValueIndex{}
			for range each {
				value := sensitiveValueGenerators[len(text)%len(sensitiveValueGenerators)](r)
				sent[tenant].add(value)
				mine.add(value)
				if value[0] == 'N' {
					value = "passport " + value
				}
				text = append(text, value)
			}
			c := sensitiveRequestTemplates[i%len(sensitiveRequestTemplates)]
			stream := i/len(sensitiveRequestTemplates)%2 == 0
			body := strings.NewReplacer("TEXT", "«"+strings.Join(text, "; ")+"»", "STREAM", fmt.Sprint(stream)).Replace(c.body)
			resp := n.post(key.Key, c.endpoint, body, "X-Bulkhead-User", text[0])
			if resp.Status != 200 {
				t.Fatalf("%s: %s", c.endpoint, resp)
			}
			if back := mine.findIn([]byte(resp.Body)); tenant == "bank" && strings.Contains(c.body, "STREAM") && len(back) != each {
				t.Errorf("%s, stream %v: the client got %d of its %d values back: %s", c.endpoint, stream, len(back), each, resp)
			}
		}
	}
	places := map[string]func(tenant string) []byte{
		"the provider's log": func(tenant string) []byte { return providers[tenant].received },
		"the tenant's log": func(tenant string) []byte {
			return []byte(n.mustRun("", "logs", "--tenant", tenant, "--limit", "100000", "--content", "-o", "json"))
		},
		"the tenant's export with its log": func(tenant string) []byte {
			owner, err := age.GenerateX25519Identity()
			requireNoError(t, err)
			file := filepath.Join(t.TempDir(), "export.age")
			n.mustRun("", "tenant", "export", tenant, "--recipient", owner.Recipient().String(), "-f", file)
			sealed, err := os.ReadFile(file)
			requireNoError(t, err)
			plain, err := age.Decrypt(bytes.NewReader(sealed), owner)
			requireNoError(t, err)
			all, err := io.ReadAll(plain) // an uncompressed tar archive
			requireNoError(t, err)
			return all
		},
		"metrics":             func(string) []byte { return []byte(n.adminGet("/metrics", "").Body) },
		"the export of usage": func(string) []byte { return []byte(n.mustRun("", "usage", "export")) },
		"the audit records":   func(string) []byte { return []byte(n.mustRun("", "audit", "-o", "json")) },
	}
	for place, read := range places {
		if found := sent["bank"].findIn(read("bank")); len(found) > 0 {
			t.Errorf("%s has %d values of the tenant with masking: %v", place, len(found), found)
		}
		// Only 99% must be found, because the random values may contain duplicates.
		if found := sent["open"].findIn(read("open")); strings.HasSuffix(place, "log") && len(found) < values*99/100 {
			t.Errorf("the search finds %d of %d values in %s of the tenant without masking: it proves nothing", len(found), values, place)
		}
	}
	var line struct{ Prompt, Reply string }
	newest := n.mustRun("", "logs", "--tenant", "bank", "--limit", "1", "--content", "-o", "json")
	if json.Unmarshal([]byte(newest), &line) != nil || !strings.Contains(line.Prompt, "[CARD_1]") {
		t.Errorf("the log has no masked text: %s", newest)
	}
	eventually(t, "the traces contain masked text", func() error { return traces.checkContains("[CARD_1]") })

	// Stopping the node flushes all traces and files. Traces never contain unmasked text.
	n.stop()
	for tenant := range sent {
		if found := sent[tenant].findIn(traces.rawExports()); len(found) > 0 {
			t.Errorf("the collector has %d values of %s: %v", len(found), tenant, found)
		}
	}
	files := 0
	requireNoError(t, filepath.WalkDir(n.Dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		files++
		b, err := os.ReadFile(path)
		for tenant := range sent { // Unmasked log content is encrypted.
			if found := sent[tenant].findIn(b); len(found) > 0 {
				t.Errorf("%s has %d values of %s: %v", path, len(found), tenant, found)
			}
		}
		return err
	}))
	if files < 10 {
		t.Errorf("only %d files were searched", files)
	}
}
