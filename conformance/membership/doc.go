// Package membership tests what an operator does to a cluster, with the real binary: forming it from nodes that have run
// before, starting a copy of a node, removing nodes and changing the cookie.
package membership
