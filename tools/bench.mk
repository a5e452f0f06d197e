# The benchmarks. The Makefile includes this file, so paths are relative to the root of the repository.
.PHONY: bench bench-durable bench-cluster bench-field bench-fleet bench-backlog bench-streams
.PHONY: bench-idle bench-scaling bench-api bench-peers bench-replicated bench-core

# bench runs the engine's Go benchmarks and reports allocations. BENCH is a pattern that selects them.
BENCH ?= .
bench:
	go test -run '^$$' -bench '$(BENCH)' -benchmem ./engine/...

# bench-durable compares the cost of a persisted acknowledgment with a plain write-and-sync loop on the same disk.
# BENCH_FLAGS are passed to tools/clusterbench.
bench-durable:
	go run ./tools/clusterbench -parts durable -dir "$(CURDIR)" -seconds 3 $(BENCH_FLAGS)

# bench-cluster measures the throughput, the failover and the idle costs of a replicated cluster.
# BENCH_FLAGS are passed to tools/clusterbench.
bench-cluster:
	go run ./tools/clusterbench $(BENCH_FLAGS)

# bench-field measures single messages, a reconnect storm and a failover of a secured fleet. It needs HAProxy. BENCH_FLAGS are passed to
# tools/clusterbench: -program and -baseline name two binaries to compare.
bench-field:
	PATH=$$PATH:/usr/sbin go run ./tools/clusterbench -parts fleet-storm,fleet-outage -rounds 1 $(BENCH_FLAGS)

# bench-fleet measures a reconnect storm, and a start, a restart, a loss and a replacement of a node with DEVICES offline devices. It checks
# their sessions and messages. BENCH_FLAGS are passed to tools/clusterbench: -baseline names a binary to compare with.
DEVICES ?= 100000
bench-fleet:
	go run ./tools/clusterbench -parts fleet-enroll,fleet-start,fleet-restart,fleet-replace,fleet-storm -rounds 1 -devices $(DEVICES) $(BENCH_FLAGS)

# bench-backlog measures queues on disk, and compares their rates with nats-server and RabbitMQ if they are installed.
# It needs 25 GB of free disk space.
# BENCH_FLAGS are passed to tools/clusterbench.
bench-backlog:
	go run ./tools/clusterbench -parts long-queue,queue-rates -nats "$$(command -v nats-server)" -rabbitmq "$$(command -v rabbitmq-server)" $(BENCH_FLAGS)

# bench-streams measures streams, and compares their rates with nats-server and RabbitMQ if they are installed.
# It needs 25 GB of free disk space.
bench-streams:
	go run ./tools/clusterbench -parts stream-rates,long-stream -nats "$$(command -v nats-server)" -rabbitmq "$$(command -v rabbitmq-server)" $(BENCH_FLAGS)

# bench-idle compares the CPU time, wakeups and memory of a quiet node with those of MOSQUITTO, and measures an idle cluster. It takes
# three minutes. BENCH_FLAGS are passed to tools/clusterbench: -baseline names a binary to compare with.
MOSQUITTO ?= $(shell PATH=$$PATH:/usr/sbin command -v mosquitto)
bench-idle:
	go run ./tools/clusterbench -parts quiet -idle 2m -mosquitto "$(MOSQUITTO)" $(BENCH_FLAGS)

# bench-scaling measures the message rate and the CPU time per message of a node on 1, 2, 4 and more cores.
# BENCH_FLAGS are passed to tools/clusterbench.
bench-scaling:
	go run ./tools/clusterbench -parts scaling $(BENCH_FLAGS)

# bench-api measures the management API with up to a million rows, and how much listing slows down publishers. It also compares
# searches, publishing, schemas and JSON in Lua with their references.
bench-api:
	go test -run '^$$' -bench '^Benchmark(API|PublishWhileListing|RatioOf.*)$$' -benchtime 300ms -timeout 20m -p 1 ./impl ./plugins/rules

# bench-peers compares running brokers in alternating rounds: PEERS="name=host:port:pid ...".
# BENCH_FLAGS (rounds, seconds, scenarios) are passed to tools/mqload/sidebyside.sh.
bench-peers:
	tools/mqload/sidebyside.sh $(BENCH_FLAGS) $(PEERS)

# bench-replicated compares running clusters with persistent QoS 1 subscribers on a second node, in alternating rounds:
# PEERS="name=host:port,host:port:pid,pid,pid ...".
bench-replicated:
	tools/mqload/sidebyside.sh -s 'persistent-q1 persistent-q1-w1' $(BENCH_FLAGS) $(PEERS)

# bench-core runs the core scenarios and prints Markdown tables that compare the first of PEERS with each of the others.
# It takes about 4 minutes per broker.
bench-core:
	tools/mqload/core.sh $(BENCH_FLAGS) $(PEERS)
