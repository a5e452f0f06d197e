package testclient

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// room is how many messages wait to be taken. A client that has more reads nothing until somebody takes some.
const room = 4096

// Message is a message that a client has got.
type Message struct {
	Topic, Payload string
	QoS            packet.QoS
	Retain         bool
}

// Client is a client that acknowledges messages and keeps its connection alive. Its methods may be called from any
// goroutine.
type Client struct {
	*Conn
	messages chan Message
	over     chan struct{}       // closed when the connection has ended
	reason   packet.ReasonCode   // of the broker's DISCONNECT; before over it is the reader's
	held     map[uint16]struct{} // the reader's: publications of QoS 2 that came and were not released

	mu      sync.Mutex
	id      uint16
	waiting map[uint16]chan packet.Packet // answers, by packet identifier
	left    chan struct{}                 // closed by Close
	leaving sync.Once
}

// Dial connects over TCP. See [Open].
func Dial(address string, hello packet.Connect) (*Client, error) {
	c, err := Open(address, hello)
	if err != nil {
		return nil, err
	}
	return Run(c, hello.KeepAlive), nil
}

// Run has c answer by itself from now on, and send something as often as a keep alive of so many seconds asks for.
func Run(conn *Conn, keepAlive uint16) *Client {
	c := &Client{
		Conn: conn, messages: make(chan Message, room), over: make(chan struct{}), left: make(chan struct{}),
		held: map[uint16]struct{}{}, waiting: map[uint16]chan packet.Packet{},
	}
	go c.read()
	if keepAlive > 0 {
		go c.keep(time.Duration(keepAlive) * time.Second / 2)
	}
	return c
}

func (c *Client) read() {
	defer close(c.over)
	for {
		p, err := c.Next(0)
		if err != nil {
			return
		}
		switch p := p.(type) {
		case *packet.Publish:
			err = c.take(p)
		case *packet.Ack:
			switch {
			case p.Kind == packet.TypePubrel:
				delete(c.held, p.PacketID)
				err = c.Send(&packet.Ack{Kind: packet.TypePubcomp, PacketID: p.PacketID})
			case p.Kind == packet.TypePubrec && !p.Code.Failed():
				err = c.Send(&packet.Ack{Kind: packet.TypePubrel, PacketID: p.PacketID})
			default:
				c.answer(p.PacketID, p)
			}
		case *packet.Suback:
			c.answer(p.PacketID, p)
		case *packet.Unsuback:
			c.answer(p.PacketID, p)
		case *packet.Disconnect:
			c.reason = p.Code
		}
		if err != nil {
			return
		}
	}
}

// take hands a message over, once, and acknowledges it.
func (c *Client) take(p *packet.Publish) error {
	if _, again := c.held[p.PacketID]; p.QoS < 2 || !again {
		select {
		case c.messages <- Message{string(p.Topic), string(p.Payload), p.QoS, p.Retain}:
		case <-c.left:
		}
	}
	switch p.QoS {
	case 1:
		return c.Send(&packet.Ack{Kind: packet.TypePuback, PacketID: p.PacketID})
	case 2:
		c.held[p.PacketID] = struct{}{}
		return c.Send(&packet.Ack{Kind: packet.TypePubrec, PacketID: p.PacketID})
	}
	return nil
}

func (c *Client) answer(id uint16, p packet.Packet) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if w := c.waiting[id]; w != nil {
		delete(c.waiting, id)
		w <- p // it has room for one
	}
}

func (c *Client) keep(every time.Duration) {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		select {
		case <-c.over:
			return
		case <-tick.C:
			if c.Send(&packet.Pingreq{}) != nil {
				return // the reader hears of it
			}
		}
	}
}

// ask sends what with gives for a free packet identifier. The answer is had by calling what it returns.
func (c *Client) ask(with func(id uint16) packet.Packet) func() (packet.Packet, error) {
	answer := make(chan packet.Packet, 1)
	c.mu.Lock()
	for c.id++; c.id == 0 || c.waiting[c.id] != nil; c.id++ {
	}
	id := c.id
	c.waiting[id] = answer
	c.mu.Unlock()
	err := c.Send(with(id))
	return func() (packet.Packet, error) {
		if err != nil {
			return nil, err
		}
		select {
		case p := <-answer:
			return p, nil
		case <-c.over:
			return nil, errors.New("the connection has ended")
		case <-time.After(Patience):
			return nil, fmt.Errorf("no answer within %v", Patience)
		}
	}
}

// Subscribe subscribes to a filter. If the broker refuses it the error is a [packet.ReasonCode].
func (c *Client) Subscribe(filter string, qos packet.QoS) error {
	p, err := c.ask(func(id uint16) packet.Packet {
		return &packet.Subscribe{PacketID: id, Filters: []packet.Subscription{{Filter: filter, QoS: qos}}}
	})()
	if err != nil {
		return fmt.Errorf("subscribe to %s: %w", filter, err)
	}
	ack, ok := p.(*packet.Suback)
	switch {
	case !ok:
		return fmt.Errorf("subscribe to %s: got %v, want SUBACK", filter, p.Type())
	case ack.Codes[0].Failed():
		return fmt.Errorf("subscribe to %s: %w", filter, ack.Codes[0])
	}
	return nil
}

// Publish publishes a message and waits until the broker has it; with QoS 0 until it is sent. If the broker refuses it
// the error is a [packet.ReasonCode].
func (c *Client) Publish(topic string, qos packet.QoS, retain bool, payload string) error {
	return c.Begin(topic, qos, retain, payload)()
}

// Begin is Publish that waits only when what it returns is called.
func (c *Client) Begin(topic string, qos packet.QoS, retain bool, payload string) (wait func() error) {
	m := &packet.Publish{Topic: []byte(topic), QoS: qos, Retain: retain, Payload: []byte(payload)}
	if qos == 0 {
		err := c.Send(m)
		return func() error { return err }
	}
	answer := c.ask(func(id uint16) packet.Packet {
		m.PacketID = id
		return m
	})
	return func() error {
		p, err := answer()
		if ack, ok := p.(*packet.Ack); ok && ack.Code.Failed() {
			err = ack.Code
		}
		if err != nil {
			return fmt.Errorf("publish to %s: %w", topic, err)
		}
		return nil
	}
}

// Messages has the messages that came, in order.
func (c *Client) Messages() <-chan Message { return c.messages }

// Message takes the next message.
func (c *Client) Message() (Message, error) {
	select {
	case m := <-c.messages:
		return m, nil
	case <-time.After(Patience):
		return Message{}, fmt.Errorf("no message within %v", Patience)
	}
}

// Over is closed when the connection has ended.
func (c *Client) Over() <-chan struct{} { return c.over }

// Reason is that of the broker's DISCONNECT, Success without one. The connection has to be over.
func (c *Client) Reason() packet.ReasonCode { return c.reason }

// Close ends the connection as one that breaks.
func (c *Client) Close() error {
	c.leaving.Do(func() { close(c.left) })
	err := c.Conn.Close()
	<-c.over
	return err
}

// Leave ends the connection in good order. A broker that does not close it within a second is not waited for.
func (c *Client) Leave() {
	c.leaving.Do(func() { close(c.left) })
	if c.Send(&packet.Disconnect{}) == nil {
		select {
		case <-c.over:
		case <-time.After(time.Second):
		}
	}
	_ = c.Close() // it has ended, or does now
}
