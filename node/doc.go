// Package node assembles a complete broker from a configuration: the MQTT engine, the message store, the replicated
// metadata, the cluster, the plugins, the listeners and the management APIs.
//
// [Start] returns a running [Node], and [Node.Run] or [Node.Close] shuts it down. Use this package to embed the whole
// broker in a program, optionally with plugins of your own (see examples/plugin). To embed only MQTT, use package
// engine. DESIGN.md explains the order of startup and shutdown.
package node
