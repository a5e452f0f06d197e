package clustertest

import (
	"fmt"
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// A Subscriber has a persistent session, and receives QoS 2 messages on any node. It reads only when the test says so.
type Subscriber struct {
	*testclient.Conn // the latest connection
	ID               string
	Received         []string // the payloads, without the duplicates that QoS 2 lets a client detect

	unreleased map[uint16]bool
}

// NewSubscriber connects a subscriber to the node, and subscribes to a filter.
func (n *Node) NewSubscriber(clientID, filter string) *Subscriber {
	t := n.c.t
	t.Helper()
	s := &Subscriber{ID: clientID, unreleased: map[uint16]bool{}}
	n.await(clientID+" is accepted", func() error { return s.Reconnect(n) })
	testkit.Must(t, s.Send(&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: filter, QoS: 2}}}))
	for {
		p, err := s.Next(testkit.Timeout)
		testkit.Must(t, err)
		if _, ok := p.(*packet.Suback); ok {
			return s
		}
		testkit.Must(t, s.answer(p)) // a message may precede the SUBACK
	}
}

// Reconnect makes one attempt to connect to a node. It does not close the previous connection.
func (s *Subscriber) Reconnect(n *Node) error {
	conn, err := n.Open(s.ID, Persistent)
	if err == nil {
		s.Conn = conn
	}
	return err
}

// Receive reads until that many new messages have arrived.
func (s *Subscriber) Receive(count int) error {
	for want := len(s.Received) + count; len(s.Received) < want; {
		p, err := s.Next(testkit.Timeout)
		if err == nil {
			err = s.answer(p)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *Subscriber) answer(p packet.Packet) error {
	switch p := p.(type) {
	case *packet.Publish:
		if p.QoS != 2 {
			return fmt.Errorf("%s arrived with QoS %d", p.Payload, p.QoS)
		}
		if !s.unreleased[p.PacketID] {
			s.unreleased[p.PacketID] = true
			s.Received = append(s.Received, string(p.Payload))
		}
		return s.Send(&packet.Ack{Kind: packet.TypePubrec, PacketID: p.PacketID})
	case *packet.Ack:
		delete(s.unreleased, p.PacketID)
		return s.Send(&packet.Ack{Kind: packet.TypePubcomp, PacketID: p.PacketID})
	case *packet.Disconnect:
		return p.Code
	}
	return nil
}

// OfflineSessions is a group of offline persistent sessions, and the messages that have been acknowledged for them.
type OfflineSessions struct {
	Subscribers []*Subscriber

	t     *testing.T
	topic string
	sent  []string
}

// NewOfflineSessions creates sessions on a node that subscribe to a topic.
func (c *Cluster) NewOfflineSessions(n *Node, topic string, count int) *OfflineSessions {
	c.t.Helper()
	o := &OfflineSessions{t: c.t, topic: topic}
	for i := range count {
		s := n.NewSubscriber(fmt.Sprint(topic, i), topic)
		s.Close()
		o.Subscribers = append(o.Subscribers, s)
	}
	return o
}

// Publish sends QoS 2 messages through a node, and waits until they are acknowledged.
func (o *OfflineSessions) Publish(n *Node, count int) {
	o.t.Helper()
	publisher := n.Connect("publisher")
	defer publisher.Leave()
	for range count {
		payload := fmt.Sprint(len(o.sent))
		if err := publisher.Publish(o.topic, 2, false, payload); err != nil {
			o.t.Fatalf("message %s through %s: %v", payload, n.Name, err)
		}
		o.sent = append(o.sent, payload)
	}
}

// Resume connects the clients to a node, and checks that each has its session and gets every message once. They go offline again.
func (o *OfflineSessions) Resume(n *Node) {
	t := o.t
	t.Helper()
	for _, s := range o.Subscribers {
		n.await(s.ID+" is accepted", func() error { return s.Reconnect(n) })
		if !s.Ack.SessionPresent {
			t.Fatalf("%s got an empty session on %s", s.ID, n.Name)
		}
		if err := s.Receive(len(o.sent) - len(s.Received)); err != nil {
			t.Fatalf("%s has %d of %d messages on %s: %v", s.ID, len(s.Received), len(o.sent), n.Name, err)
		}
		for len(s.unreleased) > 0 {
			p, err := s.Next(testkit.Timeout)
			if _, ok := p.(*packet.Ack); !ok {
				t.Fatalf("%s got %+v, %v, want PUBREL", s.ID, p, err)
			}
			testkit.Must(t, s.answer(p))
		}
		s.Close()
		// Messages that were published through different nodes have no order.
		if got, want := slices.Sorted(slices.Values(s.Received)), slices.Sorted(slices.Values(o.sent)); !slices.Equal(got, want) {
			t.Fatalf("%s got %v, want %v", s.ID, got, want)
		}
	}
}
