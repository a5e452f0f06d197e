package bridge

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/inproc"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

const (
	maxOutput = 256 << 10 // bytes for the far end from which on the outbox keeps the rest
	maxOwed   = 1 << 16   // acknowledgements that it waits for: there are no more identifiers
	tickEvery = 100 * time.Millisecond
	leaveTime = time.Second // for the last packets
)

// relay is one connection at work. It passes packets between the outbox and the far end with their identifiers, so each
// acknowledgement is that of the other side, and the state of QoS 2 is in the two sessions alone. One goroutine has it.
type relay struct {
	*client
	far       *remoteConn
	near      *outbox.Client
	limits    limits
	keepAlive time.Duration
	origin    string // of this cluster
	resumed   bool   // the far end has kept the session

	toFar  []byte
	toNear []packet.Packet
	open   map[uint16]flight // messages that the far end has to acknowledge
	taken  bool              // it has acknowledged one
	first  *packet.Publish   // that was sent, until then
	owed   []*packet.Ack     // answers to its messages, in their order; nil for one that the outbox gives

	subscribing
	replays replays

	now, heard, pinged, wrote time.Time
	progress                  int64 // of far, when it was heard
}

func newRelay(c *client, w *remoteConn, ack *packet.Connack, resumed bool) *relay {
	now := time.Now()
	r := &relay{
		client: c, far: w, limits: c.settings.limits, keepAlive: c.settings.keepAlive, origin: identity(c.env.Store, "origin"),
		resumed: resumed, open: map[uint16]flight{}, now: now, heard: now, pinged: now, wrote: now,
	}
	if w.Version() != packet.V5 {
		return r
	}
	r.limits.inflight = min(r.limits.inflight, int(ack.ReceiveMaximum)) // [MQTT-3.3.4-7]
	r.limits.qos = min(r.limits.qos, ack.MaximumQoS.Or(2))              // [MQTT-3.2.2-11]
	r.limits.retain = r.limits.retain && !ack.RetainUnavailable         // [MQTT-3.2.2-14]
	if ack.MaximumPacketSize > 0 {                                      // [MQTT-3.2.2-15]
		r.limits.size = int(min(uint32(r.limits.size), ack.MaximumPacketSize))
	}
	if ack.ServerKeepAlive.Set { // [MQTT-3.2.2-21]
		r.keepAlive = time.Duration(ack.ServerKeepAlive.Value) * time.Second
	}
	return r
}

// run works until the connection or ctx ends. The far end is always read, also while it does not read itself.
func (r *relay) run(ctx context.Context) (err error) {
	r.replays.backlog = r.queue.Info().Oldest
	if r.near, err = r.queue.Attach(ctx, r.limits.inflight); err != nil {
		return err
	}
	defer r.near.Close()
	if r.settings.resendRetained {
		if err := r.queue.Collect(r.plan.Load().Forwards, true); err != nil {
			return err
		}
	}
	in, out, failed := make(chan []packet.Packet), make(chan []byte), make(chan error, 2)
	var carriers sync.WaitGroup
	carriers.Go(func() { failed <- r.far.readLoop(in) })
	carriers.Go(func() { failed <- r.far.writeLoop(out) })

	if err = r.loop(ctx, in, out, failed); ctx.Err() != nil {
		r.leave(in, out, failed)
	}
	r.far.Close()
	close(out)
	for range in { // until the reader has ended
	}
	carriers.Wait()
	if p := r.first; p != nil {
		return fmt.Errorf("%w, before it took %.200q (QoS %d, retain %t, %d bytes; see max_qos, retain_available, max_packet_size)",
			err, p.Topic, p.QoS, p.Retain, len(p.Payload))
	}
	return err
}

func (r *relay) loop(ctx context.Context, in <-chan []packet.Packet, out chan<- []byte, failed <-chan error) (err error) {
	tick := time.NewTicker(tickEvery)
	defer tick.Stop()
	r.subscribe()
	for spare := []byte(nil); err == nil; {
		if err := r.exchange(); err != nil {
			return err
		}
		writer := out
		if len(r.toFar) == 0 {
			writer, r.wrote = nil, r.now
		}
		select {
		case writer <- r.toFar: // so the writer is done with the one before
			r.toFar, spare, r.wrote = spare[:0], r.toFar, r.now
		case batch, more := <-in:
			if !more {
				in = nil // failed says why
			}
			for i := 0; i < len(batch) && err == nil; i++ {
				err = r.fromFar(batch[i])
			}
			err = errors.Join(err, r.flush())
		case <-r.near.More:
		case <-r.planned:
			r.subscribe()
		case <-tick.C:
			err = r.tick()
		case err = <-failed:
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return err
}

// leave says DISCONNECT and gives the far end a moment to close.
func (r *relay) leave(in <-chan []packet.Packet, out chan<- []byte, failed <-chan error) {
	r.send(new(packet.Disconnect))
	for over := time.After(leaveTime); ; {
		select {
		case out <- r.toFar:
			out = nil
		case _, more := <-in:
			if !more {
				return
			}
		case <-failed:
			return
		case <-over:
			return
		}
	}
}

// exchange takes what the outbox has for the far end, as far as there is room. Nothing goes while a subscription is
// asked for: whether a message will come back has to be known.
func (r *relay) exchange() error {
	for r.asked == nil && len(r.toFar) < maxOutput {
		switch p := r.near.Next().(type) {
		case *packet.Publish:
			r.forward(p)
		case *packet.Ack:
			if err := r.nearAck(p); err != nil {
				return err
			}
		case nil:
			if r.near.Closed() {
				return fmt.Errorf("the queue: %w", inproc.ErrClosed)
			}
			return r.flush()
		}
	}
	return r.flush()
}

func (r *relay) send(p packet.Packet) { r.toFar = p.Append(r.toFar, r.far.Version()) }

// flush gives the outbox what has come for it.
func (r *relay) flush() error {
	if len(r.toNear) == 0 {
		return nil
	}
	err := r.near.Send(r.toNear...)
	clear(r.toNear)
	r.toNear = r.toNear[:0]
	return err
}

func (r *relay) fromFar(p packet.Packet) error {
	if len(r.owed) > maxOwed {
		return errors.New("the far end has more messages open than there are identifiers")
	}
	switch p := p.(type) {
	case *packet.Publish:
		return r.receive(p)
	case oversized:
		r.queue.Drop(1, errors.New("a message of the far end is larger than mqtt.max_packet_size"))
		r.withhold(p.Publish)
	case *packet.Ack:
		return r.farAck(p)
	case *packet.Suback:
		return r.confirmed(p.PacketID, p.Codes)
	case *packet.Unsuback:
		return r.confirmed(p.PacketID, make([]packet.ReasonCode, len(r.asked)))
	case *packet.Pingresp:
	case *packet.Disconnect:
		return fmt.Errorf("the far end ends the connection: %w", p.Code)
	default:
		return fmt.Errorf("the far end sends %v", p.Type())
	}
	return nil
}

// tick does what time asks for.
func (r *relay) tick() error {
	r.now = time.Now()
	if n := r.far.activity.Load(); n != r.progress {
		r.progress, r.heard = n, r.now
	}
	switch {
	case r.keepAlive > 0 && r.now.Sub(r.heard) > 3*r.keepAlive:
		return fmt.Errorf("the far end has been silent for %v", 3*r.keepAlive)
	case r.asked != nil && r.now.Sub(r.askedAt) > answerTime:
		return errors.New("the far end does not answer a change of subscriptions")
	case r.now.Sub(r.wrote) > 10*answerTime:
		return errors.New("the far end reads nothing")
	case r.keepAlive > 0 && r.now.Sub(r.pinged) >= r.keepAlive-2*tickEvery: // [MQTT-3.1.2-20]
		r.pinged = r.now
		r.send(new(packet.Pingreq))
	}
	r.session.echoes.pass(tickEvery)
	r.repeat()
	return nil
}
