// Package fleet runs a cluster with all its main features together for hours, as an operator of a device fleet would. It checks
// every delivery, the nodes' resource usage and their logs. Run it with "make soak-fleet".
package fleet
