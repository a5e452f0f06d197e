package modules

import (
	"encoding/json"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// presence publishes a message when a client has connected and when it is gone.
type presence struct {
	engine *engine.Engine
	node   string
	qos    packet.QoS
}

func (p presence) hooks() engine.Hooks {
	return engine.Hooks{ClientConnected: p.connected, ClientDisconnected: p.disconnected}
}

// connectedBody has the members of EMQ X 3.0 and, for what was written against EMQ
// 2.3, those that it named otherwise.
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
	if !p.engine.Wanted(topic) {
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
	if !p.engine.Wanted(topic) {
		return
	}
	p.publish(topic, disconnectedBody{
		ClientID: c.ClientID, Username: username(c), Reason: reason, Timestamp: time.Now().Unix(),
	})
}

// inTopic writes a client id as a topic name can have it. The body has it as it is.
var inTopic = strings.NewReplacer("+", "%2B", "#", "%23")

func (p presence) topic(clientID, event string) string {
	return "$SYS/brokers/" + p.node + "/clients/" + inTopic.Replace(clientID) + "/" + event
}

func (p presence) publish(topic string, body any) {
	text, err := json.Marshal(body)
	if err != nil {
		return // strings and numbers always encode
	}
	// A message that nobody takes is no fault: these are news.
	_, _ = p.engine.Publish(&engine.Message{
		Topic:   topic,
		Payload: text,
		QoS:     p.qos,
		Sys:     true,
		From:    "presence",
		At:      time.Now(),
	})
}

// username is what the documents print for a client without one.
func username(c engine.ClientInfo) string {
	if !c.HasUsername {
		return "undefined"
	}
	return c.Username
}
