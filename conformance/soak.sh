#!/usr/bin/env bash
# The long runs of the suites that try the broker by force, and the proof that they find faults. Every number may be set by the environment;
# an argument chooses one of them: durability, cluster or bridge. Busy loops run beside them, LACEWING_SOAK_BUSY of them, as other programs do where a broker runs: promises
# that hold only on a quiet machine are found so.
set -euo pipefail
cd "$(dirname "$0")/.."

busy=()
trap '[ ${#busy[@]} -eq 0 ] || kill "${busy[@]}"' EXIT
for ((i = 0; i < ${LACEWING_SOAK_BUSY:-$((2 * $(nproc)))}; i++)); do
	while kill -0 $$; do for ((n = 0; n < 100000; n++)); do :; done; done 2>/dev/null &
	busy+=($!)
done

# Many kills, many losses of power, a million queued messages.
durability() {
	LACEWING_DURABILITY_CYCLES=${LACEWING_DURABILITY_CYCLES:-200} \
	LACEWING_DURABILITY_ROUNDS=${LACEWING_DURABILITY_ROUNDS:-20} \
	LACEWING_DURABILITY_SESSIONS=${LACEWING_DURABILITY_SESSIONS:-100000} \
		go test -tags integration -v -count=1 -timeout=3h ./conformance/durability/... | grep -v '^=== '
	env -u LACEWING_DURABILITY_CYCLES -u LACEWING_DURABILITY_ROUNDS -u LACEWING_DURABILITY_SESSIONS go run ./conformance/durability/mutants
}

# Every fault some times over, five nodes, all orders of a start, clocks, snapshots.
cluster() {
	LACEWING_CLUSTER_ROUNDS=${LACEWING_CLUSTER_ROUNDS:-3} go test -tags integration -v -count=1 -timeout=3h ./conformance/cluster/... | grep -v '^=== '
	env -u LACEWING_CLUSTER_ROUNDS go run ./conformance/cluster/mutants
}

# 100,000 messages each way through a bridge, with 24 faults on the way, and a migration of 10,000 sessions.
bridge() {
	LACEWING_SOAK=1 go test -tags integration -v -count=1 -timeout=1h -run '^Test(NoneLostNoneDoubled|MoveUnderTraffic)$' ./conformance/connectors | grep -v '^=== '
}

[ $# -gt 0 ] || set -- durability cluster bridge
for suite in "$@"; do "$suite"; done
