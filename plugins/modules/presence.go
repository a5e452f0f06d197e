package modules

import (
	"encoding/json"
	"net/url"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

// presence publishes a message when a client connects or disconnects.
type presence struct {
	engine *engine.Engine
	node   string
	qos    packet.QoS
}

func (p presence) hooks(format string) engine.Hooks {
	if format == "4" {
		return engine.Hooks{ClientConnected: p.connected4, ClientDisconnected: p.disconnected4}
	}
	return engine.Hooks{ClientConnected: p.connected, ClientDisconnected: p.disconnected}
}

// connectedBody has the fields of EMQ X 3.0, and also those that EMQ 2.3 named differently.
type connectedBody struct {
	ClientID   string `json:"clientid"`
	Username   string `json:"username"`
	IPAddress  string `json:"ipaddress"`
	ConnAck    int    `json:"connack"`
	Timestamp  int64  `json:"ts"` // seconds
	ProtoName  string `json:"proto_name"`
	ProtoVer   int    `json:"proto_ver"`
	KeepAlive  int    `json:"keepalive"`
	CleanStart bool   `json:"clean_start"`

	CleanSession bool `json:"clean_sess"`
	Protocol     int  `json:"protocol"`
}

type disconnectedBody struct {
	ClientID  string `json:"clientid"`
	Username  string `json:"username"`
	Reason    string `json:"reason"`
	Timestamp int64  `json:"ts"`
}

func (p presence) connected(c engine.ClientInfo) {
	topic := p.topic(c.ClientID, "connected")
	if !p.hasReceivers(topic) {
		return
	}
	p.publish(topic, connectedBody{
		ClientID: c.ClientID, Username: username(c), IPAddress: c.Peer.Addr().Unmap().String(),
		Timestamp: c.ConnectedAt.Unix(), ProtoName: c.ProtoName, ProtoVer: int(c.ProtoVer),
		KeepAlive: int(c.KeepAlive), CleanStart: c.CleanStart,
		CleanSession: c.CleanStart, Protocol: int(c.ProtoVer),
	})
}

func (p presence) disconnected(c engine.ClientInfo, reason string) {
	topic := p.topic(c.ClientID, "disconnected")
	if !p.hasReceivers(topic) {
		return
	}
	p.publish(topic, disconnectedBody{
		ClientID: c.ClientID, Username: username(c), Reason: reason, Timestamp: time.Now().Unix(),
	})
}

// body4 has the fields that both messages have in format 4, which serves programs for EMQX 4 and 5. Times are in
// milliseconds.
type body4 struct {
	ClientID    string `json:"clientid"`
	Username    string `json:"username"`
	IPAddress   string `json:"ipaddress"`
	Port        uint16 `json:"sockport"`
	Protocol    string `json:"protocol"`
	ProtoName   string `json:"proto_name"`
	ProtoVer    int    `json:"proto_ver"`
	ConnectedAt int64  `json:"connected_at"`
	Timestamp   int64  `json:"ts"`
}

func newBody4(c engine.ClientInfo) body4 {
	return body4{
		ClientID: c.ClientID, Username: username(c), IPAddress: c.Peer.Addr().Unmap().String(), Port: c.Local.Port(), Protocol: "mqtt",
		ProtoName: c.ProtoName, ProtoVer: int(c.ProtoVer), ConnectedAt: c.ConnectedAt.UnixMilli(), Timestamp: time.Now().UnixMilli(),
	}
}

func (p presence) connected4(c engine.ClientInfo) {
	topic := p.topic(c.ClientID, "connected")
	if !p.hasReceivers(topic) {
		return
	}
	s, _ := p.engine.Session(c.ClientID) // zero if the session has ended already
	p.publish(topic, struct {
		body4
		KeepAlive  uint16 `json:"keepalive"`
		CleanStart bool   `json:"clean_start"`
		Expiry     uint32 `json:"expiry_interval"` // seconds
		ConnAck    int    `json:"connack"`
	}{newBody4(c), c.KeepAlive, c.CleanStart, s.Expiry, 0})
}

func (p presence) disconnected4(c engine.ClientInfo, reason string) {
	topic := p.topic(c.ClientID, "disconnected")
	if !p.hasReceivers(topic) {
		return
	}
	b := newBody4(c)
	p.publish(topic, struct {
		body4
		DisconnectedAt int64  `json:"disconnected_at"`
		Reason         string `json:"reason"`
	}{b, b.Timestamp, backend.ReasonInEMQX(&c, reason)})
}

// escapeID percent-encodes the characters of a client ID that a topic name must not have, or on which a subscriber may fail. The body
// has the unescaped ID.
func escapeID(id string) string {
	needsEscape := func(r rune) bool { return r == '+' || r == '#' || engine.IsUnportable(r) }
	if !strings.ContainsFunc(id, needsEscape) {
		return id
	}
	var escaped strings.Builder
	for _, r := range id {
		if needsEscape(r) {
			escaped.WriteString(url.QueryEscape(string(r)))
		} else {
			escaped.WriteRune(r)
		}
	}
	return escaped.String()
}

// hasReceivers reports whether a message on the topic is worth encoding.
func (p presence) hasReceivers(topic string) bool {
	return p.engine.HasReceivers(topic) && !p.engine.Settings().NoSysEMQ
}

func (p presence) topic(clientID, event string) string {
	return "$SYS/brokers/" + p.node + "/clients/" + escapeID(clientID) + "/" + event
}

func (p presence) publish(topic string, body any) {
	text, err := json.Marshal(body)
	if err != nil {
		return // strings and numbers always encode
	}
	// Presence messages are best effort, so a failure to publish is ignored.
	_, _ = p.engine.Publish(&engine.Message{
		Topic:   topic,
		Payload: text,
		QoS:     p.qos,
		Sys:     true,
		From:    "presence",
	})
}

// username returns the client's username, or "undefined" if it has none, as EMQ does.
func username(c engine.ClientInfo) string {
	if !c.HasUsername {
		return "undefined"
	}
	return c.Username
}
