#!/usr/bin/env bash
# Builds the SDK package of a language from openapi/ into tools/sdk/build/LANGUAGE, and copies it to DIRECTORY if given.
set -euo pipefail
destination=${2:+$(realpath "$2")}
cd "$(dirname "$0")"
root=$(cd ../.. && pwd)
version=$(cat "$root/VERSION")
PATH=$PWD/node_modules/.bin:$PATH

build_go() {
	cp go/{go.mod,go.sum,*.go} "$out"
	node go/generate.mjs "$root/openapi/lacewing.yaml" | gofmt >"$out/operations.gen.go"
	# A path that ends in /v2 would be mistaken for a major version of the module.
	for api in apiv2 apiv3 lacewing; do
		mkdir "$out/$api"
		go -C "$root" tool -modfile=tools/gen/go.mod oapi-codegen -config tools/sdk/go/codegen.yaml \
			-package "$api" "openapi/${api#api}.yaml" >"$out/$api/client.gen.go"
	done
	package=build/lacewing-go-$version.tar.gz
	tar -C build --owner=0 --group=0 --numeric-owner --sort=name --transform 's/^go/lacewing-go/' -czf "$package" go
}

build_typescript() {
	cp -r typescript/{package.json,tsconfig.json,src} "$out"
	node typescript/generate.mjs "$root/openapi/lacewing.yaml" >"$out/src/operations.gen.ts"
	openapi-ts
	cd "$out"
	tsc
	npm pkg set "version=$version"
	package=$(npm pack --loglevel=error)
}

build_python() {
	cp -r python/{pyproject.toml,lacewing_sdk} "$out"
	echo "__version__ = \"$version\"" >>"$out/lacewing_sdk/__init__.py"
	for api in v2 v3 v3-code lacewing; do
		node python/generate.mjs "$root/openapi/$api.yaml" "$out/lacewing_sdk/${api/-/_}"
	done
	node python/generate.mjs "$root/openapi/lacewing.yaml" "$out/lacewing_sdk" --root
	cd "$out"
	if [ -z "$destination" ] && ! command -v flit >/dev/null; then
		echo "The SDK is in tools/sdk/$out. To also build a wheel, install flit."
		return
	fi
	flit build --format wheel
	package=$(echo dist/*.whl)
}

if ! declare -F "build_${1:-}" >/dev/null; then
	echo "usage: $0 go|typescript|python [DIRECTORY]" >&2
	exit 2
fi
if ! cmp -s package-lock.json node_modules/.setup-stamp; then
	npm ci
	cp package-lock.json node_modules/.setup-stamp
fi
out=build/$1
rm -rf "$out"
mkdir -p "$out"
cp "$root/LICENSE" "$1/README.md" "$out"
"build_$1"
[ -z "$destination" ] || install -m 644 "$package" "$destination/"
