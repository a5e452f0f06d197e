#!/usr/bin/env bash
# Searches the given packages for rare failures, for $1 seconds of testing. Without packages, it takes those whose tests use sockets,
# processes or a cluster. BUILD has the flags for "go test -c", and RUN is a pattern that selects tests.
#
# Each run has a few tests of one package, in a new order, with a new seed, and with 2 or 16 CPUs, while other processes keep the machine
# busy. No test runs again before all others have run. A failure is never retried: the script prints how to repeat it, and continues.
set -euo pipefail
cd "$(dirname "$0")/.."
budget=$1
shift
read -ra build <<<"-vet=off ${BUILD:-}"
work=$(mktemp -d)
busy=()
trap 'kill "${busy[@]}" 2>/dev/null || true; rm -rf "$work"' EXIT

list() {
	go list "${build[@]:1}" -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}} {{.Dir}} {{.TestImports}} {{.XTestImports}}{{end}}' "$@"
}

# plan prints the runs of one pass, each as the number of its package and the names of its tests.
plan() {
	local i batch
	for i in "${!packages[@]}"; do
		case ${packages[i]} in
		*/conformance/cluster) batch=1 ;; # each of its tests can take minutes, and a run is never interrupted
		*) batch=8 ;;
		esac
		sort -R "$work/$i.names" | xargs -r -n $batch echo "$i"
	done | sort -R
}

# run runs some tests of the package with the given number.
run() {
	local i=$1 seed=${RAPID_SEED:-$((RANDOM * 32768 + RANDOM + 1))} cpus=$((RANDOM % 2 ? 2 : 16)) pattern
	shift
	pattern="^($(tr ' ' '|' <<<"$*"))\$"
	runs=$((runs + $#))
	if (cd "${dirs[i]}" && RAPID_SEED=$seed GOMAXPROCS=$cpus "$work/$i.test" -test.short -test.run="$pattern" -test.shuffle="$seed" \
		-test.timeout=20m </dev/null >"$work/out" 2>&1); then
		return
	fi
	failures=$((failures + 1))
	cat "$work/out"
	echo "repeat: FAILED. To repeat it:"
	echo "    RAPID_SEED=$seed GOMAXPROCS=$cpus go test ${build[*]} -short -count=20 -shuffle=$seed -run '$pattern' ${packages[i]}"
}

if (($#)); then
	list "$@" >"$work/packages"
else
	list ./... | grep -E '[[ ](net|net/http|os/exec|[^ ]*/(nodetest|clustertest|simcluster|plugintest|testclient))[] ]' >"$work/packages"
fi
packages=() dirs=()
while read -r package dir _; do
	i=${#packages[@]}
	echo "repeat: building $package"
	go test "${build[@]}" -c -o "$work/$i.test" "$package"
	(cd "$dir" && "$work/$i.test" -test.list="${RUN:-.}" </dev/null | { grep '^Test' || true; }) >"$work/$i.names"
	packages+=("$package") dirs+=("$dir")
done <"$work/packages"
if [ -z "$(plan)" ]; then
	echo "repeat: no test of ${*:-the default packages} matches ${RUN:-.}" >&2
	exit 1
fi

for _ in $(seq "$(getconf _NPROCESSORS_ONLN)"); do
	while :; do :; done &
	busy+=($!)
done
runs=0 failures=0 SECONDS=0
while ((SECONDS < budget)); do
	plan >"$work/plan"
	while ((SECONDS < budget)) && read -ra line; do
		run "${line[@]}"
	done <"$work/plan"
done
echo "repeat: $runs runs of tests in $SECONDS s, with $failures failures"
((failures == 0))
