package webhook

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// body is the JSON body of an event. The embedded parts that an event does not have are nil.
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

	connectedAt time.Time // of a client that connects or disconnects
}

type clientFields struct {
	ClientID string `json:"client_id"`
	Username string `json:"username"`

	hasUsername bool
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
	// Binary is the payload in Base64, if JSON cannot express the field Payload.
	Binary []byte `json:"payload_base64,omitempty"`
	At     int64  `json:"ts"`
}

func username(name string, has bool) string {
	if !has {
		return "undefined"
	}
	return name
}

func fieldsOfName(c engine.ClientName) *clientFields {
	return &clientFields{c.ClientID, username(c.Username, c.HasUsername), c.HasUsername}
}
func client(c *engine.ClientInfo) *clientFields {
	return &clientFields{c.ClientID, username(c.Username, c.HasUsername), c.HasUsername}
}

// hooks returns the engine hooks that produce each event.
func (w *webHook) hooks() map[string]engine.Hooks {
	return map[string]engine.Hooks{
		clientConnected: {ClientConnected: func(c engine.ClientInfo) {
			w.emit(clientConnected, body{clientFields: client(&c), Connection: c.Connection, connectedAt: c.ConnectedAt, connected: &connected{
				KeepAlive: c.KeepAlive, Address: c.Peer.Addr().Unmap().String(), Version: int(c.ProtoVer),
				ConnectedAt: c.ConnectedAt.Unix(),
			}}, nil)
		}},
		clientDisconnected: {ClientDisconnected: func(c engine.ClientInfo, reason string) {
			if reason != engine.ReasonTakenOver { // after a takeover the client is still online
				reason = w.current.Load().disconnectReason(reason)
				w.emit(clientDisconnected, body{clientFields: client(&c), Connection: c.Connection, connectedAt: c.ConnectedAt, Reason: reason}, nil)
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
			w.emit(sessionCreated, body{clientFields: &clientFields{s.ClientID, username(s.Username, s.HasUsername), s.HasUsername}}, nil)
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

// selects reports whether the rule applies to an event with the given topic, which is empty if it has none.
func (r rule) selects(name string) bool {
	return r.filter == "" || name == "" || topic.Match(r.filter, name)
}

// PostsMessages implements plugins.MessagePoster.
func (w *webHook) PostsMessages(name string) bool {
	return !topic.IsSys(name) && slices.ContainsFunc(w.current.Load().rules[messagePublish], func(r rule) bool { return r.selects(name) })
}

// findEventTopic returns the field "topic" of a queued event, or "". Quotes inside of strings are escaped, so it need not parse the rest.
func findEventTopic(m *engine.Message) (name string) {
	if _, rest, found := bytes.Cut(m.Payload, []byte(`"topic":`)); found {
		_ = json.NewDecoder(bytes.NewReader(rest)).Decode(&name) // it stays empty after an error
	}
	return name
}

// emit queues an event once for each rule that matches it. m is the message that the event is about, or nil.
func (w *webHook) emit(event string, b body, m *engine.Message) {
	s := w.current.Load()
	for _, r := range s.rules[event] {
		if !r.selects(b.Topic) {
			continue
		}
		b.Action = r.action
		if m != nil && b.content == nil {
			b.senderFields = &senderFields{m.From, username(m.Username, m.HasUsername)}
			b.content = &content{QoS: int(m.QoS), Retain: m.Retain, Payload: encode(s.encoding, m.Payload), At: m.At.Unix()}
			if !utf8.ValidString(b.Payload) {
				b.Binary = m.Payload
			}
		}
		if err := w.put(b, m); err != nil {
			w.queue.DropMessage(b.Topic, err)
		}
	}
}

// eventTopic is the prefix of an event's topic in the outbox: $SYS/{hash of the client ID}/{event ID}. Under $SYS,
// events do not count as sent messages in the metrics.
const eventTopic = "$SYS/"

// maxEvent is the maximum size of a body in bytes. An event must fit into an MQTT packet.
const maxEvent = 128 << 20

func (w *webHook) put(b body, m *engine.Message) error {
	number := w.count.Add(1) // numbered first, so that a lost event leaves a gap in the IDs
	var text bytes.Buffer
	enc := json.NewEncoder(&text)
	enc.SetEscapeHTML(false)
	var event any = b
	if w.current.Load().format4 {
		event = b.inFormat4(w.env.Node, m)
	}
	if err := enc.Encode(event); err != nil {
		return err
	}
	if text.Len() > maxEvent {
		return fmt.Errorf("the event has %d bytes, and the limit is %d", text.Len(), maxEvent)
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

// formatDeadLetter gives a queued event the topic and the client that its body names.
func formatDeadLetter(kind string, m *engine.Message) {
	if kind != plugins.KindWebHook {
		return
	}
	var event struct {
		Topic     string `json:"topic"`
		From      string `json:"from_client_id"`
		ClientID  string `json:"client_id"`
		ClientID4 string `json:"clientid"`
	}
	_ = json.Unmarshal(m.Payload, &event) // a damaged event is listed without them
	m.Topic, m.From = event.Topic, cmp.Or(event.From, event.ClientID, event.ClientID4)
}

// share returns the option that names the group of a shared subscription.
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

// disconnectReason returns EMQ's name for the reason why a connection ended.
func (s *settings) disconnectReason(reason string) string {
	switch {
	case reason == engine.ReasonProtocol:
		return "parse_error"
	case reason == engine.ReasonKicked && s.release2:
		return "kick"
	}
	return reason
}

// endReason returns EMQ's name for the reason why a session ended.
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
