#!/usr/bin/env bash
# Runs the tests that only the integration build tag adds, without repeating those of "make test".
# Its arguments are the go test command.
set -euo pipefail
cd "$(dirname "$0")/.."
test_files() {
	# shellcheck disable=SC2016 # a Go template
	go list "$@" -f '{{$d := .Dir}}{{range .TestGoFiles}}{{println (print $d "/" .)}}{{end}}{{range .XTestGoFiles}}{{println (print $d "/" .)}}{{end}}' ./... | sort
}
core=$(test_files)
all=$(test_files -tags integration)
mapfile -t files < <(comm -13 <(echo "$core") <(echo "$all"))
((${#files[@]} > 0)) || { echo "integration: no test files were found" >&2; exit 1; }
names=$(grep -hoE '^func (Test|Fuzz|Example)\w*' "${files[@]}" | cut -c6- | sort -u | paste -sd'|')
mapfile -t packages < <(dirname "${files[@]}" | sort -u)

# The slowest packages are named first so that they start first.
"$@" -tags integration -run "^($names)\$" "$PWD"/{conformance/cluster,cluster,packaging,conformance/console} "${packages[@]}"
