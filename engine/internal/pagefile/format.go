// Package pagefile encodes and decodes the page files that hold long queues, and the indexes of the pages of streams. It does no I/O.
// The store adds the checksums, and engine/design/PAGING.md has the layout.
package pagefile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// The flags of an entry, after the two bits of its QoS.
const (
	EntryRetain = 4 << iota
	EntrySent
	entryIDs
	entryShare
	EntryRef // its body is in an earlier entry of the file
)

// The flags of a body, after the two bits of its QoS.
const (
	bodyRetain = 4 << iota
	bodySys
	bodyInside
	bodyHasUsername
	BodyHasExpiry
)

const (
	QoSBits = 3
	// EntryOverhead is about what an entry takes in a page besides the content of its message.
	EntryOverhead = 32
)

// ErrLost means that a part of a page file is damaged or missing.
var ErrLost = errors.New("the page is damaged or missing")

// ErrFormat is the error for content that cannot be decoded.
var ErrFormat = fmt.Errorf("%w: invalid content", ErrLost)

// Entry is a delivery in a page. Its slices alias the data that it was read from.
type Entry struct {
	Flags byte
	Seq   uint64
	At    int64 // when it was queued, as a Unix time in milliseconds
	IDs   []byte
	Share []byte
	Body  []byte
	Ref   Extent // with EntryRef: where the body is
}

// MayChangeMember reports whether another member of its share group may take x. That excludes a QoS 2 delivery that may have been
// sent [MQTT-4.8.2-5].
func (x *Entry) MayChangeMember() bool {
	return len(x.Share) > 0 && (x.Flags&EntrySent == 0 || x.Flags&QoSBits == 1)
}

// Extent is a range of a file.
type Extent struct{ Offset, Length uint32 }

// End returns the offset that follows x.
func (x Extent) End() int64 { return int64(x.Offset) + int64(x.Length) }

func AppendField[S ~string | ~[]byte](b []byte, s S) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// AppendBody encodes a message, whose At is on the current wall clock.
func AppendBody(b []byte, m *message.Message) []byte {
	b = append(b, byte(m.QoS)|flagIf(m.Retain, bodyRetain)|flagIf(m.Sys, bodySys)|flagIf(m.Inside, bodyInside)|
		flagIf(m.HasUsername, bodyHasUsername)|flagIf(m.HasExpiry, BodyHasExpiry))
	b = binary.AppendUvarint(binary.AppendVarint(b, m.At.UnixNano()), uint64(m.Expiry))
	b = AppendField(AppendField(AppendField(b, m.Topic), m.From), m.Username)
	return AppendField(AppendField(b, m.Payload), m.Properties)
}

// Body is a decoded body whose fields alias it. Unlike a Message, it takes no allocation.
type Body struct {
	Flags                                      byte
	At                                         int64
	Expiry                                     uint32
	Topic, from, username, Payload, Properties []byte
}

// Read decodes a body into v. A replayed message passes through it three times, so it does without Fields, which takes twice as long.
func (v *Body) Read(b []byte) error {
	if len(b) == 0 {
		return ErrFormat
	}
	flags, b := b[0], b[1:]
	at, n := binary.Uvarint(b)
	if n <= 0 {
		return ErrFormat
	}
	b = b[n:]
	expiry, n := binary.Uvarint(b)
	if n <= 0 {
		return ErrFormat
	}
	b = b[n:]
	v.Flags, v.At, v.Expiry = flags, int64(at>>1)^-int64(at&1), uint32(expiry)
	for _, field := range [...]*[]byte{&v.Topic, &v.from, &v.username, &v.Payload, &v.Properties} {
		size, n := binary.Uvarint(b)
		if n <= 0 || size > uint64(len(b)-n) {
			return ErrFormat
		}
		*field, b = b[n:][:size:size], b[n:][size:]
	}
	if len(b) > 0 || !packet.QoS(flags&QoSBits).Valid() {
		return ErrFormat
	}
	return nil
}

// ReadBody decodes a body into m, whose slices then alias it. It keeps the strings of m that do not change, because the
// messages of a page often have the same ones.
func ReadBody(body []byte, m *message.Message) error {
	var v Body
	err := v.Read(body)
	text := func(old string, s []byte) string {
		if string(s) != old {
			return string(s)
		}
		return old
	}
	*m = message.Message{
		QoS: packet.QoS(v.Flags & QoSBits), Retain: v.Flags&bodyRetain != 0, Sys: v.Flags&bodySys != 0, Inside: v.Flags&bodyInside != 0,
		HasUsername: v.Flags&bodyHasUsername != 0, HasExpiry: v.Flags&BodyHasExpiry != 0, At: time.Unix(0, v.At), Expiry: v.Expiry,
		Topic: text(m.Topic, v.Topic), From: text(m.From, v.from), Username: text(m.Username, v.username), Payload: v.Payload,
		Properties: v.Properties,
	}
	return err
}

// BodyKey is the same for entries whose bodies are in the same memory. It recognizes a shared body without reading it.
type BodyKey *byte

// BodyKey returns the key of the body of x, which is valid.
func (x *Entry) BodyKey() BodyKey { return &x.Body[0] }

// A Checker validates the bodies of entries. It remembers recent shared bodies, which the pages of a broadcast repeat.
type Checker struct{ valid [127][]byte }

// Check returns ErrFormat if the body of x cannot be decoded.
func (c *Checker) Check(x *Entry) error {
	var v Body
	if x.Flags&EntryRef == 0 || len(x.Body) == 0 {
		return v.Read(x.Body)
	}
	last := &c.valid[x.Ref.Offset%uint32(len(c.valid))]
	if len(*last) == len(x.Body) && &(*last)[0] == &x.Body[0] {
		return nil
	}
	if err := v.Read(x.Body); err != nil {
		return err
	}
	*last = x.Body
	return nil
}

// A Shifter corrects the times of entries. Entries that share a body share its corrected copy too.
type Shifter map[shiftedBody][]byte

type shiftedBody struct {
	key   BodyKey
	shift int64
}

// ShiftTimes adds shift nanoseconds to the times of the entries, whose bodies are valid. It gives them new bodies.
func (s Shifter) ShiftTimes(entries []Entry, shift int64) {
	for i := range entries {
		x := &entries[i]
		key := shiftedBody{x.BodyKey(), shift}
		body := s[key]
		if body == nil {
			c := Fields{Rest: x.Body}
			body = append(make([]byte, 0, len(x.Body)), c.Byte())
			body = binary.AppendVarint(body, c.Int()+shift)
			body = append(body, c.Rest...)
			if x.Flags&EntryRef != 0 {
				s[key] = body
			}
		}
		x.At += shift / int64(time.Millisecond)
		x.Body = body
	}
}

// AppendEntries decodes a page. The entries with EntryRef lack their bodies.
func AppendEntries(entries []Entry, data []byte) ([]Entry, error) {
	c := Fields{Rest: data}
	for previous := (Entry{}); len(c.Rest) > 0; {
		entries = append(entries, Entry{Flags: c.Byte()})
		x := &entries[len(entries)-1]
		x.At = previous.At + c.Int()
		if x.Flags&QoSBits != 0 {
			x.Seq = previous.Seq + c.Uint()
			c.Require(x.Seq > previous.Seq && x.Flags&QoSBits <= 2)
			previous.Seq = x.Seq
		}
		previous.At = x.At
		if x.Flags&entryIDs != 0 {
			x.IDs = c.Field()
		}
		if x.Flags&entryShare != 0 {
			x.Share = c.Field()
		}
		if x.Flags&EntryRef != 0 {
			x.Ref = Extent{uint32(c.Int32()), uint32(c.Int32())}
		} else {
			x.Body = c.Field()
		}
	}
	if c.Bad {
		return nil, ErrFormat
	}
	return entries, nil
}

// SubscriptionIDs decodes the identifiers of x, or returns nil if it has none.
func (x *Entry) SubscriptionIDs() *[]uint32 {
	if len(x.IDs) == 0 {
		return nil
	}
	var ids []uint32
	for c := (Fields{Rest: x.IDs}); len(c.Rest) > 0; {
		ids = append(ids, uint32(c.Int32()))
	}
	return &ids
}

// ReadPage decodes the page at the given place of a file that is in memory. The result uses the capacity of room.
func ReadPage(room []Entry, file []byte, at Extent) ([]Entry, error) {
	slice := func(at Extent) ([]byte, error) {
		if uint64(at.Offset)+uint64(at.Length) > uint64(len(file)) {
			return nil, ErrFormat
		}
		return file[at.Offset:][:at.Length], nil
	}
	data, err := slice(at)
	if err != nil {
		return nil, err
	}
	entries, err := AppendEntries(room[:0], data)
	for i := range entries {
		if x := &entries[i]; x.Flags&EntryRef != 0 && err == nil {
			x.Body, err = slice(x.Ref)
		}
	}
	return entries, err
}

// Fields reads encoded values. After the first invalid one it sets bad and returns only zeros.
type Fields struct {
	Rest []byte
	Bad  bool
}

// ErrFields is the error that callers report if Fields.Bad is set.
var ErrFields = errors.New("invalid encoding")

func (c *Fields) Require(ok bool) {
	if !ok {
		c.Rest, c.Bad = nil, true
	}
}

func (c *Fields) take(n uint64) (p []byte) {
	c.Require(n <= uint64(len(c.Rest)))
	if !c.Bad {
		p, c.Rest = c.Rest[:n:n], c.Rest[n:]
	}
	return p
}

func (c *Fields) Byte() byte {
	if p := c.take(1); p != nil {
		return p[0]
	}
	return 0
}

func (c *Fields) Uint() uint64 {
	v, n := binary.Uvarint(c.Rest)
	if n <= 0 {
		c.Require(false)
		return 0
	}
	c.Rest = c.Rest[n:]
	return v
}

func (c *Fields) Int() int64 {
	v := c.Uint()
	return int64(v>>1) ^ -int64(v&1)
}

// Int32 reads a value that is not negative.
func (c *Fields) Int32() int32 {
	v := c.Uint()
	c.Require(v <= math.MaxInt32)
	if c.Bad {
		return 0
	}
	return int32(v)
}

func (c *Fields) Field() []byte {
	if b := c.Rest; len(b) > 0 && b[0] < 0x80 && int(b[0]) < len(b) { // most are short
		end := 1 + int(b[0])
		c.Rest = b[end:]
		return b[1:end:end]
	}
	return c.take(c.Uint())
}

func flagIf(set bool, flag byte) byte {
	if set {
		return flag
	}
	return 0
}
