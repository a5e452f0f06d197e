package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"
	"net/netip"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// kind is the type of a record. Numbers are never reused.
type kind byte

const (
	kindSession         kind = 1
	kindSessionEnd      kind = 2
	kindSubscription    kind = 3
	kindSubscriptionEnd kind = 4
	kindMessage         kind = 5
	kindPublicationEnd  kind = 6
	kindDelivery        kind = 7
	kindDeliveryEnd     kind = 8
	kindRecorded        kind = 9
	kindBegun           kind = 10
	kindRelease         kind = 11
	kindReleaseEnd      kind = 12
	kindRetained        kind = 13
	kindRetainedEnd     kind = 14
	kindDelayed         kind = 15
	kindDelayedEnd      kind = 16
	kindBoot            kind = 17 // a process has started; all open publications are rolled back
	kindOrderly         kind = 18 // a process has shut down gracefully, with its state completely recorded
	kindRetainedClear   kind = 19
	kindOwed            kind = 20 // a subscription that has not yet received all its retained messages
	kindGiven           kind = 21 // the delivery of one of those retained messages
	kindPage            kind = 22
	kindPageEnd         kind = 23
	kindBlockedSession  kind = 24 // a session whose denied messages block allowed ones
)

// Flags of records.
const (
	flagQoS = 3 // of messages, deliveries and subscriptions

	messageRetain      = 1 << 2
	messageSys         = 1 << 3
	messageDup         = 1 << 4
	messageInside      = 1 << 5
	messageHasUsername = 1 << 6
	messageHasExpiry   = 1 << 7

	deliveryRetain   = 1 << 2
	deliveryRecorded = 1 << 3
	deliveryIDs      = 1 << 4
	deliveryShare    = 1 << 5
	deliveryOpen     = 1 << 6 // the message's publication is open, like flagOpen

	subscriptionNoLocal   = 1 << 2
	subscriptionPublished = 1 << 3
	subscriptionHandling  = 4 // shift of retain handling, which has two bits
	// subscriptionGroups is the one invalid retain handling. The real one and the group grants then follow the parts.
	subscriptionGroups   = 3
	subscriptionAssigned = 1 << 6
	subscriptionWide     = 1 << 7 // its parts follow the share name

	sessionHasUsername = 1 << 0
	sessionCleanStart  = 1 << 1
	sessionConnected   = 1 << 2
	sessionWill        = 1 << 3
	sessionAuthor      = 1 << 4
	sessionFence       = 1 << 5
	sessionArrival     = 1 << 6
	sessionDeparture   = 1 << 7

	authorHasUsername = 1 << 0
	authorCleanStart  = 1 << 1
	authorSuperuser   = 1 << 2
	authorBridge      = 1 << 3

	flagOpen    = 1 << 0 // of messages and of retained and delayed entries: the publication is open
	flagStamped = 1 << 1 // of retained entries: a stamp follows

	flagLast = 1 << 0 // of kindGiven: this is the last retained message for the subscription
)

var (
	errRecord     = errors.New("invalid record")
	errRecordKind = fmt.Errorf("record of an unknown type: %w", ErrNewer)
)

func appendUint(b []byte, n uint64) []byte { return binary.AppendUvarint(b, n) }
func appendInt(b []byte, n int64) []byte   { return binary.LittleEndian.AppendUint64(b, uint64(n)) }
func appendText(b []byte, s string) []byte { return append(appendUint(b, uint64(len(s))), s...) }

func bit(b bool, flag byte) byte {
	if b {
		return flag
	}
	return 0
}

// appendTime encodes a time. The zero Time is encoded as 0.
func appendTime(b []byte, t time.Time) []byte {
	if t.IsZero() {
		return appendInt(b, 0)
	}
	return appendInt(b, t.UnixNano())
}

func timeOf(n int64) time.Time {
	if n == 0 {
		return time.Time{}
	}
	return time.Unix(0, n)
}

func appendSession(b []byte, session uint64, s *engine.StoredSession) []byte {
	k := kindSession
	if s.BlockedAt != 0 {
		k = kindBlockedSession
	}
	b = appendUint(append(b, byte(k)), session)
	flags := bit(s.HasUsername, sessionHasUsername) | bit(s.CleanStart, sessionCleanStart) | bit(s.Connected, sessionConnected) |
		bit(s.Fence != engine.Fence{}, sessionFence) | bit(s.Arrival != nil, sessionArrival) | bit(s.Departure != nil, sessionDeparture)
	if s.Will != nil {
		flags |= sessionWill | bit(s.Will.Author != nil, sessionAuthor)
	}
	b = append(b, flags)
	b = appendText(appendText(appendText(b, s.ClientID), s.Username), s.Zone)
	b = appendInt(appendInt(appendInt(b, s.CreatedAt), s.ExpireAt), s.WillAt)
	b = appendUint(appendUint(appendUint(b, uint64(s.Expiry)), s.Seq), s.Begun)
	if s.Will != nil {
		b = appendBody(appendUint(b, uint64(s.Will.Delay)), &s.Will.Message)
		if s.Will.Author != nil {
			b = appendAuthor(b, s.Will.Author.WithoutUnverifiedUsername())
		}
	}
	if flags&sessionFence != 0 {
		b = appendUint(appendUint(b, s.Fence.Epoch), s.Fence.Count)
	}
	if a := s.Arrival; a != nil {
		b = appendNodes(append(appendText(appendText(b, a.From), a.Token), bit(a.Sure, 1)|bit(a.Later != 0, 2)|bit(a.Open != 0, 4)|bit(a.Free, 8)), a.Nodes)
		b = appendUint(appendUint(b, a.Fence.Epoch), a.Fence.Count)
		b = appendUint(appendUint(appendUint(appendUint(b, uint64(a.Self)), a.Base), a.Marked), a.Done)
		if a.Later != 0 {
			b = appendUint(b, a.Later)
		}
		if a.Open != 0 {
			b = appendUint(b, a.Open)
		}
	}
	if d := s.Departure; d != nil {
		b = appendNodes(appendText(appendText(b, d.To), d.Token), d.Nodes)
		b = appendUint(appendUint(appendUint(b, uint64(d.Self)), d.Was), d.Passed)
	}
	if s.BlockedAt != 0 {
		b = appendInt(b, s.BlockedAt)
	}
	return b
}

func appendNodes(b []byte, nodes []string) []byte {
	b = appendUint(b, uint64(len(nodes)))
	for _, s := range nodes {
		b = appendText(b, s)
	}
	return b
}

func appendAuthor(b []byte, c *engine.ClientInfo) []byte {
	b = append(b, bit(c.HasUsername, authorHasUsername)|bit(c.CleanStart, authorCleanStart)|bit(c.Superuser, authorSuperuser)|
		bit(c.Bridge, authorBridge), byte(c.ProtoVer))
	b = appendTime(appendUint(b, uint64(c.KeepAlive)), c.ConnectedAt)
	for _, s := range [...]string{c.ClientID, c.Username, c.ProtoName, c.Zone, c.Listener, c.Protocol, c.Mountpoint, c.WillTopic} {
		b = appendText(b, s)
	}
	for _, a := range [...]netip.AddrPort{c.Peer, c.Local} {
		raw, _ := a.MarshalBinary() // never fails
		b = append(appendUint(b, uint64(len(raw))), raw...)
	}
	return b
}

func appendSubscription(b []byte, session uint64, x *engine.StoredSubscription) []byte {
	k := kindSubscription
	if x.Owed {
		k = kindOwed
	}
	handling := x.RetainHandling
	if x.GroupGrants != "" {
		handling = subscriptionGroups
	}
	b = appendUint(append(b, byte(k)), session)
	b = append(b, byte(x.QoS)|bit(x.NoLocal, subscriptionNoLocal)|bit(x.RetainAsPublished, subscriptionPublished)|
		handling<<subscriptionHandling|bit(x.Assigned, subscriptionAssigned)|bit(x.Parts != "", subscriptionWide))
	b = appendText(appendText(appendUint(b, uint64(x.ID)), x.Filter), x.Share)
	if x.Parts != "" {
		b = appendText(b, string(x.Parts))
	}
	if x.GroupGrants != "" {
		b = appendText(append(b, x.RetainHandling), string(x.GroupGrants))
	}
	if x.Owed {
		b = appendText(b, x.Given)
	}
	return b
}

func appendMessage(b []byte, message uint64, m *engine.Message, open bool) []byte {
	b = append(appendUint(append(b, byte(kindMessage)), message), bit(open, flagOpen))
	return appendBody(b, m)
}

// appendBody encodes a message: first the lengths, then all strings, then payload and properties. A reader can thus
// copy payload and properties in one piece.
func appendBody(b []byte, m *engine.Message) []byte {
	b = append(b, byte(m.QoS)|bit(m.Retain, messageRetain)|bit(m.Sys, messageSys)|bit(m.Dup, messageDup)|bit(m.Inside, messageInside)|
		bit(m.HasUsername, messageHasUsername)|bit(m.HasExpiry, messageHasExpiry))
	b = appendUint(appendTime(b, m.At), uint64(m.Expiry))
	b = appendUint(appendUint(appendUint(b, uint64(len(m.Topic))), uint64(len(m.From))), uint64(len(m.Username)))
	b = appendUint(appendUint(b, uint64(len(m.Payload))), uint64(len(m.Properties)))
	b = append(append(append(b, m.Topic...), m.From...), m.Username...)
	return append(append(b, m.Payload...), m.Properties...)
}

func appendPublicationEnd(b []byte, message, session uint64, id uint16, at int64) []byte {
	b = appendUint(appendUint(append(b, byte(kindPublicationEnd)), message), session)
	if session != 0 {
		b = appendInt(binary.LittleEndian.AppendUint16(b, id), at)
	}
	return b
}

func appendDelivery(b []byte, session uint64, d *engine.StoredDelivery, open bool) []byte {
	return appendDeliveryBody(append(b, byte(kindDelivery)), session, d, open)
}

// appendGiven encodes the delivery of a retained message to the named subscription.
func appendGiven(b []byte, session uint64, d *engine.StoredDelivery, open bool, name string, last bool) []byte {
	b = appendText(append(b, byte(kindGiven), bit(last, flagLast)), name)
	return appendDeliveryBody(b, session, d, open)
}

func appendDeliveryBody(b []byte, session uint64, d *engine.StoredDelivery, open bool) []byte {
	b = appendUint(appendUint(appendUint(b, session), d.Seq), d.Message)
	b = append(b, byte(d.QoS)|bit(d.Retain, deliveryRetain)|bit(d.Recorded, deliveryRecorded)|bit(len(d.IDs) > 0, deliveryIDs)|
		bit(d.Share != "", deliveryShare)|bit(open, deliveryOpen))
	b = appendInt(b, d.At)
	if len(d.IDs) > 0 {
		b = appendUint(b, uint64(len(d.IDs)))
		for _, id := range d.IDs {
			b = appendUint(b, uint64(id))
		}
	}
	if d.Share != "" {
		b = appendText(b, d.Share)
	}
	return b
}

// appendPair encodes a record that consists of two numbers.
func appendPair(b []byte, k kind, one, two uint64) []byte {
	return appendUint(appendUint(append(b, byte(k)), one), two)
}

func appendRelease(b []byte, session uint64, id uint16, at int64) []byte {
	b = appendUint(append(b, byte(kindRelease)), session)
	return appendInt(binary.LittleEndian.AppendUint16(b, id), at)
}

func appendReleaseEnd(b []byte, session uint64, id uint16) []byte {
	return binary.LittleEndian.AppendUint16(appendUint(append(b, byte(kindReleaseEnd)), session), id)
}

func appendRetained(b []byte, message uint64, topic string, stamp engine.Stamp, open bool) []byte {
	stamped := stamp != engine.Stamp{}
	b = appendUint(append(b, byte(kindRetained)), message)
	b = appendText(append(b, bit(open, flagOpen)|bit(stamped, flagStamped)), topic)
	if stamped {
		b = appendStamp(b, stamp)
	}
	return b
}

func appendRetainedClear(b []byte, topic string, stamp engine.Stamp) []byte {
	return appendStamp(appendText(append(b, byte(kindRetainedClear)), topic), stamp)
}

func appendStamp(b []byte, s engine.Stamp) []byte {
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(b, s.Time), s.Node)
}

func appendDelayed(b []byte, message uint64, due int64, open bool) []byte {
	return appendInt(append(appendUint(append(b, byte(kindDelayed)), message), bit(open, flagOpen)), due)
}

// record is a decoded change. Its slices alias the input.
type record struct {
	kind    kind
	session uint64
	seq     uint64
	begun   uint64
	message uint64 // message number
	id      uint16
	at      int64
	flags   byte
	open    bool // belongs to a publication that has not ended
	name    []byte
	ids     []byte // subscription identifiers, encoded
	body    []byte // of the message or the session, encoded
	stamp   engine.Stamp
	owed    []byte // name of the subscription that receives a retained message
	last    bool   // this is the last such message

	page         engine.StoredPage // its ID is in seq
	subscription engine.StoredSubscription
}

// decode decodes the record at the start of b and returns its length. Allocations are bounded by the length of b.
func (r *record) decode(b []byte) (int, error) {
	c := cursor{b: b}
	*r = record{kind: kind(c.byte())}
	switch r.kind {
	case kindSession, kindBlockedSession:
		r.session = c.uint()
		var s engine.StoredSession
		from := c.b
		c.dry = true
		c.session(&s)
		if r.kind == kindBlockedSession { // the time is part of the body, so the rest of the package need not tell the two apart
			c.must(c.int() != 0)
			r.kind = kindSession
		}
		r.body, r.seq, r.begun = from[:len(from)-len(c.b)], s.Seq, s.Begun
	case kindSubscription, kindOwed:
		r.session = c.uint()
		r.subscription = c.subscription()
		if r.kind == kindOwed {
			r.subscription.Owed, r.subscription.Given = true, string(c.text())
		}
	case kindMessage:
		r.message, r.open = c.uint(), c.open()
		r.body = c.body()
	case kindPublicationEnd:
		if r.message, r.session = c.uint(), c.uint(); r.session != 0 {
			r.id, r.at = c.uint16(), c.int()
		}
	case kindDelivery, kindGiven:
		if r.kind == kindGiven {
			last := c.byte()
			c.must(last <= flagLast)
			r.last, r.owed = last == flagLast, c.text()
		}
		r.session, r.seq, r.message = c.uint(), c.uint(), c.uint()
		r.flags, r.at = c.byte(), c.int()
		r.open = r.flags&deliveryOpen != 0
		c.must(r.flags&flagQoS <= 2 && r.flags < 1<<7)
		if r.flags&deliveryIDs != 0 {
			r.ids = c.ids()
		}
		if r.flags&deliveryShare != 0 {
			r.name = c.text()
			c.must(len(r.name) > 0)
		}
	case kindPage:
		r.session, r.seq, r.page = c.uint(), c.uint(), c.page()
	case kindDeliveryEnd, kindRecorded, kindBegun, kindPageEnd:
		r.session, r.seq = c.uint(), c.uint()
	case kindSessionEnd:
		r.session = c.uint()
	case kindSubscriptionEnd:
		r.session, r.name = c.uint(), c.text()
	case kindRelease:
		r.session, r.id, r.at = c.uint(), c.uint16(), c.int()
	case kindReleaseEnd:
		r.session, r.id = c.uint(), c.uint16()
	case kindRetained:
		r.message, r.flags, r.name = c.uint(), c.byte(), c.text()
		r.open = r.flags&flagOpen != 0
		c.must(r.flags <= flagOpen|flagStamped)
		if r.flags&flagStamped != 0 {
			r.stamp = c.stamp()
			c.must(r.stamp != engine.Stamp{})
		}
	case kindRetainedClear:
		r.name, r.stamp = c.text(), c.stamp()
	case kindRetainedEnd:
		r.name = c.text()
	case kindDelayed:
		r.message, r.open, r.at = c.uint(), c.open(), c.int()
	case kindDelayedEnd:
		r.message = c.uint()
	case kindBoot, kindOrderly:
	default:
		if !c.bad {
			return 0, errRecordKind
		}
	}
	if c.bad {
		return 0, errRecord
	}
	return len(b) - len(c.b), nil
}

// storedSession returns the content of a session record.
func (r *record) storedSession() *engine.StoredSession {
	s, c := &engine.StoredSession{Number: r.session}, cursor{b: r.body}
	c.session(s)
	return s
}

// cursor reads encoded values. After the first invalid value it sets bad and returns only zeros.
type cursor struct {
	b     []byte
	bad   bool
	dry   bool      // the values are only validated, so the strings and the optional parts of a session are left out
	names *interner // may be nil
}

func (c *cursor) must(ok bool) {
	if !ok {
		c.bad, c.b = true, nil
	}
}

func (c *cursor) take(n uint64) []byte {
	if n > uint64(len(c.b)) {
		c.must(false)
		return nil
	}
	p := c.b[:n:n]
	c.b = c.b[n:]
	return p
}

func (c *cursor) byte() byte {
	if len(c.b) == 0 {
		c.must(false)
		return 0
	}
	v := c.b[0]
	c.b = c.b[1:]
	return v
}

func (c *cursor) uint() uint64 {
	if len(c.b) > 0 && c.b[0] < 0x80 {
		v := c.b[0]
		c.b = c.b[1:]
		return uint64(v)
	}
	v, n := binary.Uvarint(c.b)
	if n <= 0 {
		c.must(false)
		return 0
	}
	c.b = c.b[n:]
	return v
}

func (c *cursor) uint32() uint32 {
	v := c.uint()
	c.must(v < 1<<32)
	return uint32(v)
}

func (c *cursor) uint16() uint16 {
	if p := c.take(2); p != nil {
		return binary.LittleEndian.Uint16(p)
	}
	return 0
}

func (c *cursor) int() int64 {
	if p := c.take(8); p != nil {
		return int64(binary.LittleEndian.Uint64(p))
	}
	return 0
}

func (c *cursor) stamp() engine.Stamp {
	return engine.Stamp{Time: uint64(c.int()), Node: uint64(c.int())}
}

func (c *cursor) text() []byte { return c.take(c.uint()) }

// name reads a string that is probably unique.
func (c *cursor) name() string {
	if b := c.text(); !c.dry {
		return string(b)
	}
	return ""
}

// commonName reads a string that many records have in common.
func (c *cursor) commonName() string {
	if b := c.text(); !c.dry {
		return c.names.of(b)
	}
	return ""
}

// optional returns a copy of an optional part of a session, or nil if c is dry.
func optional[T any](c *cursor, v *T) *T {
	if c.dry {
		return nil
	}
	return new(*v)
}

func (c *cursor) open() bool {
	v := c.byte()
	c.must(v <= flagOpen)
	return v == flagOpen
}

// ids validates a list of subscription identifiers and returns it still encoded.
func (c *cursor) ids() []byte {
	from := c.b
	n := c.uint()
	c.must(n > 0 && n <= uint64(len(c.b)))
	for ; n > 0 && !c.bad; n-- {
		c.uint32()
	}
	return from[:len(from)-len(c.b)]
}

// readIDs decodes a list that ids has validated.
func readIDs(b []byte) []uint32 {
	if len(b) == 0 {
		return nil
	}
	c := cursor{b: b}
	list := make([]uint32, c.uint())
	for i := range list {
		list[i] = c.uint32()
	}
	return list
}

func (c *cursor) subscription() engine.StoredSubscription {
	flags := c.byte()
	x := engine.Subscription{
		QoS: packet.QoS(flags & flagQoS), NoLocal: flags&subscriptionNoLocal != 0, RetainAsPublished: flags&subscriptionPublished != 0,
		RetainHandling: flags &^ (subscriptionAssigned | subscriptionWide) >> subscriptionHandling,
	}
	x.ID = c.uint32()
	x.Filter, x.Share = string(c.text()), string(c.text())
	stored := engine.StoredSubscription{Subscription: x, Assigned: flags&subscriptionAssigned != 0}
	if flags&subscriptionWide != 0 {
		stored.Parts = engine.Parts(c.text())
		c.must(stored.Parts != "" && stored.Parts.IsValid())
	}
	if x.RetainHandling == subscriptionGroups {
		stored.RetainHandling = c.byte()
		stored.GroupGrants = engine.Parts(c.text())
		c.must(stored.GroupGrants != "" && stored.GroupGrants.IsValid())
	}
	c.must(stored.QoS <= 2 && stored.RetainHandling <= 2)
	return stored
}

// session reads a session record into s, which has only its number.
func (c *cursor) session(s *engine.StoredSession) {
	flags := c.byte()
	c.must(flags&sessionAuthor == 0 || flags&sessionWill != 0)
	s.HasUsername, s.CleanStart, s.Connected = flags&sessionHasUsername != 0, flags&sessionCleanStart != 0, flags&sessionConnected != 0
	s.ClientID, s.Username, s.Zone = c.name(), c.commonName(), c.commonName()
	s.CreatedAt, s.ExpireAt, s.WillAt = c.int(), c.int(), c.int()
	s.Expiry, s.Seq, s.Begun = c.uint32(), c.uint(), c.uint()
	if flags&sessionWill != 0 {
		w := engine.StoredWill{Delay: c.uint32()}
		if body := c.body(); !c.bad && !c.dry {
			w.Message = c.names.decodeBody(bytes.Clone(body), nil)
		}
		if flags&sessionAuthor != 0 {
			w.Author = c.author()
		}
		s.Will = optional(c, &w)
	}
	if flags&sessionFence != 0 {
		s.Fence = engine.Fence{Epoch: c.uint(), Count: c.uint()}
		c.must(s.Fence != engine.Fence{})
	}
	if flags&sessionArrival != 0 {
		a := engine.StoredArrival{From: c.commonName(), Token: c.name()}
		state := c.byte()
		c.must(state <= 15)
		a.Sure, a.Free = state&1 != 0, state&8 != 0
		nodes := 0
		a.Nodes, nodes = c.nodes()
		a.Fence = engine.Fence{Epoch: c.uint(), Count: c.uint()}
		a.Self = c.node(nodes)
		a.Base, a.Marked, a.Done = c.uint(), c.uint(), c.uint()
		if state&2 != 0 {
			a.Later = c.uint()
			c.must(a.Later != 0)
		}
		if state&4 != 0 {
			a.Open = c.uint()
			c.must(a.Open != 0)
		}
		s.Arrival = optional(c, &a)
	}
	if flags&sessionDeparture != 0 {
		d := engine.StoredDeparture{To: c.commonName(), Token: c.name()}
		nodes := 0
		d.Nodes, nodes = c.nodes()
		d.Self = c.node(nodes)
		d.Was, d.Passed = c.uint(), c.uint()
		s.Departure = optional(c, &d)
	}
	if !c.dry && len(c.b) > 0 { // only record.decode is dry, and all others read exactly one body
		s.BlockedAt = c.int()
	}
}

// nodes reads a list of at most 64 node IDs, and returns its length too.
func (c *cursor) nodes() (list []string, length int) {
	n := c.uint()
	c.must(n <= 64)
	for ; n > 0 && !c.bad; n-- {
		if id := c.commonName(); !c.dry {
			list = append(list, id)
		}
		length++
	}
	return list, length
}

// node reads an index into a list of that many nodes.
func (c *cursor) node(nodes int) int {
	n := c.uint()
	c.must(n < uint64(nodes))
	return int(n)
}

func (c *cursor) author() *engine.ClientInfo {
	flags := c.byte()
	c.must(flags < 1<<4)
	a := engine.ClientInfo{
		HasUsername: flags&authorHasUsername != 0, CleanStart: flags&authorCleanStart != 0, Superuser: flags&authorSuperuser != 0,
		Bridge: flags&authorBridge != 0, ProtoVer: packet.Version(c.byte()),
	}
	keep := c.uint()
	c.must(keep < 1<<16)
	a.KeepAlive, a.ConnectedAt = uint16(keep), timeOf(c.int())
	for _, s := range [...]*string{&a.ClientID, &a.Username, &a.ProtoName, &a.Zone, &a.Listener, &a.Protocol, &a.Mountpoint, &a.WillTopic} {
		*s = c.commonName()
	}
	for _, p := range [...]*netip.AddrPort{&a.Peer, &a.Local} {
		c.must(p.UnmarshalBinary(c.text()) == nil)
	}
	return optional(c, &a)
}

// bodyHead is the fixed part of an encoded message.
type bodyHead struct {
	flags                          byte
	at                             int64
	expiry                         uint32
	topic, from, username, payload uint64 // lengths
	properties                     uint64
}

func (c *cursor) bodyHead() (h bodyHead) {
	h.flags, h.at, h.expiry = c.byte(), c.int(), c.uint32()
	h.topic, h.from, h.username, h.payload, h.properties = c.uint(), c.uint(), c.uint(), c.uint(), c.uint()
	c.must(h.flags&flagQoS <= 2)
	return h
}

// body validates a message and returns it still encoded.
func (c *cursor) body() []byte {
	from := c.b
	h := c.bodyHead()
	for _, n := range [...]uint64{h.topic, h.from, h.username, h.payload, h.properties} {
		c.take(n)
	}
	return from[:len(from)-len(c.b)]
}

// readTopic returns the topic of a message that body has validated. The result aliases b.
func readTopic(b []byte) []byte {
	c := cursor{b: b}
	return c.take(c.bodyHead().topic)
}

// readBody decodes a copy of a message that body has validated.
func readBody(b []byte) engine.Message { return (*interner)(nil).decodeBody(bytes.Clone(b), nil) }

// interner shares the strings that many records have in common. A nil interner copies every string. A small table is enough, because
// records with the same strings tend to be adjacent.
type interner [4 << 10]string

var internerSeed = maphash.MakeSeed()

func (n *interner) slot(b []byte) *string { return &n[maphash.Bytes(internerSeed, b)%uint64(len(n))] }

func (n *interner) of(b []byte) string {
	if n == nil || len(b) == 0 {
		return string(b)
	}
	s := n.slot(b)
	if *s != string(b) {
		*s = string(b)
	}
	return *s
}

// decodeBody decodes a message that body has validated. Payload and properties alias the end of b, or separate if that
// is not nil.
func (n *interner) decodeBody(b []byte, separate *[]byte) engine.Message {
	c := cursor{b: b}
	h := c.bodyHead()
	m := engine.Message{
		Topic: n.of(c.take(h.topic)), From: n.of(c.take(h.from)), Username: n.of(c.take(h.username)),
		QoS: packet.QoS(h.flags & flagQoS), Retain: h.flags&messageRetain != 0, Sys: h.flags&messageSys != 0, Dup: h.flags&messageDup != 0,
		Inside: h.flags&messageInside != 0, HasUsername: h.flags&messageHasUsername != 0, HasExpiry: h.flags&messageHasExpiry != 0,
		Expiry: h.expiry, At: timeOf(h.at),
	}
	data := c.b
	if separate != nil {
		data = *separate
	}
	if h.payload > 0 {
		m.Payload = data[:h.payload:h.payload]
	}
	if h.properties > 0 {
		m.Properties = data[h.payload:]
	}
	return m
}
