#!/usr/bin/env bash
# Generates Go clients from the documents that the node at LACEWING_DASHBOARD serves, with the generators' default options, and calls that
# node with them.
set -euo pipefail
cd "$(dirname "$0")"
root=$(cd ../../.. && pwd)
generators=(oapi ogen)

generate_oapi() {
	go -C "$root" tool -modfile=tools/gen/go.mod oapi-codegen -generate types,client -package "$2" "$1" >"oapi/$2/client.go"
}
generate_ogen() { go tool ogen -loglevel error -target "ogen/$2" -package "$2" "$1"; }

rm -rf ../build/generators
mkdir -p ../build
cp -r . ../build/generators
cd ../build/generators
for name in v2 v3 v3-code v4 v5 lacewing node; do
	curl -sSf -o "$name.json" "$LACEWING_DASHBOARD/api-docs/$name.json"
	package=api${name/-/}
	for generator in "${generators[@]}"; do
		mkdir "$generator/$package"
		"generate_$generator" "$PWD/$name.json" "$package"
	done
done
for generator in "${generators[@]}"; do
	go run "./$generator"
done
