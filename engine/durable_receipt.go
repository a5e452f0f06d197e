package engine

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
)

// Publishing a will or a delayed message takes two steps in the store: the publication, and the end of its source. So
// does handing a message to another node. A crash between the steps must not repeat the message, so the restore
// completes the second step if it finds the first.
//
// A copy on a link refers to the same stored message as its source, which is all the evidence needed. A publication does
// not, so the engine writes a receipt. That is a short-lived stored session which names the source and acts as
// the QoS 2 publisher: EndPublication gives it a packet identifier in the same record that completes the publication.

// The client IDs of receipts. A restore discards every session whose client ID begins with receiptPrefix.
const (
	receiptPrefix   = LinkPrefix + "receipt/"
	willReceipt     = receiptPrefix + "will/"                // followed by the number of a session
	delayedReceipt  = receiptPrefix + "delayed/"             // followed by the number of a message
	transferReceipt = receiptPrefix + "transfer/%d/%d/%d/%d" // see beginTransferReceipt
	sharedHolder    = receiptPrefix + "shared"               // see sharedMessages
)

// A receipt is the number of such a session in the store. 0 means none.
type receipt uint64

// packet returns the packet whose identifier marks the publication of r as complete.
func (r receipt) packet() qos2Packet {
	if r == 0 {
		return qos2Packet{}
	}
	return qos2Packet{receipt: r, id: 1}
}

// beginReceipt stages a receipt for the next message that b injects. It returns 0 if source is 0, or if nothing can be stored.
// The caller calls endReceipt after it has staged the end of the source.
func (b *Batch) beginReceipt(prefix string, source uint64, f Fence) receipt {
	if store := b.e.durable.store; source == 0 || store == nil || store.Err() != nil {
		return 0
	}
	b.receipt = b.stageReceipt(prefix+strconv.FormatUint(source, 10), f)
	return b.receipt
}

// beginTransferReceipt stages a receipt which says that the delivery seq of a session is the transfer in the given packet.
// If a restore finds that delivery, it records the packet identifier, so that the link does not repeat the transfer.
func (b *Batch) beginTransferReceipt(from qos2Packet, session, seq uint64) receipt {
	if from.session == nil {
		return 0
	}
	link := from.session.persisted.Load()
	if link == nil { // the link has ended, and nothing will be repeated
		return 0
	}
	return b.stageReceipt(fmt.Sprintf(transferReceipt, link.number, from.id, session, seq), Fence{})
}

func (b *Batch) stageReceipt(clientID string, f Fence) receipt {
	du := &b.e.durable
	number := du.sessions.Add(1)
	du.endSoon(number) // Rewrite waits for it, so it never has to be restaged
	du.store.PutSession(number, &StoredSession{ClientID: clientID, Fence: f})
	return receipt(number)
}

// endReceipt removes the receipt r, which may be 0.
func (b *Batch) endReceipt(r receipt) {
	if r == 0 {
		return
	}
	du := &b.e.durable
	b.receipt = 0
	du.store.EndSession(uint64(r))
	du.ended(uint64(r))
}

// willIdentity tells the will m from the wills of its client's other connections. f is the fence of its connection. Without a registry
// there are no fences, and the time of the will, which Conn.noteWill sets, takes their place. The result is zero if both are unknown.
func willIdentity(f Fence, m *Message) Fence {
	if f == (Fence{}) && !m.At.IsZero() {
		return Fence{Count: uint64(m.At.UnixNano())}
	}
	return f
}

// beginWillReceipt is beginReceipt for the will w in the record of s.
func (b *Batch) beginWillReceipt(s *Session, w *will) receipt {
	d := s.persisted.Load()
	if d == nil {
		return 0
	}
	return b.beginReceipt(willReceipt, d.number, willIdentity(s.status().fence, &w.m))
}

// beginWillReceipt is beginReceipt for the will w of a connection that has ended.
func (c *Conn) beginWillReceipt(b *Batch, w *will) receipt {
	c.mu.Lock()
	record := c.record
	c.mu.Unlock()
	if record.stored() {
		return b.beginReceipt(willReceipt, record.number, Fence{})
	}
	return b.beginWillReceipt(c.session, w)
}

func (x *StoredSession) isReceipt() bool { return strings.HasPrefix(x.ClientID, receiptPrefix) }

// receiptSource returns the number at the end of a receipt's client ID, or 0, which names nothing.
func receiptSource(clientID string) uint64 {
	source, _ := strconv.ParseUint(clientID[strings.LastIndexByte(clientID, '/')+1:], 10, 64)
	return source
}

// A storedTransfer is the content of a transfer's receipt.
type storedTransfer struct {
	link, session, seq uint64
	id                 uint16
	found              bool // the delivery has been restored
}

// applyReceipts ends the sources that the stored receipts show as published. It runs before the sessions are restored,
// and endReceipts afterwards.
func (r *restorer) applyReceipts(sessions []*StoredSession) {
	store := r.e.durable.store
	wills := map[uint64]Fence{}
	for _, x := range sessions {
		if !x.isReceipt() || x.temporaryWindow() > 0 {
			continue
		}
		r.receipts = append(r.receipts, x.Number)
		var t storedTransfer
		if _, err := fmt.Sscanf(x.ClientID, transferReceipt, &t.link, &t.id, &t.session, &t.seq); err == nil {
			r.transfers = append(r.transfers, t)
		}
		if len(x.Releases) == 0 {
			continue
		}
		source := receiptSource(x.ClientID)
		if strings.HasPrefix(x.ClientID, willReceipt) {
			wills[source] = x.Fence
		} else {
			r.passed[passedMessage{source, ""}] = true
			store.EndDelayed(source)
		}
	}
	for _, x := range sessions {
		if f, published := wills[x.Number]; published && x.Will != nil && (x.isConnRecord() || f == willIdentity(x.Fence, &x.Will.Message)) {
			x.Will, x.WillAt = nil, 0
			store.PutSession(x.Number, x)
		}
	}
}

// noteTransfer notes a restored delivery that a receipt names. There is at most one such receipt for each link.
func (r *restorer) noteTransfer(session, seq uint64) {
	for i := range r.transfers {
		t := &r.transfers[i]
		t.found = t.found || t.session == session && t.seq == seq
	}
}

// endReceipts completes the transfers whose deliveries have been restored, and removes all receipts.
func (r *restorer) endReceipts() {
	store := r.e.durable.store
	for _, t := range r.transfers {
		for _, link := range r.e.links.sessions() {
			if t.found && link.persisted.Load().number == t.link {
				link.edit(r.b, func(q sessionEdit) { q.addRelease(t.id) })
			}
		}
	}
	for _, number := range r.receipts {
		store.EndSession(number)
	}
}

// passedMessage identifies a message that has left an outbox, or the delayed messages if outbox is "".
type passedMessage struct {
	number uint64
	outbox string // the outbox's control message name
}

// notePassed records the source of a link's delivery, if it is an outbox or a delayed message.
func (r *restorer) notePassed(x *StoredDelivery) {
	switch kind, _ := linkproto.ParseControl(x.Share); {
	case x.Recorded:
	case kind == linkproto.Delayed:
		r.passed[passedMessage{x.Body.Number, ""}] = true
	case kind == linkproto.ToOutbox:
		r.passed[passedMessage{x.Body.Number, x.Share}] = true
	}
}

// dropPassed removes the oldest message of each outbox if it is also queued on a link. PassOn forwards one message at a
// time, so no other can be in both places.
func (r *restorer) dropPassed() {
	for _, o := range r.e.Outboxes() {
		o.s.edit(r.b, func(q sessionEdit) {
			if p := q.firstInflight(); p == nil || p.Msg != nil {
				q.removeFirst(1, func(sl *slot) bool { return r.passed[passedMessage{sl.Msg.Number.Load(), o.control.control}] })
			}
		})
	}
}
