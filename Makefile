# Everything needs Go and make alone, unless a target says otherwise.

# macOS has make 3.81, which ignores .SHELLFLAGS, and bash 3.2.
SHELL := bash -eu -o pipefail
.DEFAULT_GOAL := help

VERSION     ?= $(shell cmd/stint/package/version.sh)
STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.8.2
DEADCODE    := golang.org/x/tools/cmd/deadcode@v0.54.0
FUZZTIME    ?= 30s
SEEDS       ?= 2000
TESTFLAGS   ?=
ARGS        ?=
REF         ?= HEAD
TARGETS     ?=
CLIENTS     ?= python node

# Of make sim besides SEED, as in CONTRIBUTING.md. They are not taken from the environment, where such names are common.
TEST  :=
ORDER :=
BUG   :=
TRACE :=

# Of make build: its output, and further flags of go build.
BINARY     := bin/stint
BUILDFLAGS :=

# Of make cluster: its directory, its ports without their last digit (SLOTS_PORT is for Redis Cluster clients), and its shards.
CLUSTER_DIR  ?= stint-cluster
CLUSTER_PORT ?= 639
RAFT_PORT    ?= 739
ADMIN_PORT   ?= 649
SLOTS_PORT   ?= 659
SHARDS       ?=

# Of make test-kubernetes: the cluster, and a command that builds an image and loads it there. It gets the
# build context, the Containerfile and the image's name.
KUBE_CONTEXT ?=
KUBE_BUILDER ?= $(if $(filter kind-%,$(KUBE_CONTEXT)),$(CURDIR)/.ci/lib/kubernetes/kind-image.sh $(KUBE_CONTEXT:kind-%=%))

.PHONY: help build run cluster test test-integration test-slow sim sim-check test-kubernetes overload compat compat-seeded check lint race race-integration goflags test-compile download fuzz bench bench-clients bench-compare pgo soak diff interop browser gateways docs dist dist-clients clean

# Go compiles a package again for each set of flags, so make build, the tests and .ci/run share one. With -trimpath, all clones
# share the compiled packages too. Debug information and the profile only add compile time. A release (make dist) has both.
# For each package, the last -gcflags that matches replaces the earlier ones.
SHARED_GOFLAGS = $(shell go env GOFLAGS) -trimpath -pgo=off -gcflags=all=-dwarf=false $(call unoptimized,$(TEST_LIBRARIES))

# Without optimization, a package compiles in a third of the time. That suits the large libraries that tests import and the
# server does not, and in make test also the packages that only drive the server.
unoptimized     = $(foreach prefix,$(1),'-gcflags=github.com/$(prefix)/...=-N -l -dwarf=false')
TEST_LIBRARIES := redis envoyproxy cncf felixge santhosh-tekuri
TEST_DRIVERS   := stint-dev/stint/bench stint-dev/stint/cmd/stint/e2e

test test-compile: export GOFLAGS = $(SHARED_GOFLAGS) $(call unoptimized,$(TEST_DRIVERS))
build test-integration test-slow sim sim-check test-kubernetes overload compat compat-seeded race goflags fuzz diff docs: export GOFLAGS = $(SHARED_GOFLAGS)

# The linters compile our packages once more, with all tags, and need only their types.
lint: export GOFLAGS = $(SHARED_GOFLAGS) $(call unoptimized,stint-dev/stint)

# Property tests try the same inputs in every run, so that none fails by chance. make test-slow tries new ones.
test test-integration race: export RAPID_SEED ?= 1

TOOLEXEC := -toolexec "'$(CURDIR)/.ci/toolexec'"

# The simulated nodes would sync their files some 40,000 times. That takes minutes where there is no /dev/shm, above all on macOS,
# where each sync flushes the drive's cache. The flag is not in GOFLAGS, so the servers that tests build still sync, as does make race.
SKIP_SYNCS := -X github.com/stint-dev/stint/persist/internal/durable.skipSyncs=yes

# The engine panics if a write does not go to the record that was found last.
CHECK_CURSOR := -X github.com/stint-dev/stint/engine.checkCursor=yes

TEST_LDFLAGS := -ldflags '$(SKIP_SYNCS) $(CHECK_CURSOR)'

##@ Daily

help: ## List the targets
	@awk -F ':.*## ' '/^##@ / { print gap substr($$0, 5); gap = "\n" } /^[a-z-]+:.*## / { printf "  make %-17s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

build: ## Build ./bin/stint, without debug information
	@mkdir -p bin
	go build $(BUILDFLAGS) -ldflags '-w -X main.version=$(VERSION)' -o $(BINARY) ./cmd/stint

run: build ## Build and run the server on port 6390, 6380 for HTTP and 6381 for the admin UI; ARGS='--addr …' for more
	@echo "To try it, in a second terminal:"
	@echo "  ./bin/stint call THROTTLE alice 20 100/m 1"
	@echo "To limit an application, go on with docs/guides/api-limits.md."
	@echo "To see who is denied, and why, open http://127.0.0.1:6381/ in a browser."
	@echo "If a port is in use, choose others, here and in the commands above:"
	@echo "  make run ARGS='--addr 127.0.0.1:7390 --http-addr 127.0.0.1:7380 --admin-addr 127.0.0.1:7381'"
	@exec ./bin/stint --http-addr 127.0.0.1:6380 --admin-addr 127.0.0.1:6381 $(ARGS)

cluster: build ## Build and run a cluster of three nodes on this machine, client ports 6391 to 6393; SHARDS=2 for two of them as shards
	@SHARDS='$(SHARDS)' CLUSTER_DIR='$(CLUSTER_DIR)' CLUSTER_PORT=$(CLUSTER_PORT) RAFT_PORT=$(RAFT_PORT) ADMIN_PORT=$(ADMIN_PORT) SLOTS_PORT=$(SLOTS_PORT) \
	  exec cmd/stint/package/cluster.sh $(ARGS)

# make lint runs vet. One package more than there are cores uses the time in which another waits.
# Tests have small heaps, so Go's default GOGC would spend a fifth of their time on garbage collection.
test: ## Run the tests without a build tag; Go alone; the first run after make build takes 3 to 6 minutes on 2 cores
	GOGC=400 go test -vet=off $(TOOLEXEC) $(TEST_LDFLAGS) -p $$(($$(getconf _NPROCESSORS_ONLN) + 1)) -timeout 300s $(TESTFLAGS) ./...
	@echo "All tests have passed."

docs: ## Write the generated documents: the reference in docs/reference, shown output, and pictures
	go test -tags integration ./cmd/stint ./server/internal/admin ./server/internal/httpapi ./server/internal/handlers/introspect ./server/internal/redisapi ./engine -run Document -count 1 -update
	go test -tags integration ./cmd/stint/e2e -run 'Documented(Night|Revisions)' -count 1 -update

clean: ## Remove what the other targets made, but no state
	rm -rf bin dist

# With GOFLAGS=$(make -s goflags), any go command shares the compiled packages. .ci/run does that for its scripts.
goflags:
	@echo "$$GOFLAGS"

##@ Before a merge. Run make check; CI runs the others, some of them in part

check: lint test race ## The linters, make test and make race; Go alone

lint: ## Check format, go vet, staticcheck and dead code
	@unformatted=$$(gofmt -l $$(git ls-files -co --exclude-standard '*.go')); \
	if [ -n "$$unformatted" ]; then echo "not formatted by gofmt: $$unformatted"; exit 1; fi
	go vet -tags integration,slow,compat,overload,kubernetes,packages,replay,stintbugs ./... ./.ci/clients/...
	go run $(STATICCHECK) -tags integration,slow,compat,overload,kubernetes,packages,replay,stintbugs ./... ./.ci/clients/...
	.ci/deadcode $(DEADCODE)

# Package boltfile and those below engine are used by one goroutine at a time; the tests of their callers would find
# their races. Of those below cmd/stint, these three run nodes within the test's process.
RACE_PACKAGES = $$(go list ./... | grep -vE '/stint/(engine|cmd/stint)/|/boltfile$$') $(addprefix ./cmd/stint/e2e/,cluster sim testnet)

race: ## Run the untagged tests with the race detector, except for files tagged !race
	STINT_TEST_RACE=1 GORACE="suppressions='$(CURDIR)/cluster/testdata/race-suppressions.txt'" \
	GOGC=400 go test -vet=off $(TOOLEXEC) -race -timeout 600s $(TESTFLAGS) $(RACE_PACKAGES)

test-integration: ## Run the tests tagged integration: real processes, cluster scenarios, full sizes; needs redis-server, strace and git
	.ci/tier integration $(TOOLEXEC) -timeout 1200s $(TESTFLAGS)

# Most of these tests wait for elections, so more of them than cores run at once.
compat: ## Open the data of all releases, and check mixed clusters, clients, the Go API and all names against the previous one; needs the git history, Python and Node.js
	go test -vet=off -tags compat -count 1 -timeout 1800s -parallel 6 $(TESTFLAGS) ./cmd/stint/e2e/compat

gateways: ## Run five gateways with the files of docs/gateways, and the Helm chart; .ci/gateways --help says what it needs
	.ci/gateways

browser: ## Try the admin UI in Chromium, which must be installed; needs Node.js too. SCREENSHOTS=1 makes docs/pictures anew
	.ci/browser

interop: ## Run the tests of limiter libraries here, on a cluster and on redis-server; needs Python and Node.js too
	.ci/interop $(ARGS)

# For .ci/run: make race, and the integration tier outside cmd and bench. Together, they link each package with the race detector only once.
# FILTER is a command that selects among the packages.
FILTER = cat
race-integration:
	UNTAGGED=$$(printf '%s\n' $(RACE_PACKAGES) | $(FILTER) | paste -sd ' ' -) \
	PACKAGES=$$(go list ./... | grep -vE '/stint/(cmd|bench)(/|$$)' | $(FILTER) | paste -sd ' ' -) $(MAKE) test-integration

# .ci/run compiles for make test while it installs programs.
test-compile:
	go list $(TOOLEXEC) -test -export ./... >/dev/null

# .ci/run lints and packages offline. With -n, go install downloads the modules and compiles nothing.
download:
	go mod download
	for tool in $(STATICCHECK) $(DEADCODE); do commands=$$(go install -n $$tool 2>&1) || { echo "$$commands"; exit 1; }; done

##@ Rare: long proofs, measurements and releases

# After the tier, untagged tests run in other ways: against servers with the race detector, with more
# seeds, and with new inputs for every property. TMPDIR keeps the files of persist on a real disk.
test-slow: ## Run the tests tagged slow, SEEDS (2000) seeds of the whole-system test, and the properties on new inputs
	.ci/tier slow $(TOOLEXEC) -timeout 1800s $(TESTFLAGS)
	STINT_TEST_RACE=1 go test -vet=off -timeout 900s $(TESTFLAGS) ./cmd/stint/e2e
	$(MAKE) sim
	RAPID_CHECKS=200 TMPDIR=$${TMPDIR:-/tmp} go test -vet=off -count 1 -timeout 900s $(TESTFLAGS) \
	  $$(go list -f '{{.ImportPath}} {{.TestImports}} {{.XTestImports}}' ./... | awk '/pgregory.net\/rapid/ { print $$1 }')

# The edits of the runtime fit one minor version of Go. With any other installed, Go downloads this release.
REPLAY_GO := go1.27.5

# Runs tests of the simulation on a runtime whose choices follow a seed. The first run compiles everything again.
# Go rejects an overlay for paths in the module cache, so a downloaded toolchain is reached through a symbolic link.
replay = overlay=$$(mktemp -d); trap 'rm -rf "$$overlay"' EXIT; \
	if [[ $$(go env GOVERSION) != $(basename $(REPLAY_GO)).* ]]; then unset GOROOT; export GOTOOLCHAIN=$(REPLAY_GO); fi; \
	goroot=$$(go env GOROOT); \
	if [[ $$goroot == "$$(go env GOMODCACHE)"/* ]]; then \
	  ln -s "$$goroot" "$$overlay/go"; \
	  export GOROOT="$$overlay/go" PATH="$$overlay/go/bin:$$PATH" GOTOOLCHAIN=local; \
	fi; \
	go run ./cmd/stint/e2e/internal/overlay "$$(go env GOROOT)" "$$overlay"; \
	SEED='$(SEED)' SEEDS='$(SEEDS)' TEST='$(TEST)' ORDER='$(ORDER)' BUG='$(BUG)' TRACE='$(TRACE)' ROOT='$(CURDIR)' \
	go test -vet=off $(TOOLEXEC) $(TEST_LDFLAGS) -overlay "$$overlay/overlay.json" -tags replay,stintbugs -count 1 -timeout 0 \
	  -run '^($(1))$$' $(if $(SEED),-v) $(TESTFLAGS) ./cmd/stint/e2e/sim

sim: ## Replay one seed of the simulation exactly: SEED=1234, and TEST=TestInvoices or TestElections for those tests; without SEED, run SEEDS (2000)
	@$(call replay,TestSeeds)

sim-check: SEEDS = 20
sim-check: ## Show that SEEDS (20) seeds give the same trace twice, and that a pinned seed finds each seeded bug
	@$(call replay,TestSeedsRepeat|TestOrdersDiffer|TestSeededBugsAreFound)

compat-seeded: ## Show that make compat fails on seeded breaks, such as a removed flag or a changed forwarded reply
	go test -vet=off -tags compat,slow -count 1 -timeout 1800s -run SeededBreaks $(TESTFLAGS) ./cmd/stint/e2e/compat

# When the time is over in the middle of an execution, Go's fuzzer sometimes
# calls that a failure of the target. It has found nothing then: no input is
# written, and the target is run once more. The transport and the two HTTP paths are fuzzed
# with the race detector, because their connections move between goroutines. Their coverage depends on
# scheduling, so minimizing each input with new coverage would take all the time.
fuzz: ## Run every fuzz target for FUZZTIME (30s) each
	@log=$$(mktemp); trap 'rm -f "$$log"' EXIT; \
	for found in $$(grep -roE --include '*_test.go' '^func Fuzz[[:alnum:]_]+' . | sort | sed 's/func //'); do \
	  package=$${found%/*} target=$${found#*:}; \
	  echo "$$package $$target"; \
	  flags=; if [ $$package = ./server/internal/redisapi/transport ] || [ $$target = FuzzBothPaths ]; then flags='-race -fuzzminimizetime 0s'; fi; \
	  run() { go test -vet=off $(TOOLEXEC) $$flags -run '^$$' -fuzz "^$$target\$$" -fuzztime $(FUZZTIME) $(TESTFLAGS) $$package >"$$log" 2>&1; }; \
	  run || if grep -q 'context deadline exceeded' "$$log" && ! grep -q 'Failing input' "$$log"; then run; else false; fi \
	    || { cat "$$log"; exit 1; }; \
	  grep -vE 'elapsed: [0-9]+s, (gathering|execs)' "$$log"; \
	done

diff: ## Compare random commands with a redis-server, which must be installed: T=15m SEED=1
	go test -tags integration -timeout 0 -v ./cmd/stint/e2e/redis -for $(or $(T),20s) -seed $(or $(SEED),0)

overload: ## Show that ten minutes with 20 busy processes a core cause no election and no unready node
	go test -v -count 1 -timeout 900s -tags integration,slow,overload -run CPUOverload ./cmd/stint/e2e/cluster

# The tests wait for pods most of the time, so three installations run at once.
test-kubernetes: ## Install, scale, break and restore the Helm chart under load: KUBE_CONTEXT=kind-stint; needs kubectl, helm and git
	$(if $(KUBE_CONTEXT),,$(error name the cluster to test in, such as KUBE_CONTEXT=kind-stint. The current context is never used))
	$(if $(KUBE_BUILDER),,$(error $(KUBE_CONTEXT) is not a cluster of kind: set KUBE_BUILDER as in CONTRIBUTING.md))
	KUBE_CONTEXT='$(KUBE_CONTEXT)' KUBE_BUILDER='$(KUBE_BUILDER)' \
	go test -vet=off -tags kubernetes -v -count 1 -timeout 3600s -parallel 3 ./cmd/stint/e2e/kubernetes $(TESTFLAGS)

soak: ## Full load for 10 minutes, to see what grows; ARGS='-d 1h' for longer
	go run ./bench soak $(ARGS)

bench: ## Compare with Redis by redis-benchmark and rewrite docs/benchmarks.md, about 30 minutes; ARGS='-only failover' for one table; bench/README.md says what it needs
	go run ./bench $(ARGS)

bench-clients: ## Compare the clients and their middleware with limiter libraries on Redis, about 15 minutes; ARGS="fastify --loads 32" for one line; it changes no page
	bench/clients $(ARGS)

bench-compare: ## Measure the server here beside that of another commit, by time and by instructions; needs valgrind: REF=main
	go run ./bench -ref $(REF) $(ARGS)

pgo: ## Profile the server under load, for the compiler: cmd/stint/default.pgo
	go run ./bench profile $(ARGS)

# The same commit and versions of Go, GoReleaser, Python and Node.js give the same bytes.
dist: ## Build the files of a release into ./dist; needs GoReleaser, Python and Node.js; TARGETS='linux/arm64 …' and CLIENTS=node for fewer
	VERSION='$(VERSION)' CLIENTS='$(CLIENTS)' cmd/stint/package/release.sh snapshot $(TARGETS)

dist-clients: ## Build only the clients' packages into ./dist; needs Python and Node.js, and no Go; CLIENTS=node for one
	VERSION='$(VERSION)' cmd/stint/package/clients.sh dist $(CLIENTS)
