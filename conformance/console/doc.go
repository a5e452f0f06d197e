// Package console tests the web console end to end. It drives a real browser through a reverse proxy with a path
// prefix, against a three-node cluster with real clients.
package console
