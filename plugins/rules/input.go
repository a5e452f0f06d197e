package rules

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"
	"unsafe"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
)

// input presents a message or an event to a statement. It computes a field only when the statement reads it.
type input struct {
	e      *Engine
	event  rulesql.Event
	at     time.Time
	client engine.ClientName  // the publisher, the receiver, or the subject of the event
	conn   *engine.ClientInfo // its connection; looked up on demand if the event does not supply it
	number int64              // the field "connection", or 0
	m      *engine.Message    // nil if the event has no message
	extra  []rulesql.Member   // the fields that are specific to the event
	rule   string             // the rule that is running
	id     string             // the field "id", once it has been read
	// recorded is set if the input has been stored, so that a newer Sparkplug birth may have followed it.
	recorded   bool
	fromSource bool // the message comes from a source, and has no publisher
	place      Place
	undecoded  string // why a Sparkplug metric has no name or no value
	sequence   int64  // the field "sequence", once it has been read

	knownOrigin rulesql.Value // the field "origin", once it has been read or restored
}

// Shorter names for the constructors of values.
var (
	str    = rulesql.StringValue
	object = rulesql.ObjectValue
)

func number[T ~byte | ~uint16 | ~uint32 | ~int | ~int64](n T) rulesql.Value {
	return rulesql.IntValue(int64(n))
}

func bit(b bool) rulesql.Value {
	if b {
		return number(1)
	}
	return number(0)
}

func field(name string, v rulesql.Value) rulesql.Member { return rulesql.Member{Key: name, Value: v} }

// optional returns a string, or an undefined value if it is not present.
func optional(s string, present bool) rulesql.Value {
	if !present {
		return rulesql.Value{}
	}
	return str(s)
}

// Fields implements rulesql.Input.
func (in *input) Fields(d rulesql.Dialect) []string {
	if in.fromSource {
		return sourceFields
	}
	return in.event.Fields(d)
}

// Field implements rulesql.Input.
func (in *input) Field(name string, d rulesql.Dialect) rulesql.Value {
	switch m := in.m; {
	case name == "payload" && m != nil:
		return str(unsafe.String(unsafe.SliceData(m.Payload), len(m.Payload))) // values do not outlive the message
	case name == "topic" && m != nil:
		return str(m.Topic)
	case name == "clientid" && !in.fromSource, name == "client_id" && d == 3:
		return str(in.client.ClientID)
	case name == SequenceField && d > 3:
		return number(in.sequenceNumber())
	case name == originField && d > 3 && m != nil:
		return in.origin()
	case !slices.Contains(in.Fields(d), name):
		return rulesql.Value{}
	}
	for _, f := range in.extra {
		if f.Key == name {
			return f.Value
		}
	}
	switch name {
	case "event":
		return str(in.event.Name(d))
	case "timestamp", "disconnected_at":
		return number(in.at.UnixMilli())
	case "node":
		return str(in.e.env.Node)
	case "metadata":
		return object(field("rule_id", str(in.rule)))
	case "username":
		return optional(in.client.Username, in.client.HasUsername)
	case "connection":
		if in.number == 0 {
			return rulesql.Value{}
		}
		return number(in.number)
	case "client_attrs":
		return in.attributes()
	case "auth_result":
		return str("success")
	case "conn_props", "disconn_props", "puback_props", "sub_props", "unsub_props": // the engine does not keep them
		return object(field("User-Property", object()))
	}
	if v := in.messageField(name); v.Kind() != rulesql.Undefined {
		return v
	}
	return in.connectionField(name)
}

// SequenceField is the field that orders inputs. "*" does not select it.
const SequenceField = "sequence"

// sequenceNumber returns the time of the input in microseconds. For live inputs, it increases strictly on one node.
func (in *input) sequenceNumber() int64 {
	if in.recorded {
		return cmp.Or(in.sequence, in.at.UnixMicro())
	}
	for in.sequence == 0 {
		last := in.e.lastSequence.Load()
		if next := max(last+1, in.e.env.Engine.ClusterTime(time.Now()).UnixMicro()); in.e.lastSequence.CompareAndSwap(last, next) {
			in.sequence = next
		}
	}
	return in.sequence
}

// tenant returns the name of the tenant that has caused the input, or "".
func (in *input) tenant() string {
	if in.m != nil {
		if rest, ok := strings.CutPrefix(in.m.Topic, topic.TenantPrefix); ok {
			name, _, _ := strings.Cut(rest, "/")
			return name
		}
	}
	if name, _, ok := strings.Cut(in.client.ClientID, ":"); ok && in.e.env.Engine.HasTenant(name) {
		return name
	}
	return ""
}

func (in *input) messageField(name string) (v rulesql.Value) {
	m := in.m
	if m == nil {
		return v
	}
	switch name {
	case "id":
		if in.id == "" {
			in.id = in.e.ids.next(m.At)
		}
		return str(in.id)
	case "qos":
		return number(m.QoS)
	case "retain":
		return bit(m.Retain)
	case "flags":
		return object(field("retain", rulesql.BoolValue(m.Retain)), field("dup", rulesql.BoolValue(m.Dup)))
	case "pub_props":
		return publishProperties(m)
	case "publish_received_at":
		return number(m.At.UnixMilli())
	case "from_clientid":
		return str(m.From)
	case "from_username":
		return optional(m.Username, m.HasUsername)
	}
	return v
}

func publishProperties(m *engine.Message) rulesql.Value {
	p := engine.PublisherProperties(m)
	var user, all []rulesql.Member
	var pairs []rulesql.Value
	for name, value := range p.User() {
		user = append(user, field(string(name), str(string(value))))
		pairs = append(pairs, object(field("key", str(string(name))), field("value", str(string(value)))))
	}
	all = append(all, field("User-Property", object(user...)))
	if len(pairs) > 0 {
		all = append(all, field("User-Property-Pairs", rulesql.ArrayValue(pairs...)))
	}
	addText := func(name string, value []byte) {
		if value != nil {
			all = append(all, field(name, str(string(value))))
		}
	}
	addText("Content-Type", p.ContentType())
	addText("Response-Topic", p.ResponseTopic())
	addText("Correlation-Data", p.CorrelationData())
	if p.UTF8Payload() {
		all = append(all, field("Payload-Format-Indicator", number(1)))
	}
	if m.HasExpiry {
		all = append(all, field("Message-Expiry-Interval", number(m.Expiry)))
	}
	return object(all...)
}

// noConnection stands for a client that is not connected to this node.
var noConnection = &engine.ClientInfo{}

func (in *input) connection() *engine.ClientInfo {
	if in.conn == nil {
		in.conn = noConnection
		// The label of a message from inside the broker may happen to be the ID of a client.
		if inside := in.m != nil && in.m.Inside && in.m.From == in.client.ClientID; !inside {
			if c, connected := in.e.env.Engine.Client(in.client.ClientID); connected {
				in.conn = &c
			}
		}
	}
	return in.conn
}

// attributes returns the attributes of the client, which are known only while it is connected.
func (in *input) attributes() rulesql.Value {
	var members []rulesql.Member
	attributes := in.connection().Attributes.Map()
	for _, name := range slices.Sorted(maps.Keys(attributes)) {
		members = append(members, field(name, str(attributes[name])))
	}
	return object(members...)
}

func (in *input) connectionField(name string) (v rulesql.Value) {
	c := in.connection()
	if c == noConnection {
		return v
	}
	switch name {
	case "peerhost":
		return optional(c.Peer.Addr().Unmap().String(), c.Peer.IsValid())
	case "peername":
		return address(c.Peer)
	case "sockname":
		return address(c.Local)
	case "proto_name":
		return str(c.ProtoName)
	case "proto_ver":
		return number(c.ProtoVer)
	case "keepalive":
		return number(c.KeepAlive)
	case "clean_start":
		return rulesql.BoolValue(c.CleanStart)
	case "is_bridge":
		return rulesql.BoolValue(c.Bridge)
	case "mountpoint":
		return optional(c.Mountpoint, c.Mountpoint != "")
	case "connected_at":
		return number(c.ConnectedAt.UnixMilli())
	}
	return v
}

func address(a netip.AddrPort) rulesql.Value {
	return optional(netip.AddrPortFrom(a.Addr().Unmap(), a.Port()).String(), a.IsValid())
}

// maxShown is the number of bytes of a payload, a row or a request that errors, trials and the log show.
const maxShown = 4 << 10

func shorten(s string) string {
	if len(s) <= maxShown {
		return s
	}
	n := maxShown
	for n > maxShown-utf8.UTFMax && !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n] + "..."
}

// payloadHex is the field that has a binary payload in hexadecimal, in a snapshot and in the input of a test.
const payloadHex = "payload_hex"

// snapshot returns the input as JSON, with long values shortened.
func (in *input) snapshot(d rulesql.Dialect) []byte {
	var all []rulesql.Member
	for _, name := range in.Fields(d) {
		v := in.Field(name, d)
		if text := v.Text(); len(text) > maxShown {
			v = str(shorten(text))
		}
		all = append(all, field(name, v))
		if name == "payload" && in.m != nil && !utf8.Valid(in.m.Payload) {
			all = append(all, field(payloadHex, str(shorten(fmt.Sprintf("%X", in.m.Payload[:min(len(in.m.Payload), maxShown)])))))
		}
	}
	if d > 3 && in.hasOrigin() { // so that a test of this input sees the same
		all = append(all, field(originField, in.origin()))
	}
	return rulesql.Row{Value: object(all...)}.AppendJSON(nil)
}

// idSource makes message IDs in the format of EMQX: 32 hexadecimal digits that start with the time.
type idSource struct{ count atomic.Uint64 }

// init picks a random start, which keeps the IDs of different nodes and runs apart.
func (s *idSource) init() { s.count.Store(rand.Uint64()) }

func (s *idSource) next(at time.Time) string {
	return fmt.Sprintf("%016X%016X", uint64(at.UnixMicro()), s.count.Add(1))
}
