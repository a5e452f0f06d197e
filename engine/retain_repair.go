package engine

import (
	"slices"
	"sync"

	"github.com/lacewing-mqtt/lacewing/engine/internal/hlc"
	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
)

// Anti-entropy bypasses the queues of links, so a repair can be ahead of older live copies. A new subscriber would then get the newest
// value first and the older ones afterward. A repair therefore waits for a marker from the node of its publisher, while the link to
// that node is up.

// maxHeldRepairBytes limits the repairs that wait. Further ones are applied at once, and retain_stale.go corrects the outcome.
const maxHeldRepairBytes = 4 << 20

// heldRepairs are the repairs that wait for a marker.
type heldRepairs struct {
	mu      sync.Mutex // guards the fields below; taken before lateRetained.mu
	byTopic map[string]heldRepair
	bytes   int
}

type heldRepair struct {
	m     *refMessage
	via   *Conn  // the link on which it has arrived
	at    int64  // see lateChange
	round uint64 // of the request for a marker
}

func (x heldRepair) size() int { return sizeMessage + x.m.Size() }

// hold keeps the repair m, which has arrived on the link c, and reports whether it has to wait.
func (h *heldRepairs) hold(b *Batch, c *Conn, m *Message) bool {
	origin := changedBy(message.StateOf(m).Stamp)
	isOrigin := func(link *Conn) bool { return hlc.NodeOf(link.link.peer) == origin && link.link.isUp() }
	if len(m.Payload) == 0 || !c.link.retained.IsCaughtUp() || !slices.ContainsFunc(b.e.links.connected(), isOrigin) {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if _, waits := h.byTopic[m.Topic]; waits { // a later comparison finds m again, if it is newer
		return true
	}
	if h.bytes+message.Size(m) > maxHeldRepairBytes {
		return false
	}
	if h.byTopic == nil {
		h.byTopic = map[string]heldRepair{}
	}
	x := heldRepair{message.Keep(m), c, b.ofPeer.at, b.e.retainer.late.expectMarker(b, origin)}
	h.byTopic[m.Topic] = x
	h.bytes += x.size()
	return true
}

// release applies the repairs of an origin that precede the request of the given round.
func (h *heldRepairs) release(b *Batch, origin, round uint64) {
	var due []heldRepair
	h.mu.Lock()
	for name, x := range h.byTopic {
		if changedBy(message.StateOf(&x.m.Message).Stamp) == origin && x.round <= round {
			due = append(due, x)
			delete(h.byTopic, name)
			h.bytes -= x.size()
		}
	}
	if len(h.byTopic) == 0 {
		h.byTopic = nil
	}
	h.mu.Unlock()
	for _, x := range due {
		x.via.applyRepair(b, &x.m.Message, x.at)
	}
}
