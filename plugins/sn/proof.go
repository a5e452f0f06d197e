package sn

import (
	"math"
	"math/rand/v2"
	"time"
)

const (
	allowanceTime = 8 * time.Second // the burst size, as a duration at mqtt.sn.unproven_rate
	maxGuesses    = 8               // after this many REGACKs with a wrong ID, the device can no longer prove its address
)

// proof tracks whether a device has proven that its address is not spoofed. The proof is a REGACK that echoes the
// random message ID of a REGISTER. Until then, messages to the device count against an allowance that the whole gateway
// shares, which limits amplification attacks.
type proof struct {
	given   bool
	asked   bool // a challenge has been sent since the device's last message
	guesses byte
	id      uint16 // the message ID of the challenge, or 0
}

func randomID() uint16 { return 1 + rand.N[uint16](math.MaxUint16) }

// maySend reports whether a message may be sent to the device now. If not, it challenges the device with a REGISTER for
// a reserved topic ID.
func (d *device) maySend() bool {
	if d.proof.given || time.Until(d.g.allowanceFullAt) < allowanceTime {
		return true
	}
	if !d.proof.asked {
		d.proof.asked = true
		if d.proof.id == 0 {
			d.proof.id = randomID()
		}
		d.g.sock.Drop(dropUnproven)
		d.send(message{kind: register, topicID: math.MaxUint16, id: d.proof.id, data: "$"})
	}
	return false
}

// sendCharged sends an unsolicited message. If the device is unproven, the message is charged to the allowance.
func (d *device) sendCharged(m message) {
	if g := d.g; !d.proof.given && g.unprovenRate > 0 {
		const header = 7
		cost := time.Duration(header+len(m.data)) * time.Second / time.Duration(g.unprovenRate)
		g.allowanceFullAt = time.Now().Add(max(time.Until(g.allowanceFullAt), 0) + cost)
	}
	d.send(m)
}

// prove checks a REGACK as proof of the address. It reports whether the REGACK answered only the challenge.
func (d *device) prove(m message) bool {
	p := &d.proof
	asked := p.id != 0 && m.id == p.id
	if asked || d.exchange.answeredBy(m) {
		p.given = p.given || p.guesses < maxGuesses
	} else if p.guesses < maxGuesses {
		p.guesses++
	}
	return asked && !d.exchange.answeredBy(m)
}
