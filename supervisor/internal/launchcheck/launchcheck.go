// Package launchcheck checks whether a team is ready for production, and whether a provider works. It
// backs `bulkhead doctor --launch`, `bulkhead provider test` and the console's launch page.
//
// Correct-looking manifests do not prove that limits, revocation and billing work end to end, so the
// check acts like a real client. After inspecting the team's objects, it creates a temporary service
// account and key in each environment, sends a few small requests, and looks for them in the request log
// and the ledger. It removes the accounts and keys afterwards, even if it is interrupted.
//
// The package uses only the public admin and inference APIs, so the caller's permissions and the audit
// log apply to everything it does.
package launchcheck

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

const (
	// launchCheckName is the name of the service, feature and user in everything that the check creates or sends.
	launchCheckName = "launch-check"
	// cleanupTimeout limits the removal of temporary objects, which also runs after an interrupt.
	cleanupTimeout = time.Minute
)

// Result is the outcome of one check.
type Result string

// The outcomes of a check.
const (
	Passed  Result = "ok"
	Failed  Result = "FAIL"
	Skipped Result = "-" // there was nothing to check
)

// Finding is the outcome of one check for a team or one of its environments.
type Finding struct {
	Team   string `json:"team"` // TENANT/PROJECT; several teams are separated by spaces
	Env    string `json:"env,omitempty"`
	Check  string `json:"check"`
	Result Result `json:"result"`
	Detail string `json:"why"` // may contain untrusted text from providers
}

// Team identifies a project of a tenant.
type Team struct {
	Tenant  bulkhead.TenantID
	Project string
}

// String returns the team as TENANT/PROJECT.
func (t Team) String() string { return string(t.Tenant) + "/" + t.Project }

// ParseTeams parses a list of distinct names of the form TENANT/PROJECT.
func ParseTeams(names []string) ([]Team, error) {
	var teams []Team
	for _, name := range names {
		tenant, project, _ := strings.Cut(name, "/")
		if !bulkhead.ValidName(tenant) || !bulkhead.ValidName(project) {
			return nil, fmt.Errorf("%q is not of the form TENANT/PROJECT", name)
		}
		team := Team{bulkhead.TenantID(tenant), project}
		if slices.Contains(teams, team) {
			return nil, fmt.Errorf("%s is listed twice", name)
		}
		teams = append(teams, team)
	}
	return teams, nil
}

// Config configures a Checker. Admin and Gateway are required.
type Config struct {
	Admin   *client.Client
	Gateway *Gateway
	// Model is the model to send requests to. If it is empty, the Checker chooses a model.
	Model string
	// Progress, if not nil, is called before each of total steps.
	Progress func(done, total int, description string)
}

// Checker performs one run of CheckTeams or CheckProvider. It is not safe for concurrent use.
type Checker struct {
	cfg   Config
	runID string // makes the names of temporary objects unique

	objects           []manifest.Object                // all objects, as they were before the run
	activeKeys        map[bulkhead.TenantID][]wire.Key // valid API keys, except the checker's temporary ones
	isLogAccessDenied bool                             // the caller may not read the tenants' request logs
	findings          []Finding
}

// New loads the current objects and returns a Checker. It changes nothing.
func New(ctx context.Context, cfg Config) (*Checker, error) {
	list, err := cfg.Admin.ListObjects(ctx, wire.ObjectsQuery{})
	if err != nil {
		return nil, err
	}
	if cfg.Progress == nil {
		cfg.Progress = func(int, int, string) {}
	}
	return &Checker{cfg: cfg, runID: strings.ToLower(rand.Text()[:8]), objects: list.Objects}, nil
}

// Describe returns the steps that CheckTeams will take, for a confirmation prompt.
func (c *Checker) Describe(teams []Team) string {
	var names []string
	for _, t := range teams {
		names = append(names, t.String())
	}
	return fmt.Sprintf(`The launch check of %s will, in prod and in test or sandbox of each project:
  create a service account %s-...-%s limited to one request a day, and a key that expires within %s;
  send two small requests to %s, of which one is served and billed, and some that must be rejected;
  revoke the key and delete the service account. The requests stay in the log and on the bill, tagged %s.
`, strings.Join(names, ", "), launchCheckName, c.runID, wire.TrialKeyLifetime, c.cfg.Gateway.URL, launchCheckName)
}

// CheckTeams runs all checks for the teams, and tells the server which teams have passed. Failed checks and an
// interrupt are reported as findings. An error means that the run could not start.
func (c *Checker) CheckTeams(ctx context.Context, teams []Team) ([]Finding, error) {
	if err := c.loadActiveKeys(ctx, teams); err != nil {
		return nil, err
	}
	for i, t := range teams {
		c.cfg.Progress(i, len(teams), "checking "+t.String())
		c.checkTeam(ctx, t)
	}
	c.checkOwners(teams)

	for _, t := range teams {
		if !c.hasFailed(t) {
			err := c.cfg.Admin.PassLaunch(ctx, wire.Launch{Tenant: t.Tenant, Project: t.Project})
			c.addPassOrFailFinding(t, "", "launch recorded", "the project has passed", errorText(err))
		}
	}
	return c.findings, nil
}

func (c *Checker) loadActiveKeys(ctx context.Context, teams []Team) error {
	c.activeKeys = map[bulkhead.TenantID][]wire.Key{}
	for _, t := range teams {
		if _, loaded := c.activeKeys[t.Tenant]; loaded || c.tenant(t) == nil {
			continue
		}
		list, err := c.cfg.Admin.ListKeys(ctx, string(t.Tenant))
		if err != nil {
			return err
		}
		c.activeKeys[t.Tenant] = slices.DeleteFunc(list.Keys, func(k wire.Key) bool {
			isExpired := !k.ExpiresAt.IsZero() && k.ExpiresAt.Before(time.Now())
			return isExpired || !k.RevokedAt.IsZero() || k.Service == launchCheckName
		})
	}
	return nil
}

// hasFailed reports whether any check that concerns t has failed.
func (c *Checker) hasFailed(t Team) bool {
	return slices.ContainsFunc(c.findings, func(f Finding) bool {
		return f.Result == Failed && slices.Contains(strings.Fields(f.Team), t.String())
	})
}

func (c *Checker) addFinding(t Team, env, check string, result Result, detail string) {
	c.findings = append(c.findings, Finding{t.String(), env, check, result, detail})
}

// addPassOrFailFinding adds a failed finding that lists the non-empty problems or, if there are none, a passed finding
// with the text success.
func (c *Checker) addPassOrFailFinding(t Team, env, check, success string, problems ...string) {
	problems = slices.DeleteFunc(problems, func(p string) bool { return p == "" })
	if len(problems) > 0 {
		c.addFinding(t, env, check, Failed, strings.Join(problems, "; "))
		return
	}
	c.addFinding(t, env, check, Passed, success)
}

// objectSpec returns the spec of an object, or nil if the object does not exist.
func (c *Checker) objectSpec(kind manifest.Kind, tenant bulkhead.TenantID, name string) any {
	for _, o := range c.objects {
		if o.Kind == kind && o.Tenant == tenant && o.Name == name {
			return o.Spec
		}
	}
	return nil
}

// tenant returns the team's tenant, or nil if it does not exist.
func (c *Checker) tenant(t Team) *manifest.Tenant {
	spec, _ := c.objectSpec(manifest.KindTenant, "", string(t.Tenant)).(*manifest.Tenant)
	return spec
}

// project returns the team's project, or nil if it does not exist.
func (c *Checker) project(t Team) *manifest.Project {
	spec, _ := c.objectSpec(manifest.KindProject, t.Tenant, t.Project).(*manifest.Project)
	return spec
}

// objectsFor returns the platform's and the tenant's objects.
func (c *Checker) objectsFor(tenant bulkhead.TenantID) []manifest.Object {
	return slices.DeleteFunc(slices.Clone(c.objects), func(o manifest.Object) bool { return o.Tenant != "" && o.Tenant != tenant })
}

// errorText returns the message of err, or "" if err is nil.
func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// formatProblemList returns "label: item, item", or "" if there are no items.
func formatProblemList(label string, items []string) string {
	if len(items) == 0 {
		return ""
	}
	return label + ": " + strings.Join(items, ", ")
}

// describeMismatch describes the difference between the values got and want of a field, or returns "".
func describeMismatch(field, got, want string) string {
	if got == want {
		return ""
	}
	return fmt.Sprintf("%s is %q, expected %q", field, got, want)
}
