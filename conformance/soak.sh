#!/usr/bin/env bash
# Runs the long versions of the fault-injection suites, and the mutation tests that show that they can fail.
# Usage: soak.sh [durability] [cluster] [simulation] [losses] [failover] [paging] [backup] [migration] [bridge] [rules]. The LACEWING_* variables below override the sizes.
# LACEWING_SOAK_BUSY busy loops run alongside, to expose guarantees that hold only on an idle machine.
set -euo pipefail
cd "$(dirname "$0")/.."
export RAPID_SEED=${RAPID_SEED:-0} # new seeds in each run

busy=()
trap '[ ${#busy[@]} -eq 0 ] || kill "${busy[@]}"' EXIT
for ((i = 0; i < ${LACEWING_SOAK_BUSY:-$((2 * $(nproc)))}; i++)); do
	while kill -0 $$; do for ((n = 0; n < 100000; n++)); do :; done; done 2>/dev/null &
	busy+=($!)
done

# quiet hides the lines that only announce a test, and passes the others on at once.
quiet() { grep --line-buffered -v '^=== '; }

# Repeated crashes and power losses, and a million queued messages.
durability() {
	LACEWING_DURABILITY_CYCLES=${LACEWING_DURABILITY_CYCLES:-200} \
	LACEWING_DURABILITY_ROUNDS=${LACEWING_DURABILITY_ROUNDS:-20} \
	LACEWING_DURABILITY_SESSIONS=${LACEWING_DURABILITY_SESSIONS:-100000} \
		go test -tags integration -v -count=1 -timeout=3h ./conformance/durability/... | quiet
	env -u LACEWING_DURABILITY_CYCLES -u LACEWING_DURABILITY_ROUNDS -u LACEWING_DURABILITY_SESSIONS go run ./conformance/durability/mutants
}

# Several rounds of every fault, five nodes, every start order, clock steps and snapshots.
cluster() {
	LACEWING_CLUSTER_LOSSES=0 LACEWING_CLUSTER_ROUNDS=${LACEWING_CLUSTER_ROUNDS:-3} LACEWING_CLUSTER_DEVICES=${LACEWING_CLUSTER_DEVICES:-100000} \
		go test -tags integration -v -count=1 -timeout=3h ./conformance/cluster/... | quiet
	env -u LACEWING_CLUSTER_ROUNDS LACEWING_CLUSTER_FAULT=. go run ./conformance/cluster/mutants
}

# Many seeds of the simulations of whole clusters, of a replicated journal, of adoptions, and of the client registry.
simulation() {
	go test -count=1 -timeout=0 -run '^TestRandom' ./conformance/simulation -seed "${LACEWING_SIMULATION_SEED:-1}" -scenarios "${LACEWING_SIMULATION_RUNS:-2000}"
	go run ./conformance/simulation/mutants
	LACEWING_REPLICA_RUNS=${LACEWING_REPLICA_RUNS:-1000} go test -v -count=1 -timeout=3h -run '^TestSimulation' ./cluster/replica | quiet
	go test -count=1 -timeout=3h -run '^TestAdoptionUnderFaults$' ./engine -fault-seeds "${LACEWING_ADOPTION_RUNS:-1000}"
	go test -count=1 -timeout=3h -run '^TestSessionsSurviveChangesOfOwners$' ./cluster/registry -seeds "${LACEWING_REGISTRY_RUNS:-1000}"
}

# 200 nodes that are lost from a replicated cluster under load, a run with one copy that must report losses, and random kills and starts.
losses() {
	LACEWING_CLUSTER_LOSSES=${LACEWING_CLUSTER_LOSSES:-200} LACEWING_CLUSTER_SEQUENCES=${LACEWING_CLUSTER_SEQUENCES:-10} \
		go test -tags integration -v -count=1 -timeout=4h -run '^Test(NodeLoss|TwoOfFive|LossIsDetected|TwoOfThreeServe)$' ./conformance/cluster | quiet
}

# Two node losses during a broadcast to 100,000 devices, at the lowest memory limit for which the cluster reports no shortage.
failover() {
	LACEWING_FAILOVER_DEVICES=${LACEWING_FAILOVER_DEVICES:-100000} \
		go test -tags integration -v -count=1 -timeout=3h -run '^TestFailoverFitsTheMemoryLimit$' ./conformance/processes | quiet
}

# The node losses, the backups and the MQTT conformance tests on nodes that move even short queues to disk.
paging() {
	local -x LACEWING_STORE__QUEUE_MEMORY=256KB # with much less, consumers read too little ahead to catch up with the load
	losses
	backup
	go test -tags integration -count=1 -timeout=1h ./conformance/mqtt
}

# Many full backups of a cluster under load, each of them restored and checked.
backup() {
	LACEWING_BACKUP_ROUNDS=${LACEWING_BACKUP_ROUNDS:-6} go test -tags integration -v -count=1 -timeout=1h -run UnderLoad ./conformance/features | quiet
}

# Many generated configurations of mosquitto, none of which may be more open after its migration.
migration() {
	LACEWING_CONFIGURATIONS=${LACEWING_CONFIGURATIONS:-500} go test -tags integration -v -count=1 -timeout=1h -run TestNeverMoreOpen ./cli/migrate | quiet
}

# 100,000 messages in each direction through a bridge with 24 injected faults, and a migration of 10,000 sessions.
bridge() {
	LACEWING_SOAK=1 go test -tags integration -v -count=1 -timeout=1h -run '^Test(NoneLostNoneDoubled|MoveUnderTraffic)$' ./conformance/features | quiet
}

# 100,000 QoS 2 messages into PostgreSQL through kills of brokers and the database, and the loss of a node.
rules() {
	LACEWING_RULE_ROWS=${LACEWING_RULE_ROWS:-100000} go test -tags integration -v -count=1 -timeout=1h -run '^TestExactlyOnce$' ./plugins/rules | quiet
}

[ $# -gt 0 ] || set -- durability cluster simulation losses failover paging backup migration bridge rules
for suite in "$@"; do "$suite"; done
