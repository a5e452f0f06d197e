#!/usr/bin/env bash
# Installs the built packages into projects under build/try, and compiles their tests there for run.mjs.
set -euo pipefail
cd "$(dirname "$0")"
sdk=$PWD try=$PWD/build/try
version=$(cat ../../VERSION)
rm -rf "$try"
mkdir -p "$try/go"

# The Go SDK is installed from a repository, as a released module would be.
module=$(go -C go list -m)
git init -q --bare "$try/go.git"
GIT_CONFIG_GLOBAL=/dev/null GIT_AUTHOR_NAME=test GIT_COMMITTER_NAME=test EMAIL=test@example.com ./publish.sh go "$try/go.git"
git -c advice.detachedHead=false clone -q --branch "v$version" "$try/go.git" "$try/module"
cd "$try/go"
cp "$sdk"/go/{go.mod,go.sum,testdata/sdk_test.go} .
go mod edit -module try -require "$module@v$version" -replace "$module=../module"
go test -c -o sdk.test
linked=$(go list -deps -test)
if grep -E 'labstack|kin-openapi|lacewing-mqtt/lacewing/' <<<"$linked"; then
	echo "the Go package links these parts of a server" >&2
	exit 1
fi

cp -r "$sdk/typescript/test" "$try/typescript"
cd "$try/typescript"
echo '{}' >package.json
npm install --offline --no-audit --no-fund --loglevel=error "$sdk"/build/typescript/*.tgz
"$sdk/node_modules/.bin/tsc"

python3 -m pip install -qq --no-index --disable-pip-version-check --target "$try/python" "$sdk"/build/python/dist/*.whl
cp "$sdk/python/test_sdk.py" "$try/python"
