// Package operations tests what an operator does to a cluster, and how the cluster recovers: forming, joining, leaving, draining,
// lost nodes, damaged files, and the advice of alerts. Each test follows fixed steps on a simulated cluster.
package operations
