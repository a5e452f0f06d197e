package coap

import (
	"encoding/binary"
	"hash/crc32"
	"slices"
	"time"

	"github.com/plgd-dev/go-coap/v3/message"
	"github.com/plgd-dev/go-coap/v3/message/codes"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet"
)

// headStart is how long a notification is sent only to the address that registered the observation. After that, it is
// also sent to the device's latest address. A new address may be the same device behind NAT, or a second program with
// the same credentials, so the address that acknowledges becomes the observer.
const headStart = 500 * time.Millisecond

// observation is a subscription whose messages are sent as confirmable notifications, one at a time and in order.
type observation struct {
	d         *device
	filter    string
	resource  string // the name of the topic under /ps, or empty
	id        uint32 // the subscription identifier
	sequence  uint32 // the sequence number of the last acknowledged notification
	token     []byte
	replaced  []byte // the token of the observation that this one has replaced, or nil
	peer      *coapnet.Peer
	format    message.MediaType
	blockSize int
	queue     []queued
	flight    *flight // the transmission of queue[0]; nil if the queue is empty
}

// queued is a message that has not been acknowledged by the observer.
type queued struct {
	*packet.Publish
	expiry plugins.Expiry
}

// flight is a notification that is being transmitted.
type flight struct {
	whole         *coapnet.Message
	first         *coapnet.Message // the first block of whole
	requests      uint32           // device.requests when the transmission began
	primary       *coapnet.Transmission
	alternate     *coapnet.Transmission // to the device's latest address, if that differs from the observer's
	alternatePeer *coapnet.Peer         // the address of alternate
	timer         *coapnet.Timer
	state         flightState
}

type flightState byte

const (
	starting flightState = iota // within headStart
	trying
	paused   // unanswered; waits for the device's next request
	fetching // acknowledged; the device is fetching the remaining blocks
)

func (f *flight) stop() {
	if f != nil {
		f.primary.Cancel()
		f.alternate.Cancel()
		f.timer.Stop()
	}
}

// contentWithETag returns a 2.05 response. If it needs several blocks, it has an ETag, so that the device can tell that
// the blocks belong together.
func contentWithETag(payload []byte, format message.MediaType, blockSize int) *coapnet.Message {
	m := coapnet.NewMessage(codes.Content, payload).WithFormat(format)
	if len(payload) > blockSize {
		m.WithStrings(message.ETag, string(binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE(payload))))
	}
	return m
}

func (o *observation) nextSequence() uint32 { return (o.sequence + 1) % (1 << 24) }

// notify sends the first queued message, unless a notification is already in flight.
func (o *observation) notify() {
	for o.flight == nil && len(o.queue) > 0 && o.queue[0].expiry.Passed() {
		o.peer.Drop("expired")
		o.pop()
		o.sequence = o.nextSequence() // the observer may have seen that number
	}
	if o.flight != nil || len(o.queue) == 0 {
		return
	}
	f := &flight{whole: contentWithETag(o.queue[0].Payload, o.format, o.blockSize), requests: o.d.requests}
	f.first = f.whole.Clone()
	if len(f.whole.Payload) > o.blockSize {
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
		default: // the device is active but has rejected or ignored it (RFC 7641, 4.5)
			o.cancel()
		}
	})
}

// resume retries an unacknowledged notification, also at the device's latest address.
func (o *observation) resume() {
	switch f, latest := o.flight, o.d.client.Peer(); {
	case f == nil:
	case f.state == paused:
		o.flight = nil
		o.notify()
		if o.flight != nil {
			o.flight.requests = f.requests // a second timeout cancels the observation instead of pausing it
		}
	case f.state == trying && latest != o.peer && latest != f.alternatePeer:
		f.alternate.Cancel()
		f.alternatePeer, f.alternate = latest, latest.Confirm(f.first, func(_ *coapnet.Message, err error) {
			if err == nil {
				o.setPeer(latest)
				o.onAcknowledged()
			}
		})
	}
}

// onAcknowledged is called when the device has received the notification or one of its blocks. The next notification is
// sent after the last block, or after a timeout if the device stops fetching blocks.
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
	o.queue[0] = queued{}
	if o.queue = o.queue[1:]; len(o.queue) == 0 {
		o.queue = nil
	}
}

// nextBlock answers r if it requests a later block of a notification (RFC 7959, 2.6), and reports whether it did.
func (d *device) nextBlock(r *coapnet.Request, filter string) bool {
	b, _ := r.Block(message.Block2)
	o := d.find(filter)
	if b.Offset == 0 || o == nil || o.flight == nil || len(o.flight.whole.Payload) <= o.blockSize {
		return false
	}
	r.Respond(o.flight.whole)
	if b.Offset+b.Size >= len(o.flight.whole.Payload) {
		o.next()
	} else {
		o.onAcknowledged()
	}
	return true
}

// cancel ends the observation and unsubscribes. o may be nil.
func (o *observation) cancel() {
	if o != nil {
		o.end()
		o.d.client.Unsubscribe(o.filter)
	}
}

// setPeer changes the address to which notifications are sent. p is nil when the observation ends.
func (o *observation) setPeer(p *coapnet.Peer) {
	all := o.d.g.observers
	if o.peer != nil {
		delete(all[o.peer], o)
		if len(all[o.peer]) == 0 {
			delete(all, o.peer)
		}
		o.peer.Release()
	}
	o.peer = p
	if p != nil {
		if all[p.Hold()] == nil {
			all[p] = map[*observation]struct{}{}
		}
		all[p][o] = struct{}{}
	}
}

// abort ends the observation and tells the observer (RFC 7641, 4.2).
func (o *observation) abort() {
	o.peer.Tell(&coapnet.Message{Code: codes.ServiceUnavailable, Token: o.token})
	o.end()
}

func (o *observation) end() {
	o.flight.stop()
	for len(o.queue) > 0 {
		o.pop()
	}
	o.setPeer(nil)
	o.d.observations = slices.DeleteFunc(o.d.observations, func(other *observation) bool { return other == o })
}
