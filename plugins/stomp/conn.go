package stomp

import (
	"bufio"
	"cmp"
	"container/list"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// conn is one connection. The reader (run) takes the client's frames one after the other, and the pump (pump) the
// engine's packets.
type conn struct {
	link   *plugins.Conn
	engine *engine.Engine
	zone   engine.Zone // as it was when the client came
	wire   wire
	subs   subscriptions

	// Of the reader alone.
	in      decoder
	version version
	txs     transactions

	sending chanMutex    // for link.Send
	pending chan receipt // the one question that the engine has not answered
	answers chan error   // and what came of it

	tasks  sync.WaitGroup // the pump, and what it starts
	ending atomic.Bool
	ended  chan struct{}
}

func newConn(link *plugins.Conn, e *engine.Engine, zone string, l limits) *conn {
	c := &conn{
		link: link, engine: e, wire: wire{nc: link.Conn, mu: make(chanMutex, 1)},
		subs: newSubscriptions(l.subscriptions), txs: transactions{max: l, byID: map[string]*list.Element{}},
		sending: make(chanMutex, 1), pending: make(chan receipt, 1), answers: make(chan error, 1), ended: make(chan struct{}),
	}
	c.zone, _ = e.Zone(zone) // that of a listener exists
	c.zone.MaxPacketSize = cmp.Or(c.zone.MaxPacketSize, packet.MaxPacket)
	l.frame.body = min(l.frame.body, c.zone.MaxPacketSize)
	c.in = decoder{bufio.NewReader(&c.wire), l.frame}
	return c
}

// run returns when the connection has ended.
func (c *conn) run() {
	for !c.ending.Load() {
		f, err := c.in.next(c.version)
		if err == nil {
			err = c.handle(f)
		}
		if err != nil {
			c.handleError(err, f.receipt())
		}
	}
	<-c.ended
	c.tasks.Wait()
}

func (c *conn) handle(f *frame) error {
	switch connects := f.command == "CONNECT" || f.command == "STOMP"; {
	case connects && c.version == "":
		return c.connect(f)
	case connects:
		return malformed("Already connected")
	case c.version == "":
		return malformed("Not connected")
	}
	switch f.command {
	case "SEND":
		return c.send(f)
	case "SUBSCRIBE":
		return c.subscribe(f)
	case "UNSUBSCRIBE":
		return c.unsubscribe(f)
	case "ACK", "NACK":
		return c.ack(f)
	case "BEGIN":
		return c.begin(f)
	case "COMMIT", "ABORT":
		return c.endTransaction(f)
	case "DISCONNECT":
		return c.disconnect(f)
	}
	return malformed("Unknown command %q", f.command)
}

func (c *conn) handleError(err error, r receipt) {
	switch e, notified := errors.AsType[*fault](err); {
	case notified && e.reason == "":
		c.wire.write(e.frame(r))
	case notified:
		c.fail(e, r)
	case c.wire.stalled.Load():
		c.end(nil, reasonSendTimeout, "")
	default:
		if c.version != "" && c.awaitEngine() != nil {
			<-c.ended // the engine has ended it, and the pump says why
		}
		c.end(nil, engine.ReasonClosed, "")
	}
}

func (c *conn) disconnect(f *frame) error {
	if err := c.awaitEngine(); err != nil {
		return err
	}
	c.end(f.receipt().frame(), engine.ReasonNormal, "")
	return nil
}

// fail ends the connection with an ERROR.
func (c *conn) fail(e *fault, r receipt) { c.end(e.frame(r), e.reason, e.text) }

// end is the one way out, for any goroutine. The first call counts; if the engine was quicker, its reason does.
func (c *conn) end(last *frame, reason, detail string) {
	if c.ending.Swap(true) {
		return
	}
	c.wire.finish(last)
	c.link.Client.End(reason, detail)
	_ = c.link.Close() // nobody is left to tell
	close(c.ended)
}
