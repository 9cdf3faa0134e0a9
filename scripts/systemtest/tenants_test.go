package systemtest

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// The processes of a tenant, as they show themselves.
const (
	workerTitle = "bulkhead-worker tenant="
	pluginTitle = "bulkhead-provider-"
)

// document is a tenant with one account, whose one model is the mock.
func document(name, mock, limits, idle string) string {
	return fmt.Sprintf(`kind: Tenant
metadata: {name: %[1]s}
spec:
  owner: owner@bank.example
  cost_center: CC-1
  idle_timeout: %[4]q
  limits: %[3]s
---
kind: Project
metadata: {name: p, tenant: %[1]s}
spec: {environments: {prod: {}}}
---
kind: ServiceAccount
metadata: {name: s, tenant: %[1]s, project: p}
spec: {owner: dev@bank.example}
---
kind: Provider
metadata: {name: mock, tenant: %[1]s}
spec: {adapter: openai, base_url: "%[2]s", allow_private: true}
---
kind: Route
metadata: {name: mock, tenant: %[1]s}
spec: {targets: [{provider: mock, model: mock}]}
`, name, mock, limits, idle)
}

// tenant makes a tenant that never hibernates, with one key, and returns the key.
func (n *node) tenant(name, mock, limits string) (key string, err error) {
	return makeTenant(n.cli, name, document(name, mock, limits, "0"))
}

// tenant makes one for one node only or, with nil, for any, and keeps its key.
func (f *fleet) tenant(b *bench, name, tier string, to *node) (err error) {
	more := "  tier: " + tier + "\n"
	if to != nil {
		more += "  placement: {labels: {seat: " + to.id + "}}\n"
	}
	f.keys[name], err = makeTenant(f.cli, name, strings.Replace(document(name, b.mockURL+"/v1", everything, "0"), "  owner: owner@", more+"  owner: owner@", 1))
	return err
}

// operator runs a command line.
type operator func(stdin string, args ...string) ([]byte, error)

// makeTenant applies a tenant's documents and returns a new key.
func makeTenant(cli operator, name, documents string) (string, error) {
	if _, err := cli(documents, "apply", "-f", "-"); err != nil {
		return "", err
	}
	_, key, err := makeKey(cli, name)
	return key, err
}

func makeKey(cli operator, tenant string) (id, key string, err error) {
	out, err := cli("", "key", "create", "--tenant", tenant, "--project", "p", "--env", "prod", "--service-account", "s", "-o", "json")
	if err != nil {
		return "", "", err
	}
	var k struct{ ID, Key string }
	if err := json.Unmarshal(out, &k); err != nil {
		return "", "", fmt.Errorf("read created key: %w", err)
	}
	return k.ID, k.Key, nil
}

// wake starts a tenant's worker without using up any limit: only so many
// requests may wait for one to start.
func (n *node) wake(key string) error {
	resp, err := n.request(http.MethodGet, n.base()+"/v1/models", key, "")
	if err != nil {
		return fmt.Errorf("wake worker: %w", err)
	}
	return resp.Body.Close()
}

// request sends a request and wants an answer that is no error.
func (n *node) request(method, url, key, body string) (*http.Response, error) {
	req, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+key)
	req.Header.Set("Content-Type", "application/json")
	client := http.Client{Timeout: 20 * time.Second}
	resp, err := client.Do(req)
	if err == nil && resp.StatusCode >= 300 {
		raw, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		return nil, fmt.Errorf("%s: %s: %s", url, resp.Status, raw)
	}
	return resp, err
}

// plan is a tenant of the campaign.
type plan struct {
	name   string
	tier   string
	plugin bool
	tokens int64 // limit a day, 0 = none; raised by admins where raise is set
	raise  int64
	key    string
}

// durable tells whether no call of the tenant may be without a replicated record.
func (p *plan) durable() bool { return p.tier == "dedicated" || p.tokens > 0 }

func (p *plan) document(mock string) string {
	limits := "{}"
	if p.tokens > 0 {
		limits = fmt.Sprintf("{daily: {tokens: %d}}", p.tokens)
	}
	text := strings.Replace(document(p.name, mock, limits, "0"), "  owner: owner@", "  tier: "+p.tier+"\n  owner: owner@", 1)
	if p.plugin {
		text = strings.Replace(text, "{adapter: openai,", "{adapter: openai, plugin: true,", 1)
	}
	return text
}

// makePlans makes the tenants of a campaign, each with a key, and the price.
func makePlans(cli operator, bin, mock string, plans []*plan) error {
	if _, err := cli("", "plugin", "add", "openai", filepath.Join(bin, "bulkhead-provider-openai")); err != nil {
		return err
	}
	for _, p := range plans {
		key, err := makeTenant(cli, p.name, p.document(mock))
		if err != nil {
			return err
		}
		p.key = key
	}
	_, err := cli(tokenPrice, "apply", "-f", "-")
	return err
}

func TestDocumentsOfTheCampaign(t *testing.T) {
	t.Parallel()
	for _, p := range campaignPlans() {
		text := p.document("http://10.77.77.13:9001/v1")
		if !strings.Contains(text, "\n  tier: "+p.tier+"\n") || strings.Contains(text, "plugin: true") != p.plugin || strings.Contains(text, "tokens:") != (p.tokens > 0) {
			t.Errorf("%s:\n%s", p.name, text)
		}
	}
}
