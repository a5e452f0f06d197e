package bridge

import (
	"crypto/sha256"
	"encoding/base64"
	"hash/crc32"
	"hash/maphash"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// An outbox never receives what its own client publishes, so a message cannot loop through a single bridge. This file
// handles the remaining cases: a message that the remote broker echoes once, and a loop through several bridges.

// originProperty is the user property by which a cluster recognizes messages that it forwarded earlier.
const originProperty = "lacewing-origin"

// signatureSize is the length of the value of originProperty, which encodes 72 bits.
const signatureSize = 12

// signature returns the value of originProperty for p. The hash includes the payload, because a response may copy the
// properties of its request and must not be mistaken for it.
func (r *relay) signature(p *packet.Publish) string {
	var sum [sha256.Size]byte
	h := sha256.New()
	h.Write([]byte(r.origin))
	h.Write(p.Payload)
	return base64.RawURLEncoding.EncodeToString(h.Sum(sum[:0])[:signatureSize*6/8])
}

// isOldSignature reports whether value is what release 0.13.0 wrote for p. A queued or retained message can have it for any time.
func (r *relay) isOldSignature(value []byte, p *packet.Publish) bool {
	checksum, ours := strings.CutPrefix(string(value), r.origin)
	return ours && checksum == strconv.FormatUint(uint64(crc32.ChecksumIEEE(p.Payload)), 16)
}

func (r *relay) sign(p *packet.Publish) {
	if r.remote.Version() == packet.V5 && !r.unleased { // a sink's message is new, and may come back for a bridge to forward
		p.Properties = slices.Clip(p.Properties).AddUser(originProperty, r.signature(p)) // Clip: the payload follows in the same buffer
	}
}

// isOwn reports whether this cluster has already forwarded the message.
func (r *relay) isOwn(p *packet.Publish) bool {
	own := ""
	for name, value := range p.Properties.User() {
		if string(name) != originProperty {
			continue
		}
		if own == "" {
			own = r.signature(p)
		}
		if string(value) == own || len(value) > signatureSize && r.isOldSignature(value, p) {
			return true
		}
	}
	return false
}

// remoteEchoes reports whether the remote broker treats the bridge as an ordinary MQTT 3.x client, and therefore sends
// the bridge's own messages back to it.
func (r *relay) remoteEchoes() bool { return r.remote.Version() != packet.V5 && !r.flagged }

// expectEcho records that m will come back. A retransmission may not be echoed, and expecting an echo that never comes
// would drop a real message. So a retransmission counts only after a restart, when the record of the first transmission
// is lost.
func (r *relay) expectEcho(m outgoing) {
	p := m.Publish
	r.sampleEcho(p)
	if !m.mayEcho || !r.remoteEchoes() || !matches(r.session.subscribed, p.Topic) {
		return
	}
	e := &r.session.echoes
	if e.sentNew = e.sentNew || !p.Dup; !p.Dup || !e.sentNew {
		e.expect(p)
	}
}

const (
	echoLifetime = time.Minute // connected time after which the generations rotate
	maxEchoes    = 1 << 19     // entries after which the generations rotate early
)

// echoes counts the expected echoes by topic and payload. Entries expire after two generations, because the remote
// broker may have denied a message and will then never echo it.
type echoes struct {
	old, young map[uint64]int
	age        time.Duration
	sentNew    bool // a message has been sent without the DUP flag
}

var hashSeed = maphash.MakeSeed()

// messageHash hashes the topic and the payload.
func messageHash(p *packet.Publish) uint64 {
	return maphash.Comparable(hashSeed, [2]uint64{maphash.Bytes(hashSeed, p.Topic), maphash.Bytes(hashSeed, p.Payload)})
}

func (e *echoes) expect(p *packet.Publish) {
	if len(e.young) >= maxEchoes {
		e.advance(echoLifetime)
	}
	key := messageHash(p)
	e.young = with(e.young, key, e.young[key]+1)
}

// consume reports whether p is an expected echo, and if so removes one expectation.
func (e *echoes) consume(p *packet.Publish) bool {
	if len(e.old)+len(e.young) == 0 {
		return false
	}
	key := messageHash(p)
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

// advance adds connected time, and rotates the generations when echoLifetime has passed.
func (e *echoes) advance(d time.Duration) {
	if e.age += d; e.age >= echoLifetime {
		e.old, e.young, e.age = e.young, nil, 0
	}
}
