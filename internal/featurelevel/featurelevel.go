// Package featurelevel is the table of feature levels. A node's level says which commands, calls and configuration keys it knows. Each
// member announces its level, and a cluster uses a feature only when the members that it concerns have the feature's level.
//
// Raise [Current] by one for the first change after a release that an older member would reject, ignore or misread:
//
//   - a command or a field of the replicated metadata
//   - a call between nodes, or a record that one node stores for another
//   - a configuration key, or a new value of one, that can be set at runtime. Only members with a lower level are asked whether they
//     support it.
//
// Further changes before the next release share that level. Name each feature below, and check it where it is first used, usually with
// Store.RequireLevel of package raftstore. Never change a level that has been released.
package featurelevel

const (
	// Current is the level of this source tree, which has not been released.
	Current = 18
	// Min is the lowest level with which a node may connect to this one. It applies only to the handshake: after all nodes have been
	// stopped and upgraded, their rows in the member table still have older levels.
	Min = 17
	// MinRelease is the release with the level Min.
	MinRelease = "0.11.0"
)

// The level from which nodes support each feature that Min lacks follows here, as one constant for each feature.

// AutoAccess is the level from which the keys that guard access have the value auto.
const AutoAccess = 17

// SuspendedSubscriptions is the level from which a session can keep a subscription that the access rules deny, and records
// that its username was verified.
const SuspendedSubscriptions = 17

// LongDeadLetters is the level from which dead letters grow on disk, beyond the limits at which 0.10.0 drops them.
const LongDeadLetters = 17

// BridgeNotification is the level from which a bridge has the key notification_topic.
const BridgeNotification = 17

// SinkSlashes is the level from which an HTTP sink has the key keep_slashes.
const SinkSlashes = 17

// SinkOptionPlaceholders is the level from which the keys qos and retain of an MQTT sink take a placeholder.
const SinkOptionPlaceholders = 17

// RuleAdditions is the level from which a statement may have what rulesql.Statement.HasAdditions describes.
const RuleAdditions = 17

// BridgeMappings is the level from which a bridge has the keys mapping.N and receive_mapping.N.
const BridgeMappings = 17

// EMQXConnectors is the level from which the stored sinks may include the connectors of API v5.
const EMQXConnectors = 17

// TenantCreation is the level from which a tenant has the time of its creation.
const TenantCreation = 17

// ScopedKeys is the level from which an API key can have several roles, and topics.
const ScopedKeys = 17
