package modules

import (
	"encoding/json"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// presence publishes a message when a client connects or disconnects.
type presence struct {
	engine *engine.Engine
	node   string
	qos    packet.QoS
}

func (p presence) hooks() engine.Hooks {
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
	if !p.engine.HasReceivers(topic) {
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
	if !p.engine.HasReceivers(topic) {
		return
	}
	p.publish(topic, disconnectedBody{
		ClientID: c.ClientID, Username: username(c), Reason: reason, Timestamp: time.Now().Unix(),
	})
}

// inTopic escapes the wildcard characters of a client ID for use in a topic name. The body has the unescaped ID.
var inTopic = strings.NewReplacer("+", "%2B", "#", "%23")

func (p presence) topic(clientID, event string) string {
	return "$SYS/brokers/" + p.node + "/clients/" + inTopic.Replace(clientID) + "/" + event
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
