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
	// leastWindow is how many messages brokers send at least before they wait for acknowledgements.
	leastWindow = 10
	// unsubscribeAfter is how long a queue is taken before its subscriptions end: it may fill as fast as it is emptied.
	unsubscribeAfter = time.Second
	// leastExpiry keeps the session there if the connection breaks, seconds.
	leastExpiry = 3600
)

var errEndless = errors.New("messages keep coming by subscriptions that are not known here: lacewing migrate run brings them")

// adopt takes the queue of a device, and ends its session.
func (s *source) adopt(ctx context.Context, h *engine.Handover) error {
	hello := h.Hello
	hello.Version = max(hello.Version, packet.V311) // 3.1 does not say whether there is a session
	if hello.KeepAlive, hello.SessionExpiry = 60, max(hello.SessionExpiry, leastExpiry); hello.CleanStart {
		hello.SessionExpiry = 0
	}
	c, present, err := s.connect(ctx, &hello)
	if err != nil && hello.Version == packet.V5 && !os.IsTimeout(err) && !errors.Is(err, errLoginRefused) {
		hello.Version = packet.V311 // older brokers refuse 5.0 each in its own way
		c, present, err = s.connect(ctx, &hello)
	}
	if err != nil {
		return err
	}
	if present && !hello.CleanStart {
		err = (&queue{client: c, to: h, quiet: s.quiet, open: map[uint16]bool{}}).take(ctx)
	}
	if c.close(); err != nil || hello.CleanStart {
		return err
	}
	hello.CleanStart, hello.SessionExpiry = true, 0
	if c, _, err = s.connect(ctx, &hello); err != nil {
		return fmt.Errorf("end its session: %w", err)
	}
	c.close()
	return nil
}

// session is where a queue goes: an engine.Handover.
type session interface {
	Begin(context.Context) (filters []string, err error)
	Add(context.Context, []*packet.Publish) error
	Release(packetID uint16)
	Finish(context.Context) error
}

// queue is one that is being taken.
type queue struct {
	*client
	to    session
	quiet time.Duration

	batch    []*packet.Publish // not stored yet
	open     map[uint16]bool   // of QoS 2: PUBREL has not come; true once PUBREC has gone
	recorded int               // of these, the true ones
	held     int               // of QoS 1 and 2 in batch
	window   int               // the most that held has been
}

// take returns without an error only when the broker has nothing more that had waited.
//
// MQTT has no word for that. A broker sends until its window is full, and goes on when it is acknowledged. So there are
// rounds: all is stored and acknowledged, and an UNSUBSCRIBE follows, whose answer comes behind what that has let out.
// When a round brings nothing, one follows that waits, for brokers whose answers overtake their sessions.
func (q *queue) take(ctx context.Context) error {
	filters, err := q.to.Begin(ctx)
	if err != nil {
		return err
	}
	begin, ended := time.Now(), false
	for progress, waits := begin, 0; time.Since(progress) < q.timeout+3*q.quiet; {
		var end []string
		if q.window > 0 && (waits > 0 || time.Since(begin) > unsubscribeAfter) { // the session here has them
			if end, filters = filters, nil; end != nil {
				progress, ended = time.Now(), true
			}
		}
		n, err := q.round(ctx, 0, end)
		if err != nil {
			return err
		}
		if n > 0 {
			if n >= min(q.window, leastWindow) {
				progress = time.Now()
			}
			continue
		}
		// Less than a window is news, and no backlog. Waits of two lengths make that so for a steady trickle.
		if n, err = q.round(ctx, q.quiet<<(waits%2), nil); err != nil {
			return err
		}
		if waits++; n == 0 || n < q.window {
			return q.to.Finish(ctx)
		}
		if ended { // so it is a backlog
			progress = time.Now()
		}
	}
	return errEndless
}

// round listens for a while, unsubscribes, and stores and acknowledges what has come until the answer. It gives the number
// of messages of QoS 1 and 2.
func (q *queue) round(ctx context.Context, wait time.Duration, filters []string) (int, error) {
	err := q.collect(wait, filters)
	if err != nil && err != errQueueTooLarge {
		return 0, err
	}
	n := q.held
	q.window = max(q.window, n)
	return n, errors.Join(err, q.store(ctx))
}

func (q *queue) collect(wait time.Duration, filters []string) error {
	// A message of QoS 2 has its place in the window until PUBCOMP.
	for until := time.Now().Add(wait); q.recorded > 0 || wait > 0 && q.held < max(q.window, leastWindow) && q.WaitForInput(until); {
		if _, err := q.receive(); err != nil {
			return err
		}
	}
	if filters == nil {
		filters = []string{"lacewing/adopt"} // that nobody has
	}
	err := q.Send(&packet.Unsubscribe{PacketID: 1, Filters: filters})
	for answered := false; err == nil && !answered; {
		answered, err = q.receive()
	}
	return err
}

// receive handles a packet, and reports whether it is the UNSUBACK.
func (q *queue) receive() (answer bool, err error) {
	p, err := q.next()
	if err != nil {
		return false, err
	}
	switch p := p.(type) {
	case *packet.Unsuback:
		return true, nil
	case *packet.Publish:
		q.keep(p)
		return false, nil
	case *packet.Ack:
		if q.open[p.PacketID] {
			q.recorded--
		} else { // the device has the message
			q.to.Release(p.PacketID)
			q.held++
		}
		delete(q.open, p.PacketID)
		return false, q.Send(&packet.Ack{Kind: packet.TypePubcomp, PacketID: p.PacketID})
	case *packet.Disconnect:
		return false, fmt.Errorf("the old broker ends the connection: %w", p.Code)
	}
	return false, packet.ProtocolError
}

func (q *queue) keep(p *packet.Publish) {
	if p.QoS == 2 {
		if _, again := q.open[p.PacketID]; again {
			return
		}
		if q.open[p.PacketID] = false; p.Dup { // the device may have it
			q.to.Release(p.PacketID)
		}
	}
	if q.batch = append(q.batch, p); p.QoS > 0 {
		q.held++
	}
}

// store acknowledges the batch once the engine has it on disk.
func (q *queue) store(ctx context.Context) error {
	batch := q.batch
	if q.batch, q.held = nil, 0; batch == nil {
		return nil
	}
	if err := q.to.Add(ctx, batch); err != nil {
		return err
	}
	var acks []packet.Packet
	for _, p := range batch {
		switch p.QoS {
		case 1:
			acks = append(acks, &packet.Ack{Kind: packet.TypePuback, PacketID: p.PacketID})
		case 2:
			q.open[p.PacketID] = true
			q.recorded++
			acks = append(acks, &packet.Ack{Kind: packet.TypePubrec, PacketID: p.PacketID})
		}
	}
	return q.Send(acks...)
}
