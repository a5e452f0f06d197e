#!/usr/bin/env bash
# Writes the platform-independent release files into a directory: the OpenAPI documents, the Helm chart, and the
# Grafana dashboards with the Prometheus rules.
set -euo pipefail
out=$(cd "${1:?usage: assets.sh DIRECTORY}" && pwd)
cd "$(dirname "$0")/.."
version=$(cat VERSION)
go run ./tools/apidocs "$out/lacewing_${version}_openapi_"
pack() { tar --owner=0 --group=0 --numeric-owner --sort=name -czf "$@"; }
pack "$out/lacewing-$version.tgz" -C packaging/helm lacewing # the name that "helm package" would use
pack "$out/lacewing_${version}_grafana.tar.gz" -C packaging grafana
