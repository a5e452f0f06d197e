#!/usr/bin/env bash
# Selects the tests of a tier, and runs them. It also works with the bash 3.2 of macOS.
#
#   test.sh quick|clusters|simulated|rest|source|full|changed GO-TEST-COMMAND...
#   test.sh check
#
# The tiers quick, source, clusters, simulated and rest divide the module's packages among them. A new package belongs to rest.
# shellcheck disable=SC2046,SC2086 # the lists are split into words on purpose
set -euf -o pipefail
cd "$(dirname "$0")/.."

# Building a test binary usually costs more than running it, so the quick tier is a short list of packages. From
# the sampled packages, it runs only the tests named in samples.
quick='./engine ./conformance/mqtt ./conformance/api ./raftstore ./engine/... ./raftstore/...'
sampled='./conformance/simulation ./conformance/durability'
samples='TestCrashAfterLeave TestKill'

# These tests read the source code instead of running it.
source='./engine/internal/boundary ./conformance/.../mutants'

# These tests inject faults into real clusters. Too many tests beside them would cause further faults.
clusters='./conformance/cluster ./conformance/processes ./conformance/races'

# These tests run on a simulated clock, so they can use the CPU time that other tests leave, however little that is.
simulated='./conformance/simulation'

# The slow packages are named first so that they start first.
all='./conformance/cluster ./conformance/processes ./conformance/operations ./packaging ./conformance/console ./conformance/features ./node ./engine ./conformance/... ./...'

# tested prints the packages that match the patterns and have tests.
tested() {
	go list -find -tags integration -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' "$@"
}

# without copies a list of packages, except for those that match the patterns.
without() {
	grep -vxF "$(tested "$@")"
}

# changed prints the directory of each package that differs from the branch BASE, committed or not. A file such as a
# golden file belongs to the nearest package above it.
changed() {
	local base file dir packages
	base=$(git merge-base HEAD "${BASE:-main}") || {
		echo "test-changed: cannot compare with ${BASE:-main}; name another branch with BASE=" >&2
		return 1
	}
	packages=$(go list -e -find -f '{{.Dir}}' ./...) || return
	{
		git diff -z --name-only --no-renames --relative "$base"
		git ls-files -z --others --exclude-standard
	} | while IFS= read -r -d '' file; do
		case $file in
		*.md) dir=conformance/docs ;;
		*) dir=$(dirname "$file") ;;
		esac
		until [ "$dir" = . ] || grep -qxF "$PWD/$dir" <<<"$packages"; do
			dir=$(dirname "$dir")
		done
		echo "./$dir"
	done | sort -u
}

# check fails if no tier builds a test file, because of its build tags or its module, or if a sample has been renamed.
check() {
	local system built orphans name
	built=$(for system in linux darwin; do
		GOOS=$system go list -find -tags integration \
			-f '{{range .TestGoFiles}}{{$.Dir}}/{{println .}}{{end}}{{range .XTestGoFiles}}{{$.Dir}}/{{println .}}{{end}}' ./... || exit
	done)
	# "make api-compat" and "make sdk" run the tests of their own modules.
	orphans=$(find -H "$PWD" \( -name node_modules -o -name testdata -o -path "$PWD/bin" -o -path '*/tools/apicompat' -o -path '*/tools/sdk' \) -prune \
		-o -name '*_test.go' -print | sort | comm -23 - <(sort <<<"$built"))
	if [ -n "$orphans" ]; then
		printf 'These tests are in no tier. Check their build tags and their module:\n%s\n' "$orphans" >&2
		return 1
	fi
	for name in $samples; do
		if ! grep -rq "^func $name(" $sampled; then
			echo "The quick tier names $name, which does not exist. Update tools/test.sh." >&2
			return 1
		fi
	done
}

tier=${1:-}
shift || true
case $tier in
quick)
	packages=$(tested $quick | without $source)
	status=0 failed=0
	go build -o bin/test/progress ./tools/progress
	echo "Compiling and testing $(($(wc -w <<<"$packages $sampled"))) packages."
	{
		"$@" -json $packages || status=$?
		"$@" -json -run "^(${samples// /|})\$" $sampled || status=$?
		exit $status
	} | bin/test/progress || failed=$?
	cat <<-END

		Ran the quick tier: the documented API examples, MQTT conformance, the engine, the replication of metadata,
		kill -9 of the real binary, and a simulated cluster that loses a node.
		"make test-changed" tests the packages that you changed, and "make test-full" tests every package.
		"make test-all" adds the tests that need other programs.
	END
	exit $failed
	;;
clusters)
	"$@" $clusters
	;;
simulated)
	"$@" $simulated
	;;
rest)
	packages=$(tested $all | without $quick $source $clusters $simulated)
	"$@" $packages
	;;
source)
	"$@" $source
	;;
full)
	# Some of the slow packages exist only on Linux or with the integration tag, and only a wildcard may match nothing.
	"$@" $(for pattern in $all; do echo "${pattern%/...}/..."; done)
	;;
changed)
	packages=$(changed)
	if [ -z "$packages" ]; then
		echo "No package differs from ${BASE:-main}."
	else
		"$@" $packages
	fi
	;;
check)
	check
	;;
*)
	echo "usage: $0 quick|clusters|simulated|rest|source|full|changed GO-TEST-COMMAND... or $0 check" >&2
	exit 2
	;;
esac
