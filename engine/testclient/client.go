package testclient

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// maxUnread is the number of received messages that a client buffers. When the buffer is full, the client stops
// reading.
const maxUnread = 4096

// Message is a message that a client has received.
type Message struct {
	Topic, Payload string
	QoS            packet.QoS
	Retain         bool
}

// Client is a connection that acknowledges messages and sends keep-alive pings automatically. It is safe for
// concurrent use.
type Client struct {
	*Conn
	messages chan Message
	done     chan struct{}       // closed when the connection has ended
	reason   packet.ReasonCode   // from the broker's DISCONNECT; only the reader uses it until done is closed
	held     map[uint16]struct{} // reader only: received QoS 2 messages that await PUBREL

	mu        sync.Mutex
	id        uint16
	waiting   map[uint16]chan packet.Packet // pending requests, by packet identifier
	closing   chan struct{}                 // closed by Close
	closeOnce sync.Once
}

// Dial connects over TCP. See [Open].
func Dial(address string, hello packet.Connect) (*Client, error) {
	c, err := Open(address, hello)
	if err != nil {
		return nil, err
	}
	return Run(c, hello.KeepAlive), nil
}

// Run turns conn into a Client. keepAlive is the keep-alive interval in seconds, or 0 to send no pings.
func Run(conn *Conn, keepAlive uint16) *Client {
	c := &Client{
		Conn: conn, messages: make(chan Message, maxUnread), done: make(chan struct{}), closing: make(chan struct{}),
		held: map[uint16]struct{}{}, waiting: map[uint16]chan packet.Packet{},
	}
	go c.read()
	if keepAlive > 0 {
		go c.ping(time.Duration(keepAlive) * time.Second / 2)
	}
	return c
}

func (c *Client) read() {
	defer close(c.done)
	for {
		p, err := c.Next(0)
		if err != nil {
			return
		}
		switch p := p.(type) {
		case *packet.Publish:
			err = c.receive(p)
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

// receive delivers a message, unless it is a QoS 2 duplicate, and acknowledges it.
func (c *Client) receive(p *packet.Publish) error {
	if _, again := c.held[p.PacketID]; p.QoS < 2 || !again {
		select {
		case c.messages <- Message{string(p.Topic), string(p.Payload), p.QoS, p.Retain}:
		case <-c.closing:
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
		w <- p // never blocks: the capacity is 1
	}
}

func (c *Client) ping(every time.Duration) {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		select {
		case <-c.done:
			return
		case <-tick.C:
			if c.Send(&packet.Pingreq{}) != nil {
				return // the reader sees the failure too
			}
		}
	}
}

// request calls with to build a packet for a free packet identifier, and sends it. The returned function waits for
// the response.
func (c *Client) request(with func(id uint16) packet.Packet) func() (packet.Packet, error) {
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
		case <-c.done:
			return nil, errors.New("the connection has ended")
		case <-time.After(Timeout):
			return nil, fmt.Errorf("no response within %v", Timeout)
		}
	}
}

// Subscribe subscribes to a filter. If the broker rejects it, the error wraps a [packet.ReasonCode].
func (c *Client) Subscribe(filter string, qos packet.QoS) error {
	p, err := c.request(func(id uint16) packet.Packet {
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

// Publish publishes a message and waits for the acknowledgment, or for QoS 0 until it is sent. If the broker rejects
// it, the error wraps a [packet.ReasonCode].
func (c *Client) Publish(topic string, qos packet.QoS, retain bool, payload string) error {
	return c.Begin(topic, qos, retain, payload)()
}

// Begin is an asynchronous Publish. It sends the message and returns a function that waits for the acknowledgment.
func (c *Client) Begin(topic string, qos packet.QoS, retain bool, payload string) (wait func() error) {
	m := &packet.Publish{Topic: []byte(topic), QoS: qos, Retain: retain, Payload: []byte(payload)}
	if qos == 0 {
		err := c.Send(m)
		return func() error { return err }
	}
	answer := c.request(func(id uint16) packet.Packet {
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

// Messages returns the channel of received messages.
func (c *Client) Messages() <-chan Message { return c.messages }

// Message waits up to [Timeout] for the next message.
func (c *Client) Message() (Message, error) {
	select {
	case m := <-c.messages:
		return m, nil
	case <-time.After(Timeout):
		return Message{}, fmt.Errorf("no message within %v", Timeout)
	}
}

// Over returns a channel that is closed when the connection has ended.
func (c *Client) Over() <-chan struct{} { return c.done }

// Reason returns the reason code of the broker's DISCONNECT, or Success if there was none. Call it only after the
// connection has ended.
func (c *Client) Reason() packet.ReasonCode { return c.reason }

// Close drops the connection without a DISCONNECT, as a network failure would.
func (c *Client) Close() error {
	c.closeOnce.Do(func() { close(c.closing) })
	err := c.Conn.Close()
	<-c.done
	return err
}

// Leave disconnects gracefully. It waits up to one second for the broker to close the connection.
func (c *Client) Leave() {
	c.closeOnce.Do(func() { close(c.closing) })
	if c.Send(&packet.Disconnect{}) == nil {
		select {
		case <-c.done:
		case <-time.After(time.Second):
		}
	}
	_ = c.Close() // the connection may be closed already
}
