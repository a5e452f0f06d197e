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
	// Current is the level of this source tree.
	Current = 20
	// Min is the lowest level with which a node may connect to this one. It applies only to the handshake: after all nodes have been
	// stopped and upgraded, their rows in the member table still have older levels.
	Min = 19
	// MinRelease is the release with the level Min.
	MinRelease = "0.13.0"
)

// The level from which nodes support each feature that Min lacks follows here, as one constant for each feature.
const (
	// BridgeSessions adds the records of a bridge's remote sessions, several addresses, shared_session, session_expiry and the
	// action detect_version.
	BridgeSessions = 20
	// GroupGrants is for the record of a subscription, which says what access groups have allowed of it.
	GroupGrants = 20
	// SharedLinkCommits adds the packet with which a node that waits for acknowledgments ends the store.ack_delay of another.
	SharedLinkCommits = 20
	// SiteReports adds the keys report_topic and report_interval of a bridge.
	SiteReports = 20
	// Origins is for the origin that is stored with a message, and for the keys origin and trust_origin of a bridge.
	Origins = 20
)
