package engine

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"
	"math"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// This file encodes the content of page files; PAGING.md has the layout. The store adds the checksums.

// The flags of an entry, after the two bits of its QoS.
const (
	entryRetain = 4 << iota
	entrySent
	entryIDs
	entryShare
	entryRef // its body is in an earlier entry of the file
)

// The flags of a body, after the two bits of its QoS.
const (
	bodyRetain = 4 << iota
	bodySys
	bodyInside
	bodyHasUsername
	bodyHasExpiry
)

const (
	qosBits = 3
	// minSharedBody is the size from which a file holds a message only once, however many of its pages have it.
	minSharedBody = 256
	// entryOverhead is about what an entry takes in a page besides the content of its message.
	entryOverhead = 32
)

var errPageFormat = fmt.Errorf("%w: invalid content", ErrPageLost)

// entry is a delivery in a page. Its slices alias the data that it was read from.
type entry struct {
	flags byte
	seq   uint64
	at    int64 // when it was queued, as a Unix time in milliseconds
	ids   []byte
	share []byte
	body  []byte
	ref   extent // with entryRef: where the body is
}

// extent is a range of a file.
type extent struct{ offset, length uint32 }

func flagIf(set bool, flag byte) byte {
	if set {
		return flag
	}
	return 0
}

func appendField[S ~string | ~[]byte](b []byte, s S) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// appendBody encodes a message, whose At is on the current wall clock.
func appendBody(b []byte, m *Message) []byte {
	b = append(b, byte(m.QoS)|flagIf(m.Retain, bodyRetain)|flagIf(m.Sys, bodySys)|flagIf(m.Inside, bodyInside)|
		flagIf(m.HasUsername, bodyHasUsername)|flagIf(m.HasExpiry, bodyHasExpiry))
	b = binary.AppendUvarint(binary.AppendVarint(b, m.At.UnixNano()), uint64(m.Expiry))
	b = appendField(appendField(appendField(b, m.Topic), m.From), m.Username)
	return appendField(appendField(b, m.Payload), m.Properties)
}

// bodyView is a decoded body whose fields alias it. Unlike a Message, it takes no allocation.
type bodyView struct {
	flags                                      byte
	at                                         int64
	expiry                                     uint32
	topic, from, username, payload, properties []byte
}

func (v *bodyView) read(body []byte) error {
	c := fields{b: body}
	v.flags, v.at, v.expiry = c.byte(), c.int(), uint32(c.uint())
	v.topic, v.from, v.username, v.payload, v.properties = c.field(), c.field(), c.field(), c.field(), c.field()
	if c.bad || len(c.b) > 0 || !packet.QoS(v.flags&qosBits).Valid() {
		return errPageFormat
	}
	return nil
}

// readBody decodes a body into m, whose slices then alias it. It keeps the strings of m that do not change, because the
// messages of a page often have the same ones.
func readBody(body []byte, m *Message) error {
	var v bodyView
	err := v.read(body)
	text := func(old string, s []byte) string {
		if string(s) != old {
			return string(s)
		}
		return old
	}
	*m = Message{
		QoS: packet.QoS(v.flags & qosBits), Retain: v.flags&bodyRetain != 0, Sys: v.flags&bodySys != 0, Inside: v.flags&bodyInside != 0,
		HasUsername: v.flags&bodyHasUsername != 0, HasExpiry: v.flags&bodyHasExpiry != 0, At: time.Unix(0, v.at), Expiry: v.expiry,
		Topic: text(m.Topic, v.topic), From: text(m.From, v.from), Username: text(m.Username, v.username), Payload: v.payload,
		Properties: v.properties,
	}
	return err
}

// appendEntries decodes a page. The entries with entryRef lack their bodies.
func appendEntries(entries []entry, data []byte) ([]entry, error) {
	c := fields{b: data}
	for previous := (entry{}); len(c.b) > 0; {
		x := entry{flags: c.byte()}
		x.at = previous.at + c.int()
		if x.flags&qosBits != 0 {
			x.seq = previous.seq + c.uint()
			c.require(x.seq > previous.seq && x.flags&qosBits <= 2)
			previous.seq = x.seq
		}
		previous.at = x.at
		if x.flags&entryIDs != 0 {
			x.ids = c.field()
		}
		if x.flags&entryShare != 0 {
			x.share = c.field()
		}
		if x.flags&entryRef != 0 {
			x.ref = extent{uint32(c.int32()), uint32(c.int32())}
		} else {
			x.body = c.field()
		}
		entries = append(entries, x)
	}
	if c.bad {
		return nil, errPageFormat
	}
	return entries, nil
}

// subscriptionIDs decodes the identifiers of x, or returns nil if it has none.
func (x *entry) subscriptionIDs() *[]uint32 {
	if len(x.ids) == 0 {
		return nil
	}
	var ids []uint32
	for c := (fields{b: x.ids}); len(c.b) > 0; {
		ids = append(ids, uint32(c.int32()))
	}
	return &ids
}

// pageFile builds the content of a page file.
type pageFile struct {
	data     []byte
	previous entry             // the last entry of the current page; only its time and sequence number
	bodies   map[uint64]extent // by hash
}

var bodySeed = maphash.MakeSeed()

// beginPage returns the offset of the page that the following entries belong to.
func (f *pageFile) beginPage() uint32 {
	f.previous = entry{}
	return uint32(len(f.data))
}

// add appends an entry to the current page, and returns where its body is. If known is not zero, it is an earlier result
// for the same body, which x then need not have.
func (f *pageFile) add(x *entry, known extent) (body extent) {
	var hash uint64
	if known.length == 0 && len(x.body) >= minSharedBody {
		hash = maphash.Bytes(bodySeed, x.body)
		if at, ok := f.bodies[hash]; ok && bytes.Equal(f.data[at.offset:][:at.length], x.body) {
			known = at
		}
	}
	flags := x.flags&(qosBits|entryRetain|entrySent) | flagIf(len(x.ids) > 0, entryIDs) | flagIf(len(x.share) > 0, entryShare) |
		flagIf(known.length > 0, entryRef)
	b := binary.AppendVarint(append(f.data, flags), x.at-f.previous.at)
	f.previous.at = x.at
	if flags&qosBits != 0 {
		b = binary.AppendUvarint(b, x.seq-f.previous.seq)
		f.previous.seq = x.seq
	}
	if len(x.ids) > 0 {
		b = appendField(b, x.ids)
	}
	if len(x.share) > 0 {
		b = appendField(b, x.share)
	}
	if known.length > 0 {
		f.data = binary.AppendUvarint(binary.AppendUvarint(b, uint64(known.offset)), uint64(known.length))
		return known
	}
	f.data = appendField(b, x.body)
	body = extent{uint32(len(f.data) - len(x.body)), uint32(len(x.body))}
	if len(x.body) >= minSharedBody {
		if f.bodies == nil {
			f.bodies = map[uint64]extent{}
		}
		f.bodies[hash] = body
	}
	return body
}

// readPageIn decodes the page at the given place of a file that is in memory.
func readPageIn(file []byte, at extent) ([]entry, error) {
	slice := func(at extent) ([]byte, error) {
		if uint64(at.offset)+uint64(at.length) > uint64(len(file)) {
			return nil, errPageFormat
		}
		return file[at.offset:][:at.length], nil
	}
	data, err := slice(at)
	if err != nil {
		return nil, err
	}
	entries, err := appendEntries(nil, data)
	for i := range entries {
		if x := &entries[i]; x.flags&entryRef != 0 && err == nil {
			x.body, err = slice(x.ref)
		}
	}
	return entries, err
}

// fields reads encoded values. After the first invalid one it sets bad and returns only zeros.
type fields struct {
	b   []byte
	bad bool
}

var errFields = errors.New("invalid encoding")

func (c *fields) require(ok bool) {
	if !ok {
		c.b, c.bad = nil, true
	}
}

func (c *fields) take(n uint64) (p []byte) {
	c.require(n <= uint64(len(c.b)))
	if !c.bad {
		p, c.b = c.b[:n:n], c.b[n:]
	}
	return p
}

func (c *fields) byte() byte {
	if p := c.take(1); p != nil {
		return p[0]
	}
	return 0
}

func (c *fields) uint() uint64 {
	v, n := binary.Uvarint(c.b)
	if n <= 0 {
		c.require(false)
		return 0
	}
	c.b = c.b[n:]
	return v
}

func (c *fields) int() int64 {
	v := c.uint()
	return int64(v>>1) ^ -int64(v&1)
}

// int32 reads a value that is not negative.
func (c *fields) int32() int32 {
	v := c.uint()
	c.require(v <= math.MaxInt32)
	if c.bad {
		return 0
	}
	return int32(v)
}

func (c *fields) field() []byte {
	if b := c.b; len(b) > 0 && b[0] < 0x80 && int(b[0]) < len(b) { // most are short
		end := 1 + int(b[0])
		c.b = b[end:]
		return b[1:end:end]
	}
	return c.take(c.uint())
}
