package repotest

import (
	"path"
	"slices"
	"strings"
	"testing"
)

const (
	supervisorProgram = "supervisor/bulkhead"
	workerProgram     = "worker/bulkhead-worker"
)

// restrictedDependencies lists the third-party modules that only certain packages may import, so
// that each module's failure modes are handled in one place.
var restrictedDependencies = []struct {
	module    string
	reason    string
	importers []string
}{
	{"github.com/hashicorp/raft", "one package handles Raft's unknown outcomes and version quirks", []string{"cluster"}},
	{"github.com/hashicorp/raft-wal", "the log store's wrappers must not be bypassed", []string{"cluster"}},
	{"github.com/hashicorp/yamux", "one package handles the end of a session between nodes", []string{"cluster/streams"}},
	{"github.com/dgraph-io/badger/v4", "Badger holds only an index that can be rebuilt", []string{"worker/internal/requestlog"}},
	{"github.com/hashicorp/go-plugin", "plugins must only be started in a sandbox", []string{"plugins/sdk", "plugins/host"}},
	{"github.com/aws/aws-sdk-go-v2", "one package signs AWS requests", []string{"worker/internal/upstream"}},
	{"github.com/aws/smithy-go", "one package decodes AWS event streams", []string{"worker/internal/upstream"}},
	{"golang.org/x/oauth2/jwt", "one package exchanges provider credentials for tokens", []string{"worker/internal/upstream"}},
	{"github.com/coreos/go-oidc/v3", "one package validates tokens and one obtains them", []string{
		"supervisor/internal/iam/sso", "supervisor/internal/iam/signin",
	}},
	{"github.com/hashicorp/terraform-plugin-framework", "the Terraform provider is a separate module", nil},
	{"github.com/NVIDIA/go-nvml", "one package checks that an NVML function exists before calling it", []string{"gpu/nvml"}},
	{"github.com/nyaruka/phonenumbers", "it would add 37 ms to the start of every worker; only tests use it", nil},
	{"go.opentelemetry.io", "one package limits the data that is sent to a collector", []string{"supervisor/internal/node/telemetry"}},
	{"github.com/opencontainers/cgroups", "one package owns the cgroup tree", []string{"supervisor/internal/workload/spawn"}},
}

func TestRestrictedThirdPartyModulesAreImportedOnlyByAllowedPackages(t *testing.T) {
	for dir, pkg := range listPackages(t) {
		for _, rule := range restrictedDependencies {
			for _, imported := range pkg.Imports {
				if isWithin(imported, rule.module) && !slices.Contains(rule.importers, dir) {
					t.Errorf("%s imports %s: %s; allowed importers: %v", dir, imported, rule.reason, rule.importers)
				}
			}
		}
	}
}

// forbiddenDependencies lists the dependencies that a package must not have, directly or indirectly. A
// dependency without a dot is a directory of this module.
var forbiddenDependencies = []struct {
	dir        string
	dependency string
	reason     string
}{
	{workerProgram, "github.com/hashicorp/raft", "a tenant's process must not be able to talk to the cluster"},
	{workerProgram, "github.com/NVIDIA/go-nvml", "the worker is a static binary, and NVML needs cgo"},
	{workerProgram, "go.opentelemetry.io/otel/sdk", "a worker has no network, so the supervisor exports its telemetry"},
	{workerProgram, "cluster", "a worker has access to its own tenant only"},
	{workerProgram, "configs/providers", "the model catalog would add to the memory of every tenant"},
	{workerProgram, "supervisor", "an import boundary is a process boundary"},
	{supervisorProgram, "github.com/NVIDIA/go-nvml", "a crash in the driver's library must not stop the node"},
	{supervisorProgram, "github.com/dgraph-io/badger/v4", "no tenant's request log is opened in the shared process"},
	{supervisorProgram, "github.com/hashicorp/go-plugin", "no adapter runs in the shared process"},
	{supervisorProgram, "google.golang.org/grpc", "the supervisor uses HTTP only"},
	{supervisorProgram, "worker/internal", "the supervisor uses only the worker's public packages"},
	{supervisorProgram, "plugins/provider", "adapters run in workers"},
	{supervisorProgram, "gpu/gputest", "a production binary must not contain simulated GPUs"},
	{"supervisor/internal/admin/client", "cluster", "a client knows the admin API and nothing behind it"},
	{"supervisor/internal/node/controller", "cluster/streams", "leases and the controller must not queue behind tenant traffic"},
	{"cluster", "cluster/streams", "Raft must not queue behind tenant traffic"},
}

func TestPackagesDoNotLinkForbiddenDependencies(t *testing.T) {
	packages := listPackages(t)
	for _, rule := range forbiddenDependencies {
		pkg, ok := packages[rule.dir]
		if !ok {
			t.Errorf("the rule for %s names no package", rule.dir)
			continue
		}
		forbidden := rule.dependency
		if !strings.Contains(forbidden, ".") {
			forbidden = modulePath + "/" + forbidden
		}
		for _, linked := range pkg.Deps {
			if isWithin(linked, forbidden) {
				t.Errorf("%s links %s: %s", rule.dir, linked, rule.reason)
			}
		}
	}
}

// importsAllowedForAdapters are the packages that every adapter may import.
const importsAllowedForAdapters = ". plugins/normalize plugins/provider plugins/rawjson plugins/sse plugins/translate"

// allowedImports lists, separated by spaces, the packages of this module that a package may import
// directly; "." is the root package. A package without a row is restricted only by forbiddenDependencies.
var allowedImports = []struct {
	dir     string
	reason  string
	allowed string
}{
	{".", "every other package imports it", ""},

	{"cluster", "the Raft node is independent of the services built on it",
		". cluster/command cluster/state configs/manifest worker/durable worker/receipt"},
	{"cluster/audit", "an audit log can be verified with this package and a public key", ". worker/receipt"},
	{"cluster/blob", "blob replication is independent of the content", "cluster/transport worker/durable"},
	{"cluster/command", "commands are data", ". cluster/audit configs/manifest gpu"},
	{"cluster/lease", "leases depend only on time", ""},
	{"cluster/placement", "placement is a pure function of its input", ". cluster/command gpu"},
	{"cluster/replica", "a replica store handles only encrypted bytes", ". cluster/command worker/control worker/durable worker/segment"},
	{"cluster/state", "the state machine is a pure function of commands", ". cluster/audit cluster/command configs/manifest gpu worker/receipt"},
	{"cluster/streams", "it only multiplexes connections", "."},
	{"cluster/transport", "it is independent of the protocols that it carries", ". cluster/transport/ca"},
	{"cluster/transport/ca", "trust decisions have no dependencies", ""},

	{"configs/manifest", "desired state is data", ". configs/internal/strictyaml"},
	{"configs/providers", "presets are data", ". configs/documents configs/manifest"},

	{"gpu", "placing a slice is a pure function of the inventory", ""},
	{"gpu/agent", "it only forwards calls to a driver", "gpu"},
	{"gpu/devices", "it only names and creates the driver's device files", ""},

	{"plugins/anthropic", "an adapter only translates", importsAllowedForAdapters},
	{"plugins/bedrock", "an adapter only translates; Claude on Bedrock uses Anthropic's API", importsAllowedForAdapters + " plugins/anthropic"},
	{"plugins/echo", "an adapter only translates", importsAllowedForAdapters},
	{"plugins/gemini", "an adapter only translates", importsAllowedForAdapters},
	{"plugins/normalize", "it parses providers' reports and is independent of adapters", ". plugins/provider plugins/rawjson plugins/sse"},
	{"plugins/openai", "an adapter only translates", importsAllowedForAdapters},
	{"plugins/provider", "it defines the adapter interface", ". plugins/rawjson"},
	{"plugins/rawjson", "it only locates values in JSON", "."},
	{"plugins/sdk", "plugin authors import it", ". plugins/provider plugins/sdk/wire"},
	{"plugins/sse", "the supervisor imports it too", ". plugins/rawjson"},
	{"plugins/translate", "it handles the clients' APIs and no provider's", importsAllowedForAdapters},

	{"supervisor/internal/console", "it is a client of the admin API, so authorization and auditing apply to all its actions",
		". configs/documents configs/manifest configs/providers supervisor/internal/admin/client supervisor/internal/admin/wire " +
			"supervisor/internal/billing/archive supervisor/internal/iam/access supervisor/internal/iam/signin " +
			"supervisor/internal/secrets/seal"},

	{"worker/control", "the supervisor and the worker both import it", ". configs/manifest"},
	{"worker/durable", "it only writes files", ""},
	{"worker/receipt", "auditors import it", "."},
	{"worker/segment", "it defines a file format and holds no keys", "."},
	{"worker/internal/convert", "it converts response formats and is independent of the request path",
		". plugins/provider plugins/rawjson plugins/sse"},
	{"worker/internal/guardrail", "its steps are functions of a body and the policies, and the request path calls them",
		". configs/manifest plugins/rawjson plugins/translate worker/control worker/internal/pii worker/internal/policy worker/internal/scan"},
	{"worker/internal/idempotency", "both accounting and the request path import it",
		". worker/control worker/internal/journal worker/receipt"},
	{"worker/internal/redaction", "it searches text and is independent of the request path", "worker/control"},
	{"worker/internal/routing", "it orders targets and is independent of the request path",
		". configs/manifest plugins/rawjson worker/control worker/internal/scan"},
	{"worker/internal/tokens", "it estimates counts and is independent of the request path", "plugins/rawjson worker/internal/scan"},
	{"worker/internal/pii", "it searches text and JSON and is independent of the request path",
		". configs/manifest plugins/provider plugins/rawjson plugins/sse"},
	{"worker/internal/policy", "a decision is a pure function of the tenant's configuration",
		". configs/manifest worker/control worker/internal/pii"},
}

func TestPackagesImportOnlyAllowedPackages(t *testing.T) {
	packages := listPackages(t)
	for _, rule := range allowedImports {
		pkg, ok := packages[rule.dir]
		if !ok {
			t.Errorf("the rule for %s names no package", rule.dir)
			continue
		}
		for _, imported := range pkg.Imports {
			dir, inModule := moduleDir(imported)
			if inModule && !slices.Contains(strings.Fields(rule.allowed), dir) {
				t.Errorf("%s imports %s: %s; allowed: %s", rule.dir, dir, rule.reason, rule.allowed)
			}
		}
	}
}

func TestSupervisorImportsOnlySharedWorkerAndPluginPackages(t *testing.T) {
	shared := []string{"worker/control", "worker/durable", "worker/receipt", "worker/segment", "plugins/sse"}
	for dir, pkg := range listPackages(t) {
		if !isWithin(dir, "supervisor") {
			continue
		}
		for _, imported := range pkg.Imports {
			target, inModule := moduleDir(imported)
			runsInWorker := isWithin(target, "worker") || isWithin(target, "plugins")
			if inModule && runsInWorker && !slices.Contains(shared, target) {
				t.Errorf("%s imports %s; allowed: %v", dir, target, shared)
			}
		}
	}
}

func TestEveryPackageHasComment(t *testing.T) {
	comments := map[string]string{}
	_, files := parseSources(t)
	for name, file := range files {
		if file.Doc != nil {
			comments[path.Dir(name)] = file.Doc.Text()
		}
	}

	for dir, pkg := range listPackages(t) {
		prefix := "Package " + pkg.Name + " "
		if pkg.Name == "main" {
			// "go install" names a program after its directory.
			prefix = "Command " + path.Base(dir) + " "
		}
		if comment := comments[dir]; !strings.HasPrefix(comment, prefix) || len(comment) < 80 {
			t.Errorf("%s: the package comment must start with %q and explain the package; got %q", dir, prefix, comment)
		}
	}
}

func TestNoPackageHasGenericName(t *testing.T) {
	for dir := range listPackages(t) {
		for _, generic := range []string{"util", "utils", "common", "helper", "helpers", "types", "misc", "base"} {
			if slices.Contains(strings.Split(dir, "/"), generic) {
				t.Errorf("%s: name the package after its purpose", dir)
			}
		}
	}
}
