#!/usr/bin/env bash
# Installs the built packages into projects under build/try, checks them, and compiles their tests there for run.mjs.
set -euo pipefail
cd "$(dirname "$0")"
sdk=$PWD try=$PWD/build/try
version=$(cat ../../VERSION)
rm -rf "$try"
mkdir -p "$try/go/example"

# example prints the first example of a language's README.
example() { awk '/^```/ { fences++; next } fences == 1' "$sdk/$1/README.md"; }

# The Go SDK has the same files in its archive and in the repository to which it is published.
module=$(go -C go list -m)
git init -q --bare "$try/go.git"
GIT_CONFIG_GLOBAL=/dev/null GIT_AUTHOR_NAME=test GIT_COMMITTER_NAME=test EMAIL=test@example.com ./publish.sh go "$try/go.git"
git -c advice.detachedHead=false clone -q --branch "v$version" "$try/go.git" "$try/module"
tar -C "$try" -xzf "build/lacewing-go-$version.tar.gz"
diff -r -x .git "$try/module" "$try/lacewing-go"
cd "$try/go"
cp "$sdk"/go/{go.mod,go.sum,testdata/*_test.go} .
go mod edit -module try -require "$module@v$version" -replace "$module=../lacewing-go"
go test -c -o sdk.test
staticcheck=$(go -C "$sdk/../.." tool -modfile=tools/gen/go.mod -n staticcheck)
go vet . "$module"
"$staticcheck" . "$module"
example go >example/main.go
go build -C example
linked=$(go list -deps -test)
if grep -E 'labstack|kin-openapi|lacewing-mqtt/lacewing/' <<<"$linked"; then
	echo "the Go package links these parts of a server" >&2
	exit 1
fi

cp -r "$sdk/typescript/test" "$try/typescript"
cd "$try/typescript"
example typescript >example.mts
cp "$sdk"/../../examples/backend/*.mts .
echo '{}' >package.json
npm install --offline --no-audit --no-fund --loglevel=error "$sdk"/build/typescript/*.tgz
"$sdk/node_modules/.bin/tsc"

python3 -m pip install -qq --no-index --disable-pip-version-check --target "$try/python" "$sdk"/build/python/dist/*.whl
cp "$sdk/python/test_sdk.py" "$try/python"
example python >"$try/python/example.py"
mypy --strict --cache-dir "$sdk/../../bin/.mypy" "$try/python/example.py" "$try/python/lacewing_sdk"
