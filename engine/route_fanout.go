package engine

import (
	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// fanout holds a message while it is delivered to its receivers, and caches its encoded headers.
type fanout struct {
	m          *Message
	ref        *refMessage // a shared copy of m; nil until a receiver needs one
	batch      *Batch
	now        int64
	generation uint64 // the router's generation at the match; set by callers of Session.deliver
	frames     [fanoutFrames]frame
	made       uint16      // bit set of the frames that are encoded
	count      bool        // the message counts in the metrics, unlike $SYS messages
	open       bool        // EndPublication will follow
	stored     bool        // the message is staged
	crossed    bool        // the message came from another node
	several    bool        // the message has more than one receiver
	sole       bool        // the message has one receiver, and m does not depend on ref; see hold
	group      *shareGroup // the share group of the current delivery, which a link reports; usually nil
	offer      offer       // the terms on which a share group offers the message; usually zero
	tooLarge   bool        // a member of the share group has found the message too large
	final      bool        // a QoS 2 delivery was not persisted, so the publication cannot be revoked
}

// frame is an encoded PUBLISH without its payload.
type frame struct {
	b  []byte
	id int // offset of the packet identifier
	// The topic and the payload size, if b depends on nothing else. The next message can then reuse b. Otherwise topic is "".
	topic string
	size  int
}

const fanoutFrames = 12 // two protocol versions, two RETAIN flags, three QoS levels

// begin resets k for the message m.
func (k *fanout) begin(b *Batch, m *Message, count bool) {
	k.m, k.now, k.count, k.batch = m, b.now, count, b
	k.open, k.stored, k.final, k.crossed, k.several, k.group = false, false, false, false, false, nil
	k.made, k.sole = 0, false
}

// end releases the references that k holds.
func (k *fanout) end() {
	if k.ref != nil {
		k.ref.Unref()
		k.ref = nil
	}
	k.m = nil
}

// refMessage returns a copy of the message that can be kept. k owns the reference.
func (k *fanout) refMessage() *refMessage {
	if k.ref == nil && len(k.m.Payload) >= largePayload {
		k.ref = k.batch.assembly.Adopt(k.m)
	}
	if k.ref == nil {
		k.ref = message.NewRef(k.m, &k.batch.spares)
	}
	return k.ref
}

// hold gives the caller a reference to m, its copy of the message. The only receiver of a message that is not stored takes over the
// reference of k, which saves two atomic operations.
func (k *fanout) hold(m *refMessage) {
	if k.sole && !k.stored && k.ref == m {
		k.ref = nil
	} else {
		m.Ref()
	}
}

// refers reports whether the payload is large enough for an output to refer to it instead of copying it. A reference
// costs two extra output segments.
func (k *fanout) refers() bool {
	threshold := referAlone
	if k.ref != nil {
		threshold = referKept
	} else if k.several {
		threshold = referSeveral
	}
	return len(k.m.Payload) >= threshold
}

// frame returns the shared header for clients that need no individual encoding. Its packet identifier is 0.
func (k *fanout) frame(b *Batch, v5 bool, qos packet.QoS, retain bool) *frame {
	i := int(qos) * 4
	v := packet.V311
	if v5 {
		i += 2
		v = packet.V5
	}
	if retain {
		i++
	}
	f := &k.frames[i]
	if k.made&(1<<i) != 0 {
		return f
	}
	k.made |= 1 << i
	if v5 && (len(k.m.Properties) > 0 || k.m.HasExpiry) {
		f.topic = ""
	} else if f.size == len(k.m.Payload) && f.topic == k.m.Topic && f.topic != "" {
		return f
	} else {
		f.topic, f.size = k.m.Topic, len(k.m.Payload)
	}
	if v == packet.V311 { // the fast path (BenchmarkForward)
		f.b, f.id = packet.AppendPlain(f.b[:0], qos, retain, k.m.Topic, len(k.m.Payload))
		return f
	}
	p := &b.out
	p.Dup, p.QoS, p.Retain, p.PacketID = false, qos, retain, 0
	b.name = append(b.name[:0], k.m.Topic...)
	p.Topic, p.Payload = b.name, k.m.Payload
	p.Properties, p.HasExpiry, p.Expiry = k.m.Properties, k.m.HasExpiry, 0
	if p.HasExpiry {
		p.Expiry = message.Remaining(k.m, k.now)
	}
	p.TopicAlias, p.SubscriptionIDs = 0, nil
	f.b = p.AppendHead(f.b[:0], v)
	f.id = packet.PacketIDOffset(f.b)
	return f
}

// Payloads of at least these sizes, in bytes, are referenced instead of copied into the output. referKept applies
// to a message that is held in memory anyway, referSeveral to a copy shared by several subscribers, and
// referAlone to a copy made for one. A reference adds two segments, which are cache misses for the write system
// call, so it pays off only for large payloads. The values are near the break-even points measured with tools/mqload.
const (
	referKept    = 2 << 10
	referSeveral = 4 << 10
	referAlone   = 8 << 10
)
