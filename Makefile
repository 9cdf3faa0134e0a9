# Run `make` without arguments to list the targets.
.DEFAULT_GOAL := help

# safe.directory is needed because a checkout in a container often belongs to another user.
VERSION ?= $(shell git -c safe.directory='*' describe --tags --always --dirty 2>/dev/null || echo dev)
LDFLAGS := -s -w -X main.version=$(VERSION)

# Workers run under their own user IDs, so the programs must be executable by everyone.
GO_BUILD := umask 022; go build -ldflags '$(LDFLAGS)'
# `make lint` runs the vet checks. Repeating them in `go test` would cost minutes on a cold cache.
GO_TEST := go test -vet=off
# Tests that import a large third-party SDK have the build tag sdk. `make test` omits them, because
# compiling the SDKs takes longer than running all other tests.
GO_TEST_ALL := $(GO_TEST) -tags sdk
SYSTEMTEST := go run ./scripts/systemtest
# Makes the end-to-end tests use the programs in bin/ instead of building their own.
USE_BIN := BULKHEAD_BIN=$(CURDIR)/bin

NODE_PACKAGES   := ./supervisor/bulkhead ./worker/bulkhead-worker
PLUGIN_PACKAGES := $(foreach name,anthropic bedrock echo gemini openai,./plugins/$(name)/bulkhead-provider-$(name))

# Programs, tests and linters use the same settings, so that they share the build cache.
export CGO_ENABLED := 0
# The linker strips debug information, so the compiler does not generate it.
export GOFLAGS := $(shell go env GOFLAGS 2>/dev/null) -buildvcs=false -trimpath -gcflags=all=-dwarf=false

.PHONY: help
help:
	@awk -F ':.*## ' '/^##@ / {printf "\n%s\n", substr($$0, 5)} /^[a-z-]+:.*## / {printf "  %-14s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

# Go 1.21 and later download the toolchain that go.mod asks for; older versions fail obscurely.
.PHONY: require-go
require-go:
	@version=$$(go version) || { echo "Go 1.26 or newer is needed: https://go.dev/dl"; exit 1; }; \
	case "$$version" in *' go1.'[0-9]' '*|*' go1.'[0-9].*|*' go1.1'[0-9]*|*' go1.20'*) \
	  echo "Go 1.26 or newer is needed, this is $$version"; exit 1;; \
	esac

##@ Run

.PHONY: run
run: node-programs ## Build and start one node with two demo tenants (ARGS: flags of bulkhead dev)
	bin/bulkhead dev $(ARGS)

.PHONY: demo
demo: node-programs ## Start a node with weeks of simulated usage, signed statements, alerts and live traffic
	bin/bulkhead dev --demo $(ARGS)

# The programs that a node starts. It needs bulkhead-gpu only on a machine with an NVIDIA driver.
.PHONY: node-programs
node-programs: require-go
	@test -d bin || echo "The first build downloads and compiles the dependencies, which takes a few minutes."
	$(GO_BUILD) -o bin/ $(NODE_PACKAGES)
	@if [ -e /dev/nvidiactl ]; then $(MAKE) --no-print-directory gpu-if-possible; fi

##@ Build

.PHONY: build
build: require-go ## Build all programs into bin/
	$(GO_BUILD) -o bin/ $(NODE_PACKAGES) $(PLUGIN_PACKAGES)
	@$(MAKE) --no-print-directory gpu-if-possible

# The program refers to functions that only the NVIDIA driver provides, so it must bind them lazily.
GPU := bin/bulkhead-gpu
.PHONY: gpu
gpu: ## Build bulkhead-gpu, the only program that needs a C compiler
	@export CGO_ENABLED=1 CGO_CFLAGS='-O2 -Wno-deprecated-declarations' CGO_LDFLAGS='-Wl,-z,lazy'; \
	$(GO_BUILD) -o $(GPU) ./gpu/bulkhead-gpu

.PHONY: gpu-if-possible
gpu-if-possible:
	@if command -v $$(go env CC) >/dev/null; then $(MAKE) --no-print-directory gpu; \
	else echo "Skipping bin/bulkhead-gpu: it needs a C compiler, and only nodes with NVIDIA GPUs use it."; fi

.PHONY: release
release: build ## Build deb, rpm, tarball, container image, SBOM and checksums into dist/ (SIGNING_KEY: SSH key)
	scripts/release/build.sh

.PHONY: clean
clean: ## Remove bin/, dist/ and the data of `make run` and `make demo`
	rm -rf bin dist .bulkhead .bulkhead-demo

##@ Test every change

# Most of the time goes into compiling and linking, and a third of that into garbage collection. The
# tools therefore collect only when they reach 1 GiB, and the tests less often than by default.
.PHONY: test
test: require-go ## Run the short tests of every package, including end-to-end tests; needs only Go
	GOGC=300 $(GO_TEST) -toolexec 'env GOGC=off GOMEMLIMIT=1GiB' -short ./...

SDK_TEST_PACKAGES = $(sort $(dir $(shell grep -rl --include='*_test.go' '^//go:build sdk' .)))

.PHONY: test-sdk
test-sdk: build ## Run the short tests that use third-party SDKs: OpenAI, OpenTelemetry, Grafana, libphonenumber
	$(USE_BIN) $(GO_TEST_ALL) -short $(SDK_TEST_PACKAGES)

.PHONY: lint
lint: require-go ## Run golangci-lint, shellcheck and actionlint
	scripts/tools/lint.sh

# The concurrent code on the path of a request and of its usage. `make check` covers all packages,
# which takes more than twice as long.
RACE_PACKAGES := \
	./cluster $(addprefix ./cluster/,lease replica streams transport) \
	./supervisor/internal/dataplane/... ./supervisor/internal/workload/tenants \
	$(addprefix ./worker/internal/,accounting call idempotency journal limits queue replication routing upstream)

.PHONY: race
race: require-go ## Run the short tests of the request path with the race detector (needs a C compiler)
	CGO_ENABLED=1 $(GO_TEST) -race -short -timeout 20m $(RACE_PACKAGES)

# The tests that `make test` leaves out and every change should still pass.
SMOKE_TESTS = $(shell paste -s -d '|' scripts/tools/smoke-tests.txt)
SMOKE_PACKAGES := ./supervisor/e2e ./gpu/agent $(dir $(PLUGIN_PACKAGES))

.PHONY: smoke
smoke: build ## Run short system tests: three nodes, exact limits, process kills and cluster faults
	$(USE_BIN) $(GO_TEST) -count=1 -parallel 4 $(SMOKE_PACKAGES) -run '^($(SMOKE_TESTS))$$'
	$(SYSTEMTEST) exact -n 300
	$(SYSTEMTEST) chaos -kills 20
	$(SYSTEMTEST) cluster -faults 3 -seed 11 -only kill,cut-off,wipe,drain

.PHONY: catalog
catalog: ## Regenerate the model catalog from the latest price lists (needs Node.js and the npm registry)
	node scripts/catalog/generate.mjs

.PHONY: vuln
vuln: require-go ## Check for known vulnerabilities with govulncheck (GOVULNDB: database URL)
	scripts/tools/vuln.sh

##@ Long tests

.PHONY: check
check: lint build idps ## Run the long suites below at moderate sizes; takes more than an hour
	CGO_ENABLED=1 $(GO_TEST_ALL) -race -timeout 60m ./...
	scripts/tools/fuzz.sh 500x
	$(SYSTEMTEST) exact
	$(SYSTEMTEST) chaos -kills 100
	$(SYSTEMTEST) powercut -cuts 2
	$(SYSTEMTEST) cluster -faults 8 -seed 11
	$(SYSTEMTEST) soak -d 20s
	$(SYSTEMTEST) bench -short -check
	$(MAKE) hosted billing-demo terraform-test
	$(MAKE) clients SHORT=1
	$(MAKE) agents AGENTS='claude codex'
	$(MAKE) browser firstrun packages containers

.PHONY: fuzz
fuzz: ## Run every fuzz target for FUZZTIME (default 10s)
	scripts/tools/fuzz.sh $(or $(FUZZTIME),10s)

.PHONY: exact
exact: build ## Send 1,000 parallel requests against limits and count how many pass
	$(SYSTEMTEST) exact

.PHONY: reconcile
reconcile: require-go ## Compare the ledger with a failing provider's own billing (BILLED: requests, default 100000)
	$(GO_TEST) ./worker/internal/call -run 'TestRecordedUsageAndCostMatchWhatProvidersCharged$$' -count 1 -v -timeout 60m -billing.requests $(or $(BILLED),100000)

.PHONY: chaos
chaos: build ## Kill processes (KILLS=1000), cut power (CUTS=20) and disturb a cluster (FAULTS=300, SEED)
	$(SYSTEMTEST) chaos -kills $(or $(KILLS),1000)
	$(SYSTEMTEST) powercut -cuts $(or $(CUTS),20)
	$(SYSTEMTEST) cluster -faults $(or $(FAULTS),300) $(if $(SEED),-seed $(SEED))

.PHONY: mutants
mutants: build ## Check that the chaos tests detect four deliberately broken builds (root)
	$(SYSTEMTEST) mutants

.PHONY: upgrade
upgrade: build ## Run cluster faults while nodes switch between this build and the revision FROM (FAULTS=40)
	scripts/systemtest/upgrade.sh '$(FROM)' $(or $(FAULTS),40) $(SEED)

.PHONY: soak
soak: build ## Run a load for SOAK minutes (default 60) and report memory and descriptor growth
	$(SYSTEMTEST) soak -d $(or $(SOAK),60)m

.PHONY: billing-demo
billing-demo: build ## Close a month, verify and tamper with its statement, and reconcile an invoice
	scripts/demo/billing.sh

##@ Benchmarks

.PHONY: bench
bench: build ## Measure cost and isolation beside a bare Go reverse proxy
	$(SYSTEMTEST) bench
	$(GO_TEST_ALL) -count=1 -v -run Precision -bench Find ./worker/internal/pii
	$(GO_TEST) -count=1 -v -run TestSearchForRareWordReadsFewIndexBlocks ./worker/internal/requestlog -records 1000000
	$(GO_TEST) -count=1 -run TestMaskedPersonalDataReachesNoProviderLogOrFile ./supervisor/e2e -planted 100000

.PHONY: ledger
ledger: ## Measure reports over RECEIPTS (default 10000000) beside DuckDB and SQLite
	DUCKDB=$$(scripts/tools/find-program.sh duckdb duckdb-cli --version) RECEIPTS=$(or $(RECEIPTS),10000000) \
	$(GO_TEST) -count=1 -v -timeout 4h -run 'TestUsageReportPerformanceOnLargeDataSet|TestUsageRowTakesAtMost300Bytes' ./supervisor/internal/billing/archive ./cluster/state

##@ Compatibility with other software

# Puts Node 22 or newer on the PATH and changes to the directory of the client tests.
WITH_NODE = node=$$(scripts/tools/find-program.sh node nodejs=24 -e 'process.exit(+(parseInt(process.versions.node) < 22))') \
	|| { echo "Node 22 or newer is needed, or micromamba"; exit 1; }; \
	PATH=$${node%/*}:$$PATH; cd scripts/compat/clients

.PHONY: clients
clients: build ## Run SDKs against every adapter (SHORT=1: skip the Go SDKs; UPDATE=1: rewrite matrix.md)
	@$(WITH_NODE) && \
	{ [ node_modules/.package-lock.json -nt package-lock.json ] || npm ci --ignore-scripts --no-audit --no-fund; } && \
	node matrix.mjs ../../../bin

AGENTS ?= claude codex opencode qwen cn cline
.PHONY: agents
agents: build ## Have coding agents (AGENTS) fix a script through every adapter; downloads 1.8 GB
	@$(WITH_NODE)/agents && \
	{ [ -x node_modules/.bin/$(lastword $(AGENTS)) ] || \
	  npm ci --no-audit --no-fund $(if $(filter-out claude codex,$(AGENTS)),,--omit=dev); } && \
	node ../agents.mjs $(CURDIR)/bin $(AGENTS)

.PHONY: realmodel
realmodel: build ## Send requests to the real language model in the GGUF file MODEL
	MODEL='$(MODEL)' scripts/compat/realmodel/run.sh

.PHONY: hosted
hosted: build ## Run llama-server as a hosted model (MODEL: GGUF file, default a generated toy model)
	scripts/demo/hosted.sh

.PHONY: browser
browser: build ## Test the console in Chromium (UPDATE=1: rewrite the screenshots in docs/console)
	scripts/compat/browser/run.sh

.PHONY: idps
idps: ## Build the identity providers that the single sign-on tests use
	cd scripts/compat/idp && go build -o ../../../bin/dex github.com/dexidp/dex/cmd/dex
	cd scripts/compat/idp && go build -o ../../../bin/saml ./saml

.PHONY: monitoring
monitoring: build ## Test metrics, alert rules and the dashboard with Prometheus
	@{ command -v promtool && command -v prometheus; } >/dev/null || \
	{ echo "Prometheus with promtool is needed: apt-get install prometheus"; exit 1; }
	$(USE_BIN) $(GO_TEST_ALL) -count=1 -run 'TestAlertRulesPassPromtoolTests|TestGrafanaDashboardFileMatchesGeneratorAndSchema|TestDashboardAndAlertsUseExportedMetrics' \
	./configs/monitoring ./supervisor/e2e

.PHONY: collector
collector: build ## Test the OTLP export with the OpenTelemetry Collector's receiver, and measure its cost
	cd scripts/compat/collector && go test -count=1 .
	$(USE_BIN) $(GO_TEST_ALL) -run '^$$' -bench TelemetryCost -benchtime 10x -timeout 30m ./supervisor/e2e

.PHONY: terraform-test
terraform-test: ## Run the tests of the Terraform provider, which is a separate module
	go -C supervisor/terraform vet ./...
	go -C supervisor/terraform test ./...

.PHONY: terraform
terraform: terraform-test ## Build the Terraform provider and test it with OpenTofu, which is built once
	go -C supervisor/terraform build -ldflags '$(LDFLAGS)' -o $(CURDIR)/bin/ ./terraform-provider-bulkhead
	scripts/compat/terraform.sh

.PHONY: firstrun
firstrun: ## Run the README's commands in clean containers (root, podman, runc)
	scripts/release/firstrun.sh

.PHONY: packages
packages: ## Check that releases are reproducible, then install, upgrade and remove them (root, podman, rpm)
	scripts/release/packages.sh

.PHONY: containers
containers: ## Build the Dockerfile and run the compose files for one and three nodes (root, podman, runc)
	scripts/release/containers.sh
