# Each target is a few lines at most; the work is in the script or tool that it calls.
# "make help" prints the first sentence of each comment that begins with the name of its target.
.DEFAULT_GOAL = test
TOOL = go tool -modfile=tools/gen/go.mod

# No flag here changes the compiler's output, so make shares its build cache with "go run ." and "go test".
# The compiler and the linker are faster when they collect garbage less often.
export GOFLAGS := $(shell go env GOFLAGS) '-toolexec=env GOGC=400'
export PATH := $(PATH):$(CURDIR)/bin/.conda

# Settings that are meant for a broker on this machine must not reach the nodes that tests start.
unexport LACEWING_CONFIG LACEWING_PASSWORD NOTIFY_SOCKET WATCHDOG_USEC $(filter EMQ_% EMQX_%,$(.VARIABLES))
unexport $(foreach name,$(filter LACEWING_%,$(.VARIABLES)),$(if $(findstring __,$(name)),$(name)))

.PHONY: help help-all test-clusters test-simulated test-timed test-compile race-core race-rest check-release
.PHONY: test test-changed test-full test-all test-rest test-binary setup race race-all race-compile repeat check build lint lint-go lint-scripts lint-console
.PHONY: lint-source lint-openapi api-compat api-baseline vuln fuzz conformance dist licences gen gen-check sdk

# Tests spend much of their time waiting, so more of them run at once than there are CPUs. Vet belongs to lint. The linker
# flag makes bcrypt cheap in the test binaries.
TEST = go test -vet=off $(if $(FRESH),-count=1 -shuffle=on) -p 4 -parallel 4 -timeout 30m $(CHEAP_HASHES) \
	$(if $(TEST_EXEC),-exec '$(TEST_EXEC)')
# TEST_PROCS sets GOMAXPROCS for the tests, but not for the compiler.
TEST_EXEC = $(strip $(if $(TEST_PROCS),env GOMAXPROCS=$(TEST_PROCS)) $(if $(TEST_TIMES),$(CURDIR)/tools/timed.sh))
CHEAP_HASHES = -ldflags=-X=github.com/lacewing-mqtt/lacewing/raftstore.cheapHashes=true

# FRESH=1 runs all tests in a random order, without cached results. It is the default when a variable is set that tests may read at
# their start, which Go's cache would not notice. The cache also knows nothing of other programs, so CI and the longer targets use
# it only in the merge check. There, tools/timed.sh decides which results are cached.
FRESH ?= $(strip $(foreach name,$(filter LACEWING_% RAPID_%,$(.VARIABLES)),$(filter environment command,$(origin $(name)))))
test-all test-clusters test-timed race-all: FRESH = 1
ifeq ($(and $(MERGE_CHECK),$(TEST_TIMES)),)
FRESH := $(FRESH)$(CI)
test-rest test-simulated race: FRESH = 1
endif

# Property tests and the users of testkit.RandomSeed try the same cases in each run. With RAPID_SEED=0, and in "make repeat", they try random ones.
test test-changed test-full test-all test-rest test-simulated test-clusters test-timed race race-all: export RAPID_SEED ?= 1

# Tests and their nodes allocate much and keep little, so by default they spend a sixth of their time collecting garbage. A test
# that measures the memory of a node gives it testkit.DefaultGC.
test test-changed test-full test-all test-rest test-simulated test-clusters test-timed race race-all gen: export GOGC = 400

help:
	@awk -f tools/help.awk $(MAKEFILE_LIST)
help-all:
	@awk -v all=1 -f tools/help.awk $(MAKEFILE_LIST)

# TEST_BROKER_ID is explained in internal/testkit/build.go.
BROKER_ID = TEST_BROKER_ID=$$(go tool buildid bin/test/lacewing)
TIER = $(BROKER_ID) tools/test.sh

# test runs the quick tier, which needs only Go. CI replaces QUICK_FLAGS, so that test-rest can leave out these packages.
QUICK_FLAGS = -short
test: test-binary
	@$(TIER) quick $(TEST) $(QUICK_FLAGS)

# test-changed tests the packages that differ from the main branch, or from BASE.
test-changed:
	@tools/test.sh changed $(TEST)

# test-full runs all tests that need only Go.
test-full: test-binary
	@$(TIER) full $(TEST)

# test-all installs the programs that the integration tests need, and runs all tests.
test-all: setup test-binary
	@$(TIER) full $(TEST) -tags integration

# test-clusters runs the suites that inject faults into real clusters, two at a time. SKIP is a pattern of tests to leave out.
test-clusters: test-binary
	@$(TIER) clusters $(TEST) -tags integration -p 2 $(if $(SKIP),-skip '$(SKIP)')

# test-timed asserts how soon clients resume after the loss of a node. It needs the machine to itself.
test-timed: test-binary
	@$(BROKER_ID) $(TEST) -tags integration -v -run '^TestNodeLoss$$' ./conformance/cluster -timed

# test-simulated runs the simulation of clusters. CI gives it a low priority, so its timeout is long.
test-simulated:
	@tools/test.sh simulated $(TEST) -tags integration -timeout 55m

# test-rest runs all tests of the packages that test, test-clusters, test-simulated and lint-source do not cover.
test-rest: test-binary
	@$(TIER) rest $(TEST) -tags integration

# test-compile compiles the tests of test-rest without running them.
test-compile:
	tools/test.sh rest go list -tags integration -export -test >/dev/null

# test-binary builds the broker that tests share (see testkit.Build). Left to the tests, it would compile each package
# a second time beside go test.
test-binary:
	@echo "Building the broker. The first build takes a few minutes."
	go build -ldflags='-s -w' -o bin/test/lacewing .
	@TZ=UTC touch -t 200001010000 bin/test/lacewing

# setup installs what test-all and check need besides Go. SETUP_FLAGS=--dry-run only lists it.
setup:
	tools/setup.sh $(SETUP_FLAGS)

# race runs the race detector on the packages whose own goroutines share memory. YAML parsing and bcrypt are slow when
# instrumented and share nothing, and the same goes for the tests in UNRACED.
RACE = -race -gcflags=golang.org/x/crypto/blowfish=-race=false -gcflags=go.yaml.in/yaml/v4/...=-race=false
RACED = $(RACED_CORE) $(RACED_REST)
RACED_CORE = ./engine ./engine/transport ./engine/store ./raftstore ./cluster/...
RACED_REST = ./engine/inproc ./engine/topic \
	$(addprefix ./impl/,admin diagnosis diagnosis/events diagnosis/explain peer) ./node/websocket ./node/internal/host ./internal/logbuf ./internal/testkit \
	$(addprefix ./plugins/,authhttp authjwt coap luahook lwm2m sn stomp internal/backend)
UNRACED = TrieEqualsNaive|NamesEqualNaive|TrieMemory|Output|QueueEqualsList|StalledQoS0SubscriberIsBounded|SimulationCatchesPlantedErrors
race race-all race-compile repeat-race: export CGO_ENABLED = 1
# Above the threshold, the detector maps new shadow memory for each allocation, and then faults on each of its pages.
race race-all repeat-race: export GORACE = atexit_sleep_ms=0 clear_shadow_mmap_threshold=67108864
# The skipped tests are one group, because go test would compile each alternative outside parentheses again for every subtest.
race:
	$(TEST) $(RACE) -short -skip '^Test($(UNRACED))$$' $(RACED)

# race-core runs the part of race that precedes each merge.
race-core:
	$(MAKE) race RACED='$(RACED_CORE)'
race-rest:
	$(MAKE) race RACED='$(RACED_REST)'

# race-all adds whole nodes and the integration tier to race, which takes several times as long.
race-all: setup
	$(TEST) $(RACE) -short -tags integration ./cluster/... ./conformance/operations ./conformance/processes ./node/... ./conformance/features ./conformance/mqtt ./raftstore ./config ./cli/ctl ./engine/... ./impl/... ./plugins/...
race-compile:
	go list $(RACE) -export -test $(RACED_CORE) >/dev/null

# races repeats conformance/races with random pauses around locks, and then with the whole program under the race detector.
.PHONY: races
races:
	$(TEST) -count=1 -tags integration ./conformance/races -build perturbed
	CGO_ENABLED=1 $(TEST) -count=1 -tags integration ./conformance/races -build race

# test-32bit tests the packages that count bytes as a 32-bit program, which an x86 machine runs without an emulator.
.PHONY: test-32bit
test-32bit:
	GOARCH=386 CGO_ENABLED=0 RAPID_SEED=1 $(TEST) -short ./engine/internal/queue ./engine/store ./config

# test-seeds runs the simulation of a replicated journal with seeds that no earlier day has used.
SEEDS ?= 2000
.PHONY: test-seeds
test-seeds:
	LACEWING_REPLICA_SEED=$$(($$(date +%s) / 86400 * $(SEEDS))) LACEWING_REPLICA_RUNS=$(SEEDS) go test -count=1 -timeout=1h -run '^TestSimulation$$' ./cluster/replica

# repeat searches for rare failures for REPEAT seconds, with new seeds and orders on a busy machine. PACKAGES and RUN select tests; by
# default it takes those that use sockets, processes or a cluster. Daily tests run only if RUN selects them, because one can use up the
# time. With RACED on the command line, it is repeat-race.
ifeq ($(origin RACED),command line)
repeat: repeat-race
else
repeat: $(if $(PACKAGES),,setup)
	MERGE_CHECK=$(if $(RUN),,1) BUILD='-tags integration $(CHEAP_HASHES)' tools/repeat.sh $(or $(REPEAT),1800) $(PACKAGES)
endif

# repeat-race repeats the tests of the packages in RACED with the race detector.
.PHONY: repeat-race
repeat-race:
	BUILD='$(RACE)' tools/repeat.sh $(or $(REPEAT),60) $(RACED)

# check runs everything that must pass before a merge, as CI does. ".ci/run TARGET" repeats one of its steps.
check:
	.ci/run

# check-release adds the slow checks that run daily and before a release to check.
check-release:
	.ci/run release

# build builds the static binary as for a release, and type-checks it for other systems.
build:
	CGO_ENABLED=0 go build -trimpath -o bin/lacewing .
	go build -C tools/gen -o ../../bin/crosscheck ./crosscheck
	CGO_ENABLED=0 bin/crosscheck darwin/arm64 windows/amd64 linux/arm linux/386

# link-check fails if the binary can call methods by name, as text/template does. The linker then keeps every exported
# method of every type, and the binary grows by a quarter. The compiler flag gives this build its own cache entry.
# Otherwise a later build that is up to date would print the linker's output again.
.PHONY: link-check
link-check:
	mkdir -p bin && go build -gcflags=.=-e -ldflags='-s -w -dumpdep' -o /dev/null . 2>bin/link-deps.txt || { tail bin/link-deps.txt; exit 1; }
	! grep -m 10 '<ReflectMethod>' bin/link-deps.txt
	rm bin/link-deps.txt

# import-check fails if a tiny plugin compiles to a large archive. That happens when an exported type reaches a generic type
# with many methods, which every importer then compiles again. "go tool nm" on the archive lists those methods.
.PHONY: import-check
import-check:
	size=$$(wc -c <"$$(go list -export -gcflags=./plugins/retainer=-dwarf=false -f '{{.Export}}' ./plugins/retainer)") && echo "import-check: $$size bytes" && test "$$size" -le 4000000

# lint runs all linters and type checkers. All but lint-go, lint-source and api-compat need "make setup".
lint: lint-go lint-source lint-scripts lint-console lint-openapi api-compat

lint-go:
	go vet -tags integration ./...
	go vet ./...
	go vet -C tools/gen ./...
	go vet -C tools/apicompat ./...
	$(TOOL) staticcheck -tags integration ./...

# lint-source checks the formatting and that every test is in a tier, and runs the tests that read the source code.
lint-source:
	! find . \( -name node_modules -o -path ./gen -o -path ./bin -o -path ./tools/sdk/build \) -prune -o -name '*.go' -exec gofmt -l {} + | grep .
	tools/test.sh check
	tools/test.sh source $(TEST)

lint-scripts:
	shellcheck .ci/run $$(find conformance examples packaging tools -name node_modules -prune -o -name '*.sh' -print)
	actionlint .github/workflows/*.yml
	pyflakes3 tools/sdk/python

lint-console: dashboard/node_modules/.setup-stamp
	npm --prefix dashboard run lint
	dashboard/node_modules/.bin/eslint --max-warnings 0 --config dashboard/eslint.scripts.js .

# api-compat fails when a REST API for users or a frozen Go name changes incompatibly.
api-compat:
	go test -C tools/apicompat -vet=off -count=1 ./...

# api-baseline records the current OpenAPI documents and frozen Go names as the released ones.
api-baseline:
	for name in v2 v3 v3-code v4 v5 lacewing; do gzip -9nc openapi/$$name.yaml >tools/apicompat/released/$$name.yaml.gz || exit; done
	go test -C tools/apicompat -vet=off -count=1 ./gonames -update
	: >tools/apicompat/released/corrections.txt

# vuln lists the modules with known vulnerabilities. Without its database, it fails on the hosted CI and is skipped elsewhere.
vuln:
	tools/vuln.sh

# fuzz runs every fuzz target for FUZZTIME.
FUZZTIME ?= 10s
fuzz:
	tools/fuzz.sh $(FUZZTIME)

# conformance runs the black-box suites and prints their coverage of MQTT statements, API examples and third-party clients.
conformance: setup
	go test -tags integration -v -count=1 -timeout 30m ./conformance/... | grep -v -e '^=== ' -e '^ *--- PASS' -e '^time='

# cluster starts a local three-node cluster. CLUSTER_FLAGS are passed to "lacewing ctl dev cluster".
.PHONY: cluster
cluster:
	go run . ctl dev cluster $(CLUSTER_FLAGS)

# dist builds the release packages into dist/.
dist:
	tools/dist.sh

# licences prints the licenses of all linked modules.
licences:
	tools/licences.sh

# gen regenerates what is derived from the OpenAPI documents.
gen:
	go run ./tools/dialect
	$(TOOL) oapi-codegen -config openapi/codegen-v2.yaml openapi/v2.yaml
	$(TOOL) oapi-codegen -config openapi/codegen-v3.yaml openapi/v3.yaml
	$(TOOL) oapi-codegen -config openapi/codegen-v4.yaml openapi/v4.yaml
	$(TOOL) oapi-codegen -config openapi/codegen-v5.yaml openapi/v5.yaml
	$(TOOL) oapi-codegen -config openapi/codegen-lacewing.yaml openapi/lacewing.yaml
	$(TOOL) oapi-codegen -config openapi/codegen-node.yaml openapi/node.yaml

# gen-check fails if the committed generated files are out of date.
gen-check:
	tools/unchanged.sh '$(MAKE) gen' openapi gen

# lint-openapi checks the OpenAPI documents against the rules of openapi/redocly.yaml and openapi/style_test.go.
lint-openapi: tools/sdk/node_modules/.setup-stamp
	REDOCLY_TELEMETRY=off REDOCLY_SUPPRESS_UPDATE_NOTICE=true npx --prefix tools/sdk redocly lint --config openapi/redocly.yaml
	go test -vet=off -run '^TestStyle' ./openapi

tools/sdk/node_modules/.setup-stamp: tools/sdk/package-lock.json
	npm ci --prefix tools/sdk && cp $< $@

SDKS = sdk-go sdk-typescript sdk-python
.PHONY: $(SDKS) $(SDKS:%=publish-%)

# sdk builds the SDK packages, installs them, and runs their tests and the Go example against nodes built from this tree.
sdk: $(SDKS)
	tools/sdk/install.sh
	node tools/sdk/run.mjs

# sdk-LANGUAGE builds one package into tools/sdk/build.
sdk-go:
	tools/sdk/build.sh go
sdk-typescript: tools/sdk/node_modules/.setup-stamp
	tools/sdk/build.sh typescript
sdk-python: tools/sdk/node_modules/.setup-stamp
	tools/sdk/build.sh python

# publish-sdk-LANGUAGE builds one package and uploads it to the address in TO.
publish-sdk-go: sdk-go
	@tools/sdk/publish.sh go '$(TO)'
publish-sdk-typescript: sdk-typescript
	@tools/sdk/publish.sh typescript '$(TO)'
publish-sdk-python: sdk-python
	@tools/sdk/publish.sh python '$(TO)'

.PHONY: console console-check

# console builds the web console into dashboard/dist, which is committed.
console: dashboard/node_modules/.setup-stamp
	npm --prefix dashboard run build

dashboard/node_modules/.setup-stamp: dashboard/package-lock.json
	npm ci --prefix dashboard && cp $< $@

# console-check fails if the committed console is out of date.
console-check:
	tools/unchanged.sh '$(MAKE) console' dashboard/dist

include tools/soak.mk tools/bench.mk
