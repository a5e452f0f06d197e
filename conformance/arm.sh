#!/usr/bin/env bash
# Runs the commands of the quick start with the binary of a deb package, and checks the output that the page shows.
# Usage: unshare --net conformance/arm.sh PACKAGE EMULATOR [FLAGS]. The namespace keeps the default ports free.
set -euo pipefail
page=$(realpath "$(dirname "$0")/../docs/getting-started/quick-start.md")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
dpkg-deb --extract "$1" "$work/package"
shift
cd "$work"
mkdir bin
printf '#!/bin/sh\nexec %s "%s" "$@"\n' "$*" "$work/package/usr/bin/lacewing" >bin/lacewing
chmod +x bin/lacewing
export PATH=$work/bin:$PATH:/usr/sbin
ip link set lo up

awk '
	BEGIN { print "trap \"jobs -p | xargs -r kill\" EXIT" }
	/^```/ { block = substr($0, 4); next }
	block == "sh" { print }
	block == "console" { if (sub(/^\$ /, "")) print $0 "; echo"; else print >"want" }
' "$page" >steps
if ! timeout 600 bash -e steps >got || ! grep -Fxf want got | diff want -; then
	cat got lacewing.log
	echo "arm: the quick start FAILED under $*" >&2
	exit 1
fi
echo "arm: the quick start passed under $*"
