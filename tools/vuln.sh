#!/usr/bin/env bash
# Names the modules with known vulnerabilities, and fails when the code calls what is vulnerable. Where the
# database does not answer it says so in one line and passes. VULNDB is the address of a copy of the database.
set -uo pipefail
cd "$(dirname "$0")/.." || exit
check=(go tool -modfile=tools/gen/go.mod govulncheck ${VULNDB:+-db "$VULNDB"})
errors=$(mktemp)
trap 'rm -f "$errors"' EXIT

# The list of modules is compared first: where nothing is known of any of them, the code need not be read.
found=$("${check[@]}" -scan module 2>"$errors")
case $? in
0) echo "vuln: no module has a known vulnerability" ;;
3)
	grep -E 'Vulnerability|Module:|Standard library|(Found|Fixed) in:' <<<"$found"
	"${check[@]}" ./...
	;;
*)
	if grep -q 'fetching vulnerabilities' "$errors"; then
		echo "vuln: the database of vulnerabilities does not answer: the modules were not checked" >&2
	else
		cat "$errors" >&2
		exit 1
	fi
	;;
esac
