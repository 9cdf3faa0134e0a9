// Package demo describes the simulated company of `bulkhead dev --demo`: its manifests, its past usage and its live
// traffic.
//
// The history is a list of requests that never took place. Each tenant's worker prices them, counts them against
// the limits, journals them and signs their receipts, so the ledger, the statements and the alerts are computed as in
// production. Only a node that was opened with daemon.Options.SimulatedHistory accepts such a list.
//
// The live traffic consists of ordinary requests to the inference API, which the echo adapter serves.
package demo

import (
	_ "embed"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

//go:embed company.yaml
var companyYAML string

// Manifests returns the company's objects. The tenants get the time zone of this host, so that their working
// day and their "today" are those of the user.
func Manifests() ([]manifest.Object, error) {
	objects, err := documents.Objects("company.yaml", strings.NewReader(companyYAML))
	if err != nil {
		return nil, fmt.Errorf("read the demo's manifests: %w", err)
	}
	zone := hostTimeZone()
	for _, object := range objects {
		if tenant, ok := object.Spec.(*manifest.Tenant); ok {
			tenant.TimeZone = zone
		}
	}
	return objects, nil
}

// hostTimeZone returns the IANA name of this host's time zone, or "UTC" if the name is unknown.
func hostTimeZone() string {
	name, isSet := os.LookupEnv("TZ")
	if !isSet {
		path, _ := os.Readlink("/etc/localtime")
		_, name, _ = strings.Cut(path, "zoneinfo/")
	}
	// A host may have zone files that a worker's built-in database lacks, such as those below posix/.
	isStandard := strings.Contains(name, "/") && name[0] >= 'A' && name[0] <= 'Z'
	if _, err := time.LoadLocation(name); err != nil || !isStandard {
		return "UTC"
	}
	return name
}

// Application is a program of the company that calls a model with an API key of its own.
type Application struct {
	Tenant                bulkhead.TenantID
	Project, Env, Account string

	model    string
	endpoint bulkhead.Endpoint
	feature  string
	users    []string // the people for whom it acts; nil for a service

	requestsPerWorkday float64
	offHoursLoad       float64 // load at night and on weekends, as a fraction of the peak
	inputTokens        float64 // median
	outputTokens       float64 // median
	cachedFraction     float64 // fraction of the input tokens that the provider reads from its cache
	hasCustomerData    bool    // some prompts contain values that the tenant's policy masks

	livePrompt string // prompt of the live traffic; empty if the application sends none
}

// KeyVariable returns the name of the variable in dev.env that holds the application's API key.
func (a *Application) KeyVariable() string {
	return strings.ToUpper(string(a.Tenant) + "_" + a.Account + "_KEY")
}

// The tenants that each demonstrate one feature.
const (
	maskingTenant   bulkhead.TenantID = "support"  // its prompts contain customer data
	overspentTenant bulkhead.TenantID = "research" // an agent in a loop has used up its daily budget
	crashingTenant  bulkhead.TenantID = "search"   // its worker is killed
)

// Applications returns the company's applications. Each has a service account in Manifests.
func Applications() []Application {
	return []Application{
		{
			Tenant: maskingTenant, Project: "helpdesk", Env: "prod", Account: "chatbot",
			model: "chat-small", endpoint: bulkhead.ChatCompletions, feature: "chat-widget",
			requestsPerWorkday: 380, offHoursLoad: 0.2, inputTokens: 2800, outputTokens: 260, cachedFraction: 0.4,
			hasCustomerData: true,
			livePrompt:      "I was charged twice on my card 4111 1111 1111 1111. Please write to jane.doe@example.com.",
		},
		{
			Tenant: maskingTenant, Project: "escalations", Env: "prod", Account: "summarizer",
			model: "chat-large", endpoint: bulkhead.ChatCompletions, feature: "ticket-summary",
			requestsPerWorkday: 110, offHoursLoad: 0.05, inputTokens: 9000, outputTokens: 600,
			hasCustomerData: true,
		},
		{
			Tenant: "engineering", Project: "coding", Env: "prod", Account: "agent",
			model: "chat-large", endpoint: bulkhead.Messages, feature: "coding-agent",
			users:              []string{"ada", "grace", "ken", "linus", "margaret"},
			requestsPerWorkday: 320, offHoursLoad: 0.04, inputTokens: 45000, outputTokens: 700, cachedFraction: 0.85,
		},
		{
			Tenant: "engineering", Project: "ci", Env: "test", Account: "reviewer",
			model: "chat-small", endpoint: bulkhead.ChatCompletions, feature: "code-review",
			requestsPerWorkday: 100, offHoursLoad: 0.15, inputTokens: 14000, outputTokens: 500,
			livePrompt: "Review this change: the retry loop now waits with exponential backoff.",
		},
		{
			Tenant: crashingTenant, Project: "site-search", Env: "prod", Account: "api",
			model: "chat-small", endpoint: bulkhead.ChatCompletions, feature: "answers",
			requestsPerWorkday: 220, offHoursLoad: 0.3, inputTokens: 5000, outputTokens: 220,
			livePrompt: "Answer from these documents: how do I change my delivery address?",
		},
		{
			Tenant: crashingTenant, Project: "site-search", Env: "prod", Account: "indexer",
			model: "embeddings", endpoint: bulkhead.Embeddings, feature: "indexing",
			requestsPerWorkday: 24, offHoursLoad: 1, inputTokens: 90000,
		},
		{
			Tenant: overspentTenant, Project: "reports", Env: "prod", Account: "analyst",
			model: "chat-large", endpoint: bulkhead.ChatCompletions, feature: "market-report",
			requestsPerWorkday: 40, offHoursLoad: 0.1, inputTokens: 18000, outputTokens: 1400,
			livePrompt: "The last search found nothing. Search again and continue the report.",
		},
		{
			Tenant: "legal", Project: "contracts", Env: "prod", Account: "assistant",
			model: "chat-private", endpoint: bulkhead.ChatCompletions, feature: "clause-review",
			users:              []string{"ruth", "thurgood"},
			requestsPerWorkday: 60, inputTokens: 16000, outputTokens: 900,
		},
	}
}
