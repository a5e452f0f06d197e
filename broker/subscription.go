package broker

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/netip"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/inproc"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// identity names the program in lists and logs. It grants nothing to a network client that uses it.
const identity = "$embedded"

// addPrivateListener adds a listener without a socket, whose clients skip authentication, bans and access rules. Only this
// package can reach it. A login by certificate name skips the authenticators without adding one that other clients would pass.
func addPrivateListener(e *engine.Engine) (*engine.Listener, error) {
	zone := engine.DefaultZone()
	zone.EnableACL, zone.EnableBan = false, false
	zone.AdaptInflight = true
	if err := e.SetZone(identity, zone); err != nil {
		return nil, err
	}
	return e.AddListener(engine.ListenerOptions{Name: "embedded", Protocol: "mqtt:inproc", Zone: identity, PeerCertLogin: true})
}

// Subscription calls a function with the messages of a topic filter. To the broker, it is a client with a clean session.
type Subscription struct {
	stop  context.CancelFunc
	ended chan struct{}
	err   error // valid once ended is closed
}

// Subscribe calls handle with the retained messages that match a topic filter, and then with each new message. It returns when
// the subscription is in effect. Access rules do not apply, and QoS 2 messages arrive once, with QoS 1.
//
// handle runs on a goroutine of its own, for one message at a time. It may block, publish and keep the payload. Meanwhile, up
// to 64 MiB of messages are queued in memory. Beyond that, the oldest are dropped and counted, as for any slow client.
func (b *Broker) Subscribe(filter string, handle func(Message)) (*Subscription, error) {
	if handle == nil {
		return nil, fmt.Errorf("subscribe to %.100q: the function is nil", filter)
	}
	if len(filter) > packet.MaxString || !topic.ValidFilter(filter) {
		return nil, fmt.Errorf("subscribe to %.100q: %w", filter, engine.ErrBadTopic)
	}
	b.mu.Lock()
	if b.running.Err() != nil {
		b.mu.Unlock()
		return nil, ErrClosed
	}
	ctx, stop := context.WithCancel(b.running)
	s := &Subscription{stop: stop, ended: make(chan struct{})}
	subscribed := make(chan struct{})
	b.subscriptions.Go(func() {
		defer close(s.ended)
		defer stop()
		err := b.receive(ctx, filter, subscribed, handle)
		if ctx.Err() == nil {
			s.err = fmt.Errorf("subscription to %.100q: %w", filter, err)
		}
	})
	b.mu.Unlock()

	select {
	case <-subscribed:
		return s, nil
	case <-s.ended:
		if s.err == nil {
			return nil, ErrClosed
		}
		return nil, s.err
	}
}

// Close ends the subscription and discards its queued messages. It does not wait for the subscribed function, which may call it.
func (s *Subscription) Close() { s.stop() }

// Wait blocks until the subscription has ended and its function has returned. The error is nil if the program has closed the
// subscription or the broker. Otherwise it has the reason, for example that an operator has kicked the subscription's client.
func (s *Subscription) Wait() error {
	<-s.ended
	return s.err
}

// receive runs the client of a subscription until ctx or the connection ends. It closes subscribed at the SUBACK.
func (b *Broker) receive(ctx context.Context, filter string, subscribed chan<- struct{}, handle func(Message)) error {
	wake := make(chan struct{}, 1)
	info := engine.ConnInfo{Peer: netip.AddrPortFrom(netip.IPv4Unspecified(), 0), PeerCert: &engine.PeerCert{CommonName: identity}}
	client, err := inproc.Dial(b.listener, info, func() {
		select {
		case wake <- struct{}{}:
		default: // a signal is already pending
		}
	})
	if err != nil {
		return err
	}
	defer client.Close()
	defer client.Send(&packet.Disconnect{}) // it only changes the reason in the log

	// The engine pauses a client's input while too much of its output is unread, so reading goes on while packets are unsent.
	// A Receive Maximum lets the in-flight window grow at once.
	unsent := []packet.Packet{&packet.Connect{CleanStart: true, ReceiveMaximum: 1 << 14, ClientID: "embedded-" + rand.Text()}}
	for ctx.Err() == nil {
		if len(unsent) > 0 && !errors.Is(client.Send(unsent...), inproc.ErrBusy) {
			unsent = unsent[:0]
		}
		switch p := client.Next().(type) {
		case *packet.Connack:
			if p.Code.Failed() {
				return p.Code
			}
			unsent = append(unsent, &packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: filter, QoS: 1}}})
		case *packet.Suback:
			if p.Codes[0].Failed() {
				return p.Codes[0]
			}
			close(subscribed)
		case *packet.Publish:
			handle(Message{Topic: string(p.Topic), Payload: p.Payload, QoS: p.QoS, Retain: p.Retain})
			if p.QoS > 0 {
				unsent = append(unsent, &packet.Ack{Kind: packet.TypePuback, PacketID: p.PacketID})
			}
		case *packet.Disconnect:
			return p.Code
		case nil:
			if client.Closed() {
				return inproc.ErrClosed
			}
			select {
			case <-wake:
			case <-ctx.Done():
			}
		}
	}
	return ctx.Err()
}
