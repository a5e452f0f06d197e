// Package console uses the console as people do: in a real browser, below a path of a proxy, against a cluster of three
// nodes with real clients.
package console
