package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/clientattr"
	"github.com/lacewing-mqtt/lacewing/internal/sitereport"
	"github.com/lacewing-mqtt/lacewing/internal/tenantname"
)

// enumWord is the datatype that the EMQ API documentation gives some Flag keys.
const enumWord = "enum"

// SiteReportsKey is the key that makes a node the hub of sites.
const SiteReportsKey = "sites.report_topic"

// LogLevels are the values of log.level, most verbose first.
var LogLevels = []string{"debug", "info", "notice", "warning", "error", "critical", "alert", "emergency", "none"}

// Core returns the keys of the broker itself, as opposed to those that plugins define.
func Core() []Key {
	return slices.Concat(nodeKeys(), clusterKeys(), storeKeys(), logKeys(), listenerKeys(), httpKeys(), oidcKeys(), auditKeys(), mqttKeys(), authKeys(), zoneKeys(), brokerKeys(), monitorKeys(), historyKeys())
}

func nodeKeys() []Key {
	return []Key{
		{Name: "node.name", Type: String, Default: "emqx@127.0.0.1", Check: checkNodeName,
			Doc: "Node name, in the form name@host, as shown in API responses and logs. It is only a label: the node's identity is stored in its data directory."},
		{Name: "node.data_dir", Type: String, Default: "data", Aliases: []string{"node.data"},
			Doc: "Directory for everything the node persists, including metadata, sessions and generated certificates, and for the control socket. Only one node can use it at a time."},
		{Name: UserKey, Type: String,
			Doc: "System user to which a node changes if it is started as root. The variables PUID and PGID replace that user's IDs. The key has no effect on Windows, or in a program that embeds the broker."},
		{Name: "node.await_restore", Type: Flag, Default: "off",
			Doc: "Whether the node rejects clients and keeps its bridges disconnected until a full backup has been restored. The key has no effect after that, or after lacewing ctl restore --accept."},
		{Name: AcceptLossKey, Type: String, Hot: true,
			Doc: "Accepts the end of a restriction that no other value can state, such as a removed claim. The error of the start or the reload has the code to set. A code accepts only that loss, and no later one."},
		{Name: "node.stop_delay", Type: Duration, Default: "0s", Min: 0,
			Doc: "How long a node that has been told to stop keeps serving while /readyz fails, so that a load balancer stops sending it connections and API requests first. Set it to more than the time that the health check needs. The Helm chart sets this key."},
		{Name: "node.shutdown_timeout", Type: Duration, Default: "30s", Min: 1,
			Doc: "Maximum duration of a graceful shutdown. Anything still open after this time is closed forcibly."},
		{Name: "node.memory_limit", Type: Bytesize, Default: "0", Min: 0,
			Doc: "Memory that the node may use. The lowest of this key, GOMEMLIMIT, the cgroup's limit, the address space and the machine's available memory applies; 0 leaves it to the others. When live data exceeds 60% of the limit, the largest queues, subscriptions and sets of retained or delayed messages stop growing."},
		{Name: "plugins.loaded", Aliases: []string{"loaded_plugins"}, Type: String,
			Doc: "Comma-separated plugins to load at the first start instead of the default set. Plugins that are loaded or unloaded later keep that state across restarts. If this key is not set and the node uses an EMQ configuration file, the list comes from EMQ's data/loaded_plugins. management, rule_engine, bridge_mqtt and adopt are always loaded, and so is modules unless the list has a name that begins with emq_."},
		{Name: "compat.release", Type: Enum, Enum: []string{"documented", string(Release2), string(Release3), string(Release4), string(Release5)}, Default: "documented",
			Doc: "The EMQ release to emulate where its behavior differed from its documentation. This affects the defaults of management.v3_dialect and management.v2_aggregates, the return codes of refused logins, and which protocol violations by devices are tolerated. 4.4 and 5.8 select the conventions of EMQX for ports, metrics, HTTP authentication, web hooks and presence messages. If this key is not set and the node uses EMQ configuration files or environment variables, their release applies."},
	}
}

func clusterKeys() []Key {
	return []Key{
		{Name: "node.cookie", Type: SecretT, Public: shippedCookies, Guards: Administration,
			Doc: "Secret shared by all nodes of a cluster. A node that does not know it is refused. If it is not set, a random secret is generated in the data directory, which is sufficient for a single node. It must be set if the cluster port listens on an address other than loopback."},
		{Name: "node.alternate_cookie", Type: SecretT, Public: shippedCookies, Guards: Administration,
			Doc: "A second cookie that this node accepts from other nodes. Set it only while you change node.cookie in rolling restarts."},
		{Name: "cluster.name", Type: String, Default: "emqxcl", Check: checkWord,
			Doc: "Cluster name. Nodes with a different cluster name are refused."},
		{Name: "cluster.listen", Type: Address, Guards: Administration,
			Doc: "Address of the cluster port, on which the other nodes reach this node. The default is the host part of node.name with port 5370, or 127.0.0.1 for a single node without node.cookie. off disables clustering."},
		{Name: "cluster.role", Type: Enum, Enum: []string{"server", "tiebreaker"}, Default: "server",
			Doc: "What the node does in its cluster. A server serves clients. A tiebreaker opens no listener for clients, and adopts sessions only if no server can. It votes and stores copies, so that a cluster of two servers tolerates the loss of any one machine. A cluster has at most one tiebreaker."},
		{Name: "cluster.discovery", Type: Enum, Enum: []string{"manual", "static", "dns"}, Default: "manual",
			Doc: "How the node discovers other nodes. With manual, it runs alone until you run lacewing ctl cluster join. With static, it uses the list in cluster.static.seeds. With dns, it resolves cluster.dns.name."},
		{Name: "cluster.static.seeds", Type: List,
			Doc: "The nodes that form the initial cluster, including this one, for example n1@10.0.0.1,n2@10.0.0.2,n3@10.0.0.3. Use the same list on every node. Append :port to a host whose cluster port is not 5370. The cluster forms when all listed nodes are running and have no data. To build the cluster on a node that has data, list that node first. Any other node joins the existing cluster."},
		{Name: "cluster.dns.name", Type: String,
			Doc: "DNS name that resolves to all nodes, such as the name of a Kubernetes headless service."},
		{Name: "cluster.dns.type", Type: Enum, Enum: []string{"a", "srv"}, Default: "a",
			Doc: "DNS record type to query. With a, every node is assumed to use the same cluster port as this node. With srv, the records supply the ports."},
		{Name: "cluster.dns.expect", Type: Integer, Default: "3", Min: 1, Max: 64,
			Doc: "Number of nodes that form the initial cluster. Additional nodes join it."},
		{Name: "cluster.heartbeat", Type: Duration, Default: "1s", Min: 100, Max: 10000,
			Doc: "Interval between heartbeats, and the time after which an unresponsive leader is replaced. A silent node is reported as down after three heartbeats, and replaced after nine. Use the same value on every node."},
		{Name: "cluster.start_wait", Type: Duration, Default: "10s", Min: 0,
			Doc: "How long a starting node waits for a leader before it serves clients without a quorum, and how long it keeps its listeners closed while it catches up. A node that has a leader refuses clients until it has caught up, however long that takes."},
		{Name: "cluster.link.max_queue_bytes", Type: Bytesize, Default: "256MB", Min: 0,
			Doc: "Maximum size of the QoS 1 and 2 messages queued for each other node, in memory and on disk. At the limit, an alarm is raised and messages destined for that node are rejected with reason code 0x97. 0 means no limit."},
		{Name: "cluster.link.suback_wait", Type: Duration, Default: "1s", Min: 0,
			Doc: "How long another node may take to acknowledge a subscription before it counts as late. Session moves do not wait for a late node. A SUBACK waits until that node answers or is marked down, and new subscriptions are refused if it makes no progress for this time plus ten heartbeats. A node that has been stalled for three quarters of this time fetches the subscriptions before it acknowledges further messages."},
		{Name: "cluster.minority.connect", Type: Enum, Enum: []string{"refuse_persistent", "refuse_all", "allow"}, Default: "refuse_persistent",
			Doc: "Which clients a node accepts while it has no quorum and so cannot tell whether they have a session on another node. refuse_persistent accepts only clients that do not ask for a persistent session, refuse_all accepts none, and allow accepts all. When the quorum returns, the node closes those connections, and the clients connect again. If a client then has two persistent sessions, the one that was accepted without a quorum is discarded. Only with allow does a member of a replicated cluster serve while the others refuse its cookie or certificate since its start."},
		{Name: "cluster.takeover.wait_home", Type: Duration, Default: "5m", Min: 0,
			Doc: "How long clients are asked to retry (reason code 0x88) while the node that has their persistent session is down, counted from the first such client. After this time they get an empty session, and their queued messages are lost. 0 gives them an empty session at once. A client that asks for a clean start never waits. The same time, but at least 10 seconds, limits how long new messages for a session that has just moved wait for older messages on such a node; after that they are delivered out of order."},
		{Name: "cluster.handover_timeout", Type: Duration, Default: "15s", Min: 0,
			Doc: "How long a graceful shutdown may spend moving streams and the persistent sessions of connected clients to other nodes, so that the streams continue to record and the clients can reconnect at once. At most half of node.shutdown_timeout is used. With 0, they stay on the node, and the clients wait for it to return."},
		{Name: "cluster.replication.copies", Type: Enum, Enum: []string{"auto", "1", "3", "5"}, Default: "auto", Hot: true, App: "emqx", Unlisted: true,
			Doc: "Number of nodes that store a copy of each node's sessions and queued messages. With 3 copies, one node can be lost together with its disk, and with 5 copies two nodes. auto means 1 in a cluster of fewer than three nodes, 5 from five nodes on, and otherwise 3. Use the same value on every node, or change it for all nodes with lacewing ctl config set."},
		{Name: "cluster.replication.rack", Type: String,
			Doc: "The node's failure domain, such as a rack or an availability zone. Copies are placed so that the loss of one rack leaves a quorum of them, if there are enough racks."},
		{Name: "cluster.replication.restart_grace", Type: Duration, Default: "15s", Min: 0, Hot: true, App: "emqx", Unlisted: true,
			Doc: "How long the other nodes wait for a node that has shut down gracefully or is starting, before they adopt its replicated sessions. Clients whose sessions are on that node wait during this time."},
		{Name: "cluster.replication.replace_after", Type: Duration, Default: "5m", Min: 0, Hot: true, App: "emqx", Unlisted: true,
			Doc: "How long a node may be down before the copies that it stores are rebuilt on other nodes. This requires more nodes than copies."},
		{Name: "cluster.autoclean", Type: Duration, Default: "0s", Min: 0,
			Doc: "How long a non-voting node may be down before it is removed from the cluster, as with force-leave. Its sessions are then lost. 0 means never. Voting nodes are never removed automatically, because that would shrink the quorum."},
		{Name: "cluster.tls.keyfile", Type: String,
			Doc: "Private key for the cluster port, in PEM format. When keyfile, certfile and cacertfile are all set, the nodes use TLS and verify each other's certificates."},
		{Name: "cluster.tls.certfile", Type: String,
			Doc: "Certificate chain for the cluster port, in PEM format. It must be valid for both server and client authentication, and for the host part of node.name or for cluster.dns.name. It is reloaded together with the listeners' certificates."},
		{Name: "cluster.tls.cacertfile", Type: String, Guards: Administration, Permissive: WhenEmpty,
			Doc: "Certificates of the certificate authorities (CAs) that sign the node certificates, in PEM format."},
	}
}

func logKeys() []Key {
	return []Key{
		{Name: "log.level", Aliases: []string{"log.console.level"}, Type: Enum, Enum: LogLevels, Default: "warning", Hot: true, App: "emqx",
			V2:  []V2{{App: "emqttd", Key: "log.console.level", Datatype: enumWord}},
			Doc: "Minimum level to log. warning includes alarms, cluster membership changes and failed handshakes. Startup, shutdown and reload messages are logged at every level."},
		{Name: "log.connections", Type: Flag, Default: "off", Hot: true, Unlisted: true,
			Doc: "Whether each connection and disconnection of a client is logged, at every log.level. Each minute has at most 20 such lines for a client ID, and 6000 in all."},
		{Name: "log.format", Type: Enum, Enum: []string{"text", "json"}, Default: "text",
			Doc: "Format of the log, which is written to standard output."},
	}
}

// Descriptions that several keys share.
const (
	addressDoc        = "Listen address for %s." + addressSyntaxDoc
	addressSyntaxDoc  = " A port alone listens on all IPv4 and IPv6 addresses. With port 0, the system chooses a port, which is logged. off disables the listener."
	acceptorsDoc      = "Number of connections that the listener can accept concurrently."
	maxHTTPClientsDoc = "Maximum number of clients that are served at a time. Further requests wait for up to 10 seconds, and then get status 503. Up to 16 times as many connections can be open."
	mountpointDoc     = "End it with a slash. ${clientid} or %c stands for the client ID, ${username} or %u for the username, and ${client_attrs.NAME} for a client attribute. A client is refused if the substituted value begins with $, or contains /, + or #, or if it lacks the attribute. Any other placeholder refuses all clients."
	accessDoc         = "Rule that allows or denies connections by source address, for example allow 10.0.0.0/8. Rules are checked in numerical order, and the first match decides. If no rule matches, the connection is allowed. Behind a proxy, the rules see the proxy's address, and bans see the client's."
)

func listenerKeys() []Key {
	type kind struct {
		proto, title string
		address      map[string]string
		acceptors    map[string]string
		max          map[string]string
	}
	kinds := []kind{
		{"tcp", "MQTT over TCP", map[string]string{"external": "1883", "internal": "127.0.0.1:11883"},
			map[string]string{"external": "8", "internal": "4"}, map[string]string{"external": "1024000", "internal": "1024000"}},
		{"ssl", "MQTT over TLS", map[string]string{"external": "8883"}, map[string]string{"external": "16"}, map[string]string{"external": "102400"}},
		{"ws", "MQTT over WebSocket", map[string]string{"external": "8083"}, map[string]string{"external": "4"}, map[string]string{"external": "102400"}},
		{"wss", "MQTT over secure WebSocket", map[string]string{"external": "8084"}, map[string]string{"external": "4"}, map[string]string{"external": "102400"}},
	}
	var keys []Key
	for _, k := range kinds {
		p := "listener." + k.proto + ".$name"
		named := map[string]map[string]string{p: k.address, p + ".acceptors": k.acceptors, p + ".max_connections": k.max}
		if k.proto == "tcp" {
			named[p+".zone"] = map[string]string{"internal": "internal"}
		}
		for _, key := range streamKeys(p, k.title) {
			key.Named = named[key.Name]
			keys = append(keys, key)
		}
		keys = append(keys, Key{Name: p + ".require_username", Type: Flag, Default: "off", Unlisted: true, Guards: Logins, Permissive: "false",
			Doc: "Refuses a client that has no username, before any authentication plugin is called. It does not verify the username."})
		keys = append(keys, Key{Name: p + ".ipv6_only", Type: Flag, Default: "off", Unlisted: true, Guards: Logins, Permissive: "false",
			Doc: "Whether a listener on a port alone, or on [::], leaves out IPv4. Another listener can then have the same port on 0.0.0.0."})
		if k.proto == "ws" || k.proto == "wss" {
			keys = append(keys, webSocketKeys(p, ".mqtt_path", "/mqtt")...)
		}
		if k.proto == "ssl" || k.proto == "wss" {
			keys = append(keys, tlsKeys(p, "listener")...)
			keys = append(keys, Key{Name: p + ".max_record_size", Type: Bytesize, Default: "16KB", Min: 512, Max: 16 << 10, Guards: Nothing,
				Doc: "Maximum amount of data in one TLS record to a client. Lower it for devices that have a small TLS buffer and do not announce it. A client that announces a lower limit in its handshake gets that limit. A session ticket above the limit is not sent."})
		}
		keys = append(keys, peerCertKeys(p)...)
	}
	for i := range keys {
		keys[i].For = "external"
		keys[i].Hot = true
	}
	return keys
}

// streamKeys returns the keys of a TCP-based listener, with the prefix p. what names its protocol.
func streamKeys(p, what string) []Key {
	return []Key{
		{Name: p, Type: Address, Guards: Logins, PerNode: true,
			Doc: fmt.Sprintf(addressDoc, what)},
		{Name: p + ".acceptors", Type: Integer, Default: "4", Min: 1, Max: 1024, Guards: Nothing,
			Doc: acceptorsDoc},
		{Name: p + ".max_connections", Aliases: []string{p + ".max_clients"}, Type: Integer, Default: "102400", Min: 1, Guards: Nothing,
			Doc: "Maximum number of concurrent connections. Additional connections are closed immediately."},
		{Name: p + ".max_conn_rate", Type: Integer, Default: "0", Min: 0, Guards: Nothing,
			Doc: "Maximum number of connections accepted per second. Additional connections wait. Once clients give up waiting, the oldest connections are closed. 0 means no limit."},
		{Name: p + ".zone", Type: String, Default: "external", Check: checkWord, Guards: Logins,
			Doc: "Zone whose settings apply to this listener's clients."},
		{Name: p + ".mountpoint", Type: String, Check: checkMountpoint, Guards: Topics, Permissive: WhenEmpty,
			Doc: "Prefix that is added to every topic that this listener's clients use, and removed from the messages they receive. " + mountpointDoc},
		{Name: p + ".tenant", Type: String, Check: checkTenant, Guards: Topics, Permissive: WhenEmpty,
			Doc: "Tenant that all clients of this listener belong to. They are refused while it does not exist. Authenticators see their client IDs and usernames with the prefix NAME:."},
		{Name: p + ".rate_limit", Type: Rate, Default: "0", Guards: Nothing,
			Doc: "Maximum bytes per second read from one connection, optionally followed by a comma and a burst size. It limits the average: a client that is above it is paused for correspondingly longer. 0 means no limit."},
		{Name: p + ".access.$N", Type: Access, Guards: Logins,
			Doc: accessDoc},
		{Name: p + ".proxy_protocol", Type: Flag, Default: "off", Guards: Identity, Permissive: "true",
			Doc: "Whether connections must begin with a PROXY protocol header (version 1 or 2), in which a load balancer passes on the client's address."},
		{Name: p + ".proxy_protocol_timeout", Type: Duration, Default: "3s", Min: 1, Guards: Nothing,
			Doc: "Timeout for receiving the PROXY protocol header."},
		{Name: p + ".tcp_keepalive", Type: String, Default: "600,60,10", Check: checkKeepAlive, Guards: Nothing,
			Doc: "TCP keepalive for clients that have no MQTT keep-alive, as three numbers: idle seconds before the first probe, seconds between probes, and unanswered probes after which the connection is closed. Clients with an MQTT keep-alive are not probed. off disables probes."},
		{Name: p + ".backlog", Type: Integer, Default: "4096", Min: 1, Max: 1 << 20, Guards: Nothing,
			Doc: "Maximum number of connections waiting to be accepted. The operating system caps it at net.core.somaxconn."},
		{Name: p + ".recbuf", Type: Bytesize, Default: "0", Min: 0, Max: 1 << 30, Guards: Nothing,
			Doc: "Socket receive buffer size for each connection. 0 lets the operating system size it automatically."},
		{Name: p + ".sndbuf", Type: Bytesize, Default: "0", Min: 0, Max: 1 << 30, Guards: Nothing,
			Doc: "Socket send buffer size for each connection. 0 lets the operating system size it automatically."},
	}
}

func peerCertKeys(p string) []Key {
	return []Key{{Name: p + ".peer_cert_as_username", Type: Enum, Enum: []string{"off", "cn", "dn", "rfc2253", "crt", "san_dns", "san_uri", "san_email"}, Default: "off", Guards: Identity, Permissive: "off",
		Doc: "Take the username from the client certificate: its common name (cn), its distinguished name (dn), that name as OpenSSL and mosquitto write it (rfc2253), the whole certificate in binary DER form (crt), or the DNS name, URI or mail address among its subject alternative names (san_dns, san_uri, san_email). A certificate that has no alternative name of the selected kind, or several different ones, is refused. Behind a load balancer that terminates TLS, the name comes from the PROXY protocol version 2 header. A client without a certificate is accepted only if an authentication plugin accepts its password."},
		{Name: p + ".peer_cert_first_cn", Type: Flag, Default: "off", Unlisted: true, Guards: Identity, Permissive: "false",
			Doc: "Whether the username is the first of a certificate's common names, as in mosquitto. With off, it is the last."},
		{Name: p + ".peer_cert_login", Type: Flag, Default: "off", Guards: Logins, Permissive: "true",
			Doc: "Whether a verified client certificate is a complete login. If so, the client needs no password, authentication plugins are skipped, and allow_anonymous does not apply. The username is the certificate's common name unless peer_cert_as_username selects something else. Requires verify = verify_peer with a private CA in cacertfile, or proxy_protocol on a port that only the load balancer can reach."},
	}
}

func tlsKeys(p, what string) []Key {
	return []Key{
		{Name: p + ".keyfile", Type: String, Guards: Nothing,
			Doc: "Private key of the " + what + ", in PEM or DER format, without a passphrase. With several certificates in certfile, it contains the key of each. If neither keyfile nor certfile is set, self-signed certificates are generated in the data directory: one with ECDSA, and one with RSA for older devices."},
		{Name: p + ".certfile", Type: String, Guards: Nothing,
			Doc: "Certificate of the " + what + " and its chain, in PEM or DER format, in any order. With several certificates, each client gets one that matches its server name and key type. The node loads a changed certificate and key within a minute."},
		{Name: p + ".cacertfile", Type: String, Guards: Logins, Permissive: WhenEmpty, PerNode: true,
			Doc: "Certificate authority (CA) certificates, in PEM or DER format. With verify_peer, client certificates are verified against them. Intermediate certificates that are missing from certfile are also taken from this file."},
		{Name: p + ".crlfile", Type: String, Guards: Logins, Permissive: WhenEmpty, PerNode: true,
			Doc: "Certificate revocation lists (CRLs), in PEM or DER format. The file needs a list from each CA that issues client certificates, and those CAs must be in cacertfile. The node reloads the file when it changes, and disconnects MQTT clients whose certificate is revoked. Requires verify = verify_peer."},
		{Name: p + ".require_current_crl", Type: Flag, Default: "off", Unlisted: true, Guards: Logins, Permissive: "false",
			Doc: "Whether an expired list in crlfile rejects all clients of its CA, as in mosquitto. With off, the list still applies."},
		{Name: p + ".verify", Type: Enum, Enum: []string{"verify_none", "verify_peer"}, Default: "verify_none", Guards: Logins, Permissive: "verify_none",
			Doc: "With verify_peer, the listener requests a client certificate and refuses any certificate that is not signed by a CA in cacertfile, which must be set."},
		{Name: p + ".fail_if_no_peer_cert", Type: Flag, Default: "off", Guards: Logins, Permissive: "false",
			Doc: "Whether a client that presents no certificate is refused. Requires verify = verify_peer."},
		{Name: p + ".tls_versions", Type: List, Enum: []string{"tlsv1.3", "tlsv1.2", "tlsv1.1", "tlsv1"}, Default: "tlsv1.3,tlsv1.2", Guards: Nothing,
			Doc: "TLS versions to accept. Every version between the lowest and the highest listed is enabled. tlsv1 and tlsv1.1 are insecure and are logged at startup; enable them only for devices that support nothing newer."},
		{Name: p + ".ciphers", Type: List, Guards: Nothing,
			Doc: "Cipher suites for TLS 1.2 and earlier, by IANA or OpenSSL name. Unsupported names are ignored. The default is a secure set, extended with the suites that old devices need if tlsv1 or tlsv1.1 is enabled."},
		{Name: p + ".reuse_sessions", Type: Flag, Default: "on", Guards: Nothing,
			Doc: "Whether clients get session tickets, with which they can resume a TLS session. A ticket contains the client's certificate chain, so turn this off for devices that have a small TLS buffer and do not announce it."},
		{Name: p + ".handshake_timeout", Type: Duration, Default: "15s", Min: 1, Guards: Nothing,
			Doc: "Timeout for the TLS handshake."},
	}
}

func httpKeys() []Key {
	listener := func(prefix, what, port, acceptors, tlsAcceptors string, aliases ...string) []Key {
		http, https := prefix+".listener.http", prefix+".listener.https"
		with := func(suffix string) (out []string) {
			for _, a := range aliases {
				out = append(out, a+suffix)
			}
			return out
		}
		keys := []Key{
			{Name: http, Aliases: aliases, Type: Address, Default: port, Guards: Administration,
				Doc: fmt.Sprintf(addressDoc, what)},
			{Name: http + ".acceptors", Aliases: with(".acceptors"), Type: Integer, Default: acceptors, Min: 1, Max: 1024,
				Doc: acceptorsDoc},
			{Name: http + ".max_clients", Aliases: with(".max_clients"), Type: Integer, Default: "512", Min: 1,
				Doc: maxHTTPClientsDoc},
			{Name: http + ".access.$N", Aliases: with(".access.$N"), Type: Access, Guards: Administration,
				Doc: accessDoc},
			{Name: https + ".access.$N", Type: Access, Guards: Administration,
				Doc: accessDoc},
			{Name: https, Type: Address, Default: "off", Guards: Administration,
				Doc: "HTTPS listen address for " + what + ". off disables the listener."},
			{Name: https + ".acceptors", Type: Integer, Default: tlsAcceptors, Min: 1, Max: 1024,
				Doc: acceptorsDoc},
			{Name: https + ".max_clients", Type: Integer, Default: "512", Min: 1,
				Doc: maxHTTPClientsDoc},
		}
		for _, k := range tlsKeys(https, "listener") {
			if k.IsGuard() {
				k.Guards = Administration
			}
			keys = append(keys, k)
		}
		return keys
	}
	keys := listener("management", "the REST API (used with API keys)", "8080", "2", "2", "listener.api.mgmt")
	keys[0].Compat = map[Release]string{Release4: "8081"}
	keys = append(keys,
		Key{Name: "management.public_metrics", Type: Flag, Default: "off", Compat: map[Release]string{Release4: "on", Release5: "on"},
			Doc: "Whether /api/v5/prometheus/stats and /api/v4/emqx_prometheus are served without credentials, as in EMQX. It does not affect /metrics."},
		Key{Name: "management.allowed_origins", Type: List, Hot: true, Check: checkWebOrigins,
			Doc: "Comma-separated origins whose web pages may call the REST APIs on the API and dashboard listeners (CORS), for example https://app.example.com. By default, none may. Wildcards are not accepted."},
		Key{Name: "management.bootstrap_file", Type: String, AtStart: true,
			Doc: "File with one API key on each line, as KEY:SECRET or KEY:SECRET:ROLE. The keys follow the file until a command changes or deletes them. Removing a line deletes its key, but removing this setting deletes none. The roles are administrator (the default), operator, viewer, publisher and provisioner."},
		Key{Name: "management.max_row_limit", Type: Integer, Default: "10000", Min: 1, Max: 1000000,
			Doc: "Default and maximum number of rows in one page of a v3 or v4 API response."},
		Key{Name: "management.v3_dialect", Type: Enum, Enum: []string{"items", "code"}, Default: "items", Compat: map[Release]string{Release3: "code"},
			Doc: "Response format of the v3 API: items is the documented format, and code is the format that EMQ X 3.0 to 3.2 actually used."},
		Key{Name: "management.v2_aggregates", Type: Enum, Enum: []string{"object", "array"}, Default: "object", Compat: map[Release]string{Release2: "array"},
			Doc: "Format of the v2 API responses that list the listeners, metrics and stats of all nodes: an object keyed by node name, or an array that contains that object."},
		Key{Name: "management.metric_names", Type: Enum, Enum: []string{"slash", "dot"}, Default: "slash",
			Doc: "Style of metric and stat names in the v3 API: slash gives packets/received, and dot gives packets.received, as in EMQ X 3.2 and later."},
		Key{Name: "management.bootstrap_app.id", Type: String, AtStart: true,
			Doc: "ID of an API key (EMQ calls it an application) that the node creates. It follows the configuration until a command changes or deletes it."},
		Key{Name: "management.bootstrap_app.secret", Type: SecretT, AtStart: true, Public: []string{"public"},
			Doc: "Secret of the API key named by management.bootstrap_app.id. If it is not set, a random secret is generated."},
	)
	for i := range keys {
		keys[i].Plugin = "management"
	}
	dashboard := append(listener("dashboard", "the console and the REST APIs (used by admin users)", "18083", "4", "2"),
		Key{Name: "dashboard.default_user.login", Type: String, AtStart: true, Default: "admin",
			Doc: "Name of the admin user that the node creates."},
		Key{Name: "dashboard.default_user.password", Type: SecretT, AtStart: true, Default: "public",
			Doc: "Password of the default admin user. A change applies until a command has changed the password. The password public replaces no other, and is accepted only from the node's own machine. Unless this key is set to it, it stops working when lacewing ctl or the configuration adds the first login for MQTT clients."},
		Key{Name: "dashboard.login_timeout", Type: Duration, Default: "12h", Min: 60_000, Max: 30 * 86_400_000, Hot: true,
			Doc: "Period of inactivity after which a console login expires."},
	)
	for i := range dashboard {
		dashboard[i].Plugin = "dashboard"
	}
	return append(keys, dashboard...)
}

func mqttKeys() []Key {
	return []Key{
		{Name: AnonymousKey, Aliases: []string{"allow_anonymous"}, Type: Flag, Default: auto, Auto: "false", Original: "true", Hot: true, App: "emqx", Datatype: enumWord,
			Guards: Logins, Permissive: "true", Order: []string{"false", auto, "true"},
			V2:  []V2{{App: "emqttd", Key: "mqtt.allow_anonymous", Datatype: enumWord}},
			Doc: "Whether a client is accepted when no authentication plugin decides its login: true, false or auto. With auto, a client needs a login, but while no authentication plugin is loaded, it is enough to connect from 127.0.0.1 or ::1 without a proxy, or to have a certificate that the listener's cacertfile verifies. With the configuration of EMQX 5, the default admits every client until the first authentication plugin is loaded. Clients that are no longer admitted are disconnected, unless compat.release names EMQ 2.x or 3.x."},
		{Name: "tenants.required", Type: Flag, Default: "off", Hot: true, App: "emqx", Unlisted: true, Guards: Logins, Permissive: "false",
			Doc: "Whether a client that belongs to no tenant is refused. It does not apply to a superuser, or in a zone with enable_acl = off. Changing this key does not disconnect clients."},
		{Name: NoMatchKey, Aliases: []string{"acl_nomatch"}, Type: Enum, Enum: []string{auto, "allow", "deny"}, Default: auto, Auto: "allow", Original: "allow", Hot: true, App: "emqx",
			Guards: Topics, Permissive: "allow", Order: []string{"deny", auto, "allow"},
			V2:  []V2{{App: "emqttd", Key: "mqtt.acl_nomatch", Datatype: enumWord}},
			Doc: "Whether a publish or subscribe is allowed when no access rule (ACL) matches it. auto denies it if the common rules, or the client's own list, rows or token, have an allow rule, or if a backend is asked for rules. Otherwise auto allows it. With the configuration files of EMQ or EMQX, the default is allow."},
		{Name: TrustUsernamesKey, Type: Flag, Default: "off", Original: "on", Hot: true, Guards: Topics, Permissive: "true",
			Doc: "Whether a client gets the rights and the mountpoint of a username that its login has not verified. With on, a login by auth_clientid, or a token that names no user, can use the topics of every user. With the configuration files of EMQ or EMQX, the default is on."},
		{Name: "mqtt.acl_include_mountpoint", Type: Flag, Default: "on", Hot: true, Guards: Topics, Permissive: "false",
			Doc: "Whether access rules are checked against a topic with the client's mountpoint. With off, they see the topic as the client has sent it, as in EMQX 5."},
		{Name: ACLFileKey, Aliases: []string{"acl_file"}, Type: String, Default: DefaultACLFile, Hot: true, App: "emqx", Guards: Topics, PerNode: true,
			V2:  []V2{{App: "emqttd", Key: "mqtt.acl_file", Datatype: "string"}},
			Doc: "File with this node's access rules (ACL); see docs/guides/access.md. By default, the node looks for acl.conf beside the configuration file, then for etc/acl.conf in the working directory and in the data directory. If none of these exists at startup, the built-in rules apply, but a node that has used a file before rejects clients."},
		{Name: MatchDollarKey, Type: Flag, Default: "on", Hot: true, Guards: Topics, Permissive: "true",
			Doc: "Whether an allow rule that begins with a wildcard or a placeholder matches topics that begin with $, other than $SYS. With off, it matches only $delayed, as in mosquitto. The key has no effect with the files of EMQX 5, where it is always off."},
		{Name: UserImportKey, Type: String, Guards: Nothing,
			Doc: "File with usernames and password hashes, in the format of lacewing ctl users export. Setting it loads auth_username. A starting node imports each line that its cluster has not seen, and rejects clients until then. The first import of a name replaces a stored user. A user that was changed or deleted since stays as it is. The file may be deleted after its import."},
		{Name: "mqtt.user_acl", Type: Flag, Default: "on", Hot: true, App: "emqx", Unlisted: true, Guards: Topics, Permissive: "false",
			Doc: "Whether the access rules of users (lacewing ctl acl user) apply. They can be edited while this key is off."},
		{Name: "mqtt.cache_acl", Aliases: []string{"enable_acl_cache"}, Type: Flag, Default: "true", Hot: true, App: "emqx", Datatype: enumWord, Guards: Nothing,
			V2:  []V2{{App: "emqttd", Key: "mqtt.cache_acl", Datatype: enumWord}},
			Doc: "Whether each connection caches the ACL decisions that need a backend, or rules that cannot be indexed. With off, a dry run checks no published topics."},
		{Name: "acl_cache_max_size", Type: Integer, Default: "32", Min: 1, Max: 65536, Hot: true, App: "emqx", Guards: Nothing,
			Doc: "Maximum number of ACL decisions cached for each connection. A new decision evicts the oldest."},
		{Name: "acl_cache_ttl", Type: Duration, Default: "1m", Min: 1, Hot: true, App: "emqx", Guards: Nothing,
			Doc: "Time after which a cached ACL decision, and a backend's answer with a client's rules, expires."},
		{Name: "acl_deny_action", Type: Enum, Enum: []string{"ignore", "disconnect"}, Default: "ignore", Hot: true, App: "emqx", Guards: Nothing,
			Doc: "What happens to a client after a denied publish: ignore leaves it connected, and disconnect closes its connection."},
		{Name: "mqtt.max_packet_size", Type: Bytesize, Default: "1MB", Min: 16, Max: 256<<20 + 4, Hot: true, App: "emqx", Guards: Nothing,
			V2:  []V2{{App: "emqttd", Key: "mqtt.max_packet_size", Datatype: "bytesize"}},
			Doc: "Maximum size of a packet from a client. A larger packet closes the connection."},
		{Name: "mqtt.max_clientid_len", Type: Integer, Default: "1024", Min: 23, Max: 65535, Hot: true, App: "emqx", Guards: Nothing,
			V2:  []V2{{App: "emqttd", Key: "mqtt.max_clientid_len", Datatype: "integer"}},
			Doc: "Maximum length of a client ID, in bytes. A client with a longer ID is refused."},
		{Name: "mqtt.max_topic_levels", Type: Integer, Default: "0", Min: 0, Max: 4096, Hot: true, App: "emqx", Guards: Nothing,
			Doc: "Maximum number of levels in a topic name or filter. 0 means that only the length is limited."},
		{Name: "mqtt.max_qos_allowed", Type: Integer, Default: "2", Min: 0, Max: 2, Hot: true, App: "emqx", Guards: Nothing,
			Doc: "Maximum QoS. Subscriptions are granted at most this QoS, and a publish with a higher QoS is refused."},
		{Name: "mqtt.max_topic_alias", Type: Integer, Default: "32", Min: 0, Max: 65535, Hot: true, App: "emqx", Guards: Nothing,
			Doc: "Maximum number of topic aliases that an MQTT 5 client may use when publishing. 0 disables them."},
		{Name: "mqtt.retain_available", Type: Flag, Default: "true", Hot: true, App: "emqx", Guards: Nothing,
			Doc: "Whether clients may publish retained messages."},
		{Name: "mqtt.wildcard_subscription", Type: Flag, Default: "true", Hot: true, App: "emqx", Guards: Nothing,
			Doc: "Whether clients may subscribe with wildcards."},
		{Name: "mqtt.shared_subscription", Type: Flag, Default: "true", Hot: true, App: "emqx", Guards: Nothing,
			Doc: "Whether clients may use shared subscriptions."},
		{Name: "mqtt.websocket_protocol_header", Aliases: []string{"listener.ws.external.verify_protocol_header", "listener.wss.external.verify_protocol_header"}, Guards: Nothing,
			Type: Flag, Default: "on", Hot: true, App: "emqx",
			V2:  []V2{{App: "emqttd", Key: "mqtt.websocket_protocol_header", Datatype: "flag"}},
			Doc: "Whether a WebSocket client must offer the subprotocol mqtt or mqttv3.1."},
		{Name: "mqtt.mqueue.low_watermark", Type: Percent, Default: "20%", Hot: true, App: "emqx", Guards: Nothing,
			V2:  []V2{{App: "emqttd", Key: "mqtt.mqueue.low_watermark", Datatype: "percent"}},
			Doc: "Fill level of a session's queue, as a percentage of its limits, below which a session's queue alarm is cleared."},
		{Name: "mqtt.mqueue.high_watermark", Type: Percent, Default: "60%", Hot: true, App: "emqx", Guards: Nothing,
			V2:  []V2{{App: "emqttd", Key: "mqtt.mqueue.high_watermark", Datatype: "percent"}},
			Doc: "Fill level of a session's queue, as a percentage of its limits, above which the alarm queue_high_watermark.CLIENTID is raised."},
	}
}

// authKeys returns the keys that order the authentication plugins and limit their calls to external backends. The
// limits have no App, so the EMQ APIs do not list them, and they take effect when the configuration is reloaded.
func authKeys() []Key {
	return []Key{
		{Name: "auth.order", Type: List, Hot: true, App: "emqx", Check: pluginNames, Guards: Logins,
			Doc: "Comma-separated authentication plugins, in the order in which they are consulted for logins and access rules. The first plugin that knows the client decides. The names emqx_auth_mysql, auth_mysql and mysql are equivalent. Plugins that are not listed come last. The name internal places the access lists and the ACL file, which otherwise follow all plugins. By default, the most recently loaded plugin comes first."},
		{Name: "auth.max_concurrent", Type: Integer, Default: "64", Min: 1, Max: 100000, Hot: true,
			Doc: "Maximum number of concurrent logins for each authentication backend (a database or service), unless the plugin has its own limit, such as a pool size. This limit, auth.max_queue_len, auth.queue_timeout and auth.timeout also apply, separately, to ACL lookups. When an ACL lookup cannot complete in time, the previous result applies, or else the plugin's setting for a failed lookup."},
		{Name: "auth.max_queue_len", Type: Integer, Default: "100000", Min: 1, Max: 10000000, Hot: true,
			Doc: "Maximum number of logins waiting for each authentication backend. Additional clients are refused with Server unavailable. They are never accepted unchecked."},
		{Name: "auth.queue_timeout", Type: Duration, Default: "1m", Min: 1, Hot: true,
			Doc: "Maximum time that a login waits in the queue of an authentication backend. After it, the client is refused with Server unavailable."},
		{Name: "auth.timeout", Type: Duration, Default: "10s", Min: 1, Hot: true,
			Doc: "Timeout for an authentication backend's response, not counting time in the queue, unless the plugin has its own timeout. After it, the client is refused with Server unavailable."},
	}
}

func zoneKeys() []Key {
	z := func(k Key) Key {
		k.Name, k.For, k.Hot, k.App = "zone.$name."+k.Name, "external", true, "emqx"
		return k
	}
	v2 := func(key, datatype string) []V2 { return []V2{{App: "emqttd", Key: key, Datatype: datatype}} }
	inherit := func(name, parent string, t Type, k Key) Key {
		k.Name, k.Type, k.Inherit = name, t, parent
		k.Doc = "Overrides " + parent + " for this zone."
		return z(k)
	}
	return []Key{
		z(Key{Name: "idle_timeout", Type: Duration, Default: "15s", Min: 1, V2: v2("mqtt.client.idle_timeout", "duration"), Guards: Nothing,
			Doc: "Timeout for receiving CONNECT on a new connection."}),
		z(Key{Name: "publish_limit", Type: Rate, Default: "0", V2: v2("mqtt.client.max_publish_rate", "integer"), Guards: Nothing,
			Doc: "Maximum publish rate of a client: messages per second with an optional burst size (100,500), or messages per period (10,1m). The client is paused at the limit. A change also applies to connected clients. 0 means no limit."}),
		inherit("allow_anonymous", "mqtt.allow_anonymous", Flag, Key{}),
		z(Key{Name: "enable_authn", Type: Flag, Default: "on", Unlisted: true, Guards: Logins, Permissive: "false",
			Doc: "Whether the authentication plugins check the clients of this zone's listeners. With off, passwords are ignored, a client may use any username, and allow_anonymous decides whether it may connect."}),
		z(Key{Name: "auth_plugins", Type: List, Unlisted: true, Guards: Logins,
			Doc: "Authentication plugins that check the logins of this zone's listeners, such as auth_jwt. If it is empty, all do. While one of them is not loaded, only the others admit clients, whatever allow_anonymous says. The access rules of all plugins still apply."}),
		z(Key{Name: "client_attrs", Type: String, Unlisted: true, Check: checkClientAttributes, Guards: Topics,
			Doc: "Attributes that the clients of this zone's listeners get when they connect, as NAME = EXPRESSION pairs separated by semicolons, such as site = nth(1, tokens(clientid, '-')). docs/reference/access-rules.md lists the variables and functions."}),
		z(Key{Name: "enable_acl", Type: Flag, Default: "on", Named: map[string]string{"internal": "on"}, OriginalFor: map[string]string{"internal": "off"}, Guards: Topics, Permissive: "false",
			Doc: "Whether access rules (ACL) are checked for this zone's clients. With EMQ's configuration file, the default of the zone internal is off."}),
		z(Key{Name: "acl_wide_filters", Type: Flag, Default: "off", Unlisted: true, Guards: Topics, Permissive: "true",
			Doc: "Whether a filter that is wider than the client's allow rules, such as #, is granted. The client then receives only the topics that the rules allow. It has no effect with the defaults of EMQ or EMQX."}),
		z(Key{Name: "acl_suspend_filters", Type: Flag, Default: "off", Unlisted: true, Guards: Nothing,
			Doc: "Whether a filter that the access rules deny is granted as a suspended subscription, instead of being refused. It delivers nothing until the rules allow it, as in mosquitto. A replay is still refused."}),
		z(Key{Name: "enable_ban", Type: Flag, Default: "on", Guards: Logins, Permissive: "false",
			Doc: "Whether banned clients are refused."}),
		z(Key{Name: "enable_stats", Type: Flag, Default: "on", Guards: Nothing, V2: []V2{
			{App: "emqttd", Key: "mqtt.client.enable_stats", Datatype: "flag"}, {App: "emqttd", Key: "mqtt.session.enable_stats", Datatype: "flag"}},
			Doc: "Whether session lists show each session's metrics (queued, in-flight and delivered messages). With off, they are shown as 0."}),
		inherit("acl_deny_action", "acl_deny_action", Enum, Key{Enum: []string{"ignore", "disconnect"}}),
		inherit("max_packet_size", "mqtt.max_packet_size", Bytesize, Key{Min: 16, Max: 256<<20 + 4}),
		z(Key{Name: "max_payload_size", Type: Bytesize, Default: "0", Min: 0, Max: 256 << 20, Unlisted: true, Guards: Nothing,
			Doc: "Maximum payload of a message or will. A larger message is dropped and counted, and its publisher stays connected. Only an MQTT 5 publisher learns of that, from reason code 0x83. A client with a larger will is refused. The value of the zone external also applies to the messages that bridges receive. 0 means no limit."}),
		z(Key{Name: "strict_topics", Type: Flag, Default: auto, Auto: "false", Original: "off", Order: []string{"true", auto, "false"}, Unlisted: true, Guards: Nothing,
			Doc: "Whether control characters and Unicode noncharacters are rejected, because subscribers that use libmosquitto fail on them: auto, on or off. auto rejects them in the topics, filters and message properties of clients, drops such a will, and raises the alarm unportable_topic. It refuses no connection. on also refuses such a will, client ID or username, disconnects an MQTT 3 client that publishes such a topic with QoS 1 or 2, and raises no alarm. In the zone external, on also applies to the messages that bridges receive. off accepts them, and raises the alarm for a topic. With the configuration files of EMQ or EMQX, the default is off."}),
		z(Key{Name: "origin", Type: Flag, Default: "off", Unlisted: true, Guards: Nothing,
			Doc: "Whether the MQTT 5 subscribers of this zone get the origin of each message in the user property lw-from: the time of its first arrival, an ID, and its publisher's client ID and verified username."}),
		z(Key{Name: "trust_origin", Type: Flag, Default: "off", Unlisted: true, Guards: Topics, Permissive: "true",
			Doc: "Whether the node believes the origin that a client of this zone sends with a message. Turn it on only for a zone of bridges that have origin = on. A node with any setting for origins removes the user property lw-from from the messages of all other clients."}),
		inherit("max_clientid_len", "mqtt.max_clientid_len", Integer, Key{Min: 23, Max: 65535}),
		inherit("max_topic_levels", "mqtt.max_topic_levels", Integer, Key{Min: 0, Max: 4096}),
		inherit("max_qos_allowed", "mqtt.max_qos_allowed", Integer, Key{Min: 0, Max: 2}),
		inherit("max_topic_alias", "mqtt.max_topic_alias", Integer, Key{Min: 0, Max: 65535}),
		inherit("retain_available", "mqtt.retain_available", Flag, Key{}),
		inherit("wildcard_subscription", "mqtt.wildcard_subscription", Flag, Key{}),
		inherit("shared_subscription", "mqtt.shared_subscription", Flag, Key{}),
		z(Key{Name: "server_keepalive", Type: Integer, Default: "0", Min: 0, Max: 65535, Guards: Nothing,
			Doc: "Keep-alive, in seconds, that MQTT 5 clients are told to use instead of their own. 0 leaves the client's value unchanged."}),
		z(Key{Name: "max_keepalive", Type: Integer, Default: "0", Min: 0, Max: 65535, Unlisted: true, Guards: Nothing,
			Doc: "Longest keep-alive, in seconds. An MQTT 5 client that asks for a longer one, or for none, is told to use this value. Such a client of MQTT 3.1 or 3.1.1 cannot be told, and is refused. 0 means no limit."}),
		z(Key{Name: "keepalive_backoff", Type: Float, Default: "0.75", Min: 0.5, Max: 10, V2: v2("mqtt.keepalive_backoff", "float"), Guards: Nothing,
			Doc: "Factor for the keep-alive timeout, which is 2 times this value times the client's keep-alive. A " +
				"client that is silent for that long is disconnected. 0.75 gives 1.5 times the keep-alive, as MQTT " +
				"specifies."}),
		z(Key{Name: "max_subscriptions", Type: Integer, Default: "0", Min: 0, V2: v2("mqtt.session.max_subscriptions", "integer"), Guards: Nothing,
			Doc: "Maximum number of subscriptions for each session. 0 means no limit."}),
		z(Key{Name: "upgrade_qos", Type: Flag, Default: "off", V2: v2("mqtt.session.upgrade_qos", "flag"), Guards: Nothing,
			Doc: "Whether messages are delivered at the subscription's QoS even if they were published at a lower QoS."}),
		z(Key{Name: "max_inflight", Type: Integer, Default: "32", Min: 0, Max: 65535, V2: v2("mqtt.session.max_inflight", "integer"), Guards: Nothing,
			Doc: "Maximum number of unacknowledged QoS 1 and 2 messages in flight to one client. While this key is not set and no EMQ release is emulated, the window starts at 32 and adapts to each client. A value that is set is a fixed limit, even if it is 32. 0 means as many as the client accepts. No more than 32767 are ever in flight."}),
		z(Key{Name: "retry_interval", Type: Duration, Default: "0s", Min: 0, V2: v2("mqtt.session.retry_interval", "duration"), Guards: Nothing,
			Doc: "Time after which an unacknowledged message is resent to an MQTT 3.1 or 3.1.1 client. MQTT 5 forbids resending on an open connection. With 0, messages are resent only after a reconnect."}),
		z(Key{Name: "max_awaiting_rel", Type: Integer, Default: "100", Min: 0, Max: 65535, V2: v2("mqtt.session.max_awaiting_rel", "integer"), Guards: Nothing,
			Doc: "Receive Maximum announced to MQTT 5 clients. A client that exceeds it with QoS 2 messages is disconnected. MQTT 3.1 and 3.1.1 cannot announce a limit, so those clients are limited only by the number of packet identifiers. 0 means no limit."}),
		z(Key{Name: "await_rel_timeout", Type: Duration, Default: "300s", Min: 0, V2: v2("mqtt.session.await_rel_timeout", "duration"), Guards: Nothing,
			Doc: "Time after which the broker stops waiting for a PUBREL. It runs only while the client is connected. 0 means never."}),
		z(Key{Name: "ignore_loop_deliver", Aliases: []string{"mqtt.ignore_loop_deliver"}, Type: Flag, Default: "false", Datatype: enumWord, V2: v2("mqtt.session.ignore_loop_deliver", enumWord), Guards: Nothing,
			Doc: "Whether messages are withheld from the client that published them, as with the No Local option of MQTT 5."}),
		z(Key{Name: "session_expiry_interval", Type: Duration, Default: "7d", Min: 0, V2: v2("mqtt.session.expiry_interval", "duration"), Guards: Nothing,
			Doc: "How long the persistent session of an MQTT 3.1 or 3.1.1 client, or of a gateway's client, is kept after the client disconnects. Unless this key or compat.release is set, such a session lasts for max_session_expiry_interval, and ends after the default only while disk or memory is short. If it is set, it is also the default of max_session_expiry_interval. 0 means that sessions never expire."}),
		z(Key{Name: "max_session_expiry_interval", Type: Duration, Default: "365d", Follows: "zone.$name.session_expiry_interval", Min: 0, Unlisted: true, Guards: Nothing,
			Doc: "Longest session expiry interval that an MQTT 5 client is granted. If session_expiry_interval is set and this key is not, that value applies. 0 means no limit."}),
		z(Key{Name: "max_mqueue_len", Type: Integer, Default: auto, Auto: "1000", Min: 0, V2: v2("mqtt.mqueue.max_length", "integer"), Guards: Nothing,
			Doc: "Maximum number of queued messages for each session. With auto, QoS 1 and 2 messages have no limit until the store is nearly full, when the largest queues drop their oldest messages. For QoS 0, the limit is 1000 messages that arrive while the client is offline. 0 means no limit."}),
		z(Key{Name: "mqueue_when_full", Type: Enum, Enum: []string{"drop_oldest", "refuse"}, Default: "drop_oldest", Unlisted: true, Guards: Nothing,
			Doc: "What happens to a QoS 1 or 2 message for a full queue that has no QoS 0 message left to drop. drop_oldest drops and counts the oldest message. refuse rejects the new message for all subscribers with reason code 0x97, or disconnects an MQTT 3.1 or 3.1.1 publisher. Wills, delayed messages and messages that another node has already acknowledged cannot be rejected, and are then queued beyond the limit."}),
		z(Key{Name: "mqueue_type", Type: Enum, Enum: []string{"simple", "priority"}, Default: "simple", Datatype: "atom", V2: v2("mqtt.mqueue.type", "atom"), Guards: Nothing,
			Doc: "Order of a session's queue: simple is publish order, and priority follows mqueue_priorities. If mqueue_priorities is set and this key is not, priority applies."}),
		z(Key{Name: "mqueue_priorities", Type: String, Check: checkPriorities, V2: v2("mqtt.mqueue.priority", "string"), Guards: Nothing,
			Doc: "Topic priorities from 1 to 255, for example topic/1=10,topic/2=8. Higher priorities are delivered first. none disables priorities."}),
		z(Key{Name: "mqueue_default_priority", Type: Enum, Enum: []string{"highest", "lowest"}, Default: "highest", Guards: Nothing,
			Doc: "Priority of topics that are not listed in mqueue_priorities."}),
		z(Key{Name: "mqueue_store_qos0", Type: Flag, Default: "true", Datatype: enumWord, V2: v2("mqtt.mqueue.store_qos0", enumWord), Guards: Nothing,
			Doc: "Whether QoS 0 messages are queued for offline clients."}),
		z(Key{Name: "mountpoint", Type: String, Check: checkMountpoint, Guards: Topics, Permissive: WhenEmpty,
			Doc: "Prefix that is added to every topic that this zone's clients use. A listener's mountpoint replaces it. " + mountpointDoc}),
		z(Key{Name: "use_username_as_clientid", Type: Flag, Default: "off", Guards: Identity, Permissive: "false",
			Doc: "Whether the username replaces the client ID."}),
		z(Key{Name: "session_user_mismatch", Type: Enum, Enum: []string{auto, "recheck", "reject"}, Default: auto, Auto: "recheck", Original: "recheck",
			Guards: Identity, Permissive: "recheck", Order: []string{"reject", auto, "recheck"},
			Doc: "What happens when a client connects with a client ID whose session belongs to another username. recheck removes the subscriptions and queued messages that the new user's access rules do not allow. reject refuses the client, also with clean start, and leaves the session and its connection untouched. auto is reject if a login has verified the session's username, and otherwise recheck. A client whose login verifies the client ID, or a username equal to it, is never refused. With the configuration files of EMQ or EMQX, the default is recheck."}),
	}
}

func brokerKeys() []Key {
	return []Key{
		{Name: "broker.sys_interval", Type: Duration, Default: "1m", Min: 0, Hot: true, App: "emqx",
			V2:  []V2{{App: "emqttd", Key: "mqtt.broker.sys_interval", Datatype: "integer", Unit: time.Second}},
			Doc: "Interval at which metrics and stats are published under $SYS. 0 disables them."},
		{Name: "broker.sys_heartbeat", Type: Duration, Default: "30s", Min: 0, Hot: true, App: "emqx",
			Doc: "Interval at which the uptime and datetime topics are published under $SYS. 0 disables them."},
		{Name: "broker.sys_emq", Type: Flag, Default: "on", Hot: true, App: "emqx", Unlisted: true,
			Doc: "Whether the node publishes EMQ's topics under $SYS/brokers: its metrics, its alarms and the messages of module.presence. Turn it off for an exporter that expects only mosquitto's topics under $SYS."},
		{Name: "broker.sys_mosquitto", Type: Flag, Default: "off", Hot: true, App: "emqx", Unlisted: true,
			Doc: "Whether the node publishes mosquitto's status topics under $SYS/broker/, at the interval broker.sys_interval."},
		{Name: "broker.shared_subscription_strategy", Type: Enum, Enum: shareStrategies, Default: "random", Hot: true, App: "emqx",
			Doc: "How the recipient of a message is chosen in a shared subscription group: random, round_robin, local (preferably on the publisher's node), sticky (the same member for as long as it is connected), hash (by the publisher's client ID) or hash_topic (by the topic). The first three prefer members that can take a message at once. The others keep the order and wait for a slow member. Use the same value on all nodes."},
		{Name: "broker.shared_subscription_groups", Type: String, Check: checkGroupStrategies, Hot: true, App: "emqx", Unlisted: true,
			Doc: "Strategies of individual share groups, for example workers=round_robin,ingest=hash_topic. Use the name $queue for $queue/ subscriptions. Other groups use broker.shared_subscription_strategy."},
	}
}

func historyKeys() []Key {
	return []Key{{Name: "history.enabled", Type: Flag, Default: "on", Hot: true, App: "emqx",
		Doc: "Whether the node records its metrics every 10 seconds and keeps them for seven days. They are stored in the file history in the data directory, which takes 7.4 MB."}}
}

func monitorKeys() []Key {
	k := func(name string, t Type, def, doc string) Key {
		key := Key{Name: name, Type: t, Default: def, Hot: true, App: "emqx", Doc: doc}
		if t == Duration {
			key.Min = 1000
		}
		return key
	}
	return []Key{
		k("os_mon.cpu_check_interval", Duration, "60s", "Interval between CPU usage checks."),
		k("os_mon.cpu_high_watermark", Percent, "80%", "CPU usage of all programs on the machine above which the alarm cpu_high_watermark is raised."),
		k("os_mon.cpu_low_watermark", Percent, "60%", "CPU usage below which the alarm cpu_high_watermark is cleared."),
		k("os_mon.mem_check_interval", Duration, "60s", "Interval between memory usage checks."),
		k("os_mon.sysmem_high_watermark", Percent, "70%", "System memory usage above which the alarm system_memory_high_watermark is raised."),
		k("vm_mon.check_interval", Duration, "30s", "Interval between checks of the number of connections."),
		k("vm_mon.process_high_watermark", Percent, "80%", "Number of connections, as a percentage of what the file descriptor limit allows, above which the alarm too_many_processes is raised."),
		k("vm_mon.process_low_watermark", Percent, "60%", "Number of connections, as a percentage of what the file descriptor limit allows, below which the alarm too_many_processes is cleared."),
		{Name: "events.size", Type: Integer, Default: "20000", Max: 1000000, Hot: true, App: "emqx",
			Doc: "Number of recent client events (connects, disconnects, refusals and dropped messages) that each node keeps in memory. 1,000 events take about 400 KB. 0 disables the event log."},
		{Name: "events.slow_threshold", Type: Duration, Default: "5s", Hot: true, App: "emqx", Unlisted: true,
			Doc: "Time from the arrival of a message to its acknowledgment at which the event log records the receiver as slow. The time that a client was offline does not count. 0 disables these events."},
		{Name: SiteReportsKey, Type: String, Check: sitereport.CheckFilter, Hot: true, App: "emqx", Unlisted: true,
			Doc: "Topic filter on which the reports of sites arrive, such as site/+/report. The levels that + matches name the site. If it is set, the node lists its sites and raises an alert for those that are silent or behind. Use the same value on all nodes."},
	}
}

func checkNodeName(s string) error {
	name, host, ok := strings.Cut(s, "@")
	if !ok || name == "" || host == "" || strings.ContainsAny(s, " \t/?#%") || strings.Contains(host, "@") || len(s) > 255 {
		return errors.New("is not of the form name@host")
	}
	return nil
}

func checkWord(s string) error {
	if !validInstance(s) {
		return errors.New("may contain only letters, digits, _ and -")
	}
	return nil
}

func checkMountpoint(s string) error {
	if strings.ContainsAny(s, "+#") {
		return errors.New("must not contain the wildcards + and #")
	}
	return nil
}

func checkClientAttributes(s string) error {
	_, err := clientattr.Parse(s)
	return err
}

func checkTenant(s string) error {
	if s == "" {
		return nil
	}
	return tenantname.Check(s)
}

func checkKeepAlive(s string) error {
	_, err := parseKeepAlive(s)
	return err
}

func checkPath(s string) error {
	if s != "*" && (!strings.HasPrefix(s, "/") || strings.ContainsAny(s, "?# ")) {
		return errors.New("is not a path that begins with /, or * for any path")
	}
	return nil
}

func checkHeader(s string) error {
	if strings.ContainsFunc(s, func(r rune) bool { return r <= ' ' || r > '~' || strings.ContainsRune(`:,;"/()<>@[]={}?\`, r) }) {
		return errors.New("is not a valid HTTP header name")
	}
	return nil
}

func checkProxies(s string) error {
	for _, who := range splitList(s) {
		if _, err := parseAccess("allow " + who); err != nil {
			return fmt.Errorf("contains %q, which is not an IP address, a CIDR range or the word all", who)
		}
	}
	return nil
}

func checkPriorities(s string) error {
	_, err := ParsePriorities(s)
	return err
}

// ParsePriorities parses a value of mqueue_priorities into a map from topic to priority (1 to 255).
func ParsePriorities(s string) (map[string]int, error) {
	out := map[string]int{}
	if s == "" || s == "none" {
		return out, nil
	}
	for _, w := range splitList(s) {
		i := strings.LastIndexByte(w, '=')
		var n int
		if i > 0 {
			if _, err := fmt.Sscanf(w[i+1:], "%d", &n); err != nil {
				n = 0
			}
		}
		if n < 1 || n > 255 {
			return nil, fmt.Errorf("contains %q, which is not of the form topic=priority with a priority from 1 to 255", w)
		}
		out[w[:i]] = n
	}
	return out, nil
}

// ACLFileKey is the key that names a node's ACL file.
const ACLFileKey = "mqtt.acl_file"

// MatchDollarKey lets the leading wildcards of allow rules match topics that begin with $.
const MatchDollarKey = "mqtt.acl_match_dollar"

// UserKey names the system user of a node that is started as root.
const UserKey = "node.user"

// DefaultACLFile is the default of [ACLFileKey]. A file of that name need not exist.
const DefaultACLFile = "etc/acl.conf"
