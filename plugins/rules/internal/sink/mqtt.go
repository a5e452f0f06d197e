package sink

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge"
)

// mqttTarget is a target that publishes rows through the client of a bridge.
type mqttTarget struct {
	settings *settings
	topic    template
	payload  document
	qos      option[packet.QoS]
	retain   option[bool]
	likeEMQX bool
}

func compileMQTT(s *settings) (target, error) {
	qos, qosErr := newOption("qos", s.config.String(prefix+"qos"), parseQoS)
	retain, retainErr := newOption("retain", s.config.String(prefix+"retain"), parseRetain)
	if err := cmp.Or(qosErr, retainErr); err != nil {
		return nil, err
	}
	t := &mqttTarget{s, parseTemplate(strings.TrimSpace(s.raw["topic"])), parseDocument(s.raw["payload"], ""), qos, retain, s.config.Bool(prefix + LikeEMQX)}
	if _, err := t.message(exampleRow()); err != nil {
		return nil, err
	}
	return t, t.options("").Check(s.config)
}

func (t *mqttTarget) message(r *queuedRow) (*packet.Publish, error) {
	qos, qosErr := t.qos.of(r)
	retain, retainErr := t.retain.of(r)
	r.undefinedIsEmpty = t.likeEMQX // only now, because the options have their own defaults
	defer func() { r.undefinedIsEmpty = false }()
	name := t.topic.append(nil, r, nil)
	if !topic.ValidName(name) || len(name) > packet.MaxString || !packet.ValidString(name) {
		return nil, fmt.Errorf("topic: %.100q is not a valid topic name", name)
	}
	if !t.likeEMQX && !r.UndefinedAsText {
		if err := cmp.Or(t.topic.checkValues(r, "the topic"), CheckTopic(string(name), t.topic), t.payload.checkWhole(r)); err != nil {
			return nil, err
		}
	}
	if err := cmp.Or(qosErr, retainErr, t.payload.check(r)); err != nil {
		return nil, err
	}
	return &packet.Publish{Topic: name, Payload: t.payload.render(r), QoS: qos, Retain: retain, Properties: packet.Properties(nil).AddUser(idHeader, r.id)}, nil
}

// rewrite replaces a queued row of k by its message.
func (t *mqttTarget) rewrite(k *Sink, p *packet.Publish) error {
	var r queuedRow
	if err := k.decode(t.settings, &r, p.Properties, p.Payload); err != nil {
		return err
	}
	m, err := t.message(&r)
	if err == nil {
		p.QoS = min(p.QoS, m.QoS)
		p.Topic, p.Payload, p.Retain, p.Properties = m.Topic, m.Payload, m.Retain, m.Properties.AddUser(pathProperty, k.signature(m.Payload)+r.via+k.name+",")
	}
	return err
}

func (t *mqttTarget) options(name string) bridge.ForwarderOptions {
	s, maxQoS := t.settings, t.qos.constant
	if t.qos.varies {
		maxQoS = 2
	}
	keys := map[string]string{
		"address": s.url.String(), "username": s.username, "password": s.password, "client_id": s.raw["client_id"],
		"proto_ver": s.config.String(prefix + "proto_ver"), "max_qos": fmt.Sprint(int(maxQoS)),
		"ack_timeout": fmt.Sprint(s.timeout.Milliseconds(), "ms"), "reconnect_interval": maxPause.String(),
		"max_rate": s.config.Text(prefix + "max_rate"), "bridge_mode": "off", // that mode concerns only subscriptions
	}
	for key, value := range s.raw {
		if name, ok := strings.CutPrefix(key, "ssl."); ok {
			keys[name] = value
		}
	}
	return bridge.ForwarderOptions{Name: name, Settings: keys, KeyName: func(key string) string {
		return cmp.Or(map[string]string{"max_qos": "qos", "retain_available": "retain"}[key], key)
	}}
}

func (t *mqttTarget) preview(r *queuedRow) (string, error) {
	m, err := t.message(r)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("PUBLISH %s (QoS %d, retain %t)\n\n%s", m.Topic, m.QoS, m.Retain, m.Payload), nil
}

func (t *mqttTarget) probe(ctx context.Context, env plugins.Env, _ []*queuedRow) error {
	return t.options("").Test(ctx, env)
}

func (t *mqttTarget) start(k *Sink) (consumer, error) {
	o := t.options(k.name)
	o.Purged, o.Rewrite = k.purged, func(p *packet.Publish) error { return t.rewrite(k, p) }
	return bridge.StartForwarder(k.env, k.queue, o)
}

// pathProperty is the user property by which a cluster recognizes the messages of its MQTT sinks. Its value is a signature,
// followed by the names of the sinks through which the message has passed, each followed by a comma.
const pathProperty = "lacewing-sinks"

// maxVia limits those names, in bytes.
const maxVia = 1024

// ErrLoop means that a row was not queued, because its input is a message that the sink itself has sent.
var ErrLoop = errors.New("the message comes from this sink, and sending it again would cause a loop")

// signature identifies the cluster. It includes a checksum of the payload, because a response may copy the properties of
// its request and must not be mistaken for it.
func (k *Sink) signature(payload []byte) string {
	return fmt.Sprintf("%x%08x:", k.env.Store.View().Derive("sink origin")[:8], crc32.ChecksumIEEE(payload))
}

// checkLoop returns the MQTT sinks through which the input of a row has come, or ErrLoop if k is one of them.
func (k *Sink) checkLoop(r *Row) (via string, err error) {
	s := k.status.Load().settings
	if s == nil || s.kind.name != "mqtt" {
		return "", nil
	}
	for name, value := range r.Properties.User() {
		if string(name) == pathProperty {
			if names, ours := strings.CutPrefix(string(value), k.signature(r.Input)); ours {
				via = names
			}
			break
		}
	}
	if strings.Contains(","+via, ","+k.name+",") || len(via) > maxVia || len(r.Properties) == 0 && r.Topic != "" && k.isOwnClient(s, r.ClientID) {
		return "", ErrLoop
	}
	return via, nil
}

// isOwnClient reports whether id is the client ID that a bridge.Forwarder uses for the sink on this node. MQTT 3 has no
// properties, so nothing else marks its messages.
func (k *Sink) isOwnClient(s *settings, id string) bool {
	if own := s.raw["client_id"]; own != "" {
		// With a chosen ID, a device may use the same one here as the sink does at the remote broker.
		return strings.Contains(own, "${node}") && id == strings.ReplaceAll(own, "${node}", k.env.Node)
	}
	digest, generated := strings.CutPrefix(id, "bridge")
	if !generated {
		return false
	}
	view := k.env.Store.View()
	return digest == hex.EncodeToString(view.Derive("bridge client " + k.queue.Name() + "/" + view.HomeOf(k.env.Store.NodeID()))[:8])
}
