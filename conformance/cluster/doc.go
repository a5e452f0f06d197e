// Package cluster is the cluster fault suite. It runs real broker processes, each in its own network namespace, and
// kills, pauses, partitions and restarts them under load. A ledger of acknowledged messages shows whether the cluster
// has met its guarantees. README.md lists the faults and the checks.
package cluster
