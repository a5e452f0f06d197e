#!/usr/bin/env bash
# Repeats each test of the given packages for about $1 seconds, and at least once. Each run draws new seeds.
# This finds rare failures that a few runs of the whole suite would miss. BUILD has the flags for "go test -c".
# RUN is a pattern that selects tests. The script prints the output of each failure and continues.
set -euo pipefail
cd "$(dirname "$0")/.."
budget=$(($1 * 1000000)) # µs
shift
read -ra build <<<"-vet=off ${BUILD:-}"
export RAPID_SEED=${RAPID_SEED:-0}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
now() { echo "${EPOCHREALTIME/[.,]/}"; }

# repeat runs one test in growing batches, alternating the number of CPUs.
repeat() {
	local begun took count=1 runs=0 cpus=(2 4 1) series=0
	begun=$(now)
	while :; do
		if ! "$work/test" -test.v -test.short -test.run="^$1\$" -test.count=$count -test.cpu="${cpus[series++ % 3]}" -test.failfast -test.timeout=10m >"$work/out" 2>&1; then
			cat "$work/out"
			echo "FAIL $package $1 within $((runs + count)) runs"
			return 1
		fi
		if grep -q '^--- SKIP' "$work/out"; then
			echo "skip $package $1"
			return
		fi
		runs=$((runs + count)) took=$(($(now) - begun))
		count=$(((budget - took) * runs / took))
		if ((count < 1)); then break; fi
		count=$((count < 8 * runs ? count : 8 * runs))
	done
	echo "ok   $package $1 $runs runs"
}

failed=0 tests=0
while read -r package dir; do
	go test "${build[@]}" -c -o "$work/test" "$package"
	pushd "$dir" >/dev/null
	for name in $("$work/test" -test.list="${RUN:-.}" | grep '^Test'); do
		tests=$((tests + 1))
		repeat "$name" </dev/null || failed=1
	done
	popd >/dev/null
done < <(go list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}} {{.Dir}}{{end}}' "$@")
if ((tests == 0)); then
	echo "repeat: no test of $* matches ${RUN:-.}" >&2
	exit 1
fi
exit $failed
