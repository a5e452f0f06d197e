package bridge

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

func keys() []config.Key {
	const p = "bridge.$name."
	all := slices.Concat([]config.Key{
		{
			Name: p + "address", Type: config.String, Check: checkAddresses,
			Doc: "Address of the remote broker: HOST, HOST:PORT, or an mqtt, mqtts, ws or wss URL. Several addresses, separated by commas, are tried in order at each reconnection.",
		},
		{
			Name: p + "shared_session", Type: config.Flag, Default: "off",
			Doc: "Set this if all addresses belong to one cluster, which has one session for the bridge. QoS 2 messages then arrive exactly once when the bridge changes its address. If off, each address has its own session and protocol version.",
		},
		{
			Name: p + "session_expiry", Type: config.Duration, Default: "auto", Auto: "0s",
			Doc: "Time for which the remote broker keeps the session and the queued messages of a disconnected bridge, rounded up to whole seconds (MQTT 5 only). auto asks for a session that never expires, unless clean_start is set.",
		},
		{
			Name: p + "start_type", Type: config.Enum, Enum: []string{"auto", "manual"}, Default: "auto",
			Doc: "With manual, the bridge does not connect or queue messages until you run lacewing ctl bridges start.",
		},
		{
			Name: p + "proto_ver", Type: config.Enum, Enum: []string{autoVersion, "mqttv3", "mqttv4", "mqttv5", preferV5}, Default: autoVersion,
			Compat: map[config.Release]string{config.Release2: "mqttv4", config.Release3: "mqttv4", config.Release4: "mqttv4", config.Release5: "mqttv4"},
			Doc:    "Protocol version: mqttv3 is MQTT 3.1, mqttv4 is MQTT 3.1.1, and mqttv5 is MQTT 5.0. With auto, a new bridge uses MQTT 5, or MQTT 3.1.1 if the remote broker lacks MQTT 5, and keeps that version. With prefer_mqttv5, each connection tries MQTT 5, and uses MQTT 3.1.1 if the remote broker answers that it lacks that version.",
		},
		{
			Name: p + "bridge_mode", Type: config.Flag, Default: "on",
			Compat: map[config.Release]string{config.Release2: "off", config.Release3: "off", config.Release4: "off", config.Release5: "off"},
			Doc:    "Identifies the connection as a bridge in the protocol level of CONNECT (MQTT 3.x only). mosquitto and Lacewing then preserve retain flags and do not echo messages. If the remote broker does not accept that CONNECT, the bridge tries once without the flag. Turn it off for EMQ and EMQX, which accept the flag and still echo messages. When this is off, the bridge drops the echoes itself.",
		},
		{
			Name: p + "client_id", Aliases: []string{p + "clientid"}, Type: config.String, Check: checkText,
			Doc: "Client ID at the remote broker. By default the bridge uses a generated ID that is the same on all nodes and unique to this cluster.",
		},
		{Name: p + "username", Type: config.String, Check: checkText, Doc: "Username at the remote broker."},
		{Name: p + "password", Type: config.SecretT, Check: checkText, Doc: "Password at the remote broker."},
		{
			Name: p + "clean_start", Type: config.Flag, Default: "false", Compat: map[config.Release]string{config.Release3: "true"},
			Doc: "If true, the remote broker discards the bridge's session between connections. Messages published there while the bridge is disconnected are then lost, and a QoS 2 message may arrive there twice.",
		},
		{
			Name: p + "keepalive", Type: config.Duration, Default: "10s", Max: 65535000,
			Doc: "Keep-alive interval, rounded up to whole seconds. The bridge reconnects if it receives nothing for three intervals. 0 disables the keep-alive.",
		},
		{
			Name: p + "reconnect_interval", Aliases: []string{p + "reconnect_time"}, Type: config.Duration, Default: "30s",
			Doc: "Maximum delay between connection attempts. The delay starts at one second and doubles after each connection that delivers nothing.",
		},
		{
			Name: p + "retry_interval", Type: config.Duration, Default: "0s",
			Doc: "Time after which an unacknowledged QoS 1 message is resent (MQTT 3.x only). With 0, messages are resent only after a reconnect.",
		},
		{
			Name: p + "ack_timeout", Type: config.Duration, Default: "30s", Min: 1,
			Doc: "Time after which a message counts as rejected if the remote broker has read it and has not acknowledged it.",
		},
		{
			Name: p + "max_inflight", Aliases: []string{p + "max_inflight_batches", p + "max_inflight_size"}, Type: config.Integer, Default: "0",
			Doc: "Maximum number of unacknowledged outgoing messages, up to 4096. 0 means 20, or 256 with MQTT 5. With MQTT 5, the remote broker's Receive Maximum also applies, and this value, or 20, limits incoming messages too. A higher value increases throughput if the remote broker is configured to accept it.",
		},
		{
			Name: p + "max_rate", Type: config.Integer, Default: "0", Max: 1_000_000,
			Doc: "Maximum number of outgoing messages per second. Set it a little below the remote broker's limit, if that broker discards messages above it. 0 means no limit.",
		},
		{Name: p + "forwards", Type: config.List, Check: checkFilters, Doc: "Topic filters for the messages to forward to the remote broker, from all nodes. The prefixes $share/GROUP/, $queue/ and $local/ are ignored."},
		{
			Name: p + "forward_qos.$N", Type: config.String, Check: checkQoSLimit,
			Doc: "FILTER,QOS: the highest QoS of the outgoing messages whose local topic matches the filter. If several entries match, the highest applies. It does not add to forwards.",
		},
		{
			Name: p + "drop_offline", Type: config.Enum, Enum: []string{dropNothing, dropQoS0, dropAll}, Default: dropNothing,
			Doc: "Which outgoing messages are dropped and counted, instead of queued, while the bridge is stopped or cannot connect. qos0 drops those that would be sent with QoS 0. Messages that are queued or unacknowledged when the connection is lost are dropped too.",
		},
		{
			Name: p + "mountpoint", Aliases: []string{p + "forward_mountpoint"}, Type: config.String, Check: checkPrefix,
			Doc: "Prefix added to the topic of each outgoing message. ${node} is replaced by the name of the node that runs the bridge.",
		},
		{Name: p + "strip_prefix", Type: config.String, Check: checkPrefix, Doc: "Prefix removed from the topic of each outgoing message that has it, before mountpoint is added."},
		{
			Name: p + "mapping.$N", Type: config.String, Check: checkMapping,
			Doc: "FILTER,OLD_PREFIX,NEW_PREFIX: replaces the prefix of the outgoing topics that match the filter. The first matching entry applies, in place of strip_prefix and mountpoint. It does not add to forwards.",
		},
		{Name: p + "subscription.$N.topic", Type: config.String, Check: checkFilter, Doc: "Topic filter to subscribe to at the remote broker. Matching messages are published locally."},
		{Name: p + "subscription.$N.qos", Type: config.Integer, Max: 2, Doc: "QoS of the subscription. If it is not set, the QoS is 1."},
		{Name: p + "receive_mountpoint", Type: config.String, Check: checkPrefix, Doc: "Prefix added to the topic of each incoming message."},
		{Name: p + "receive_strip_prefix", Type: config.String, Check: checkPrefix, Doc: "Prefix removed from the topic of each incoming message that has it, before receive_mountpoint is added."},
		{Name: p + "receive_mapping.$N", Type: config.String, Check: checkMapping, Doc: "The same as mapping.N for incoming topics, in place of receive_strip_prefix and receive_mountpoint."},
		{
			Name: p + "unflagged_retained", Type: config.Flag, Default: "off",
			Doc: "Set this for a remote broker that answers a subscription with retained messages that lack the retain flag, as EMQ X 3.2.3 to 3.2.8 do. After it subscribes, the bridge then ignores one message per topic that equals the local retained message.",
		},
		{Name: p + "resend_retained", Type: config.Flag, Default: "off", Doc: "Sends all retained messages again, in both directions, on every connection."},
		{
			Name: p + notificationKey, Type: config.String, Check: checkTopic,
			Doc: "Topic on which the bridge publishes its state at both brokers, as a retained 1 while it is connected and 0 otherwise. The remote broker gets the 0 as a will. No mountpoint is added.",
		},
		{Name: p + "notification_local_only", Type: config.Flag, Default: "off", Doc: "Publishes the state only on this broker. The remote broker gets neither the state nor a will."},
		{
			Name: p + reportKey, Type: config.String, Check: checkTopic,
			Doc: "Topic at the remote broker for a retained JSON report of the bridge's queue and this broker's state. The report bypasses the queue, and is sent on each connection and at report_interval. The bridge's mountpoint is not added. If it is empty, no report is sent.",
		},
		{
			Name: p + "report_interval", Type: config.Duration, Default: "1m", Min: 1000, Max: 3600000,
			Doc: "Time between two reports, from one second to one hour. While the bridge has a backlog, it reports at least every 30 seconds.",
		},
		{
			Name: p + "origin", Type: config.Flag, Default: "off",
			Doc: "Sends the origin of each outgoing message in the user property lw-from: the time of its first arrival, an ID, and its publisher's client ID and verified username (MQTT 5 only).",
		},
		{
			Name: p + "trust_origin", Type: config.Flag, Default: "off",
			Doc: "Believes the origins of incoming messages. Turn it on only if no device can send a forged origin through the remote broker (MQTT 5 only).",
		},
		{Name: p + "max_qos", Type: config.Integer, Default: "2", Max: 2, Doc: "Highest QoS that the remote broker accepts. An MQTT 5 broker announces this limit itself."},
		{Name: p + "retain_available", Type: config.Flag, Default: "on", Doc: "Whether the remote broker accepts retained messages. If off, the bridge clears the retain flag on outgoing messages. An MQTT 5 broker announces this itself."},
		{Name: p + "max_packet_size", Type: config.Bytesize, Default: "0", Doc: "Largest packet that the remote broker accepts. Larger messages become dead letters. 0 means no limit. An MQTT 5 broker announces this limit itself."},
		{Name: p + "ssl", Type: config.Flag, Default: "off", Doc: "Enables TLS when the address is HOST or HOST:PORT. For a URL, the scheme decides."},
		{
			Name: p + "tls_versions", Type: config.List, Enum: tlsNames, Default: "tlsv1.3,tlsv1.2",
			Doc: "Allowed TLS versions. All versions between the lowest and the highest in the list are enabled.",
		},
		{Name: p + "alpn", Type: config.List, Check: checkALPN, Doc: "Protocol names to offer in the TLS handshake (ALPN), such as x-amzn-mqtt-ca. WebSocket connections ignore this key."},
		{Name: p + "ciphers", Type: config.List, Doc: "Cipher suites for TLS 1.2 and earlier, by IANA or OpenSSL name. Unsupported suites are ignored."},
	}, backend.VerifiedTLSKeys(name, "bridge.$name"), outbox.Keys(name, p+"queue"), outbox.DeadLetterKeys(name, "bridge.$name"))
	for i := range all {
		k := &all[i]
		k.Plugin = name
		if k.Name == p+"verify" {
			k.Enum = append(k.Enum, verifyCommonName)
			k.Doc += " verify_common_name is like verify_peer, but also accepts the host name as the common name of a certificate that has no DNS names, as mosquitto does."
		}
		for _, known := range append([]string{k.Name}, k.Aliases...) { // the key names of EMQ X 3.2
			k.Aliases = append(k.Aliases, strings.Replace(known, "bridge.", "bridge.mqtt.", 1))
		}
	}
	return all
}

// maxTextSize limits names and prefixes, in bytes.
const maxTextSize = 16 << 10

func checkText(text string) error {
	if len(text) > maxTextSize || !packet.ValidString([]byte(text)) {
		return fmt.Errorf("must be valid UTF-8 of at most %d bytes", maxTextSize)
	}
	return nil
}

func checkALPN(text string) error {
	for protocol := range strings.SplitSeq(text, ",") {
		if len(protocol) > 255 {
			return errors.New("has a protocol name of more than 255 bytes")
		}
	}
	return nil
}

// plainFilter returns a filter without the prefixes that only say how a broker distributes the messages.
func plainFilter(filter string) string {
	filter, _ = topic.CutLocal(filter)
	if _, plain, shared, ok := topic.ParseShare(filter); shared && ok {
		return plain
	}
	return filter
}

func checkPrefix(text string) error {
	if strings.ContainsAny(text, "+#") {
		return errors.New("must not contain the wildcards + or #")
	}
	return checkText(text)
}

func checkTopic(text string) error {
	if strings.Contains(text, "${node}") {
		return errors.New("must not contain ${node}, because the bridge can move to another node")
	}
	return checkPrefix(text)
}

func checkFilter(text string) error {
	if !topic.ValidFilter(text) || !topic.ValidFilter(plainFilter(text)) || checkText(text) != nil {
		return fmt.Errorf("%q is not a valid topic filter", text)
	}
	return nil
}

func checkFilters(text string) error {
	for f := range strings.SplitSeq(text, ",") {
		if f = strings.TrimSpace(f); f != "" && checkFilter(f) != nil {
			return checkFilter(f)
		}
	}
	return nil
}

// settings is the immutable configuration of one bridge.
type settings struct {
	queueSettings
	subscriptions map[string]int
	config        *config.Config // for the TLS files, which are reread for each connection
	key           string         // prefix of the bridge's keys: bridge.NAME

	address, clientID, username       string
	targets                           []target // from address; at least one
	sessionExpiry                     packet.Optional[uint32]
	notificationTopic, reportTopic    string
	reportInterval                    time.Duration
	password                          config.Secret
	protocol                          string // the value of proto_ver
	hasDefaultWindow                  bool
	auto, bridgeMode, clean           bool
	keepAlive, reconnect, retry       time.Duration
	ackTimeout                        time.Duration
	interval                          time.Duration // between outgoing messages, or 0
	dropOffline                       string
	forwardQoS                        qosLimits
	notifiesRemote                    bool
	outMappings, inMappings           mappings
	resendRetained, unflaggedRetained bool
	limits                            limits
	receiveMaximum                    uint16

	source string            // a Source constant of package plugins
	shown  map[string]string // the keys that are set, with secrets masked
	// rewrite, if not nil, turns a queued message into the one to send. After an error, it becomes a dead letter.
	rewrite func(*packet.Publish) error
}

// limits describes what the remote broker accepts.
type limits struct {
	inflight, size int
	qos            packet.QoS
	retain         bool
}

// defaultInflight matches mosquitto's default. An MQTT 3.x broker cannot announce its own limit.
const defaultInflight = 20

// defaultInflightV5 bounds the Receive Maximum of an MQTT 5 broker, because unacknowledged messages stay in memory.
const defaultInflightV5 = 256

func readSettings(cfg *config.Config, name string) *settings {
	p := "bridge." + name + "."
	expand := func(key string) string {
		return strings.Replace(cfg.String(p+key), "${node}", cfg.String("node.name"), 8)
	}
	size := func(key string) int {
		if n := cfg.Bytes(key); n > 0 && n < packet.MaxRemaining {
			return int(n)
		}
		return packet.MaxRemaining
	}
	s := &settings{
		queueSettings: queueSettings{
			Forwards: cfg.List(p + "forwards"), MaxLen: cfg.Int(p + "queue.max_len"), MaxBytes: outbox.MaxBytes(cfg, p+"queue"),
			Destination: outbox.Digest(cfg.String(p+"address"), cfg.String(p+"username")),
			Origin:      cfg.Bool(p + "origin"), TrustOrigin: cfg.Bool(p + "trust_origin"),
		},
		subscriptions: map[string]int{}, config: cfg, key: "bridge." + name,

		address: cfg.String(p + "address"), clientID: expand("client_id"), username: cfg.String(p + "username"),
		password: cfg.Secret(p + "password"), protocol: cfg.String(p + "proto_ver"),
		auto: cfg.String(p+"start_type") == "auto", clean: cfg.Bool(p + "clean_start"),
		keepAlive: (cfg.Duration(p+"keepalive") + time.Second - 1).Truncate(time.Second),
		reconnect: max(cfg.Duration(p+"reconnect_interval"), 10*time.Millisecond), retry: cfg.Duration(p + "retry_interval"),
		outMappings:    readMappings(cfg, p+"mapping.", mapping{strip: expand("strip_prefix"), mount: expand("mountpoint")}),
		inMappings:     readMappings(cfg, p+"receive_mapping.", mapping{strip: expand("receive_strip_prefix"), mount: expand("receive_mountpoint")}),
		resendRetained: cfg.Bool(p + "resend_retained"), unflaggedRetained: cfg.Bool(p + "unflagged_retained"),
		notificationTopic: cfg.String(p + notificationKey),
		ackTimeout:        cfg.Duration(p + "ack_timeout"), source: plugins.SourcePlugin, shown: map[string]string{},
		limits: limits{
			inflight: min(cmp.Or(cfg.Int(p+"max_inflight"), defaultInflight), engine.MaxOutboxWindow),
			size:     size(p + "max_packet_size"),
			qos:      packet.QoS(cfg.Int(p + "max_qos")), retain: cfg.Bool(p + "retain_available"),
		},
	}
	s.bridgeMode, s.hasDefaultWindow = cfg.Bool(p+"bridge_mode"), cfg.Int(p+"max_inflight") == 0
	s.dropOffline, s.forwardQoS = cfg.String(p+"drop_offline"), readQoSLimits(cfg, p+"forward_qos.")
	s.notifiesRemote = s.notificationTopic != "" && !cfg.Bool(p+"notification_local_only")
	s.reportTopic, s.reportInterval = cfg.String(p+reportKey), cfg.Duration(p+"report_interval")
	s.targets = newTargets(s.address, s.username, cfg.Bool(p+"shared_session"))
	if !cfg.IsAuto(p + "session_expiry") {
		s.sessionExpiry = packet.Some(uint32((cfg.Duration(p+"session_expiry") + time.Second - 1) / time.Second))
	}
	s.receiveMaximum = uint16(s.limits.inflight)
	if rate := cfg.Int(p + "max_rate"); rate > 0 {
		s.interval = time.Second / time.Duration(rate)
	}
	for _, v := range cfg.Values() {
		if key, ours := strings.CutPrefix(v.Key, p); ours && v.Origin != config.OriginDefault {
			s.shown[key] = cfg.Raw(v.Key)
			if v.Origin < config.OriginCluster {
				s.source = plugins.SourceFile
			}
		}
		if sub, ok := strings.CutSuffix(v.Key, ".topic"); ok && strings.HasPrefix(sub, p+"subscription.") && v.Text != "" {
			s.subscriptions[v.Text] = 1
			if origin, _ := cfg.Origin(sub + ".qos"); origin != config.OriginDefault {
				s.subscriptions[v.Text] = cfg.Int(sub + ".qos")
			}
		}
	}
	s.shown["address"] = MaskAddress(s.address)
	return s
}
