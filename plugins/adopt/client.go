package adopt

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/mqttclient"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

var (
	errLoginRefused  = errors.New("the old broker refused the device's login")
	errQueueTooLarge = errors.New("the device's queue is larger than adopt.max_queue")
)

// messageOverhead is the number of bytes that each message counts toward adopt.max_queue in addition to its size.
const messageOverhead = 256

// client is a connection to the old broker on behalf of one device.
type client struct {
	*mqttclient.Conn
	timeout time.Duration
	budget  int64       // adopt.max_queue, minus the overhead of the messages read so far
	unwatch func() bool // stops closing the connection when the context ends
}

func (s *source) newClient(conn net.Conn, v packet.Version) *client {
	options := mqttclient.Options{Version: v, Timeout: s.timeout, MaxSize: s.maxQueue}
	return &client{Conn: mqttclient.New(conn, options), timeout: s.timeout, budget: int64(s.maxQueue)}
}

// connect logs in at the old broker and reports whether the device has a session there.
func (s *source) connect(ctx context.Context, hello *packet.Connect) (c *client, present bool, err error) {
	conn, err := mqttclient.Dial(ctx, s.address, s.tls, s.timeout)
	if err != nil {
		return nil, false, s.recordOutage(err)
	}
	c = s.newClient(conn, hello.Version)
	c.unwatch = context.AfterFunc(ctx, func() { conn.Close() })
	ack, err := c.Connect(*hello)
	if os.IsTimeout(err) {
		err = s.recordOutage(err)
	} else {
		s.outage.Store(nil)
	}
	if err != nil {
		c.close()
		return nil, false, classifyRefusal(err)
	}
	return c, ack.SessionPresent, nil
}

// classifyRefusal wraps errLoginRefused around a refusal of the device's identity, and returns other errors unchanged.
func classifyRefusal(err error) error {
	if refused, ok := errors.AsType[*mqttclient.RefusedError](err); ok && !refused.Legacy {
		switch refused.Code {
		case packet.BadUserNameOrPassword, packet.NotAuthorized, packet.Banned, packet.ClientIdentifierNotValid:
			return fmt.Errorf("%w: %w", errLoginRefused, refused.Code)
		}
	}
	return err
}

// recordOutage marks the old broker as unreachable and returns err.
func (s *source) recordOutage(err error) error {
	o := &outage{err: err}
	if os.IsTimeout(err) {
		o.until = time.Now().Add(s.timeout)
	}
	s.outage.Store(o)
	return err
}

// next reads a packet. It fails with errQueueTooLarge once the packets read exceed the budget.
func (c *client) next() (packet.Packet, error) {
	c.MaxSize = int(c.budget - c.Consumed())
	p, err := c.Receive()
	if err == nil && p.Type() == packet.TypePublish {
		c.budget -= messageOverhead
	}
	if _, tooLarge := errors.AsType[*mqttclient.TooLargeError](err); tooLarge || c.Consumed() > c.budget {
		return nil, errQueueTooLarge
	}
	return p, err
}

// close sends DISCONNECT and waits briefly for the old broker to close its end, so that the broker does not treat the
// next connection as a takeover.
func (c *client) close() {
	if c.Send(&packet.Disconnect{}) == nil {
		_ = c.SetReadDeadline(time.Now().Add(100 * time.Millisecond)) // if this fails, so does the read
		_, _ = io.Copy(io.Discard, c)
	}
	c.unwatch()
	c.Close()
}
