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

// The level of each release. Levels below 5, and the levels 7 and 8, were never released.
const (
	Release010  = 5
	Release020  = 6
	Release030  = 9
	Release040  = 10
	Release050  = 11
	Release060  = 12
	Release070  = 13
	Release080  = 14
	Release090  = 15
	Release0100 = 16

	// Current is the level of this source tree.
	Current = 17
	// Min is the lowest level with which a node may connect to this one.
	Min = Release0100
	// MinRelease is the release with that level.
	MinRelease = "0.10.0"
)

// The level from which nodes support each feature.
const (
	Liveness      = 2          // the table of the members that are up
	DatedCommands = Release010 // the rejection of late retries, and conditional writes

	Imports = Release020 // imported password hashes and settings

	Homes = 7 // the table of homes, which replication needs

	Access            = 8 // the cluster's access rules, bulk writes of credentials, bans that disconnect, removing a plugin's stored values
	DeadLetters       = 8 // dead letters, stored bridges, and leases that name a home
	FullBackups       = 8
	ImportedListeners = 8 // the addresses of listeners in an import
	Roles             = 8 // restricted roles and the audit log
	Rules             = 8 // stored rules and sinks

	AccessLists      = Release030 // the users' access rules and the superuser flag
	BanRanges        = Release030 // an older node stores a ban on a range of addresses, but does not enforce it
	HeartbeatStreams = Release030 // an older node is polled through the node API
	OwnerNames       = Release030 // the owner's name in the table of homes
	Pages            = Release030 // nodes copy page files, and sessions move with their pages
	RuleDeadLetters  = Release030 // dead letters of rules, the try_ functions, and more settings of sinks
	Streams          = Release030

	NoReplay = Release040 // an older node would replay a stream that forbids it
	Tenants  = Release040

	LeanGuests      = Release050 // a guest restores neither the retained messages that its host has, nor the routes of other nodes
	RegistryStreams = Release050 // an older node's registry is called through the node API
	RulePayloads    = Release050 // the functions of rules that decode payloads
	TenantScopes    = Release050 // quotas for the whole cluster, a tenant's own when_full, and the totals of its traffic

	Aside            = Release060 // nodes report whom they reach, and step aside
	Clocks           = Release060 // nodes report their clocks
	InheritedHomes   = Release060 // the field Inherited in the table of homes
	Leases           = Release060 // every possible leader waits for leases
	Schemas          = Release060 // stored schemas and validations
	SparkplugSamples = Release060 // spb_samples and the field sequence in rules

	BridgeFlush = Release070 // nodes confirm the flush of a bridge's queue
	Settings    = Release070 // line breaks in settings, and the queries about a member's settings and revocations

	Listeners = Release080 // nodes check and apply the settings of MQTT listeners at runtime

	AttributeRules = Release090 // an older node cannot parse the selector client_attr, and would deny every topic

	Confirmations = Release0100 // nodes confirm a change of access by its log index, and bans have the fields Stored and DropsWill
	Provisioning  = Release0100 // the role provisioner, the protection of superusers from it, and bulk deletion of device users
	AllTopics     = Release0100 // an older node cannot parse all in place of a rule's topics, and would deny every topic
	Tiebreaker    = Release0100 // the role of a member, and the liveness table in which a tiebreaker owns no shards
)
