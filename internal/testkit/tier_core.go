//go:build !integration

package testkit

// Integration reports whether the tests were built with the integration tag, as "make test-all" builds them.
const Integration = false
