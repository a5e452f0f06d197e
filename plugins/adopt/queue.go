package adopt

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

const (
	// minWindow is the number of messages that brokers are assumed to send before they wait for acknowledgements.
	minWindow = 10
	// unsubscribeAfter is how long a transfer runs before the old subscriptions are removed. Otherwise the queue could
	// refill as fast as it is emptied.
	unsubscribeAfter = time.Second
	// minSessionExpiry, in seconds, preserves the old session if the connection breaks during the transfer.
	minSessionExpiry = 3600
)

var errEndless = errors.New("messages keep arriving through subscriptions that this node does not know; import them with lacewing migrate run")

// adopt moves a device's queued messages to this node and ends its session at the old broker.
func (s *source) adopt(ctx context.Context, h *engine.Handover) error {
	hello := h.Hello
	hello.Version = max(hello.Version, packet.V311) // MQTT 3.1 has no Session Present flag
	hello.KeepAlive, hello.SessionExpiry = 60, max(hello.SessionExpiry, minSessionExpiry)
	if hello.CleanStart {
		hello.SessionExpiry = 0
	}
	c, present, err := s.connect(ctx, &hello)
	if err != nil && hello.Version == packet.V5 && !os.IsTimeout(err) && !errors.Is(err, errLoginRefused) {
		hello.Version = packet.V311 // brokers without MQTT 5 refuse it in many different ways
		c, present, err = s.connect(ctx, &hello)
	}
	if err != nil {
		return err
	}
	if present && !hello.CleanStart {
		err = (&transfer{client: c, local: h, quiet: s.quiet, unreleased: map[uint16]bool{}}).run(ctx)
	}
	c.close()
	if err != nil || hello.CleanStart {
		return err
	}
	hello.CleanStart, hello.SessionExpiry = true, 0
	if c, _, err = s.connect(ctx, &hello); err != nil {
		return fmt.Errorf("end the session at the old broker: %w", err)
	}
	c.close()
	return nil
}

// session is the local session that receives the messages. engine.Handover implements it.
type session interface {
	Begin(context.Context) (filters []string, err error)
	Add(context.Context, []*packet.Publish) error
	Release(packetID uint16)
	Finish(context.Context) error
}

// transfer moves one queue from the old broker to the local session.
type transfer struct {
	*client
	local session
	quiet time.Duration

	batch      []*packet.Publish // received but not yet stored
	unreleased map[uint16]bool   // QoS 2 messages that await PUBREL; true once PUBREC was sent
	recorded   int               // number of true entries in unreleased
	received   int               // QoS 1 and 2 messages received in this round
	window     int               // the broker's inflight window, estimated as the largest round so far
}

// run transfers the queue. It returns nil only when the old broker has no backlog left.
//
// MQTT does not mark the end of a queue. A broker sends until its inflight window is full, and continues as messages
// are acknowledged. So the transfer works in rounds: it stores and acknowledges what it has received, and then sends an
// UNSUBSCRIBE as a barrier. The UNSUBACK arrives after the messages that those acknowledgements released. In some
// brokers the UNSUBACK can overtake them, so an empty round is followed by one that waits for adopt.quiet.
func (q *transfer) run(ctx context.Context) error {
	filters, err := q.local.Begin(ctx)
	if err != nil {
		return err
	}
	begin, unsubscribed := time.Now(), false
	for progress, waits := begin, 0; time.Since(progress) < q.timeout+3*q.quiet; {
		var end []string
		if q.window > 0 && (waits > 0 || time.Since(begin) > unsubscribeAfter) { // the local session has these filters
			if end, filters = filters, nil; end != nil {
				progress, unsubscribed = time.Now(), true
			}
		}
		n, err := q.round(ctx, 0, end)
		if err != nil {
			return err
		}
		if n > 0 {
			if n >= min(q.window, minWindow) {
				progress = time.Now()
			}
			continue
		}
		// Less than a full window is live traffic and not a backlog. Alternating between two wait times ensures that a
		// steady trickle eventually yields a round that is smaller than the window.
		if n, err = q.round(ctx, q.quiet<<(waits%2), nil); err != nil {
			return err
		}
		waits++
		if n == 0 || n < q.window {
			return q.local.Finish(ctx)
		}
		if unsubscribed { // the subscriptions are gone, so this must be backlog
			progress = time.Now()
		}
	}
	return errEndless
}

// round receives for up to wait, sends UNSUBSCRIBE, and then stores and acknowledges everything that arrived before the
// UNSUBACK. It returns the number of QoS 1 and 2 messages.
func (q *transfer) round(ctx context.Context, wait time.Duration, filters []string) (int, error) {
	err := q.collect(wait, filters)
	if err != nil && err != errQueueTooLarge {
		return 0, err
	}
	n := q.received
	q.window = max(q.window, n)
	return n, errors.Join(err, q.store(ctx))
}

func (q *transfer) collect(wait time.Duration, filters []string) error {
	// A QoS 2 message occupies the broker's window until PUBCOMP, so open handshakes must finish first.
	for until := time.Now().Add(wait); q.recorded > 0 || wait > 0 && q.received < max(q.window, minWindow) && q.WaitForInput(until); {
		if _, err := q.receive(); err != nil {
			return err
		}
	}
	if filters == nil {
		filters = []string{"lacewing/adopt"} // no device has this filter, so the UNSUBSCRIBE is only a barrier
	}
	err := q.Send(&packet.Unsubscribe{PacketID: 1, Filters: filters})
	for answered := false; err == nil && !answered; {
		answered, err = q.receive()
	}
	return err
}

// receive handles one packet, and reports whether it was the UNSUBACK.
func (q *transfer) receive() (isUnsuback bool, err error) {
	p, err := q.next()
	if err != nil {
		return false, err
	}
	switch p := p.(type) {
	case *packet.Unsuback:
		return true, nil
	case *packet.Publish:
		q.addToBatch(p)
		return false, nil
	case *packet.Ack:
		if q.unreleased[p.PacketID] {
			q.recorded--
		} else { // the device received the message before it moved
			q.local.Release(p.PacketID)
			q.received++
		}
		delete(q.unreleased, p.PacketID)
		return false, q.Send(&packet.Ack{Kind: packet.TypePubcomp, PacketID: p.PacketID})
	case *packet.Disconnect:
		return false, fmt.Errorf("the old broker sent DISCONNECT: %w", p.Code)
	}
	return false, packet.ProtocolError
}

func (q *transfer) addToBatch(p *packet.Publish) {
	if p.QoS == 2 {
		if _, duplicate := q.unreleased[p.PacketID]; duplicate {
			return
		}
		q.unreleased[p.PacketID] = false
		if p.Dup { // the device may already have received it
			q.local.Release(p.PacketID)
		}
	}
	q.batch = append(q.batch, p)
	if p.QoS > 0 {
		q.received++
	}
}

// store persists the batch and then acknowledges it.
func (q *transfer) store(ctx context.Context) error {
	batch := q.batch
	q.batch, q.received = nil, 0
	if batch == nil {
		return nil
	}
	if err := q.local.Add(ctx, batch); err != nil {
		return err
	}
	var acks []packet.Packet
	for _, p := range batch {
		switch p.QoS {
		case 1:
			acks = append(acks, &packet.Ack{Kind: packet.TypePuback, PacketID: p.PacketID})
		case 2:
			q.unreleased[p.PacketID] = true
			q.recorded++
			acks = append(acks, &packet.Ack{Kind: packet.TypePubrec, PacketID: p.PacketID})
		}
	}
	return q.Send(acks...)
}
