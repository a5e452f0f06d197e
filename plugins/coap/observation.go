package coap

import (
	"encoding/binary"
	"hash/crc32"
	"slices"
	"time"

	"github.com/plgd-dev/go-coap/v3/message"
	"github.com/plgd-dev/go-coap/v3/message/codes"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet"
)

// headStart is how long a notification is tried only at the address that has asked for it. A request from another one may
// be the same device behind NAT, or a second program with its credentials: who acknowledges is the observer.
const headStart = 500 * time.Millisecond

// observation is a subscription whose messages are notifications, one at a time and all of them.
type observation struct {
	d         *device
	filter    string
	resource  string // beneath /ps: the name of its topic
	id        uint32 // of the subscription
	sequence  uint32 // of the last notification that has arrived
	token     []byte
	peer      *coapnet.Peer
	format    message.MediaType
	blockSize int
	queue     []*packet.Publish
	flight    *flight // of the first of queue; nil: nothing waits
}

// flight is a notification on its way.
type flight struct {
	whole         *coapnet.Message
	first         *coapnet.Message // block
	requests      uint32           // of the device, when it began
	primary       *coapnet.Transmission
	alternate     *coapnet.Transmission // at the latest address of the device
	alternatePeer *coapnet.Peer         // that address
	timer         *coapnet.Timer
	state         flightState
}

type flightState byte

const (
	starting flightState = iota // within headStart
	trying
	paused   // nobody has answered: it waits until the device is heard
	fetching // it has arrived, and the device asks for its other blocks
)

func (f *flight) stop() {
	if f != nil {
		f.primary.Cancel()
		f.alternate.Cancel()
		f.timer.Stop()
	}
}

// contentWithETag makes content with a tag where it needs blocks, by which a device sees that they belong together.
func contentWithETag(payload []byte, format message.MediaType, blockSize int) *coapnet.Message {
	m := coapnet.NewMessage(codes.Content, payload).WithFormat(format)
	if len(payload) > blockSize {
		m.WithStrings(message.ETag, string(binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE(payload))))
	}
	return m
}

func (o *observation) nextSequence() uint32 { return (o.sequence + 1) % (1 << 24) }

// notify sends the first of the queue, unless it is on its way.
func (o *observation) notify() {
	if o.flight != nil || len(o.queue) == 0 {
		return
	}
	f := &flight{whole: contentWithETag(o.queue[0].Payload, o.format, o.blockSize), requests: o.d.requests}
	if f.first = f.whole.Clone(); len(f.whole.Payload) > o.blockSize {
		f.first = f.whole.Cut(message.Block2, coapnet.Block{Size: o.blockSize})
	}
	f.first.WithUint(message.Observe, o.nextSequence()).Token = o.token
	o.flight = f
	f.timer = o.d.g.net.After(headStart, func() {
		f.state = trying
		o.resume()
	})
	f.primary = o.peer.Confirm(f.first, func(_ *coapnet.Message, err error) {
		switch {
		case err == nil:
			o.onAcknowledged()
		case err == coapnet.ErrTimeout && f.requests == o.d.requests:
			f.stop()
			f.state = paused
		default: // the device is there, and does not want it (RFC 7641, 4.5)
			o.cancel()
		}
	})
}

// resume tries a notification that has not arrived where the device was heard last.
func (o *observation) resume() {
	switch f, latest := o.flight, o.d.client.Peer(); {
	case f == nil:
	case f.state == paused:
		o.flight = nil
		o.notify()
		o.flight.requests = f.requests // it is not waited for twice
	case f.state == trying && latest != o.peer && latest != f.alternatePeer:
		f.alternate.Cancel()
		f.alternatePeer, f.alternate = latest, latest.Confirm(f.first, func(_ *coapnet.Message, err error) {
			if err == nil {
				o.peer.Release()
				o.peer = latest.Hold()
				o.onAcknowledged()
			}
		})
	}
}

// onAcknowledged goes on when the device has the notification, or a block of it. The next one waits for the last block, or until
// the device has given up.
func (o *observation) onAcknowledged() {
	f := o.flight
	f.stop()
	if len(f.whole.Payload) <= o.blockSize {
		o.next()
	} else {
		f.state, f.timer = fetching, o.d.g.net.After(coapnet.MaxTransmitWait, o.next)
	}
	o.d.renewKeepAlive()
}

func (o *observation) next() {
	o.flight.stop()
	o.flight, o.sequence = nil, o.nextSequence()
	o.pop()
	o.notify()
}

func (o *observation) pop() {
	m := o.queue[0]
	o.d.client.Free(len(m.Topic) + len(m.Properties) + len(m.Payload))
	o.queue[0] = nil
	if o.queue = o.queue[1:]; len(o.queue) == 0 {
		o.queue = nil
	}
}

// nextBlock answers r if it asks for a further block of a notification (RFC 7959, 2.6), and reports whether it does.
func (d *device) nextBlock(r *coapnet.Request, filter string) bool {
	b, _ := r.Block(message.Block2)
	o := d.find(filter)
	if b.Offset == 0 || o == nil || o.flight == nil || len(o.flight.whole.Payload) <= o.blockSize {
		return false
	}
	if r.Respond(o.flight.whole); b.Offset+b.Size >= len(o.flight.whole.Payload) {
		o.next()
	} else {
		o.onAcknowledged()
	}
	return true
}

// cancel ends it with its subscription. o may be nil.
func (o *observation) cancel() {
	if o != nil {
		o.end()
		o.d.client.Unsubscribe(o.filter)
	}
}

func (o *observation) end() {
	o.flight.stop()
	for len(o.queue) > 0 {
		o.pop()
	}
	o.peer.Release()
	o.d.observations = slices.DeleteFunc(o.d.observations, func(other *observation) bool { return other == o })
}
