package sn

import (
	"math"
	"math/rand/v2"
	"time"
)

const (
	allowanceTime = 8 * time.Second // so much of mqtt.sn.unproven_rate may go out at once
	maxGuesses    = 8               // REGACKs for nothing, after which none proves anything
)

// proof is what shows that a device is at its address, and that nobody has subscribed there in its name: a REGACK with
// the random message id of a REGISTER. Until then its messages count against an allowance for the whole gateway.
type proof struct {
	given   bool
	asked   bool // since the device was heard last
	guesses byte
	id      uint16 // of the REGISTER that asks for it; 0: none
}

func randomID() uint16 { return 1 + rand.N[uint16](math.MaxUint16) }

// maySend reports whether the device may be sent a message now. If not, it is asked for its proof with a topic id that no
// message has.
func (d *device) maySend() bool {
	if d.proof.given || time.Until(d.g.allowanceFullAt) < allowanceTime {
		return true
	}
	if !d.proof.asked {
		if d.proof.asked = true; d.proof.id == 0 {
			d.proof.id = randomID()
		}
		d.g.sock.Drop(dropUnproven)
		d.send(message{kind: register, topicID: math.MaxUint16, id: d.proof.id, data: "$"})
	}
	return false
}

// sendCharged sends what the device has not asked for.
func (d *device) sendCharged(m message) {
	if g := d.g; !d.proof.given && g.unprovenRate > 0 {
		const header = 7
		cost := time.Duration(header+len(m.data)) * time.Second / time.Duration(g.unprovenRate)
		g.allowanceFullAt = time.Now().Add(max(time.Until(g.allowanceFullAt), 0) + cost)
	}
	d.send(m)
}

// prove looks at a REGACK, and reports whether it is for nothing else.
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
