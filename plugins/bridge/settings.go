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
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

func keys() []config.Key {
	const p = "bridge.$name."
	all := slices.Concat([]config.Key{
		{Name: p + "address", Type: config.String, Doc: "The far end: HOST, HOST:PORT, or a URL with mqtt, mqtts, ws or wss."},
		{
			Name: p + "start_type", Type: config.Enum, Enum: []string{"auto", "manual"}, Default: "auto",
			Doc: "manual neither connects nor collects until lacewing ctl bridges start.",
		},
		{Name: p + "proto_ver", Type: config.Enum, Enum: []string{"mqttv3", "mqttv4", "mqttv5"}, Default: "mqttv4", Doc: "MQTT 3.1, 3.1.1 or 5.0."},
		{
			Name: p + "bridge_mode", Type: config.Flag, Default: "off",
			Doc: "Before MQTT 5: says in the protocol level that this is a bridge. mosquitto and Lacewing then keep retain flags and send nothing back; some brokers refuse it, and EMQ 2 and 3.0 pass it over. Without it the bridge drops its own echo.",
		},
		{
			Name: p + "client_id", Aliases: []string{p + "clientid"}, Type: config.String, Check: checkText,
			Doc: "Client id at the far end. Without a value one is made that is the same on all nodes of this cluster, and on no other.",
		},
		{Name: p + "username", Type: config.String, Check: checkText, Doc: "User name at the far end."},
		{Name: p + "password", Type: config.SecretT, Check: checkText, Doc: "Its password."},
		{
			Name: p + "clean_start", Type: config.Flag, Default: "false", Compat: map[config.Release]string{config.Release3: "true"},
			Doc: "true has the far end forget the bridge between two connections: what is published there meanwhile is lost, and a message of QoS 2 may arrive there twice.",
		},
		{
			Name: p + "keepalive", Type: config.Duration, Default: "10s", Max: 65535000,
			Doc: "Time between two pings, in whole seconds. A far end that is silent for three of them is away. 0 is none.",
		},
		{
			Name: p + "reconnect_interval", Aliases: []string{p + "reconnect_time"}, Type: config.Duration, Default: "30s",
			Doc: "Longest pause between two tries to connect. The first is one second, and each further one twice as long.",
		},
		{
			Name: p + "retry_interval", Type: config.Duration, Default: "20s",
			Doc: "Before MQTT 5: a message of QoS 1 is sent again when it is not acknowledged for so long. 0 is on the next connection only.",
		},
		{
			Name: p + "max_inflight", Aliases: []string{p + "max_inflight_batches", p + "max_inflight_size"}, Type: config.Integer, Default: "0",
			Doc: "Messages that go out before one is acknowledged, up to 4096, and no more than a far end of MQTT 5 allows; such a one is allowed as many. 0 is 20. More are faster, if the far end is set to take them.",
		},
		{Name: p + "forwards", Type: config.List, Check: checkFilters, Doc: "Filters whose messages go out, from all nodes."},
		{
			Name: p + "mountpoint", Aliases: []string{p + "forward_mountpoint"}, Type: config.String, Check: checkPrefix,
			Doc: "Stands before the topic of each message that goes out. ${node} is the name of the node that runs the bridge.",
		},
		{Name: p + "subscription.$N.topic", Type: config.String, Check: checkFilter, Doc: "A filter at the far end whose messages are published here."},
		{Name: p + "subscription.$N.qos", Type: config.Integer, Max: 2, Doc: "Its QoS; 1 without a value."},
		{Name: p + "receive_mountpoint", Type: config.String, Check: checkPrefix, Doc: "Stands before the topic of each message that comes in."},
		{Name: p + "resend_retained", Type: config.Flag, Default: "off", Doc: "All retained messages cross at each connection, both ways."},
		{Name: p + "max_qos", Type: config.Integer, Default: "2", Max: 2, Doc: "Highest QoS that the far end takes. One of MQTT 5 says so itself, as for the next two."},
		{Name: p + "retain_available", Type: config.Flag, Default: "on", Doc: "off takes the retain flag off messages that go out."},
		{Name: p + "max_packet_size", Type: config.Bytesize, Default: "0", Doc: "Larger messages do not go out, and are counted as dropped. 0 is no limit."},
		{Name: p + "ssl", Type: config.Flag, Default: "off", Doc: "TLS to an address that is no URL."},
		{
			Name: p + "tls_versions", Type: config.List, Enum: tlsNames, Default: "tlsv1.3,tlsv1.2",
			Doc: "Versions of TLS that are spoken; all between the lowest and the highest one named.",
		},
		{Name: p + "ciphers", Type: config.List, Doc: "Cipher suites of TLS 1.2 and below, by their IANA or OpenSSL names; those that are unknown here are left out."},
	}, backend.VerifiedTLSKeys(name, "bridge.$name"), outbox.Keys(name, p+"queue"))
	for i := range all {
		k := &all[i]
		k.Plugin = name
		for _, known := range append([]string{k.Name}, k.Aliases...) { // as EMQ X 3.2 calls them
			k.Aliases = append(k.Aliases, strings.Replace(known, "bridge.", "bridge.mqtt.", 1))
		}
	}
	return all
}

// longestText bounds names and prefixes, bytes.
const longestText = 16 << 10

func checkText(text string) error {
	if len(text) > longestText || !packet.ValidString([]byte(text)) {
		return fmt.Errorf("is no text in UTF-8 of up to %d bytes", longestText)
	}
	return nil
}

func checkPrefix(text string) error {
	if strings.ContainsAny(text, "+#") {
		return errors.New("has a wildcard")
	}
	return checkText(text)
}

func checkFilter(text string) error {
	if !topic.ValidFilter(text) || checkText(text) != nil {
		return fmt.Errorf("%q is no topic filter", text)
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

// settings are the keys of one bridge. They never change.
type settings struct {
	intake
	subscriptions map[string]int
	config        *config.Config // for the files of TLS, which are read for each connection
	key           string         // begins its keys

	address, clientID, username string
	password                    config.Secret
	version                     packet.Version
	auto, bridgeMode, clean     bool
	keepAlive, reconnect, retry time.Duration
	outPrefix, inPrefix         string
	resendRetained              bool
	limits                      limits
	maxIn                       int // bytes of a packet that comes in
}

// limits are what the far end takes.
type limits struct {
	inflight, size int
	qos            packet.QoS
	retain         bool
}

// defaultInflight is that of mosquitto. Before MQTT 5 no broker can say what it takes.
const defaultInflight = 20

var versions = map[string]packet.Version{"mqttv3": packet.V31, "mqttv4": packet.V311, "mqttv5": packet.V5}

func readSettings(cfg *config.Config, name string) *settings {
	p := "bridge." + name + "."
	filled := func(key string) string {
		return strings.Replace(cfg.String(p+key), "${node}", cfg.String("node.name"), 8)
	}
	size := func(key string) int {
		if n := cfg.Bytes(key); n > 0 && n < packet.MaxRemaining {
			return int(n)
		}
		return packet.MaxRemaining
	}
	s := &settings{
		intake:        intake{cfg.List(p + "forwards"), cfg.Int(p + "queue.max_len"), outbox.MaxBytes(cfg, p+"queue")},
		subscriptions: map[string]int{}, config: cfg, key: "bridge." + name,

		address: cfg.String(p + "address"), clientID: filled("client_id"), username: cfg.String(p + "username"),
		password: cfg.Secret(p + "password"), version: versions[cfg.String(p+"proto_ver")],
		auto: cfg.String(p+"start_type") == "auto", bridgeMode: cfg.Bool(p + "bridge_mode"), clean: cfg.Bool(p + "clean_start"),
		keepAlive: (cfg.Duration(p+"keepalive") + time.Second - 1).Truncate(time.Second),
		reconnect: max(cfg.Duration(p+"reconnect_interval"), 10*time.Millisecond), retry: cfg.Duration(p + "retry_interval"),
		outPrefix: filled("mountpoint"), inPrefix: filled("receive_mountpoint"), resendRetained: cfg.Bool(p + "resend_retained"),
		limits: limits{
			inflight: min(cmp.Or(cfg.Int(p+"max_inflight"), defaultInflight), engine.MaxOutboxWindow),
			size:     size(p + "max_packet_size"),
			qos:      packet.QoS(cfg.Int(p + "max_qos")), retain: cfg.Bool(p + "retain_available"),
		},
		maxIn: min(size("mqtt.max_packet_size"), packet.MaxRemaining-packet.MaxString), // leaves room for the prefix
	}
	for _, v := range cfg.Values() {
		if sub, ok := strings.CutSuffix(v.Key, ".topic"); ok && strings.HasPrefix(sub, p+"subscription.") && v.Text != "" {
			s.subscriptions[v.Text] = 1
			if origin, _ := cfg.Origin(sub + ".qos"); origin != config.OriginDefault {
				s.subscriptions[v.Text] = cfg.Int(sub + ".qos")
			}
		}
	}
	return s
}
