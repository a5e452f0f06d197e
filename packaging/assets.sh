#!/usr/bin/env bash
# Writes the platform-independent release files into a directory: the OpenAPI documents, the Helm chart, and the
# Grafana dashboards with the Prometheus rules.
set -euo pipefail
out=$(cd "${1:?usage: assets.sh DIRECTORY}" && pwd)
cd "$(dirname "$0")/.."
version=$(cat VERSION)
for api in v2 v3 v3-code v4 v5 lacewing; do
	cp "openapi/$api.yaml" "$out/lacewing_${version}_openapi_$api.yaml"
done
pack() { tar --owner=0 --group=0 --numeric-owner --sort=name -czf "$@"; }
pack "$out/lacewing-$version.tgz" -C packaging/helm lacewing # the name that "helm package" would use
pack "$out/lacewing_${version}_grafana.tar.gz" -C packaging grafana
