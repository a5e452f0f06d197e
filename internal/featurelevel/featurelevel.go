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

// AssignedSubscriptions is the level from which a stored subscription records that it has come from an API.
const AssignedSubscriptions = 18

// DeadLetterLimits is the level from which a rule can limit its dead letters. An older node would keep them all, and reject messages
// when it cannot.
const DeadLetterLimits = 18

// PartialRetries is the level from which a rule's dead letter can name the republish actions that have failed. An older node would
// retry all actions.
const PartialRetries = 18

// SinksLikeEMQX is the level from which a sink can have the setting like_emqx.
const SinksLikeEMQX = 18

// Withdrawals is the level from which a write can end the logins, sessions and wills of a device user, and from which a user's list
// keeps confining after it has lost its allow rules.
const Withdrawals = 18

// RuleConditions is the level from which the cluster's access rules can have conditions on the QoS, the retain flag and the zone.
const RuleConditions = 18

// WideFilters is the level from which a stored or moved subscription can have the granted parts of its filter. An older node would
// ignore them, and queue all topics.
const WideFilters = 18
