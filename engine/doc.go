// Package engine is an MQTT broker that a Go program can embed. It supports MQTT 3.1, 3.1.1 and 5.0, and implements
// sessions, routing, retained messages, wills, shared subscriptions and limits.
//
// The engine does no I/O. A driver passes it the bytes that a client has sent, and writes the bytes that it produces.
// [github.com/lacewing-mqtt/lacewing/engine/transport] is the driver for TCP and TLS, and
// [github.com/lacewing-mqtt/lacewing/engine/inproc] is the driver for clients in the same process.
//
// Most programs need only the first two sections below. README.md leads to the implementation.
//
// # Embedding a broker
//
//   - [New] creates an [Engine] from [Options]. [Engine.Run] runs its timers, and [Engine.Close] disconnects its
//     clients.
//   - [Engine.AddListener] creates a [Listener], to which a driver hands its connections.
//   - [Engine.Publish] publishes a [Message] on behalf of the program. To subscribe, use package inproc.
//   - [Settings] apply to the whole broker, and a [Zone] applies to the clients of a listener.
//
// A new engine accepts every client, allows every topic, and persists nothing. Set Options.Store to persist sessions,
// and call [Engine.EnableRetainer] to keep retained messages. The engine does not measure its memory; call
// [Engine.SetMemoryUse] and [Engine.SetMemoryPressure] to keep queues within it. In tests, a [Clock] simulates the passing of time.
//
// A custom driver implements [Transport], and calls [Listener.Accept], [Conn.Feed] and [Batch.Flush].
//
// # Writing a plugin
//
//   - An [Authenticator] decides logins. Add it with [Engine.AddAuthenticator], and implement [Blocking] if it calls a
//     database or a service. An [AuthMethod] implements MQTT 5.0 enhanced authentication.
//   - An [Authorizer] decides who may publish and subscribe, and must not block. A [RuleSource] or a [TopicSource] may
//     block.
//   - [Hooks] observe clients, sessions and messages, and can change or reject subscriptions and messages. Add them
//     with [Engine.AddHooks].
//   - An [Outbox] is a persistent queue of messages for an external system.
//
// # Managing a broker
//
//   - [Engine.Clients], [Engine.Sessions], [Engine.Subscriptions] and [Engine.Retained] list the broker's state page by
//     page.
//   - [Engine.Kick], [Engine.DropSession], [Engine.Subscribe] and [Engine.Unsubscribe] change it.
//   - [Engine.Metrics], [Engine.Stats] and [Engine.Alarms] are for monitoring.
//   - [Engine.Vitals] (per-client statistics), [Engine.Trace], [Engine.Foresee] (who would receive a message),
//     [Engine.ExplainLogin], [Engine.ExplainAccess] and a [Predictor] are for troubleshooting.
//   - [Engine.ImportSession] and [Engine.SetPredecessor] migrate sessions from another broker.
//
// # Building a cluster
//
// Package cluster uses this part of the API. A program that embeds a single broker can ignore it.
//
//   - [Engine.OpenLink] connects the engine to another node.
//   - [Homes] is the registry of each client's home node, which is the node that has its session. Set it with
//     [Engine.SetHomes].
//   - [Engine.BeginMove] and [Engine.CommitMove] move a session between nodes, as design/MOVE.md describes.
//   - [Engine.Drain] and [Engine.RedirectClients] send a node's clients to other nodes.
//
// # Writing a store
//
// [Store] is the journal in which the engine persists its state, and the types whose names start with Stored are its
// records. [github.com/lacewing-mqtt/lacewing/engine/store] implements it on disk and in memory, and its storetest
// package tests any implementation.
package engine
