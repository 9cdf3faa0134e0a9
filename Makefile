# Bulkhead. `make` alone prints the targets.
.DEFAULT_GOAL := help

# In a container the checkout often belongs to another uid than git's caller.
VERSION     ?= $(shell git -c safe.directory='*' describe --tags --always --dirty 2>/dev/null || echo dev)
LDFLAGS     := -s -w -X main.version=$(VERSION)
# Tenants run the worker under uids of their own: others must be able to.
GO_BUILD    := umask 022; go build -trimpath -ldflags
STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.7.0
GOTESTSUM   := gotest.tools/gotestsum@v1.13.0
export CGO_ENABLED := 0
# With the same flags, programs and tests share what is compiled.
export GOFLAGS := $(shell go env GOFLAGS 2>/dev/null) -buildvcs=false -trimpath

.PHONY: help
help: ## Print the targets
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sort | awk -F ':.*## ' '{printf "  %-12s %s\n", $$1, $$2}'

.PHONY: go
go:
	@v=$$(go version) || { echo "Go 1.26 or newer is needed: https://go.dev/dl"; exit 1; }; \
	case "$$v" in *' go1.'[0-9]' '*|*' go1.'[0-9].*|*' go1.1'[0-9]*|*' go1.20'*) echo "Go 1.26 or newer is needed, this is $$v"; exit 1;; esac

.PHONY: build
build: go ## Build the programs into bin/
	@test -d bin || echo "The first build compiles Go's library and 200 packages: two minutes of one core, and downloads"
	@umask 022; mkdir -p bin
	$(GO_BUILD) '$(LDFLAGS)' -o bin/bulkhead ./supervisor/bulkhead
	$(GO_BUILD) '-s -w' -o bin/bulkhead-worker ./worker/bulkhead-worker
	$(GO_BUILD) '-s -w' -o bin/bulkhead-provider-openai ./plugins/openai/bulkhead-provider-openai
	$(GO_BUILD) '-s -w' -o bin/bulkhead-provider-anthropic ./plugins/anthropic/bulkhead-provider-anthropic
	$(GO_BUILD) '-s -w' -o bin/bulkhead-provider-gemini ./plugins/gemini/bulkhead-provider-gemini
	$(GO_BUILD) '-s -w' -o bin/bulkhead-provider-bedrock ./plugins/bedrock/bulkhead-provider-bedrock
	$(GO_BUILD) '-s -w' -o bin/bulkhead-provider-echo ./plugins/echo/bulkhead-provider-echo
	@if command -v $$(go env CC) >/dev/null; then $(MAKE) --no-print-directory gpu; \
	else echo "bin/bulkhead-gpu is left out: it needs a C compiler, and only nodes with NVIDIA GPUs need it"; fi

# The only program with cgo. Never with -z now: it names functions that only the driver has.
GPU := bin/bulkhead-gpu
.PHONY: gpu
gpu: ## Build the program that speaks to NVIDIA's driver (needs a C compiler)
	@CGO_ENABLED=1 CGO_CFLAGS='-O2 -Wno-deprecated-declarations' CGO_LDFLAGS='-Wl,-z,lazy'; export CGO_ENABLED CGO_CFLAGS CGO_LDFLAGS; \
	$(GO_BUILD) '-s -w' -o $(GPU) ./gpu/bulkhead-gpu

.PHONY: run
run: build ## Build and start one node with two demo tenants (ARGS: flags of bulkhead dev)
	bin/bulkhead dev $(ARGS)

.PHONY: demo
demo: build ## The same with something to look at: three teams, a budget that runs out, a killed worker
	bin/bulkhead dev --demo $(ARGS)

.PHONY: test
test: go ## The main job and every package, in minutes; needs nothing but Go
	go test -short ./...

.PHONY: idps
idps: ## Build the identity providers of the stories in which people sign in
	cd scripts/compat/idp && go build -o ../../../bin/dex github.com/dexidp/dex/cmd/dex
	cd scripts/compat/idp && go build -o ../../../bin/saml ./saml

.PHONY: firstrun
firstrun: ## The README's commands as strangers in containers meet them (root, podman, runc)
	scripts/release/firstrun.sh

.PHONY: release
release: build ## deb, rpm, tarball, OCI image, SBOM and checksums into dist/ (SIGNING_KEY: an SSH key that signs them)
	scripts/release/build.sh

.PHONY: packages
packages: ## Two releases must be equal; then they are installed, run, upgraded and removed (root, podman, runc, rpm)
	scripts/release/packages.sh

.PHONY: lint
lint: ## gofmt, go vet and staticcheck
	@out=$$(gofmt -l $$(git -c safe.directory='*' ls-files '*.go')); test -z "$$out" || { echo "not gofmt'd:"; echo "$$out"; exit 1; }
	go vet ./...
	go run $(STATICCHECK) ./...

.PHONY: fuzz
fuzz: ## Run every fuzz target for FUZZTIME (default 10s)
	scripts/tools/fuzz.sh $(or $(FUZZTIME),10s)

.PHONY: exact
exact: build ## 1,000 parallel requests against limits: never one more, never fewer than fit
	go run ./scripts/systemtest exact

.PHONY: biller
biller: go ## BILLED requests (100000) to providers that fail and keep books of their own: the ledger must have the same
	go test ./worker/internal/call -run 'TestBiller$$' -count 1 -v -timeout 60m -billed $(or $(BILLED),100000)

.PHONY: money-demo
money-demo: build ## A month of three teams: closed, its statement checked, a byte flipped, the invoice explained
	scripts/demo/billing.sh

.PHONY: chaos
chaos: build ## KILLS (1000) random kills and CUTS (20) power cuts of one node, FAULTS (300) of a cluster of three; then the books
	go run ./scripts/systemtest chaos -kills $(or $(KILLS),1000)
	go run ./scripts/systemtest powercut -cuts $(or $(CUTS),20)
	go run ./scripts/systemtest cluster -faults $(or $(FAULTS),300) $(if $(SEED),-seed $(SEED))

.PHONY: mutants
mutants: build ## Four builds with a promise broken on purpose: the campaigns must see each (root)
	go run ./scripts/systemtest mutants

.PHONY: upgrade
upgrade: build ## FAULTS (40) of a cluster whose nodes change between this build and that of the revision FROM
	scripts/systemtest/upgrade.sh '$(FROM)' $(or $(FAULTS),40) $(SEED)

.PHONY: bench
bench: build ## Cost and isolation, side by side with a bare Go proxy
	go run ./scripts/systemtest bench
	go test -count=1 -v -run Precision -bench Find ./worker/internal/pii
	go test -count=1 -v -run GrepReadsLittle ./worker/internal/requestlog -records 1000000
	go test -count=1 -run PlantedValues ./supervisor/e2e -planted 100000

.PHONY: ledger
ledger: ## Book RECEIPTS (10000000) of a month, then reports beside DuckDB and SQLite; memory of rows and idle tenants
	DUCKDB=$$(scripts/tools/find-program.sh duckdb duckdb-cli --version) RECEIPTS=$(or $(RECEIPTS),10000000) \
	go test -count=1 -v -timeout 4h -run 'TestScale|TestMemory' ./supervisor/internal/billing/archive ./cluster/state

.PHONY: soak
soak: build ## SOAK minutes (60) of load with memory and descriptor slopes
	go run ./scripts/systemtest soak -d $(or $(SOAK),60)m

.PHONY: realmodel
realmodel: build ## The main job on the real language model in the file MODEL
	MODEL='$(MODEL)' scripts/compat/realmodel/run.sh

.PHONY: hosted
hosted: build ## A real model server in a tenant's walls: MODEL=FILE.gguf or a toy, on llama-server
	scripts/demo/hosted.sh

# Before a command that needs Node 22 or newer.
WITH_NODE = node=$$(scripts/tools/find-program.sh node nodejs=24 -e 'process.exit(+(parseInt(process.versions.node) < 22))') || { echo "Node 22 or newer is needed, or micromamba"; exit 1; }; \
	PATH=$${node%/*}:$$PATH; cd scripts/compat/clients

.PHONY: clients
clients: build ## SDKs against every adapter: is scripts/compat/clients/matrix.md true? (SHORT=1: without those for Go, UPDATE=1: write it)
	@$(WITH_NODE) && { [ node_modules/.package-lock.json -nt package-lock.json ] || npm ci --ignore-scripts --no-audit --no-fund; } && node matrix.mjs ../../../bin

.PHONY: browser
browser: build ## The console in Chromium: every screen by role, and a whole story (UPDATE=1: write docs/console)
	scripts/compat/browser/run.sh

AGENTS ?= claude codex opencode qwen cn cline
.PHONY: agents
agents: build ## Coding agents (AGENTS) mend a script on models of every provider; all six are 1.8 GB
	@$(WITH_NODE)/agents && \
	{ [ -x node_modules/.bin/$(lastword $(AGENTS)) ] || npm ci --no-audit --no-fund $(if $(filter-out claude codex,$(AGENTS)),,--omit=dev); } && \
	node ../agents.mjs $(CURDIR)/bin $(AGENTS)

.PHONY: monitoring
monitoring: build ## Metrics, alerts and the board against promtool and a real Prometheus
	@{ command -v promtool && command -v prometheus; } >/dev/null || { echo "Prometheus with promtool is needed: apt-get install prometheus"; exit 1; }
	BULKHEAD_BIN=$(CURDIR)/bin go test -count=1 -run 'TestAlerts|TestBoard|TestDashboard' ./configs/monitoring ./supervisor/e2e

.PHONY: collector
collector: build ## Traces and metrics against the receiver of the OpenTelemetry Collector, and the CPU time that they cost
	cd scripts/compat/collector && go test -count=1 .
	BULKHEAD_BIN=$(CURDIR)/bin go test -run '^$$' -bench TelemetryCost -benchtime 10x -timeout 30m ./supervisor/e2e

.PHONY: terraform
terraform: ## Build the Terraform provider and try it with a real OpenTofu, which is built once into the cache
	go -C supervisor/terraform vet ./...
	go -C supervisor/terraform test ./...
	go -C supervisor/terraform build -trimpath -ldflags '$(LDFLAGS)' -o $(CURDIR)/bin/terraform-provider-bulkhead ./terraform-provider-bulkhead
	scripts/compat/terraform.sh

.PHONY: check
check: test firstrun lint build idps ## What CI runs: `make test`, then every test with the race detector, and campaigns
	CGO_ENABLED=1 go run $(GOTESTSUM) --format pkgname -- -race -timeout 40m ./...
	scripts/tools/fuzz.sh 500x
	scripts/demo/hosted.sh
	scripts/demo/billing.sh
	go run ./scripts/systemtest exact
	go run ./scripts/systemtest chaos -kills 100
	go run ./scripts/systemtest powercut -cuts 2
	go run ./scripts/systemtest cluster -faults 8 -seed 11
	go run ./scripts/systemtest soak -d 20s
	go run ./scripts/systemtest bench -short -check
	$(MAKE) clients SHORT=1
	$(MAKE) agents AGENTS='claude codex'
	$(MAKE) browser packages

.PHONY: clean
clean: ## Remove bin/, dist/ and the demo data
	rm -rf bin dist .bulkhead
