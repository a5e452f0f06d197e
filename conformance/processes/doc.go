// Package processes has the cluster tests that a simulation cannot run: paused processes, memory limits, real volumes, DNS, web hooks
// and load balancers. Any other sequence of events belongs in package operations.
package processes
