package output

import (
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// On a slow network, a buffer holds minutes of messages, and a client gives up on a reply that waits behind them. This file moves
// the replies to the front. It finds the packets by their fixed headers, so a client that keeps up costs nothing.

const (
	// expediteInterval is how long a backlog has to last before replies overtake it, and the least time between two scans.
	expediteInterval = 1e9
	// maxCredit limits the bytes that overtake at once.
	maxCredit = 16 << 10
)

// backlog is the state of a buffer that the transport has not accepted completely.
type backlog struct {
	partial int   // unwritten bytes of the packet that is in transmission
	credit  int   // bytes that may overtake; half of what is written earns it, so replies cannot starve the messages
	dueAt   int64 // the instant of the next scan; 0 if there is no backlog
}

// cursor reads through the segments of a buffer.
type cursor struct {
	bufs [][]byte
	base int // the offset of bufs[0]
}

// byteAt returns the byte at an offset that is not below any earlier one, or 0 after the end.
func (c *cursor) byteAt(offset int) byte {
	for ; len(c.bufs) > 0; c.bufs = c.bufs[1:] {
		if i := offset - c.base; i < len(c.bufs[0]) {
			return c.bufs[0][i]
		}
		c.base += len(c.bufs[0])
	}
	return 0
}

// packetAt returns the type and the end of the packet that starts at offset.
func (c *cursor) packetAt(offset int) (kind packet.Type, end int) {
	kind = packet.Type(c.byteAt(offset) >> 4)
	for shift, length := 0, 0; ; shift += 7 {
		offset++
		digit := c.byteAt(offset)
		length |= int(digit&0x7F) << shift
		if digit < 0x80 {
			return kind, offset + 1 + length
		}
	}
}

// ConsumePart is Consume after a short write, which may have ended within a packet. now is an instant in nanoseconds.
func (o *Buffer) ConsumePart(n int, now int64) {
	was := o.backlog
	c, end := cursor{bufs: o.Pending()}, was.partial
	for end < n {
		_, end = c.packetAt(end)
	}
	o.Consume(n)
	o.backlog = backlog{partial: end - n, credit: min(was.credit+n/2, maxCredit), dueAt: was.dueAt}
	if was.dueAt == 0 {
		o.backlog.dueAt = now + expediteInterval
	}
}

// IsOverdue reports whether it is time to call Expedite.
func (o *Buffer) IsOverdue(now int64) bool { return o.backlog.dueAt != 0 && now >= o.backlog.dueAt }

// span is a range of offsets in the unwritten bytes.
type span struct{ from, to int }

// findReplies returns the replies that may overtake, and charges the credit for them.
func (o *Buffer) findReplies() (replies []span) {
	c := cursor{bufs: o.Pending()}
	for at := o.backlog.partial; at < o.size; {
		kind, end := c.packetAt(at)
		switch {
		case kind == packet.TypePublish, kind == packet.TypePubrel: // after its PUBREL, a resent message would count as a new one
		case kind < packet.TypePuback, kind > packet.TypePingresp, end-at > o.backlog.credit: // CONNACK, DISCONNECT and AUTH keep their places
			return replies
		default:
			o.backlog.credit -= end - at
			replies = append(replies, span{at, end})
		}
		at = end
	}
	return replies
}

// Expedite moves acknowledgements and PINGRESP packets right behind the packet that is in transmission. They keep their order,
// and so do the messages, which are not copied. No write may be in progress.
func (o *Buffer) Expedite(now int64) {
	o.backlog.dueAt = now + expediteInterval
	replies := o.findReplies()
	if len(replies) == 0 {
		return
	}
	// The first cut is empty, and marks the place for the replies. The owner of a segment stays with its last piece.
	cuts := slices.Insert(replies, 0, span{o.backlog.partial, o.backlog.partial})
	bufs, owners, own := o.Pending(), o.owners[o.head:], o.own-o.head
	o.bufs, o.owners, o.head, o.own = [][]byte{nil}, []owner{{}}, 1, 0 // the first segment stands in for an own one that is written
	var moved []byte
	at, place := 0, 0
	for i, p := range bufs {
		for len(cuts) > 0 && len(p) > 0 && cuts[0].from < at+len(p) {
			from, to := max(cuts[0].from-at, 0), min(cuts[0].to-at, len(p))
			if from > 0 {
				o.add(p[:from:from], owner{})
			}
			if place == 0 {
				place = len(o.bufs)
				o.add(nil, owner{})
			}
			moved = append(moved, p[from:to]...)
			p, at = p[to:], at+to
			if at == cuts[0].to {
				cuts = cuts[1:]
			}
		}
		if i == own {
			o.own = len(o.bufs)
		}
		if len(p) > 0 || i == own || !owners[i].isNone() {
			o.add(p, owners[i])
		}
		at += len(p)
	}
	o.bufs[place] = slices.Clip(moved)
}
