#!/usr/bin/env bash
# Runs a generator and fails if it changes the given directories. It needs no git, so it works in a source archive.
# Usage: unchanged.sh COMMAND DIRECTORY...
set -euo pipefail
cd "$(dirname "$0")/.."
command=$1
shift
checksums() { find "$@" -type f -exec cksum {} + | sort -k 3; }
before=$(checksums "$@")
bash -c "$command"
if ! diff <(echo "$before") <(checksums "$@") >&2; then
	echo "The files above were out of date. '$command' has rewritten them; commit the result." >&2
	exit 1
fi
