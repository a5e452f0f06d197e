package engine

import (
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// fanout is a publication on its way to its receivers: its frames, each encoded once.
type fanout struct {
	m          *Message
	ref        *refMessage // m for those who keep it; nil until one does
	spares     *spares     // of the Batch
	now        int64
	generation uint64 // of the router when the receivers were matched; set by those who call Session.deliver
	frames     [fanoutFrames]frame
	made       uint16      // of frames, by bit
	count      bool        // it counts in the metrics: not below $SYS
	open       bool        // EndPublication will follow
	stored     bool        // the store has it
	crossed    bool        // it came from another node
	several    bool        // it has more than one receiver
	group      *shareGroup // that it is delivered for, where that is told; nil mostly
	final      bool        // a QoS 2 delivery has gone to a session that is not durable: it cannot be taken back
}

// frame is an encoded PUBLISH without its payload.
type frame struct {
	b  []byte
	id int // offset of the packet identifier
}

const fanoutFrames = 12 // 5.0 or not, RETAIN or not, three QoS

// begin prepares for m.
func (k *fanout) begin(b *Batch, m *Message, count bool) {
	k.m, k.now, k.count, k.spares = m, b.now, count, &b.spares
	k.open, k.stored, k.final, k.crossed, k.several, k.group = false, false, false, false, false, nil
	k.made = 0
}

// end gives up what begin and the deliveries have taken.
func (k *fanout) end() {
	if k.ref != nil {
		k.ref.unref()
		k.ref = nil
	}
	k.m = nil
}

// refMessage gives the message in a form that can be kept. The reference stays with the fan-out.
func (k *fanout) refMessage() *refMessage {
	if k.ref == nil {
		k.ref = newRefMessage(k.m, k.spares)
	}
	return k.ref
}

// refers says whether an output is to refer to the message, which costs it two more segments, instead of copying it.
func (k *fanout) refers() bool {
	border := referAlone
	if k.ref != nil {
		border = referKept
	} else if k.several {
		border = referSeveral
	}
	return len(k.m.Payload) >= border
}

// frame gives the frame for a plain client, with identifier 0.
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
	if v == packet.V311 { // BenchmarkForward: most frames need nothing of what follows
		f.b, f.id = packet.AppendPlain(f.b[:0], qos, retain, k.m.Topic, len(k.m.Payload))
		return f
	}
	p := &b.out
	p.Dup, p.QoS, p.Retain, p.PacketID = false, qos, retain, 0
	b.name = append(b.name[:0], k.m.Topic...)
	p.Topic, p.Payload = b.name, k.m.Payload
	p.Properties, p.HasExpiry, p.Expiry = k.m.Properties, k.m.HasExpiry, 0
	if p.HasExpiry {
		p.Expiry = k.m.remaining(k.now)
	}
	p.TopicAlias, p.SubscriptionIDs = 0, nil
	f.b = p.AppendHead(f.b[:0], v)
	f.id = packet.PacketIDOffset(f.b)
	return f
}
