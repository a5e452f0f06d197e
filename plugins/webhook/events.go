package webhook

import (
	"bytes"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// body is an event. Its parts are nil where it does not have them.
type body struct {
	Action string `json:"action"`
	*clientFields
	*senderFields
	*connected
	Reason     string `json:"reason,omitempty"`
	Connection int64  `json:"connection,omitempty"`
	Topic      string `json:"topic,omitempty"`
	Opts       any    `json:"opts,omitempty"`
	*content
}

type clientFields struct {
	ClientID string `json:"client_id"`
	Username string `json:"username"`
}

type senderFields struct {
	FromClientID string `json:"from_client_id"`
	FromUsername string `json:"from_username"`
}

type connected struct {
	KeepAlive   uint16 `json:"keepalive"`
	Address     string `json:"ipaddress"`
	Version     int    `json:"proto_ver"`
	ConnectedAt int64  `json:"connected_at"`
	Code        int    `json:"conn_ack"`
}

type content struct {
	QoS     int    `json:"qos"`
	Retain  bool   `json:"retain"`
	Payload string `json:"payload"`
	At      int64  `json:"ts"`
}

func username(name string, has bool) string {
	if !has {
		return "undefined"
	}
	return name
}

func fieldsOfName(c engine.ClientName) *clientFields {
	return &clientFields{c.ClientID, username(c.Username, c.HasUsername)}
}
func client(c *engine.ClientInfo) *clientFields {
	return &clientFields{c.ClientID, username(c.Username, c.HasUsername)}
}

// hooks are those that each event needs.
func (w *webHook) hooks() map[string]engine.Hooks {
	return map[string]engine.Hooks{
		clientConnected: {ClientConnected: func(c engine.ClientInfo) {
			w.emit(clientConnected, body{clientFields: client(&c), Connection: c.Connection, connected: &connected{
				KeepAlive: c.KeepAlive, Address: c.Peer.Addr().Unmap().String(), Version: int(c.ProtoVer),
				ConnectedAt: c.ConnectedAt.Unix(),
			}}, nil)
		}},
		clientDisconnected: {ClientDisconnected: func(c engine.ClientInfo, reason string) {
			if reason != engine.ReasonTakenOver { // the client is online before and after
				reason = w.current.Load().disconnectReason(reason)
				w.emit(clientDisconnected, body{clientFields: client(&c), Connection: c.Connection, Reason: reason}, nil)
			}
		}},
		clientSubscribe: {Subscribe: func(c *engine.ClientInfo, s *engine.Subscription) packet.ReasonCode {
			w.emit(clientSubscribe, body{clientFields: client(c), Topic: s.Filter, Opts: w.current.Load().options(s)}, nil)
			return packet.Success
		}},
		clientUnsubscribe: {Unsubscribing: func(c *engine.ClientInfo, s *engine.Subscription) packet.ReasonCode {
			b := body{clientFields: client(c), Topic: s.Filter, Opts: share(s)}
			if s.Share == "" && w.current.Load().release2 {
				b.Opts = []int{}
			}
			w.emit(clientUnsubscribe, b, nil)
			return packet.Success
		}},
		sessionCreated: {SessionCreated: func(s engine.SessionInfo) {
			w.emit(sessionCreated, body{clientFields: &clientFields{s.ClientID, username(s.Username, s.HasUsername)}}, nil)
		}},
		sessionSubscribed: {Subscribed: func(c engine.ClientName, s engine.Subscription, again bool) {
			now := w.current.Load()
			opts := now.options(&s)
			if !now.release2 {
				opts["first"] = !again
			}
			w.emit(sessionSubscribed, body{clientFields: fieldsOfName(c), Topic: s.Filter, Opts: opts}, nil)
		}},
		sessionUnsubscribed: {Unsubscribed: func(c engine.ClientName, s engine.Subscription) {
			w.emit(sessionUnsubscribed, body{clientFields: fieldsOfName(c), Topic: s.Filter}, nil)
		}},
		sessionTerminated: {Terminated: func(c engine.ClientName, reason string) {
			w.emit(sessionTerminated, body{clientFields: fieldsOfName(c), Reason: w.current.Load().endReason(reason)}, nil)
		}},
		messagePublish: {Accepted: func(m *engine.Message) {
			if !topic.IsSys(m.Topic) {
				w.emit(messagePublish, body{Topic: m.Topic}, m)
			}
		}},
		messageDelivered: {DeliveredTo: func(c engine.ClientName, m *engine.Message) {
			w.emit(messageDelivered, body{clientFields: fieldsOfName(c), Topic: m.Topic}, m)
		}},
		messageAcked: {AckedBy: func(c engine.ClientName, m *engine.Message) {
			w.emit(messageAcked, body{clientFields: fieldsOfName(c), Topic: m.Topic}, m)
		}},
	}
}

// emit puts an event into the outbox, once for each rule that wants it. m is the message that it is about, or nil.
func (w *webHook) emit(event string, b body, m *engine.Message) {
	s := w.current.Load()
	for _, r := range s.rules[event] {
		if r.filter != "" && b.Topic != "" && !topic.Match(r.filter, b.Topic) {
			continue
		}
		if b.Action = r.action; m != nil && b.content == nil {
			b.senderFields = &senderFields{m.From, username(m.Username, m.HasUsername)}
			b.content = &content{int(m.QoS), m.Retain, encode(s.encoding, m.Payload), m.At.Unix()}
		}
		if err := w.put(b, m); err != nil {
			w.queue.Drop(1, err)
		}
	}
}

// eventTopic begins the topic of an event in the outbox. A hash of its client follows, and after a slash its id.
// Below $SYS it does not count as a message that was sent.
const eventTopic = "$SYS/"

// maxEvent is the largest body, bytes: it has to fit a packet.
const maxEvent = 128 << 20

func (w *webHook) put(b body, m *engine.Message) error {
	number := w.count.Add(1) // first, so that an event that is lost leaves a gap
	var text bytes.Buffer
	enc := json.NewEncoder(&text)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(b); err != nil {
		return err
	}
	if text.Len() > maxEvent {
		return fmt.Errorf("an event has %d bytes, and %d are the most", text.Len(), maxEvent)
	}
	var cause *engine.Message
	hash := fnv.New64a()
	if b.clientFields != nil {
		hash.Write([]byte(b.ClientID))
	} else {
		hash.Write([]byte(m.From))
		cause = m
	}
	return w.queue.Put(&engine.Message{
		Topic: fmt.Sprintf("%s%x/%s-%d", eventTopic, hash.Sum64(), w.idPrefix, number), QoS: 1,
		Payload: bytes.TrimSpace(text.Bytes()),
	}, cause)
}

// share is the options of a subscription that say its group.
func share(x *engine.Subscription) map[string]any {
	if x.Share == "" {
		return map[string]any{}
	}
	return map[string]any{"share": strings.TrimSuffix(x.Share, "/")}
}

func (s *settings) options(x *engine.Subscription) map[string]any {
	opts := share(x)
	opts["qos"] = int(x.QoS)
	if s.release2 {
		return opts
	}
	bit := map[bool]int{true: 1}
	opts["nl"], opts["rap"], opts["rh"], opts["rc"] = bit[x.NoLocal], bit[x.RetainAsPublished], x.RetainHandling, 0
	if x.ID != 0 {
		opts["subid"] = x.ID
	}
	return opts
}

// disconnectReason is EMQ's word for why a connection has ended.
func (s *settings) disconnectReason(reason string) string {
	switch {
	case reason == engine.ReasonProtocol:
		return "parse_error"
	case reason == engine.ReasonKicked && s.release2:
		return "kick"
	}
	return reason
}

// endReason is the same for a session.
func (s *settings) endReason(reason string) string {
	switch {
	case reason == engine.ReasonTakenOver && s.release2:
		return "conflict"
	case reason == engine.ReasonTakenOver:
		return "discarded"
	case reason != engine.ReasonExpired && s.release2:
		return engine.ReasonNormal
	}
	return s.disconnectReason(reason)
}
