#!/usr/bin/env bash
# Prints the licenses of all modules that are linked into the binary, and of the libraries bundled in the console.
set -euo pipefail
cd "$(dirname "$0")/.."
go list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}} {{.Version}} {{.Dir}}{{end}}{{end}}' . | sort -u | while read -r path version dir; do
	printf '================================================================\n%s %s\n\n' "$path" "$version"
	found=
	for f in "$dir"/LICENSE* "$dir"/LICENCE* "$dir"/COPYING* "$dir"/NOTICE*; do
		[ -f "$f" ] && { cat "$f"; echo; found=1; }
	done
	# A nested module may rely on the license file at the root of its repository.
	[ -n "$found" ] || echo "(no license file in the module; see its repository)"
done
printf '================================================================\nGo standard library and runtime\n\n'
cat "$(go env GOROOT)/LICENSE"
printf '================================================================\nThe console\n\n'
cat dashboard/dist/licences.txt
