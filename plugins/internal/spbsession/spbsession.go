// Package spbsession decides how long the births of a Sparkplug edge node can be trusted.
//
// Births have QoS 0, so a bridge can miss one, and the stored certificate then gives aliases the wrong names. Invariant: a
// certificate without a Doubt is that of the current session, as far as the messages since its arrival can tell.
package spbsession

import (
	"encoding/json"
	"hash/crc32"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/spbtopic"
)

// Doubt says since when the births of an edge node may be outdated. It is retained as JSON beside the certificates, so it is
// persisted and reaches all nodes as they do. The next NBIRTH removes it.
type Doubt struct {
	Birth uint32 `json:"birth"`           // the Checksum of the NBIRTH, because another node may have stored a newer one meanwhile
	Gap   int64  `json:"gap,omitempty"`   // when messages were first missing, in Unix milliseconds
	Death int64  `json:"death,omitempty"` // when the NDEATH arrived, likewise
}

// Checksum identifies the payload of a birth.
func Checksum(payload []byte) uint32 { return crc32.ChecksumIEEE(payload) }

// DoubtOf returns the doubt about the NBIRTH with the given checksum. Its times are 0 if there is none.
func DoubtOf(e *engine.Engine, edge spbtopic.Topic, birth uint32) Doubt {
	if m := e.RetainedOf(edge.Doubt()); m != nil {
		var d Doubt
		if json.Unmarshal(m.Payload, &d) == nil && d.Birth == birth {
			return d
		}
	}
	return Doubt{Birth: birth}
}

// Session follows the messages of an edge node after its NBIRTH. The zero value accepts any first sequence number.
type Session struct {
	seq            uint8 // of the latest message
	hasSeq, broken bool
}

// Advance takes the sequence number of the next message, which is negative if it is unknown. It returns true for the first message
// that follows a gap. A repeated number is no gap, because a bridge may deliver a message twice.
func (s *Session) Advance(seq int64) (firstGap bool) {
	if seq < 0 {
		s.seq++
		return false
	}
	firstGap = s.hasSeq && !s.broken && uint8(seq)-s.seq > 1
	s.seq, s.hasSeq, s.broken = uint8(seq), true, s.broken || firstGap
	return firstGap
}

// Ends reports whether an NDEATH ends the session of an NBIRTH. The will of an earlier connection can arrive late.
func Ends(death, birth rulesql.SparkplugHeader) bool {
	return death.BdSeq < 0 || birth.BdSeq < 0 || death.BdSeq == birth.BdSeq
}
