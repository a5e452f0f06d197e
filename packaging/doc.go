// Package packaging contains the sources of the release packages (systemd unit, nfpm configuration and maintainer
// scripts), the Kubernetes and Compose manifests, the Helm chart, and the Grafana dashboards. Its tests check the
// contents of the packages, and that nodes with the manifests' settings form a cluster.
package packaging
