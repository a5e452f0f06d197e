// Package node assembles a complete broker from a configuration: the MQTT engine, the message store, the replicated
// metadata, the cluster, the plugins, the listeners and the management APIs.
//
// [Start] returns a running [Node], and [Node.Run] or [Node.Close] shuts it down. Package broker is the simpler way to
// embed a node in a program. Use this package to add plugins of your own (see examples/plugin).
// DESIGN.md explains the order of startup and shutdown.
package node
