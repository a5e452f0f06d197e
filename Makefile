# Each target is one line deep; what a line does stands in the script or tool that it calls.
TOOL = go tool -modfile=tools/gen/go.mod

# Everything is compiled as a release is, so that tests, the programs that they build and all clones share one cache.
# Compiler and linker collect their garbage less often, which is faster.
export CGO_ENABLED := 0
export GOFLAGS := $(shell go env GOFLAGS) -trimpath '-toolexec=env GOGC=400'
export PATH := $(PATH):$(CURDIR)/bin/.conda

.PHONY: build test race repeat check check-rest setup lint vuln fuzz conformance soak dist licences gen gen-check lint-openapi sdk

# build makes the static binary as dist does, and type-checks it for other systems.
build:
	go build -o bin/lacewing .
	go build -C tools/gen -o ../../bin/crosscheck ./crosscheck
	bin/crosscheck darwin/arm64 windows/amd64 linux/arm

# test gets what the tests need and runs them all, the long ones first. Many of them mostly wait, so four packages run at once.
# No result is cached: Go does not see what the programs depend on that tests build. Vet is a matter of lint.
# The program is built first: tests that build it would else compile every package a second time, beside go test.
TEST = go test -vet=off -shuffle=on -count=1 -p 4 -timeout 30m
test: setup
	go build -o bin/lacewing .
	$(TEST) ./conformance/cluster ./cluster ./conformance/... ./packaging ./node ./...

# setup gets what the tests need beyond Go, where it may, and names what it could not get.
setup:
	tools/setup.sh

# race runs the tests of everything that shares memory under the race detector. What hashes passwords and reads YAML only
# computes, and is not watched: that takes more than half of the start of a node. The long ones come first.
UNWATCHED = -gcflags=golang.org/x/crypto/blowfish=-race=false -gcflags=github.com/oasdiff/yaml3=-race=false
RACED = ./cluster ./node ./conformance/connectors ./raftstore ./config ./ctl ./engine/... ./impl/... ./conformance/mqtt ./plugins/... ./internal/testbubble
race:
	CGO_ENABLED=1 GORACE=atexit_sleep_ms=0 $(TEST) -race $(UNWATCHED) -short $(RACED)

# repeat looks for rare failures: it repeats each of those tests for REPEAT seconds. RACED and RUN choose packages and tests.
REPEAT ?= 3
repeat:
	CGO_ENABLED=1 GORACE=atexit_sleep_ms=0 BUILD='$(UNWATCHED)' tools/repeat.sh $(REPEAT) $(RACED)

# check is what has to hold before a change lands; check-rest is check without the tests, for CI, which runs them first.
check: test check-rest
check-rest: gen-check console-check lint vuln build race sdk

# lint is gofmt, go vet, staticcheck and the rules of the OpenAPI documents.
lint: lint-openapi
	test -z "$$(gofmt -l $$(git ls-files '*.go' ':!gen/*'))"
	go vet ./...
	go vet -C tools/gen ./...
	$(TOOL) staticcheck ./...

# vuln names the modules with known vulnerabilities, where the database of them can be had.
vuln:
	tools/vuln.sh

# fuzz runs every fuzz target for FUZZTIME.
FUZZTIME ?= 10s
fuzz:
	tools/fuzz.sh $(FUZZTIME)

# conformance prints what the suites cover: statements of MQTT, documented examples, clients of others.
conformance: setup
	go test -v -count=1 ./conformance/... | grep -v -e '^=== ' -e '^ *--- PASS' -e '^time='

# cluster starts three nodes on this machine to try things out. CLUSTER_FLAGS are those of lacewing ctl dev cluster.
.PHONY: cluster
cluster:
	go run . ctl dev cluster $(CLUSTER_FLAGS)

# soak kills the broker and the nodes of clusters some hundred times, starts it with a million messages, and proves that the suites find faults.
soak:
	conformance/soak.sh

# dist builds the release packages into dist/.
dist:
	tools/dist.sh

# licences prints the licences of all linked modules.
licences:
	tools/licences.sh

# gen writes everything that is derived from the OpenAPI documents.
gen:
	go run ./tools/dialect
	$(TOOL) oapi-codegen -config openapi/codegen-v2.yaml openapi/v2.yaml
	$(TOOL) oapi-codegen -config openapi/codegen-v3.yaml openapi/v3.yaml
	$(TOOL) oapi-codegen -config openapi/codegen-lacewing.yaml openapi/lacewing.yaml
	$(TOOL) oapi-codegen -config openapi/codegen-node.yaml openapi/node.yaml

# gen-check regenerates and fails when what is derived differs from what is committed.
gen-check: gen
	git diff --exit-code -- openapi/v3-code.yaml gen

# lint-openapi checks the OpenAPI documents against the rules of openapi/redocly.yaml.
lint-openapi: tools/sdk/node_modules/.setup-stamp
	REDOCLY_TELEMETRY=off REDOCLY_SUPPRESS_UPDATE_NOTICE=true npx --prefix tools/sdk redocly lint --config openapi/redocly.yaml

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

# publish-sdk-LANGUAGE builds it and sends it to the address TO.
publish-sdk-go: sdk-go
	@tools/sdk/publish.sh go '$(TO)'
publish-sdk-typescript: sdk-typescript
	@tools/sdk/publish.sh typescript '$(TO)'
publish-sdk-python: sdk-python
	@tools/sdk/publish.sh python '$(TO)'

.PHONY: console console-check

# console builds the pages of the dashboard listener into dashboard/dist, which is committed.
console: dashboard/node_modules/.setup-stamp
	npm --prefix dashboard run build

dashboard/node_modules/.setup-stamp: dashboard/package-lock.json
	npm ci --prefix dashboard && cp $< $@

# console-check builds them again and fails when they differ from what is committed.
console-check: console
	test -z "$$(git status --porcelain dashboard/dist | tee /dev/stderr)"

.PHONY: bench bench-peers

# bench runs the Go benchmarks with their allocations. BENCH chooses among them.
BENCH ?= .
bench:
	go test -run '^$$' -bench '$(BENCH)' -benchmem ./engine/...

# bench-durable measures what a kept acknowledgement costs, beside a bare loop on the same disk. BENCH_FLAGS are those of tools/durable.
.PHONY: bench-durable
bench-durable:
	go run ./tools/durable $(BENCH_FLAGS)

# bench-cluster measures what being several nodes costs: detection, election, forwarding, joining, memory, pages. BENCH_FLAGS are those of tools/clusterbench.
.PHONY: bench-cluster
bench-cluster:
	go run ./tools/clusterbench $(BENCH_FLAGS)

# bench-api measures the management API: pages, look-ups and publications with up to a million rows, and what listing costs those who publish.
.PHONY: bench-api
bench-api:
	go test -run '^$$' -bench '^Benchmark(API|PublishWhileListing)$$' -benchtime 300ms -timeout 20m ./impl

# bench-peers measures brokers that run already, round by round: PEERS="name=host:port:pid ...". BENCH_FLAGS are those of
# tools/mqload/sidebyside.sh: rounds, seconds, scenarios.
bench-peers:
	tools/mqload/sidebyside.sh $(BENCH_FLAGS) $(PEERS)

# bench-core measures the core scenarios and prints markdown tables, the first of PEERS beside each other one. It takes some 4 minutes for each broker.
.PHONY: bench-core
bench-core:
	tools/mqload/core.sh $(BENCH_FLAGS) $(PEERS)
