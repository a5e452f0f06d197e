// Package spbsession decides how long the births of a Sparkplug edge node can be trusted.
//
// Births have QoS 0, so a bridge can miss one, and the stored certificate then gives aliases the wrong names. Invariant: a
// certificate without a Doubt is that of the current session, as far as the messages since its arrival can tell.
package spbsession

import (
	"encoding/json"
	"hash/crc32"
	"slices"
	"strconv"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/spbtopic"
)

// Doubt says since when the births of an edge node may be outdated. It is retained as JSON beside the certificates, so it is
// persisted and reaches all nodes as they do. The next NBIRTH clears all but the outages.
type Doubt struct {
	Birth uint32 `json:"birth"`           // the Checksum of the NBIRTH, because another node may have stored a newer one meanwhile
	Gap   int64  `json:"gap,omitempty"`   // when messages were first missing, in Unix milliseconds
	Death int64  `json:"death,omitempty"` // when the NDEATH arrived, likewise
	// Outages has the times of the first messages after the latest outages of a bridge, also for earlier births. The sequence
	// numbers in a stream can continue across an outage by chance.
	Outages []int64 `json:"outages,omitempty"`
}

// Checksum identifies a payload.
func Checksum(payload []byte) uint32 { return crc32.ChecksumIEEE(payload) }

// DoubtOf returns the doubt about the NBIRTH with the given checksum. Gap and Death are 0 if there is none. If the record is not
// readable, no birth of the edge node may be trusted until the next NBIRTH removes the record.
func DoubtOf(e *engine.Engine, edge spbtopic.Topic, birth uint32) (_ Doubt, readable bool) {
	m := e.RetainedOf(edge.Doubt())
	if m == nil {
		return Doubt{Birth: birth}, true
	}
	var d Doubt
	err := json.Unmarshal(m.Payload, &d)
	isEmpty := d.Gap == 0 && d.Death == 0 && len(d.Outages) == 0 // such a record is never written
	if err != nil || isEmpty {
		return Doubt{}, false
	}
	if d.Birth != birth {
		return Doubt{Birth: birth, Outages: d.Outages}, true
	}
	return d, true
}

// followsProperty is the user property that ties the certificate of a DBIRTH to an NBIRTH with a later timestamp.
const followsProperty = "follows-nbirth"

// MarkFollowing returns the properties for the certificate of a DBIRTH that has followed the NBIRTH with the given checksum.
func MarkFollowing(properties []byte, birth uint32) []byte {
	return packet.Properties(slices.Clip(properties)).AddUser(followsProperty, strconv.FormatUint(uint64(birth), 10))
}

// Follows reports whether properties have the mark of MarkFollowing.
func Follows(properties []byte, birth uint32) bool {
	for name, value := range packet.Properties(properties).User() {
		if string(name) == followsProperty && string(value) == strconv.FormatUint(uint64(birth), 10) {
			return true
		}
	}
	return false
}

// Session follows the messages of an edge node after its NBIRTH. The zero value accepts any first sequence number.
type Session struct {
	seq            uint8  // of the latest message
	checksum       uint32 // likewise
	hasSeq, broken bool
}

// Advance takes the sequence number of the next message, which is negative if it is unknown. It returns true for the first message
// that follows a gap. A repeated payload is no gap, because a bridge may deliver a message twice.
func (s *Session) Advance(seq int64, payload []byte) (firstGap bool) {
	if seq < 0 {
		s.seq++
		return false
	}
	checksum := Checksum(payload)
	firstGap = s.hasSeq && !s.broken && uint8(seq) != s.seq+1 && checksum != s.checksum
	s.checksum = checksum
	s.seq, s.hasSeq, s.broken = uint8(seq), true, s.broken || firstGap
	return firstGap
}

// Ends reports whether an NDEATH ends the session of an NBIRTH. The will of an earlier connection can arrive late.
func Ends(death, birth rulesql.SparkplugHeader) bool {
	isEarlier := int8(death.BdSeq-birth.BdSeq) < 0 // the numbers wrap after 255
	return death.BdSeq < 0 || birth.BdSeq < 0 || !isEarlier
}
