package alarm

import (
	"strings"
	"time"
)

// The ID of a released alarm must not change, because monitoring systems match it.

// Sessions and the message store.
var (
	QueueHighWatermark = declare("queue_high_watermark", Definition{
		Severity: Warning, Title: "Queue {subject} high-water mark",
		Page:    "connectors", // only the queue of an outbox gets an alert
		Sampled: func(queue string) bool { return !strings.HasPrefix(queue, "$node/outbox/") },
		Cause:   "The queue of a session or of an outbox (`$node/outbox/NAME`) is 60% full, or the queue for another node (`$node/...`) is full.",
		Advice:  "`mqtt.mqueue.high_watermark`, the outbox's `queue.max_len`, `cluster.link.max_queue_bytes`",
	})
	UnportableTopic = declare("unportable_topic", Definition{
		Severity: Warning, Title: "A client sends text that other clients reject",
		Lifetime: time.Hour,
		Cause:    "Within the last hour, a client has sent a topic, a filter or a property with a control character or a noncharacter. Subscribers that use libmosquitto fail on it. The alarm says whether it was rejected.",
		Advice:   "Fix the client that the alarm names, or change `zone.NAME.strict_topics`",
	})
	RetainedLimit = declare("retained_limit", Definition{
		Severity: Warning, Title: "Retained messages exceed this node's limits",
		Cause:  "Retained messages from another node exceed this node's limits.",
		Advice: "`retainer.*`",
	})
	SessionsLost = declare("sessions_lost", Definition{
		Severity: Critical, Title: "Persistent sessions or their messages were lost",
		Logged: true, Lifetime: time.Hour,
		Cause:  "Sessions or their messages were lost within the last hour.",
		Advice: "[Troubleshooting](../guides/troubleshooting.md#sessions-were-lost)",
	})
	SessionsReclaimed = declare("sessions_reclaimed", Definition{
		Severity: Warning, Title: "Old sessions were ended for lack of room",
		Lifetime: time.Hour,
		Cause:    "Within the last hour, a shortage of disk or memory has ended sessions of MQTT 3 clients or gateways that had been offline for over seven days.",
		Advice:   "[Long queues](../guides/long-queues.md#old-sessions)",
	})
	StoreFailed = declare("store_failed", Definition{
		Severity: Critical, Title: "Message store is rejecting messages",
		Sampled: func(string) bool { return true },
		Cause:   "The store is rejecting messages, because it is full or cannot write.",
		Advice:  "[Troubleshooting](../guides/troubleshooting.md#disk-writes-fail)",
	})
	StoreLargeQueues = declare("store_large_queues", Definition{
		Severity: Warning, Title: "Message store is filling up",
		Cause:  "The store is more than half full. The alarm names the largest space holders.",
		Advice: "[Long queues](../guides/long-queues.md)",
	})
	StoreAboveShare = declare("store_above_share", Definition{
		Severity: Warning, Title: "Disk lacks room for the copies",
		Cause:  "The store's share of the disk has shrunk, but its queued messages need the earlier limit. The copies of other nodes' stores may not fit.",
		Advice: "Enlarge the disk, or [shorten the queues](../guides/long-queues.md).",
	})
	StoreNearlyFull = declare("store_nearly_full", Definition{
		Severity: Warning, Title: "Message store nearly full",
		Alert:  "disk_full",
		Cause:  "The message store or its disk is nearly full.",
		Advice: "[Troubleshooting](../guides/troubleshooting.md#the-disk-is-full)",
	})
	StoreDamaged = declare("store_damaged", Definition{
		Severity: Warning, Title: "The journal on disk was found damaged",
		Lifetime: 24 * time.Hour,
		Cause:    "The running node has found damage in its journal within the last day. The alarm is critical until the journal has been rewritten.",
		Advice:   "[Damaged files](../guides/data-directory.md#repairing-a-damaged-store)",
	})
	// StoreUnreadable lasts until the journal has been rewritten, or can be read again.
	StoreUnreadable = StoreDamaged.escalate(Critical, "The journal on disk cannot be read")
	StoreRepaired   = declare("store_repaired", Definition{
		Severity: Warning, Title: "A flipped bit in the message store was corrected",
		Lifetime: 24 * time.Hour,
		Cause:    "The node has started within the last day on a store that was corrected or repaired. The alarm is an error if data was lost.",
		Advice:   "[After a repair](../guides/data-directory.md#after-a-repair)",
	})
	StoreLostData = StoreRepaired.escalate(Error, "The message store has lost data")
	StorePages    = declare("store_pages", Definition{
		Severity: Critical, Title: "Queued messages are lost",
		Logged: true,
		Cause:  "Messages that were queued on disk cannot be read, and are counted as dropped.",
		Advice: "[Long queues](../guides/long-queues.md)",
	})
)

// Mountpoints and tenants.
var (
	MountpointInvalid = declare("mountpoint_invalid", Definition{
		Severity: Critical, Title: "A mountpoint has an unknown placeholder: its clients are refused",
		Cause:  "The mountpoint of a listener or zone has a placeholder other than `${username}`, `${clientid}`, `${client_attrs.NAME}`, `%u` and `%c`.",
		Advice: "[Mountpoints](../reference/access-rules.md#mountpoints)",
	})
	TenantQuota = declare("tenant_quota", Definition{
		Severity: Warning, Title: "Tenant {subject} has reached a quota",
		Lifetime: time.Minute, Page: "tenants",
		Cause:  "A tenant has reached a quota on this node within the last minute. The alarm names the quota.",
		Advice: "[Tenants](../guides/tenants.md#quotas)",
	})
)

// Resources.
var (
	CPUHighWatermark = declare("cpu_high_watermark", Definition{
		Severity: Warning, Title: "High CPU usage on the machine",
		Scope:  Machine,
		Cause:  "The CPU usage of all programs on the machine is above 80%.",
		Advice: "`os_mon.cpu_high_watermark`",
	})
	MemoryLimit = declare("memory_limit", Definition{
		Severity: Critical, Title: "Near the memory limit: the largest users of memory cannot grow",
		Alert: "memory_high", Hides: []*Definition{ProcessMemoryHighWatermark, SystemMemoryHighWatermark},
		Cause:  "The memory in use after garbage collection exceeds 60% of the limit.",
		Advice: "[Troubleshooting](../guides/troubleshooting.md#the-node-is-near-its-memory-limit)",
	})
	AdmissionsLimited = declare("admissions_limited", Definition{
		Severity: Warning, Title: "Connecting clients are delayed",
		Lifetime: time.Minute,
		Cause:    "Connecting clients have had to wait within the last minute. The alarm names the stage that is the limit, and counts the waiting, admitted and abandoned clients.",
		Advice:   "[Reconnect storms](../guides/sizing.md#reconnect-storms)",
	})
	PoolLimit = declare("pool_limit", Definition{
		Severity: Warning, Title: "A client has reached its share of {subject}",
		Lifetime: 10 * time.Minute,
		Cause:    "Delayed messages or replay subscriptions were refused within the last ten minutes. The alarm names the client that has the most.",
		Advice:   "[Long queues](../guides/long-queues.md#when-the-store-or-the-memory-fills-up)",
	})
	ReadAheadFull = declare("read_ahead_full", Definition{
		Severity: Warning, Title: "Paused clients have used up the memory for their input",
		Lifetime: time.Minute,
		Cause:    "The input of paused clients has used up its memory within the last minute, so such clients may get their PINGRESP late.",
		Advice:   "Raise the rate limit or fix the slow back end that [pauses](guarantees.md#pauses) them.",
	})
	ProcessMemoryHighWatermark = declare("process_memory_high_watermark", Definition{
		Severity: Warning, Title: "High broker memory usage",
		Alert: "memory_high", Hides: []*Definition{SystemMemoryHighWatermark},
		Cause:  "The node uses 80% of the machine's or container's memory.",
		Advice: "`os_mon.procmem_high_watermark`",
	})
	SystemMemoryHighWatermark = declare("system_memory_high_watermark", Definition{
		Severity: Warning, Title: "High system memory usage",
		Alert: "memory_high", Scope: Machine,
		Cause:  "The machine's memory is 70% used.",
		Advice: "`os_mon.sysmem_high_watermark`",
	})
	TooManyProcesses = declare("too_many_processes", Definition{
		Severity: Warning, Title: "Connections near the file descriptor limit",
		Cause:  "Connections use 80% of the file descriptor limit.",
		Advice: "`vm_mon.process_high_watermark`",
	})
)

// The cluster and its metadata.
var (
	CatchUpStalled = declare("catch_up_stalled", Definition{
		Severity: Error, Title: "The node cannot catch up with its cluster",
		Cause:  "The node lacks subscriptions or retained messages of other nodes, makes no progress, and refuses clients. The alarm says what it waits for.",
		Advice: "[Troubleshooting](../guides/troubleshooting.md#a-node-is-not-ready)",
	})
	OrderAbandoned = declare("order_abandoned", Definition{
		Severity: Warning, Title: "Messages may be out of order",
		Logged: true, Lifetime: 10 * time.Minute,
		Cause:  "Within the last ten minutes, the node has stopped waiting for messages that were queued for a node that is down, or for a bridge.",
		Advice: "[Guarantees](guarantees.md#in-a-cluster)",
	})
	SubscriptionsRefused = declare("subscriptions_refused", Definition{
		Severity: Error, Title: "New subscriptions are refused: node {subject} does not acknowledge them",
		Cause:  "Another node is marked up, but its link to this node is broken or makes no progress.",
		Advice: "[Troubleshooting](../guides/troubleshooting.md#subscriptions-are-refused)",
	})
	ClusterNoLeader = declare("cluster_no_leader", Definition{
		Severity: Critical, Title: "The cluster has no leader",
		Alert:  "no_majority",
		Cause:  "The node has no quorum. Without replication, its messages can miss the new subscribers of other nodes.",
		Advice: "[Troubleshooting](../guides/troubleshooting.md#the-cluster-has-no-quorum)",
	})
	ClusterIncomplete = declare("cluster_incomplete", Definition{
		Severity: Warning, Title: "No other node has joined this node",
		Cause:  "The node has static or DNS discovery, but still serves clients as a single node.",
		Advice: "[Nodes that have run before](../guides/cluster.md#nodes-that-have-run-before)",
	})
	ClusterNotJoined = declare("cluster_not_joined", Definition{
		Severity: Critical, Title: "This node has not joined its cluster",
		Logged: true,
		Cause:  "The node has data of its own, so it does not join automatically. It rejects clients.",
		Advice: "`lacewing ctl cluster join`; see [Nodes that have run before](../guides/cluster.md#nodes-that-have-run-before)",
		Hides:  []*Definition{NotServing},
	})
	ClockOffset = declare("clock_offset", Definition{
		Severity: Warning, Title: "The clocks of the nodes differ",
		Cause:  "The node's clock is 2 seconds or more from the median of the cluster.",
		Advice: "[Synchronize the clocks](../guides/troubleshooting.md#the-system-clock-changed)",
	})
	ClockUnset = declare("clock_unset", Definition{
		Severity: Warning, Title: "The clock is not set",
		Cause:  "The node has started with a date decades ago.",
		Advice: "[Set the clock](../guides/edge.md#no-real-time-clock)",
	})
	ClusterRefused = declare("cluster_refused", Definition{
		Severity: Warning, Title: "A cluster connection was rejected",
		Lifetime: 5 * time.Minute,
		Cause:    "Two nodes rejected each other because of their cookie, cluster name or release, or a copy of a running node was rejected.",
		Advice:   "`node.cookie`, `cluster.name`",
	})
	NotServing = declare("node_not_serving", Definition{
		Severity: Critical, Title: "This node rejects all clients",
		Logged: true,
		Cause:  "The node is retired, waiting or closed. The alert has the reason.",
		Advice: "[Why a node does not serve](../guides/not-serving.md)",
	})
	NoServingNode = declare("no_serving_node", Definition{
		Severity: Critical, Title: "No node serves clients",
		Scope:  Cluster,
		Cause:  "Every node of the cluster is drained, down or not ready.",
		Advice: "`lacewing ctl cluster drain --stop` on a drained node",
	})
	ClusterRemoved = declare("cluster_removed", Definition{
		Severity: Critical, Title: "This node was removed from its cluster",
		Cause:  "The node was removed from its cluster.",
		Advice: "[Adding a node](../guides/cluster.md#adding-a-node)",
		Hides:  []*Definition{NotServing, ClusterNoLeader},
	})
	ClusterSplit = declare("cluster_split", Definition{
		Severity: Critical, Title: "The cluster has split in two",
		Cause:  "A current or former member runs in another cluster, usually after `cluster recover`.",
		Advice: "[If the old nodes return](../guides/node-failures.md#if-the-old-nodes-return)",
		Hides:  []*Definition{ClusterNoLeader},
	})
	ClusterTwoNodes = declare("cluster_two_nodes", Definition{
		Severity: Warning, Title: "The cluster has only two nodes",
		Scope:  Cluster,
		Cause:  "The cluster has had two nodes for five minutes, so it loses its quorum when either one stops.",
		Advice: "Add a third node, which can be a small [tiebreaker](../guides/two-servers.md).",
	})
	DiskHung = declare("disk_hung", Definition{
		Severity: Critical, Title: "The disk of {subject} hangs or fails",
		Alert: "disk_fault", Scope: SubjectNode, Hides: []*Definition{ClusterNoLeader},
		Cause:  "No write to the data directory of a cluster member has succeeded for 10 seconds.",
		Advice: "[Replication alarms](#replication-alarms)",
	})
	MetadataDamaged = declare("metadata_damaged", Definition{
		Severity: Warning, Title: "The metadata on disk was found damaged",
		Lifetime: time.Hour,
		Cause:    "The metadata on this node's disk was found damaged within the last hour, or cannot be repaired.",
		Advice:   "[Replication alarms](#replication-alarms)",
	})
	// MetadataUnrepairable lasts until a repair succeeds.
	MetadataUnrepairable = MetadataDamaged.escalate(Critical, "The metadata on disk is damaged")
	MetadataStale        = declare("metadata_stale", Definition{
		Severity: Critical, Title: "The node rejects clients because its metadata is stale",
		Cause:  "The node cannot follow the metadata of the other nodes, and rejects connecting clients.",
		Advice: "[When a disk goes bad](../guides/node-failures.md#when-a-disk-goes-bad)",
		Hides:  []*Definition{NotServing},
	})
	LinkBroken = declare("link_broken", Definition{
		Severity: Error, Title: "The link to {subject} is broken",
		Cause:  "This node cannot reach another node although other nodes can, or only its heartbeats get through.",
		Advice: "[A broken or slow link](../guides/node-failures.md#a-broken-or-slow-link)",
	})
	LinkSlow = declare("link_slow", Definition{
		Severity: Warning, Title: "The link to {subject} is slow",
		Cause:  "Round trips to another node repeatedly take more than 500 ms, or its acknowledgments more than 2 seconds, although no disk stalls.",
		Advice: "[A broken or slow link](../guides/node-failures.md#a-broken-or-slow-link)",
	})
	NodeAside = declare("node_aside", Definition{
		Severity: Error, Title: "Node {subject} has stepped aside",
		Scope: SubjectNode, Hides: []*Definition{CatchUpStalled, ClusterNoLeader, MetadataStale, SubscriptionsRefused},
		Cause:  "A node serves no clients, because its link to another node is broken.",
		Advice: "[A broken or slow link](../guides/node-failures.md#a-broken-or-slow-link)",
	})
	NodeDown = declare("node_down", Definition{
		Severity: Error, Title: "Node {subject} is down",
		Logged: true, Alert: "node_away", Scope: SubjectNode,
		Cause:  "Another node has missed three heartbeats. After a graceful shutdown, it has not returned within `cluster.replication.restart_grace`.",
		Advice: "[When a node fails](../guides/node-failures.md#when-a-node-fails)",
	})
	ShutdownDelayed = declare("shutdown_delayed", Definition{
		Severity: Warning, Title: "The node is delaying its shutdown",
		Cause:  "The node was told to stop more than five minutes ago, but the quorum still depends on it.",
		Advice: "[Waiting for the quorum](../guides/maintenance.md#waiting-for-the-quorum)",
	})
)

// Replication.
var (
	AdoptionStalled = declare("adoption_stalled", Definition{
		Severity: Critical, Title: "The sessions of a lost node are unavailable",
		Cause:  "The replicated sessions of a lost node have not been adopted.",
		Advice: "[Replication alarms](#replication-alarms)",
	})
	FailoverShortage = declare("failover_shortage", Definition{
		Severity: Warning, Title: "The other nodes lack the capacity for the loss of this node",
		Cause:  "Without this node, the others would lack memory, store or connections. The alarm names the resource and the amount.",
		Advice: "[Room for a failover](../guides/sizing.md#room-for-a-failover)",
	})
	AdoptionUnfinished = declare("adoption_unfinished", Definition{
		Severity: Warning, Title: "The adoption of a lost node's sessions makes no progress",
		Cause:  "An adopted home has made no progress for 30 heartbeats. The alarm says what it is waiting for.",
		Advice: "[Replication alarms](#replication-alarms)",
	})
	CopyDamaged = declare("copy_damaged", Definition{
		Severity: Warning, Title: "A copy of sessions was found damaged",
		Lifetime: time.Hour,
		Cause:    "A copy of a home on this node was found damaged.",
		Advice:   "[Replication alarms](#replication-alarms)",
	})
	CopyUnreadable = declare("copy_unreadable", Definition{
		Severity: Error, Title: "A copy of sessions cannot be opened",
		Cause:  "A copy of a home on this node cannot be opened, for example because a file has the wrong owner.",
		Advice: "[Damaged files](../guides/data-directory.md#repairing-a-damaged-store)",
	})
	CopyLostWrite = CopyDamaged.escalate(Error, CopyDamaged.Title)
	HomeLost      = declare("home_lost", Definition{
		Severity: Critical, Title: "The sessions of a removed node are lost",
		Lifetime: time.Hour,
		Cause:    "The last member with an intact copy of a home was removed.",
		Advice:   "[Replication alarms](#replication-alarms)",
	})
	ReplicationForced = declare("replication_forced", Definition{
		Severity: Critical, Title: "Sessions were recovered from a single copy",
		Lifetime: time.Hour,
		Cause:    "A home continues from its last copy.",
		Advice:   "[Replication alarms](#replication-alarms)",
	})
	ReplicationRacks = declare("replication_racks", Definition{
		Severity: Warning, Title: "The copies of sessions depend on one rack",
		Cause:  "The loss of one rack would leave no quorum.",
		Advice: "[Racks](../guides/replication.md#racks)",
	})
	ReplicationRolledBack = declare("replication_rolled_back", Definition{
		Severity: Warning, Title: "The data directory is out of date",
		Lifetime: time.Hour,
		Cause:    "A node was started on an old copy of its data directory.",
		Advice:   "[Replication alarms](#replication-alarms)",
	})
	ReplicationContradicted = ReplicationRolledBack.escalate(Critical, "Acknowledged messages may be lost")
	UnderReplicated         = declare("under_replicated", Definition{
		Severity: Error, Title: "Sessions have too few copies",
		Scope:  Cluster,
		Cause:  "A home has too few current copies.",
		Advice: "[Replication alarms](#replication-alarms)",
	})
)

// LoginAdvice says how a node without logins can admit clients from other machines.
const LoginAdvice = `give each device a login with "lacewing ctl users add NAME", or admit everybody with ` +
	`"lacewing ctl config set mqtt.allow_anonymous true" (as a variable: LACEWING_MQTT__ALLOW_ANONYMOUS=true)`

// Access.
var (
	LoginRequired = declare("login_required", Definition{
		Severity: Warning, Title: "Clients are refused because no authentication plugin is loaded",
		Logged: true, Lifetime: time.Hour, Page: "devices",
		Cause:  "Within the last hour, a client that is not local was refused, and the node has no way to log in.",
		Advice: "`lacewing ctl users add NAME`, or `lacewing ctl plugins load auth_username` if users exist; see [Authentication](../guides/authentication.md)",
	})
	RetainerMissing = declare("retainer_missing", Definition{
		Severity: Warning, Title: "Retained messages are acknowledged, but not retained",
		Lifetime: time.Hour, Page: "plugins",
		Cause:  "Within the last hour, a retained message was acknowledged while the plugin `retainer` was not loaded.",
		Advice: "`lacewing ctl plugins load retainer`, or set the zone's `retain_available` to `false`",
	})
	AccessChecksBehind = declare("access_checks_behind", Definition{
		Severity: Warning, Title: "The checks of subscriptions are behind",
		Logged: true, Lifetime: 5 * time.Minute, Page: "plugins",
		Cause:  "A backend answers more slowly than its answers expire, so withdrawn rights end late, and suspensions too.",
		Advice: "Raise the plugin's pool size or `acl_cache_ttl`; see [When access changes](access-rules.md#when-access-changes)",
	})
	BacklogDenied = declare("backlog_denied", Definition{
		Severity: Warning, Title: "Queued messages were dropped because the access rules deny them",
		Logged: true, Lifetime: time.Hour, Page: "acl",
		Cause:  "Within the last hour, queued messages of a client were dropped: denied ones blocked allowed ones or filled its queue, or a new deny rule hid their topic.",
		Advice: "If the denial is a mistake, correct the rule; see [When access changes](access-rules.md#when-access-changes)",
	})
	PublishUnmatched = declare("publish_unmatched", Definition{
		Severity: Warning, Title: "Messages are dropped because no access rule allows them",
		Logged: true, Lifetime: time.Hour, Page: "acl",
		Cause:  "Within the last hour, a message matched no rule, and `mqtt.acl_nomatch = auto` denied it. An MQTT 3 client is not told.",
		Advice: "Allow the topic, or set `mqtt.acl_nomatch`; see [Access rules](../guides/access.md)",
	})
	UsersUnconfined = declare("users_unconfined", Definition{
		Severity: Warning, Title: "Some users may use every topic, although lists confine others",
		Page:   "acl",
		Cause:  "With `mqtt.acl_nomatch = auto`, a list with an allow rule confines only its own user. Another device user has no such list.",
		Advice: "Set `mqtt.acl_nomatch = deny`, or give that user a list; see [Rules of single users](../guides/access.md#rules-of-single-users)",
	})
	UsernameUnverified = declare("username_unverified", Definition{
		Severity: Warning, Title: "Clients are denied because their usernames are not verified",
		Logged: true, Lifetime: time.Hour, Page: "acl",
		Cause:  "Within the last hour, a client was denied a topic or a mountpoint of its username, because its login works with any username.",
		Advice: "Have the login verify the username, or grant by client ID; see [Verified usernames](access-rules.md#verified-usernames)",
	})
	AccessRulesDiffer = declare("access_rules_differ", Definition{
		Severity: Critical, Title: "The nodes have different access rules",
		Page:   "acl",
		Cause:  "The nodes have different access rules.",
		Advice: "[The ACL file](../guides/access.md#the-acl-file)",
	})
	AccessRulesInvalid = declare("access_rules_invalid", Definition{
		Severity: Critical, Title: "This node cannot parse the cluster's access rules and denies every topic",
		Page:   "acl",
		Cause:  "The node cannot parse the cluster's access rules, and denies every topic.",
		Advice: "[Rules in the cluster](../guides/access.md#rules-in-the-cluster)",
	})
	ACLFileMissing = declare("acl_file_missing", Definition{
		Severity: Critical, Title: "Clients are rejected because the ACL file is missing",
		Cause:  "The node rejects clients because it lacks the ACL file that it has used, that the members use, or that a runtime setting names.",
		Advice: "[The ACL file](../guides/access.md#the-acl-file)",
		Hides:  []*Definition{NotServing},
	})
	EMQX5Ignored = declare("unapplied_settings", Definition{
		Severity: Critical, Title: "Settings of EMQX are not in effect",
		Cause:  "The node replaces EMQX 5 or 6, and ignores access restrictions of EMQ 2 or 3.",
		Advice: "[What is read](../guides/emqx.md#what-is-read)",
	})
	ACLFileReplaced = declare("acl_file_replaced", Definition{
		Severity: Warning, Title: "The ACL file of mosquitto is not in effect",
		Page:   "acl",
		Cause:  "The node runs a `mosquitto.conf` with an ACL file, and rules for the cluster have replaced that file.",
		Advice: "Return to the file with `lacewing ctl acl rollback 0`, or [leave mosquitto's files](../guides/mosquitto.md#leaving-mosquittos-files)",
	})
	UserHidden = declare("user_hidden", Definition{
		Severity: Warning, Title: "The password file hides a stored user",
		Page:   "devices",
		Cause:  "A stored user has a name of mosquitto's password file. Its password would apply if that line were removed.",
		Advice: "Delete the stored user with `lacewing ctl users delete`, which keeps its sessions and the user of the file",
	})
	UserOutlivesFile = declare("user_outlives_file", Definition{
		Severity: Critical, Title: "A user that was removed from the password file can still log in",
		Page:   "devices",
		Cause:  "A stored user has the name of a line that was removed from mosquitto's password file.",
		Advice: "Delete the stored user with `lacewing ctl users delete`, or give it a new password",
	})
	PublicSecret = declare("public_secret", Definition{
		Severity: Critical, Title: "A publicly known secret is in effect",
		Page:   "settings",
		Cause:  "A JWT secret, a cookie, an API secret or a configured password has the value of EMQ's sample files.",
		Advice: "Set your own value for the key that the alert names.",
	})
	CookieIsPath = declare("cookie_is_path", Definition{
		Severity: Warning, Title: "The cookie is the path of a file",
		Cause:  "The node uses the text `file://PATH` itself as its cookie, and not the content of that file.",
		Advice: "[Changing the cookie](../guides/maintenance.md#changing-the-cookie)",
	})
	CookieIsCut = declare("cookie_is_cut", Definition{
		Severity: Warning, Title: "The cookie is only a part of the configured text",
		Cause:  "The node uses only the part of the configured cookie before its `#`.",
		Advice: "[Changing the cookie](../guides/maintenance.md#changing-the-cookie)",
	})
	AuthSettingsDiffer = declare("auth_settings_differ", Definition{
		Severity: Warning, Title: "The nodes admit clients by different settings",
		Page:   "settings",
		Cause:  "A key of an authentication plugin, a zone or a listener that guards access differs between the nodes, or a default listener is open on only some of them.",
		Advice: "[Settings in a cluster](../guides/not-serving.md#a-new-member)",
	})
	InheritedSettings = declare("inherited_settings", Definition{
		Severity: Warning, Title: "The node uses inherited settings that no member's configuration has",
		Cause:  "The node took a value or a plugin from the members when it joined, and no member sets it any more.",
		Advice: "[Inherited settings](../guides/not-serving.md#when-an-inherited-setting-ends)",
	})
	AuthPluginsDiffer = declare("auth_plugins_differ", Definition{
		Severity: Critical, Title: "The nodes have different authentication plugins",
		Page:   "plugins",
		Cause:  "The nodes run different authentication plugins.",
		Advice: "[Authentication](../guides/authentication.md#in-a-cluster)",
	})
	ACMEFailed = declare("acme_failed", Definition{
		Severity: Warning, Title: "The certificate cannot be obtained or renewed",
		QuotesRemoteError: true, Page: "certificates", Scope: Cluster,
		Cause:  "The certificate for `acme.domains` cannot be obtained or renewed. The alarm becomes critical in the last sixth of the certificate's lifetime.",
		Advice: "[Automatic certificates](../guides/acme.md#when-an-order-fails)",
	})
	ACMEExpiring = ACMEFailed.escalate(Critical, "The certificate is about to expire and cannot be renewed")

	CertificateChanged = declare("certificate_changed", Definition{
		Severity: Warning, Title: "Clients may reject a renewed certificate",
		Cause:  "The node has loaded a renewed certificate that lacks a host name of the previous one, or whose chain leads to another CA.",
		Advice: "Correct the files, or confirm the change with `lacewing ctl reload certificates --all-nodes`. See [Renewal](../guides/tls.md#renewal).",
	})
	ImportedCopy = declare("imported_copy", Definition{
		Severity: Warning, Title: "Renewed certificates and revocations do not reach this node",
		Cause:  "The node cannot read a certificate, key or revocation list at the path that the previous broker used, so it uses the copy from the import.",
		Advice: "Let the node's user read the file and restart the node, or set the key to another file. See [Renewal](../guides/tls.md#renewal).",
	})
	ReloadFailed = declare("reload_failed", Definition{
		Severity: Warning, Title: "A reload failed ({subject}), so the previous version stays in use",
		QuotesRemoteError: true,
		Cause:             "The ACL file, the configuration file or a certificate was rejected at a reload, or a certificate's files have become unusable. The next start may fail for the same reason.",
		Advice:            "Fix the file before you restart the node. A certificate is then loaded by itself, and other files need a [reload](../guides/settings.md#reloading-files).",
	})

	CRLExpired = declare("crl_expired", Definition{
		Severity: Warning, Title: "A certificate revocation list has expired",
		Page:   "certificates",
		Cause:  "A certificate revocation list is past its next update time.",
		Advice: "[Revocation lists](tls.md#revocation-lists)",
	})
	CRLRejected = declare("crl_rejected", Definition{
		Severity: Critical, Title: "A CRL file was rejected, so the previous lists stay in use",
		Page:   "certificates",
		Cause:  "A new CRL file was rejected, so the previous lists stay in use.",
		Advice: "[Revocation lists](tls.md#revocation-lists)",
	})
	CRLsDiffer = declare("crls_differ", Definition{
		Severity: Critical, Title: "The nodes have different certificate revocation lists",
		Page:   "certificates",
		Cause:  "The nodes have different certificate revocation lists.",
		Advice: "[Revoking a certificate](../guides/client-certificates.md#revoking-a-certificate)",
	})
	OIDCProvider = declare("oidc_provider", Definition{
		Severity: Warning, Title: "Single sign-on is unavailable",
		Cause:  "The single sign-on provider is unreachable, or its settings are incomplete.",
		Advice: "[Single sign-on](../guides/sso.md#troubleshooting)",
	})
)

// Settings, backups and the audit log.
var (
	AuditLog = declare("audit_log", Definition{
		Severity: Warning, Title: "Audit log is incomplete",
		Lifetime: time.Hour, Page: "audit",
		Cause:  "Audit entries have been pending for a minute, cannot be written to disk, or were dropped within the last hour.",
		Advice: "[Audit log](../guides/audit.md#without-a-quorum)",
	})
	BackupFailed = declare("backup_failed", Definition{
		Severity: Warning, Title: "The last full backup failed",
		Cause:  "The last full backup through this node failed.",
		Advice: "[Backup](backup.md#when-a-node-is-down)",
	})
	ListenerClosed = declare("listener_closed", Definition{
		Severity: Critical, Title: "A configured listener is not open", Page: "listeners",
		Cause:  "A listener with stored or imported settings cannot be opened, or its stored address needs a file that the node lacks.",
		Advice: "Restore its files or free its port, or turn it off on that node. See [A listener that cannot open](../guides/listeners.md#a-listener-that-cannot-open).",
	})
	NoListener = declare("no_listener", Definition{
		Severity: Critical, Title: "The node has no listener for clients", Page: "listeners",
		Cause:  "All MQTT listeners of a server are off, and it has no gateway.",
		Advice: "Turn on a [listener](../guides/listeners.md). If `compat.accept_losses` names one, correct the setting that keeps it off.",
	})
	RestartRequired = declare("restart_required", Definition{
		Severity: Critical, Title: "The node is more permissive than its configuration file until it is restarted",
		Cause:  "A reload was rejected because it needs a restart, and the settings in effect are more permissive than the file.",
		Advice: "[Reloading files](../guides/settings.md#reloading-files)",
	})
	RestoreIncomplete = declare("restore_incomplete", Definition{
		Severity: Critical, Title: "Clients are rejected after an incomplete restore",
		Cause:  "The node rejects clients because a restore is incomplete, or because it waits for one.",
		Advice: "[An incomplete restore](backup.md#an-incomplete-restore)",
		Hides:  []*Definition{NotServing},
	})
	SettingsRejected = declare("settings_rejected", Definition{
		Severity: Critical, Title: "Clients are rejected because the cluster's settings cannot be applied",
		Cause:  "The node rejects clients because it cannot apply the stored settings.",
		Advice: "Fix the cause, or undo the setting with `lacewing ctl config unset`.",
		Hides:  []*Definition{NotServing},
	})
)

// Plugins and connectors.
var (
	BridgeLoop = declare("bridge_loop", Definition{
		Severity: Error, Title: "{subject} is part of a loop between brokers",
		Lifetime: time.Minute, Page: "connectors",
		Cause:  "A bridge is part of a loop between brokers.",
		Advice: "[Loops](bridges.md#loops)",
	})
	SitesBehind = declare("sites_behind", Definition{
		Severity: Warning, Title: "Sites are silent or behind",
		Scope: Cluster, Page: "sites",
		Cause:  "A site has stopped reporting, has had a message queued for five minutes, or has sent a broken report.",
		Advice: "[The list of sites](bridges.md#the-list-of-sites)",
	})
	DeadLetters = declare("dead_letters", Definition{
		Severity: Warning, Title: "{subject} has dead letters",
		Logged: true, QuotesRemoteError: true, Page: "connectors",
		Cause:  "A bridge, web hook, sink or rule has dead letters. Fix the cause, and then retry or repair them.",
		Advice: "[Dead letters](../guides/dead-letters.md)",
	})
	OutboxDrops = declare("outbox_drops", Definition{
		Severity: Error, Title: "{subject} is dropping messages",
		Logged: true, Lifetime: time.Minute, QuotesRemoteError: true, Page: "connectors",
		Cause:  "A web hook, bridge or sink has dropped messages.",
		Advice: "[Long queues](../guides/long-queues.md)",
	})
	// The subject of PluginAway is the plugin, a dot and the dependency. The plugin words the title.
	PluginAway = declare("plugin_away", Definition{
		Severity: Error, Title: "{subject}",
		Logged: true, QuotesRemoteError: true, Alert: "plugin_unhealthy", Page: "plugins",
		Cause:  "A plugin cannot reach its server, or has another problem.",
		Advice: "`lacewing ctl plugins list`",
	})
	PluginFailed = declare("plugin_failed", Definition{
		Severity: Critical, Title: "Plugin {subject} is not running",
		Logged: true, QuotesRemoteError: true, Alert: "plugin_unhealthy", Page: "plugins",
		Cause:  "A plugin failed to start.",
		Advice: "`lacewing ctl plugins list`",
	})
)

// Rules, sinks and streams.
var (
	RuleConflict = declare("rule_conflict", Definition{
		Severity: Error, Title: "rule {subject} is defined twice",
		Page:   "rules",
		Cause:  "A rule is defined both in the file and through the API. Remove one definition.",
		Advice: "[Rules](../guides/rules.md#in-the-configuration-file)",
	})
	RuleErrors = declare("rule_errors", Definition{
		Severity: Warning, Title: "rule {subject} fails on some inputs",
		Lifetime: time.Minute, Page: "rules",
		Cause:  "A rule's statement or action has failed within the last minute.",
		Advice: "`lacewing ctl rules show` lists each node's last 10 errors with their inputs.",
	})
	RuleFilesDiffer = declare("rule_files_differ", Definition{
		Severity: Error, Title: "the nodes' configuration files have different rules or sinks",
		Page:   "rules",
		Cause:  "Two nodes' files have different rules or sinks. Make the files equal, and reload them.",
		Advice: "[Rules](../guides/rules.md#in-the-configuration-file)",
	})
	RuleInvalid = declare("rule_invalid", Definition{
		Severity: Error, Title: "rule {subject} does not work",
		Page:   "rules",
		Cause:  "The node cannot run a rule, or does not have its sink. Its rows are queued.",
		Advice: "Upgrade the node, or define the sink.",
	})
	RulePlaceholders = declare("rule_placeholders", Definition{
		Severity: Warning, Title: "rule {subject} does not select a value that an action uses",
		Page:   "rules",
		Cause:  "An action uses a placeholder that the statement does not select. Select it, or change the template.",
		Advice: "`lacewing ctl rules show` names it.",
	})
	ScriptErrors = declare("script_errors", Definition{
		Severity: Warning, Title: "script {subject} fails on some events",
		Lifetime: time.Minute, Page: "plugins",
		Cause:  "A Lua script has failed within the last minute. Unless `lua_hook.on_error` is `reject`, the message or subscription has passed unchecked.",
		Advice: "`lacewing ctl luahook list` shows the last error.",
	})
	SparkplugBirthRefused = declare("sparkplug_birth_refused", Definition{
		Severity: Error, Title: "a Sparkplug birth certificate was not stored",
		Lifetime: time.Hour, Page: "topics",
		Cause:  "Within the last hour, a birth could not be retained, because of `retainer.*`, a tenant's quota or a full store.",
		Advice: "Make room, and have the edge node publish its births again.",
	})
	SparkplugUnknownMetric = declare("sparkplug_unknown_metric", Definition{
		Severity: Warning, Title: "Sparkplug metrics have no name or data type",
		Lifetime: time.Minute, Page: "rules",
		Cause:  "Within the last minute, a rule has decoded a metric that is malformed, or whose birth is unknown or doubtful.",
		Advice: "[Sparkplug](../guides/sparkplug.md#if-names-are-missing)",
	})
	ValidationFailures = declare("validation_failures", Definition{
		Severity: Warning, Title: "payloads fail the validation {subject}",
		Lifetime: time.Minute, Page: "schemas",
		Cause:  "Within the last minute, a payload did not match its schema.",
		Advice: "[Schemas and validation](../guides/schemas.md#finding-invalid-messages)",
	})
	InvalidWills = declare("invalid_wills", Definition{
		Severity: Warning, Title: "wills fail the validation {subject}",
		Lifetime: time.Hour, Page: "schemas",
		Cause:  "Within the last hour, a client has connected with a will that does not match its schema.",
		Advice: "[Schemas and validation](../guides/schemas.md#wills)",
	})
	SchemaProblems = declare("schema_problems", Definition{
		Severity: Error, Title: "a schema or validation does not work as defined",
		Page:   "schemas",
		Cause:  "A schema or validation is defined both in the file and through the API, or this node cannot compile it.",
		Advice: "[Schemas and validation](../guides/schemas.md#in-the-configuration-file)",
	})
	SinkConflict = declare("sink_conflict", Definition{
		Severity: Error, Title: "sink {subject} is defined twice",
		Page:   "sinks",
		Cause:  "A sink is defined both in the file and through the API. Remove one definition.",
		Advice: "[Rules](../guides/rules.md#in-the-configuration-file)",
	})
	SinkUnreadable = declare("sink_unreadable", Definition{
		Severity: Error, Title: "a stored sink cannot be read, so its rows stay queued",
		Page:   "sinks",
		Cause:  "The node cannot decrypt a stored sink, whose rows stay queued.",
		Advice: "`node.cookie` must be the same on all nodes.",
	})
	StreamConflict = declare("stream_conflict", Definition{
		Severity: Error, Title: "the definitions of streams conflict",
		Cause:  "A stream from the API has the name or a filter of one in the configuration file, or two nodes' files differ.",
		Advice: "[Streams](streams.md#definitions)",
	})
	StreamNotRecording = declare("stream_not_recording", Definition{
		Severity: Error, Title: "a stream does not record as it is defined",
		Cause:  "A defined stream does not exist, is unavailable, or records other filters.",
		Advice: "`lacewing ctl streams list` names the cause.",
	})
)
