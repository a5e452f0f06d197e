package bridge

import (
	"hash/crc32"
	"hash/maphash"
	"slices"
	"strconv"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// The outbox never gets what its own client publishes, so nothing goes round one bridge. What is here keeps a message
// from coming back even once, and from going round several.

// originProperty is the user property by which a cluster knows messages that it has sent out.
const originProperty = "lacewing-origin"

// signature has a sum of the payload: an answer that repeats the properties of its question is another message.
func (r *relay) signature(p *packet.Publish) string {
	return r.origin + strconv.FormatUint(uint64(crc32.ChecksumIEEE(p.Payload)), 16)
}

func (r *relay) sign(p *packet.Publish) {
	if r.far.Version() == packet.V5 {
		p.Properties = slices.Clip(p.Properties).AddUser(originProperty, r.signature(p)) // the payload lies behind them
	}
}

// isOwn reports whether this cluster has sent the message out before.
func (r *relay) isOwn(p *packet.Publish) bool {
	own := ""
	for name, value := range p.Properties.User() {
		if string(name) != originProperty {
			continue
		}
		if own == "" {
			own = r.signature(p)
		}
		if string(value) == own {
			return true
		}
	}
	return false
}

// plain reports whether the far end takes the bridge for any client of 3.x, and sends it its own messages.
func (r *relay) plain() bool { return r.far.Version() != packet.V5 && !r.settings.bridgeMode }

// expectEcho notes a message that will come back. A repetition may or may not, and an echo that is expected in vain
// would cost a real message: it counts only after a start, when the first sending is forgotten.
func (r *relay) expectEcho(p *packet.Publish) {
	if !r.plain() || !matches(r.session.subscribed, p.Topic) {
		return
	}
	e := &r.session.echoes
	if e.fresh = e.fresh || !p.Dup; !p.Dup || !e.fresh {
		e.expect(p)
	}
}

const (
	echoTime  = time.Minute // of connection after which a generation is old
	maxEchoes = 1 << 19     // in a generation; beyond them it is old too
)

// echoes counts the messages that are expected back, by topic and payload. Those of the old generation are forgotten
// when the next one is old: the far end may have denied them.
type echoes struct {
	old, young map[uint64]int
	age        time.Duration
	fresh      bool // a message has gone out for the first time
}

var sumSeed = maphash.MakeSeed()

// sum tells messages apart by topic and payload.
func sum(p *packet.Publish) uint64 {
	return maphash.Comparable(sumSeed, [2]uint64{maphash.Bytes(sumSeed, p.Topic), maphash.Bytes(sumSeed, p.Payload)})
}

func (e *echoes) expect(p *packet.Publish) {
	if len(e.young) >= maxEchoes {
		e.pass(echoTime)
	}
	key := sum(p)
	e.young = with(e.young, key, e.young[key]+1)
}

// take reports whether p was expected, and expects one less.
func (e *echoes) take(p *packet.Publish) bool {
	if len(e.old)+len(e.young) == 0 {
		return false
	}
	key := sum(p)
	for _, generation := range []map[uint64]int{e.old, e.young} {
		if generation[key] == 0 {
			continue
		}
		if generation[key]--; generation[key] == 0 {
			delete(generation, key)
		}
		return true
	}
	return false
}

func (e *echoes) pass(d time.Duration) {
	if e.age += d; e.age >= echoTime {
		e.old, e.young, e.age = e.young, nil, 0
	}
}
