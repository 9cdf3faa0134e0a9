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

// planters write a random value of each detector, by the published rules.
var planters = []func(r *rand.Rand) string{
	func(r *rand.Rand) string { // card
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
	func(r *rand.Rand) string { // account
		account := fmt.Sprintf("125%013d", r.Int64N(1e13))
		whole, _ := new(big.Int).SetString(account+"203500", 10) // KZ00
		return fmt.Sprintf("KZ%02d%s", 98-new(big.Int).Mod(whole, big.NewInt(97)).Int64(), account)
	},
	func(r *rand.Rand) string { // Kazakhstan's number of a person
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
	func(r *rand.Rand) string { return fmt.Sprintf("N%08d", r.IntN(1e8)) }, // a passport, by the word before it
	func(r *rand.Rand) string { return fmt.Sprintf("ghp_%018x%018x", r.Uint64(), r.Uint64()) },
}

// planted are values by their first bytes, so that one pass over a text finds any of them.
type planted map[string][]string

const plantedPrefix = 9 // bytes that each value has at least

func (p planted) add(value string) {
	p[value[:plantedPrefix]] = append(p[value[:plantedPrefix]], value)
}

// in returns the values that stand in a text.
func (p planted) in(text []byte) map[string]bool {
	found, first := map[string]bool{}, [256]bool{}
	for prefix := range p {
		first[prefix[0]] = true
	}
	for i := 0; i+plantedPrefix <= len(text); i++ {
		if !first[text[i]] {
			continue
		}
		for _, value := range p[string(text[i:i+plantedPrefix])] {
			if bytes.HasPrefix(text[i:], []byte(value)) {
				found[value] = true
			}
		}
	}
	return found
}

// parrot is a provider that answers with what stands between « and » in the request, and cuts it into
// events of a few bytes. It keeps all that it got.
type parrot struct {
	mu  sync.Mutex
	got []byte
	cut int
}

func (p *parrot) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	p.mu.Lock()
	p.got = append(fmt.Appendf(p.got, "%s %v\n", r.URL, r.Header), body...)
	p.cut = p.cut%23 + 1
	cut := p.cut
	p.mu.Unlock()
	_, text, _ := strings.Cut(string(body), "«")
	text, _, _ = strings.Cut(text, "»")
	o := testbed.Directive{InputTokens: 3, OutputTokens: 5}
	if !bytes.Contains(body, []byte(`"stream":true`)) {
		w.Header().Set("Content-Type", "application/json")
		io.WriteString(w, strings.ReplaceAll(testbed.ResponseBody(r.URL.Path, "", o), "answer", text))
		return
	}
	before, piece, after := []string(nil), `data: {"choices":[{"index":0,"delta":{"content":"%s"},"finish_reason":null}]}`, testbed.ChatEvents(o)
	switch r.URL.Path {
	case "/v1/completions":
		piece, after = `data: {"choices":[{"index":0,"text":"%s","finish_reason":null}]}`, testbed.CompletionEvents(o)[2:]
	case "/v1/responses":
		all := testbed.ResponseEvents(o)
		before, piece, after = all[:1], strings.Replace(all[1], "answer", "%s", 1), all[2:]
	}
	w.Header().Set("Content-Type", "text/event-stream")
	for _, e := range before {
		io.WriteString(w, strings.ReplaceAll(e, "answer", "")+"\n\n")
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

// plantedBodies are requests of each shape; TEXT is the text, STREAM whether to stream.
var plantedBodies = []struct{ endpoint, body string }{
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

var plantedValues = flag.Int("planted", 10_000, "values of TestPlantedValues; 100000 has 10,000 of each detector")

// TestPlantedValues sends random values of every detector through every shape, in answers that are cut
// everywhere. Nothing but the client and the owner's own request has them: neither the provider nor any
// log, metric, export or file. The same values of a tenant without masking are found by the same search.
func TestPlantedValues(t *testing.T) {
	t.Parallel()
	values, each := *plantedValues, 40
	if testing.Short() {
		values, each = 540, 10
	}
	traces := startCollector(t)
	n := startServer(t, "worker: {idle_timeout: 0s}\n"+traces.config(1)) // it logs at debug level
	r := rand.New(rand.NewPCG(16, 1))
	logged := map[string]string{"bank": "masked", "open": "full"}
	sent, providers := map[string]planted{}, map[string]*parrot{}
	for tenant, content := range logged {
		p := &parrot{}
		up := httptest.NewServer(p)
		t.Cleanup(up.Close)
		k := n.createTenant(tenant, "{}", &testbed.Upstream{URL: up.URL})
		n.apply("kind: Project\nmetadata: {name: app, tenant: %s}\nspec: {environments: {prod: {log_content: %s, trace_content: true}}}\n", tenant, content)
		if tenant == "bank" {
			n.apply("kind: Policy\nmetadata: {name: pii, tenant: bank}\nspec: {masking: {detectors: [card, iban, email, phone, ip, iin, national_id, passport, secret]}}\n")
		}
		sent[tenant], providers[tenant] = planted{}, p
		for i := 0; i*each < values; i++ {
			var text []string
			mine := planted{}
			for range each {
				value := planters[len(text)%len(planters)](r)
				sent[tenant].add(value)
				mine.add(value)
				if value[0] == 'N' {
					value = "passport " + value
				}
				text = append(text, value)
			}
			c := plantedBodies[i%len(plantedBodies)]
			stream := i/len(plantedBodies)%2 == 0
			a := n.post(k.Key, c.endpoint, strings.NewReplacer("TEXT", "«"+strings.Join(text, "; ")+"»", "STREAM", fmt.Sprint(stream)).Replace(c.body), "X-Bulkhead-User", text[0])
			if a.Status != 200 {
				t.Fatalf("%s: %s", c.endpoint, a)
			}
			if back := mine.in([]byte(a.Body)); tenant == "bank" && strings.Contains(c.body, "STREAM") && len(back) != each {
				t.Errorf("%s, stream %v: the client got %d of its %d values back: %s", c.endpoint, stream, len(back), each, a)
			}
		}
	}
	places := map[string]func(tenant string) []byte{
		"the provider's log": func(tenant string) []byte { return providers[tenant].got },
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
			all, err := io.ReadAll(plain) // tar, not compressed
			requireNoError(t, err)
			return all
		},
		"metrics":             func(string) []byte { return []byte(n.get("/metrics", "").Body) },
		"the export of usage": func(string) []byte { return []byte(n.mustRun("", "usage", "export")) },
		"the audit trail":     func(string) []byte { return []byte(n.mustRun("", "audit", "-o", "json")) },
	}
	for place, read := range places {
		if found := sent["bank"].in(read("bank")); len(found) > 0 {
			t.Errorf("%s has %d values of the tenant with masking: %v", place, len(found), found)
		}
		if found := sent["open"].in(read("open")); strings.HasSuffix(place, "log") && len(found) < values*99/100 { // some are drawn twice
			t.Errorf("the search finds %d of %d values in %s of the tenant without masking: it proves nothing", len(found), values, place)
		}
	}
	var line struct{ Prompt, Reply string }
	newest := n.mustRun("", "logs", "--tenant", "bank", "--limit", "1", "--content", "-o", "json")
	if json.Unmarshal([]byte(newest), &line) != nil || !strings.Contains(line.Prompt, "[CARD_1]") {
		t.Errorf("the log has no masked text: %s", newest)
	}
	eventually(t, "traces have masked text, so that searching them proves something", func() error { return traces.has("[CARD_1]") })
	n.stop()                   // so that everything is on disk
	for tenant := range sent { // traces have no unmasked text, whatever the tenant says
		if found := sent[tenant].in(traces.all()); len(found) > 0 {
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
		for tenant := range sent { // what a log has in full is sealed
			if found := sent[tenant].in(b); len(found) > 0 {
				t.Errorf("%s has %d values of %s: %v", path, len(found), tenant, found)
			}
		}
		return err
	}))
	if files < 10 {
		t.Errorf("only %d files were searched", files)
	}
}
