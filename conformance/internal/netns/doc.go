// Package netns gives each node of a test its own network namespace on Linux, so that the test can disturb real TCP connections.
package netns
