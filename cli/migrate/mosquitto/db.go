package mosquitto

import (
	"errors"
	"fmt"
	"math/bits"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// A mosquitto.db consists of this magic string, four unused bytes, the format version, and a sequence of chunks, each
// with a type and a length. Up to format 4 (mosquitto 1.5), each string follows its length. From format 5, a chunk is a
// C struct that is followed by its strings.
const magic = "\x00\xb5\x00mosquitto db"

// Chunk types.
const (
	chunkConfig = 1 + iota
	chunkMessage
	chunkDelivery
	chunkRetained
	chunkSubscription
	chunkClient
)

// Delivery states. Any other state means that the message has not been sent yet.
const (
	awaitsPuback  = 3
	awaitsPubrec  = 5
	resendPubrel  = 6
	awaitsPubcomp = 9
	waitsInQueue  = 11
)

// db is the unvalidated content of a mosquitto.db.
type db struct {
	version  uint32
	final    bool   // written when mosquitto stopped
	last     uint32 // the type of the last chunk; 0 if there is none
	messages map[uint64]*dbMessage
	retained []uint64
	clients  []*dbClient
	byID     map[string]*dbClient
	previous dbClient // the previous client record, exactly as it was written

	skipped int // number of corrupt or unknown chunks
	unread  int // number of unreadable bytes at the end
}

type dbMessage struct {
	engine.Message        // the payload aliases the file's bytes
	properties     []byte // encoded as in a PUBLISH
	expiresAt      int64  // expiry as a Unix time; 0 means never
	port           uint16 // the port on which it was published; 0 if unknown
}

type dbClient struct {
	id, user      string
	possibleUser  string // a username that may have leaked from another record; see dropLeakedFields
	listed        bool   // the file has a client chunk for it
	expiresAt     int64
	port          uint16
	subscriptions []engine.Subscription
	deliveries    []delivery
}

// delivery is a message that is queued or in flight, to or from a client.
type delivery struct {
	message          uint64
	qos, state       byte
	retain, dup, out bool
}

// parseDB parses as much of the file as it can. It fails only if the header is invalid.
func parseDB(data []byte) (*db, error) {
	file := &cursor{rest: data}
	head := file.text(len(magic))
	file.u32()
	d := &db{version: file.u32(), messages: map[uint64]*dbMessage{}, byID: map[string]*dbClient{}}
	if head != magic || file.short {
		return nil, errors.New("not a mosquitto.db file")
	}
	if d.version < 2 || d.version > 6 {
		return nil, fmt.Errorf("unsupported format version %d; versions 2 to 6 are supported", d.version)
	}
	for len(file.rest) > 0 {
		rest := len(file.rest)
		var kind uint32
		if d.version < 5 {
			kind = uint32(file.u16())
		} else {
			kind = file.u32()
		}
		c := cursor{rest: file.bytes(int(file.u32()))}
		if file.short || kind == 0 {
			d.unread = rest
			break
		}
		d.last = kind
		if !d.chunk(kind, &c) {
			d.skipped++
		}
	}
	return d, nil
}

// endsEarly reports whether the file appears to be cut between two chunks. The format has no end marker, but mosquitto
// saves only messages that something refers to, and it saves them before the sessions and the retained topics. A
// message may also belong to a session that is not saved, so an unused message alone proves nothing.
func (d *db) endsEarly(now time.Time) bool {
	used, topics := map[uint64]bool{}, map[string]bool{}
	for _, id := range d.retained {
		if m := d.messages[id]; m != nil {
			topics[m.Topic] = true
		}
	}
	for _, c := range d.clients {
		for _, v := range c.deliveries {
			used[v.message] = true
		}
	}
	for id, m := range d.messages {
		isCurrent := len(m.Payload) > 0 && !strings.HasPrefix(m.Topic, "$SYS") && (m.expiresAt == 0 || m.expiresAt > now.Unix())
		if isCurrent && !used[id] && !topics[m.Topic] && (m.Retain || d.final && d.last != chunkSubscription && d.last != chunkRetained) {
			return true
		}
	}
	return d.last == 0
}

func (d *db) chunk(kind uint32, c *cursor) bool {
	switch kind {
	case chunkConfig:
		if d.version >= 5 {
			c.u64()
		}
		d.final = c.u8() != 0
	case chunkMessage:
		d.message(c)
	case chunkDelivery:
		d.delivery(c)
	case chunkRetained:
		if id := c.u64(); !c.short {
			d.retained = append(d.retained, id)
		}
	case chunkSubscription:
		d.subscription(c)
	case chunkClient:
		d.session(c)
	default:
		return false
	}
	return !c.short
}

func (d *db) message(c *cursor) {
	id, m := c.u64(), &dbMessage{}
	if d.version < 5 {
		m.From = c.counted()
		if d.version == 4 {
			m.Username, m.port = c.counted(), c.u16()
		}
		c.u32() // packet identifiers
		m.Topic, m.QoS, m.Retain = c.counted(), packet.QoS(c.u8()), c.u8() != 0
		m.Payload = c.bytes(int(c.u32()))
	} else {
		m.expiresAt = c.time()
		size := int(c.u32())
		c.u16() // packet identifier
		from, user, name := c.length(), c.length(), c.length()
		m.port, m.QoS, m.Retain = c.u16(), packet.QoS(c.u8()), c.u8() != 0
		m.From, m.Username, m.Topic, m.Payload = c.text(from), c.text(user), c.text(name), c.bytes(size)
		m.properties = c.rest
	}
	if !c.short {
		d.messages[id] = m
	}
}

func (d *db) delivery(c *cursor) {
	var id string
	var v delivery
	if d.version < 5 {
		id, v.message = c.counted(), c.u64()
		c.u16() // packet identifier
		v.qos, v.retain, v.out, v.state, v.dup = c.u8(), c.u8() != 0, c.u8() != 0, c.u8(), c.u8() != 0
	} else {
		v.message = c.u64()
		c.u16() // packet identifier
		n := c.length()
		v.qos, v.state = c.u8(), c.u8()
		flags := c.u8()
		v.retain, v.dup, v.out = flags>>4 != 0, flags&0xf != 0, c.u8() != 0
		id = c.text(n)
	}
	if !c.short {
		to := d.client(id)
		to.deliveries = append(to.deliveries, v)
	}
}

func (d *db) subscription(c *cursor) {
	var id string
	var s engine.Subscription
	if d.version < 5 {
		id, s.Filter, s.QoS = c.counted(), c.counted(), packet.QoS(c.u8())
	} else {
		s.ID = c.u32()
		n, filter := c.length(), c.length()
		s.QoS = packet.QoS(c.u8())
		options := c.u8()
		s.NoLocal, s.RetainAsPublished, s.RetainHandling = options&4 != 0, options&8 != 0, options>>4&3
		c.u16() // padding
		id, s.Filter = c.text(n), c.text(filter)
	}
	if !c.short {
		of := d.client(id)
		of.subscriptions = append(of.subscriptions, s)
	}
}

func (d *db) session(c *cursor) {
	var s dbClient
	if d.version < 5 {
		s.id = c.counted()
	} else {
		s.expiresAt = c.time()
		c.bytes(6) // expiry interval, packet identifier
		id, user := c.length(), 0
		if d.version == 6 {
			s.port, user = c.u16(), c.length()
			if len(c.rest) != id+user { // padding, except on 32-bit x86
				c.u32()
			}
		}
		s.id, s.user = c.text(id), c.text(user)
	}
	if !c.short {
		to := d.client(s.id)
		to.listed, to.user, to.expiresAt, to.port = true, s.user, s.expiresAt, s.port
		to.dropLeakedFields(d.previous)
		d.previous = s
	}
}

// dropLeakedFields undoes a bug in mosquitto 1.6 and early 2.0. A client without a username or listener is saved with
// the values of the previous record, with the bytes of the length and the port swapped. The first such record gets the
// name followed by stray memory, and the next one gets the name itself again.
func (c *dbClient) dropLeakedFields(previous dbClient) {
	if c.port == bits.ReverseBytes16(previous.port) {
		c.port = 0
	}
	if c.user == "" || len(c.user) != int(bits.ReverseBytes16(uint16(len(previous.user)))) {
		return
	}
	if strings.HasPrefix(c.user, previous.user) || strings.HasPrefix(previous.user, c.user) {
		if validName(c.user) {
			c.possibleUser = c.user
		}
		c.user = ""
	}
}

func (d *db) client(id string) *dbClient {
	c := d.byID[id]
	if c == nil {
		c = &dbClient{id: id}
		d.byID[id], d.clients = c, append(d.clients, c)
	}
	return c
}
