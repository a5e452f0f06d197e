package queue

import (
	"math/bits"
	"sort"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// The states of a slot.
const (
	Queued   = iota
	WaitAck  // a QoS 1 PUBLISH awaits PUBACK
	WaitRec  // a QoS 2 PUBLISH awaits PUBREC
	WaitComp // a PUBREL awaits PUBCOMP, and is resent after a reconnect
	Free     // acknowledged, but not yet at the front of the window
)

// Slot is one delivery of a message to a session, in its queue or its window. It owns a reference to the message.
type Slot struct {
	Msg   *message.Ref // nil in WaitComp and Free
	IDs   *[]uint32    // subscription identifiers to send, or nil
	Group *Group       // set for a shared subscription, and for a message between nodes
	At    int64        // the instant at which it was queued or last sent
	Seq   uint64       // sequence number in a persistent session; 0 if it is not persisted
	ID    uint16       // packet identifier in the window; in the queue, see ForgetSeq
	QoS   packet.QoS   // QoS of the delivery
	State uint8
	Flags uint8
	// OwesRelease marks a QoS 1 delivery in the window that has the identifier of a dropped QoS 2 delivery; see Window.TurnIntoRelease.
	OwesRelease bool
	// waited is the time from its queueing until At, as a floating-point number that fits into the padding.
	waited uint16
}

// Slot.waited counts units of about 66 microseconds, and has an exponent of five bits before its mantissa.
const unitBits, mantissaBits = 16, 11

// Elapsed returns the time since p was queued, in nanoseconds. It may be too low by a thousandth, and by a unit for each transmission.
func (p *Slot) Elapsed(now int64) int64 {
	return now - p.At + int64(p.waited&(1<<mantissaBits-1))<<(p.waited>>mantissaBits+unitBits)
}

// SetSent sets At to the instant of a transmission, without changing Elapsed.
func (p *Slot) SetSent(now int64) {
	if p.At != now {
		units := min(uint64(max(p.Elapsed(now), 0))>>unitBits, 1<<(mantissaBits+31)-1)
		exponent := max(bits.Len64(units)-mantissaBits, 0)
		p.At, p.waited = now, uint16(exponent<<mantissaBits)|uint16(units>>exponent)
	}
}

// ForgetSeq is for a delivery that is no longer persisted. If it is queued, and the client may have received it with QoS 2, it keeps its
// packet identifier [MQTT-4.4.0-1].
func (p *Slot) ForgetSeq() {
	if p.Seq != 0 && p.State == Queued && p.QoS == 2 && p.Flags&Sent != 0 {
		p.ID = Identifier(p.Seq)
	}
	p.Seq = 0
}

// FixedID returns the packet identifier that the queued delivery p must use, or 0 if it may use any.
func (p *Slot) FixedID() uint16 {
	if p.Seq == 0 {
		return p.ID
	}
	return Identifier(p.Seq)
}

// A Group stands for a share group, of which a queue needs only the identity.
type Group struct{ Owner any }

// The flags of a slot.
const (
	Retain = 1 << iota // send with the RETAIN flag
	Sent               // sent at least once, so a resend has the DUP flag [MQTT-3.3.1-1]
	Open               // sent on the current connection
	Copied             // during a Handover: the predecessor also had this message for the client
	Fed                // queued by a feed of retained messages
	Loaded             // it has returned from a page, and that may not be committed yet
	Lifted             // it has overtaken pages, so it must not return to one; see Queue.Lift
	Kept               // its share group has found that it belongs to this member
)

// RetainFlag returns Retain if retain is set.
func RetainFlag(retain bool) uint8 {
	if retain {
		return Retain
	}
	return 0
}

// Ring is a circular buffer of slots that grows by doubling.
type Ring struct {
	buf  []Slot
	head int
	n    int
}

// Len returns the number of slots. In a window, that includes the free ones.
func (r *Ring) Len() int { return r.n }

func (r *Ring) At(i int) *Slot { return &r.buf[(r.head+i)&(len(r.buf)-1)] }

// push appends a copy of s.
func (r *Ring) push(s *Slot) *Slot {
	if r.n == len(r.buf) {
		size := max(4, 2*len(r.buf))
		if r.n == 0 { // most sessions never have a second delivery
			size = 1
		}
		r.resize(size)
	}
	p := r.At(r.n)
	*p = *s
	r.n++
	return p
}

// resize moves the slots into a buffer of the given size, which is a power of two.
func (r *Ring) resize(size int) {
	buf := make([]Slot, size)
	for i := range r.n {
		buf[i] = *r.At(i)
	}
	r.buf, r.head = buf, 0
}

func (r *Ring) pop() Slot {
	p := r.At(0)
	s := *p
	*p = Slot{}
	r.head = (r.head + 1) & (len(r.buf) - 1)
	r.n--
	return s
}

// Trim releases the memory of an empty ring.
func (r *Ring) Trim() {
	if r.n == 0 {
		*r = Ring{}
	}
}

// MaxOpen is the maximum number of deliveries in a window. With at most half of the packet identifiers in use, a free
// one is quick to find.
const MaxOpen = 32767

// Window holds the unacknowledged QoS 1 and 2 deliveries in the order in which they were sent [MQTT-4.6.0-1]. Packet
// identifiers are assigned in ascending order, so a lookup is usually a subtraction.
type Window struct {
	Ring
	bytes int64  // size of the messages in the slots
	live  int    // slots that are not free
	Seen  int    // this many leading slots are free or were sent on the current connection; see resendWindow
	Last  uint16 // the last identifier assigned
	qos2  uint16 // live slots with QoS 2
	// places indexes the slots by identifier, and is nil while the identifiers ascend. They stop ascending if one
	// delivery stays unacknowledged during more than 32,000 others, or if the session has moved. An index counts from
	// the slot that was first when the map was built; gone is the number of slots removed since.
	places map[uint16]int
	gone   int
}

// Live returns the number of unacknowledged deliveries.
func (w *Window) Live() int { return w.live }

// QoS2 returns the number of QoS 2 deliveries that await PUBREC or PUBCOMP.
func (w *Window) QoS2() int { return int(w.qos2) }

// Bytes returns the size of the unacknowledged messages.
func (w *Window) Bytes() int64 { return w.bytes }

// AwaitComp puts the window slot p into the state WaitComp. The caller has taken over the reference to its message.
func (w *Window) AwaitComp(p *Slot) {
	w.bytes -= p.messageSize()
	p.Msg, p.IDs, p.Group, p.State = nil, nil, nil, WaitComp
}

// TurnIntoRelease makes the acknowledged QoS 1 delivery p a PUBREL that has yet to be sent, and is not persisted. The caller has taken
// over the reference to its message.
func (w *Window) TurnIntoRelease(p *Slot) {
	w.AwaitComp(p)
	p.QoS, p.Seq, p.Flags, p.OwesRelease = 2, 0, Sent, false
	w.qos2++
	w.Seen = 0
}

func (p *Slot) messageSize() int64 {
	if p.Msg == nil {
		return 0
	}
	return int64(p.Msg.Size())
}

// distance returns how far id is after from, wrapping from 65535 to 1.
func distance(from, id uint16) int {
	d := int(id) - int(from)
	if d < 0 {
		d += Identifiers
	}
	return d
}

// Push adds s to the window with an unused identifier [MQTT-2.3.1-4] [MQTT-2.2.1-4]. The caller ensures that at most
// MaxOpen slots are live.
func (w *Window) Push(s *Slot) *Slot {
	for {
		if w.Last++; w.Last == 0 {
			w.Last = 1
		}
		if w.n > 0 && w.places == nil && w.Last == w.At(0).ID {
			w.indexByID()
		}
		if w.places == nil || w.Find(w.Last) == nil {
			break
		}
	}
	return w.add(s, w.Last)
}

// PushNumbered is Push for a delivery with a fixed identifier, which must be free.
func (w *Window) PushNumbered(s *Slot) *Slot {
	id := s.FixedID()
	if w.n > 0 && w.places == nil {
		if first, last := w.At(0), w.At(w.n-1); s.Seq < last.Seq || distance(first.ID, id) <= distance(first.ID, last.ID) {
			w.indexByID()
		}
	}
	w.Last = id
	return w.add(s, id)
}

func (w *Window) add(s *Slot, id uint16) *Slot {
	if w.places != nil {
		w.places[id] = w.gone + w.n
	}
	w.live++
	if s.QoS == 2 {
		w.qos2++
	}
	w.bytes += s.messageSize()
	p := w.Ring.push(s)
	p.ID = id
	return p
}

// indexByID builds the index for identifiers that do not ascend.
func (w *Window) indexByID() {
	w.places = map[uint16]int{}
	w.Compact()
}

// Find returns the slot with the given identifier, which may be free, or nil.
func (w *Window) Find(id uint16) *Slot {
	if w.n == 0 {
		return nil
	}
	if w.places != nil {
		if i, ok := w.places[id]; ok {
			return w.At(i - w.gone)
		}
		return nil
	}
	first := w.At(0)
	if first.ID == id { // acknowledgements usually arrive in order
		return first
	}
	d := distance(first.ID, id)
	if d < w.n {
		if p := w.At(d); p.ID == id {
			return p
		}
	}
	// Compaction has removed slots, but the identifiers still ascend.
	lo, hi := 0, min(w.n, d+1)
	for lo < hi {
		mid := (lo + hi) / 2
		if distance(w.At(0).ID, w.At(mid).ID) < d {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	if lo < w.n && w.At(lo).ID == id {
		return w.At(lo)
	}
	return nil
}

// Free ends the delivery in the window slot p. The caller has taken over the reference to its message, and still holds it.
func (w *Window) Free(p *Slot) {
	w.bytes -= p.messageSize()
	if p.QoS == 2 {
		w.qos2--
	}
	if w.live == w.n && w.places == nil && p == w.At(0) { // the usual case: no slot is free, and the oldest is acknowledged
		w.pop()
		w.live, w.Seen = w.n, max(0, w.Seen-1)
		return
	}
	*p = Slot{ID: p.ID, Seq: p.Seq, State: Free}
	w.live--
	for w.n > 0 && w.At(0).State == Free {
		if w.places != nil {
			if id := w.At(0).ID; w.places[id] == w.gone { // otherwise a later slot has reused the identifier
				delete(w.places, id)
			}
			w.gone++
		}
		w.pop()
		w.Seen = max(0, w.Seen-1)
	}
	if w.n == 0 {
		w.places = nil
	}
	if w.n > 64 && w.n > 4*w.live {
		w.Compact()
	}
}

// Compact removes the free slots.
func (w *Window) Compact() {
	j, seen := 0, 0
	for i := range w.n {
		if i == w.Seen {
			seen = j
		}
		if p := w.At(i); p.State != Free {
			if i != j {
				*w.At(j) = *p
			}
			j++
		}
	}
	for i := j; i < w.n; i++ {
		*w.At(i) = Slot{}
	}
	if w.Seen == w.n {
		seen = j
	}
	w.n, w.Seen = j, seen
	if w.places == nil || w.n == 0 {
		w.places = nil
		return
	}
	w.places = make(map[uint16]int, w.n) // clearing the old map would cost as much as its peak size
	w.gone = 0
	for i := range w.n {
		w.places[w.At(i).ID] = i
	}
}

// IsUnused reports whether the packet identifier for the sequence number seq is free.
func (w *Window) IsUnused(seq uint64) bool {
	p := w.Find(Identifier(seq))
	return p == nil || p.State == Free
}

// NextUnused returns the first sequence number from seq on whose packet identifier is free.
func (w *Window) NextUnused(seq uint64) uint64 {
	for !w.IsUnused(seq) {
		seq++
	}
	return seq
}

// IsSettled reports whether the publication of p can no longer be undone, so that p may be paged out.
func (p *Slot) IsSettled(committed message.Position) bool {
	if p.Seq == 0 {
		return p.QoS == 0
	}
	end := message.Position(p.Msg.EndedAt.Load())
	return end != 0 && (p.QoS < 2 || end <= committed && p.Msg.Decide(message.Delivered))
}

// Identifier returns the packet identifier of a persisted delivery. It is derived from the sequence number, so after a
// crash the delivery is resent with the same identifier [MQTT-4.4.0-1].
func Identifier(seq uint64) uint16 { return uint16((seq-1)%Identifiers) + 1 }

// Identifiers is the number of packet identifiers. Sequence numbers that differ by this much share an identifier.
const Identifiers = 65535

// FirstFrom returns the index of the first delivery of a stream's tail whose offset is at least the given one.
func (r *Ring) FirstFrom(offset uint64) int {
	return sort.Search(r.n, func(i int) bool { return r.At(i).Seq >= offset })
}
