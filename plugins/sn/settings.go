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
}

func keys() []config.Key {
	all := append(socket.Keys(), []config.Key{
		{
			Name: "mqtt.sn.advertise_duration", Type: config.String, Default: "15s", Compat: map[config.Release]string{config.Release2: "900"},
			Check: func(text string) error { _, err := parseInterval(text); return err },
			Doc:   "Time between broadcasts of ADVERTISE: 15s, 15m, or a number of seconds. 0 sends none, nor does a gateway on a loopback address.",
		},
		{
			Name: "mqtt.sn.unproven_rate", Type: config.Bytesize, Default: "16KB",
			Doc: "Bytes of messages a second for all devices together that have never answered a REGISTER, and whose address may be forged. Beyond it they are sent one, and messages wait. 0 is no limit.",
		},
		{Name: "mqtt.sn.gateway_id", Type: config.Integer, Default: "1", Max: math.MaxUint8, Doc: "Number of the gateway in ADVERTISE and GWINFO."},
		{Name: "mqtt.sn.enable_qos3", Type: config.Flag, Default: "off", Doc: "Whether messages of QoS -1 are published. They need no CONNECT."},
		{Name: "mqtt.sn.username", Type: config.String, Doc: "User name with which all devices log in: MQTT-SN has none."},
		{Name: "mqtt.sn.password", Type: config.SecretT, Doc: "Password with which all devices log in."},
		{
			Name: predefinedKeys + "$N", Type: config.String,
			Named: map[string]string{"1": "/predefined/topic/name/hello", "2": "/predefined/topic/name/nice"},
			Doc:   "Topic that all devices know by this id, up to 65534; empty for none. Registered ids lie above the highest one.",
		},
		{Name: "mqtt.sn.retry_interval", Type: config.Duration, Default: "10s", Min: 1, Doc: "What a device has not answered is sent again after this time."},
		{Name: "mqtt.sn.max_retries", Type: config.Integer, Default: "5", Doc: "A device that answers none of so many repeats is lost."},
		{Name: "mqtt.sn.max_topics", Type: config.Integer, Default: "10000", Min: 1, Max: maxTopicID, Doc: "Most registered topics of a device."},
		{Name: "mqtt.sn.max_topic_bytes", Type: config.Bytesize, Default: "512KB", Min: 1, Doc: "Most bytes in the names of the registered topics of a device."},
		{
			Name: "mqtt.sn.max_queue_bytes", Type: config.Bytesize, Default: "256KB", Min: 1,
			Doc: "Room for messages of QoS 0 that wait for a sleeping device; beyond it the oldest are dropped. Others wait in its session.",
		},
		{Name: predefinedKeys + "0", Type: config.String, Doc: "Without effect: the id 0 is reserved."},
		{Name: "mqtt.sn.enable_stats", Type: config.Flag, Default: "off", Doc: "Without effect: devices are counted like all clients."},
		{Name: "mqtt.sn.idle_timeout", Type: config.Duration, Default: "30s", Doc: "Without effect: in EMQ it paces statistics."},
	}...)
	for i := range all {
		all[i].Plugin = name
	}
	return all
}

// parseInterval reads seconds. EMQ 2.3 writes them bare, and 3.0 with a unit.
func parseInterval(text string) (uint16, error) {
	if n, err := strconv.ParseUint(text, 10, 16); err == nil {
		return uint16(n), nil
	}
	d, err := time.ParseDuration(text)
	if err != nil || d < 0 || d > math.MaxUint16*time.Second || d%time.Second != 0 {
		return 0, errors.New("is no time of 0 to 65535 whole seconds, such as 900 or 15m")
	}
	return uint16(d / time.Second), nil
}

// settings are the keys as they are used. They never change.
type settings struct {
	gatewayID          byte
	advertiseEvery     uint16 // seconds
	unprovenRate       int64  // bytes a second; 0: any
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
		maxTopics: cfg.Int("mqtt.sn.max_topics"), maxTopicBytes: int(cfg.Bytes("mqtt.sn.max_topic_bytes")),
		maxQueueBytes: int(cfg.Bytes("mqtt.sn.max_queue_bytes")),
	}
	if !packet.ValidText(s.username) || len(s.password) > packet.MaxString {
		return nil, errors.New("mqtt.sn.username or mqtt.sn.password is none that MQTT allows")
	}
	if s.advertiseEvery, err = parseInterval(cfg.String("mqtt.sn.advertise_duration")); err != nil {
		return nil, fmt.Errorf("mqtt.sn.advertise_duration %w", err)
	}
	s.unprovenRate = cfg.Bytes("mqtt.sn.unproven_rate")
	s.predefined, err = readPredefined(cfg)
	return s, err
}

// predefined are the topics that all devices know [6.7].
type predefined struct {
	names   map[uint16]string
	ids     map[string]uint16 // the lowest, if a name has several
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
			return p, fmt.Errorf("%s: the highest topic id is %d", key, maxTopicID)
		case !validFilter(text):
			return p, fmt.Errorf("%s: %q is no topic", key, text)
		}
		id := uint16(n)
		p.names[id], p.ids[text], p.highest = text, cmp.Or(p.ids[text], id), max(p.highest, id)
	}
	return p, nil
}
