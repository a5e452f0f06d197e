#!/usr/bin/env bash
# Builds the SDK package of a language from openapi/ into tools/sdk/build/LANGUAGE.
set -euo pipefail
cd "$(dirname "$0")"
root=$(cd ../.. && pwd)
version=$(cat "$root/VERSION")
PATH=$PWD/node_modules/.bin:$PATH

build_go() {
	cp go/{go.mod,go.sum,sdk.go} "$out"
	# A path that ends in /v2 would be mistaken for a major version of the module.
	for package in apiv2 apiv3 lacewing; do
		mkdir "$out/$package"
		go -C "$root" tool -modfile=tools/gen/go.mod oapi-codegen -config tools/sdk/go/codegen.yaml \
			-package "$package" "openapi/${package#api}.yaml" >"$out/$package/client.gen.go"
	done
	go -C "$out" build ./...
}

build_typescript() {
	cp typescript/{package,tsconfig}.json "$out"
	openapi-ts
	cd "$out"
	tsc
	npm pkg set "version=$version"
	npm pack --loglevel=error
}

build_python() {
	cp -r python/{pyproject.toml,lacewing_sdk} "$out"
	echo "__version__ = \"$version\"" >>"$out/lacewing_sdk/__init__.py"
	for api in v2 v3 v3-code lacewing; do
		node python/generate.mjs "$root/openapi/$api.yaml" "$out/lacewing_sdk/${api/-/_}"
	done
	cd "$out"
	flit build --format wheel
}

if ! declare -F "build_${1:-}" >/dev/null; then
	echo "usage: $0 go|typescript|python" >&2
	exit 2
fi
out=build/$1
rm -rf "$out"
mkdir -p "$out"
cp "$root/LICENSE" "$1/README.md" "$out"
"build_$1"
