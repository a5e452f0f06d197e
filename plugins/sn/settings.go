package sn

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

const predefinedKeys = "mqtt.sn.predefined.topic."

var socket = config.Socket{
	Plugin: name, Key: "mqtt.sn.port", Under: "mqtt.sn", Protocol: "mqtt:sn", Title: "MQTT-SN", Address: "1884", Packets: true,
	SharedUserKey: "mqtt.sn.username",
}

func keys() []config.Key {
	all := append(socket.Keys(), []config.Key{
		{
			Name: "mqtt.sn.advertise_duration", Type: config.String, Default: "15s", Compat: map[config.Release]string{config.Release2: "900"},
			Check: func(text string) error { _, err := parseInterval(text); return err },
			Doc:   "Interval between ADVERTISE broadcasts, such as 15s, 15m or a number of seconds. 0 turns them off. A gateway on a loopback address sends none.",
		},
		{
			Name: "mqtt.sn.unproven_rate", Type: config.Bytesize, Default: "16KB",
			Doc: "Maximum total bytes per second sent to devices that have never answered a REGISTER. The address of such a device may be spoofed. Above this rate, a device must answer a REGISTER before it gets its messages. 0 means no limit.",
		},
		{Name: "mqtt.sn.gateway_id", Type: config.Integer, Default: "1", Max: math.MaxUint8, Doc: "Gateway ID in ADVERTISE and GWINFO."},
		{Name: "mqtt.sn.enable_qos3", Type: config.Flag, Default: "off", Doc: "Whether to accept messages with QoS -1, which need no CONNECT. A shared client publishes them. It needs a login in mqtt.sn.username and mqtt.sn.password, or a zone that allows anonymous clients."},
		{Name: "mqtt.sn.username", Type: config.String, Doc: "Username with which all devices log in, because MQTT-SN has no credentials."},
		{Name: "mqtt.sn.password", Type: config.SecretT, Doc: "Password with which all devices log in."},
		{
			Name: predefinedKeys + "$N", Type: config.String,
			Named: map[string]string{"1": "/predefined/topic/name/hello", "2": "/predefined/topic/name/nice"},
			Doc:   "Predefined topic with this ID, which may be up to 65534. An empty value removes the topic. Registered topics get IDs above the highest predefined one.",
		},
		{Name: "mqtt.sn.retry_interval", Type: config.Duration, Default: "10s", Min: 1, Doc: "How long to wait for a device's acknowledgment before a message is retransmitted."},
		{Name: "mqtt.sn.max_retries", Type: config.Integer, Default: "5", Doc: "Number of unanswered retransmissions after which a device is disconnected."},
		{Name: "mqtt.sn.max_topics", Type: config.Integer, Default: "10000", Min: 1, Max: maxTopicID, Doc: "Maximum number of registered topics per device."},
		{Name: "mqtt.sn.max_topic_bytes", Type: config.Bytesize, Default: "512KB", Min: 1, Doc: "Maximum total length of the registered topic names per device."},
		{
			Name: "mqtt.sn.max_queue_bytes", Type: config.Bytesize, Default: "256KB", Min: 1,
			Doc: "Maximum size of the QoS 0 messages that are buffered for a sleeping device. At the limit, the oldest are dropped. QoS 1 and 2 messages are queued in the device's session.",
		},
		{Name: predefinedKeys + "0", Type: config.String, Doc: "Accepted and ignored, because topic ID 0 is reserved."},
		{Name: "mqtt.sn.enable_stats", Type: config.Flag, Default: "off", Doc: "Accepted and ignored, because devices appear in the same metrics as other clients."},
		{Name: "mqtt.sn.idle_timeout", Type: config.Duration, Default: "30s", Doc: "Accepted and ignored. In EMQ, it sets the interval of statistics."},
	}...)
	for i := range all {
		all[i].Plugin = name
	}
	return all
}

// parseInterval parses a duration in whole seconds. EMQ 2.3 writes it without a unit, and 3.0 with one.
func parseInterval(text string) (uint16, error) {
	if n, err := strconv.ParseUint(text, 10, 16); err == nil {
		return uint16(n), nil
	}
	d, err := time.ParseDuration(text)
	if err != nil || d < 0 || d > math.MaxUint16*time.Second || d%time.Second != 0 {
		return 0, errors.New("must be 0 to 65535 whole seconds, such as 900 or 15m")
	}
	return uint16(d / time.Second), nil
}

// settings holds the parsed configuration. It is immutable.
type settings struct {
	gatewayID          byte
	advertiseEvery     uint16 // seconds
	unprovenRate       int64  // bytes per second; 0 means no limit
	qosMinusOne        bool
	username, password string
	predefined         predefined

	retryInterval                                       time.Duration
	maxRetries, maxTopics, maxTopicBytes, maxQueueBytes int
}

func readSettings(cfg *config.Config) (s *settings, err error) {
	s = &settings{
		gatewayID: byte(cfg.Int("mqtt.sn.gateway_id")), qosMinusOne: cfg.Bool("mqtt.sn.enable_qos3"),
		username: cfg.String("mqtt.sn.username"), password: cfg.Secret("mqtt.sn.password").Reveal(),
		retryInterval: cfg.Duration("mqtt.sn.retry_interval"), maxRetries: cfg.Int("mqtt.sn.max_retries"),
		maxTopics: cfg.Int("mqtt.sn.max_topics"), maxTopicBytes: cfg.Size("mqtt.sn.max_topic_bytes"),
		maxQueueBytes: cfg.Size("mqtt.sn.max_queue_bytes"),
	}
	if !packet.ValidText(s.username) || len(s.password) > packet.MaxString {
		return nil, errors.New("mqtt.sn.username must be valid UTF-8, and it and mqtt.sn.password must each be at most 65535 bytes")
	}
	if s.advertiseEvery, err = parseInterval(cfg.String("mqtt.sn.advertise_duration")); err != nil {
		return nil, fmt.Errorf("mqtt.sn.advertise_duration %w", err)
	}
	s.unprovenRate = cfg.Bytes("mqtt.sn.unproven_rate")
	s.predefined, err = readPredefined(cfg)
	return s, err
}

// predefined holds the topics whose IDs all devices know in advance (MQTT-SN 1.2, section 6.7).
type predefined struct {
	names   map[uint16]string
	ids     map[string]uint16 // the lowest ID, if a name has several
	highest uint16
}

func readPredefined(cfg *config.Config) (predefined, error) {
	p := predefined{names: map[uint16]string{}, ids: map[string]uint16{}}
	for _, number := range cfg.Instances(predefinedKeys + "$N") {
		key := predefinedKeys + number
		text := cfg.String(key)
		n, err := strconv.ParseUint(number, 10, 16)
		switch {
		case text == "":
			continue
		case err != nil || n > maxTopicID:
			return p, fmt.Errorf("%s: the topic ID must be at most %d", key, maxTopicID)
		case !validFilter(text):
			return p, fmt.Errorf("%s: %q is not a valid topic", key, text)
		}
		id := uint16(n)
		p.names[id], p.ids[text], p.highest = text, cmp.Or(p.ids[text], id), max(p.highest, id)
	}
	return p, nil
}
