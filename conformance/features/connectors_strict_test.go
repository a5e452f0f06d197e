package features

import (
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// A reaction is what a strictBroker does with a message.
type reaction struct {
	code                        packet.ReasonCode
	hangUp, disconnect, silence bool
}

// strictBroker is a remote broker that reacts to each message as its judge says.
type strictBroker struct {
	hasSession atomic.Bool
	t          testing.TB
	address    string

	mu       sync.Mutex
	judge    func(*packet.Publish) reaction
	accepted []string
	attempts int
}

func newStrictBroker(t testing.TB, v packet.Version, judge func(*packet.Publish) reaction) *strictBroker {
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	t.Cleanup(func() { socket.Close() })
	s := &strictBroker{t: t, address: socket.Addr().String(), judge: judge}
	go func() {
		for {
			c, err := socket.Accept()
			if err != nil {
				return
			}
			go s.serve(testclient.New(c, v))
		}
	}()
	return s
}

func (s *strictBroker) serve(c *testclient.Conn) {
	defer c.Close()
	for {
		p, err := c.Next(time.Hour)
		var answer packet.Packet
		switch p := p.(type) {
		case *packet.Connect:
			answer = &packet.Connack{SessionPresent: s.hasSession.Swap(true)}
		case *packet.Pingreq:
			answer = new(packet.Pingresp)
		case *packet.Ack:
			answer = &packet.Ack{Kind: packet.TypePubcomp, PacketID: p.PacketID}
		case *packet.Publish:
			switch r := s.react(p); {
			case r.hangUp:
				return
			case r.disconnect:
				_ = c.Send(&packet.Disconnect{Code: r.code}) // the bridge reconnects in any case
				return
			case !r.silence && p.QoS > 0:
				answer = &packet.Ack{Kind: []packet.Type{1: packet.TypePuback, 2: packet.TypePubrec}[p.QoS], PacketID: p.PacketID, Code: r.code}
			}
		}
		if err != nil || answer != nil && c.Send(answer) != nil {
			return
		}
	}
}

func (s *strictBroker) react(p *packet.Publish) (r reaction) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.attempts++
	if s.judge != nil {
		r = s.judge(p)
	}
	// A hang-up can discard acknowledgements, so QoS 1 messages may be repeated.
	if r == (reaction{}) && !slices.Contains(s.accepted, string(p.Payload)) {
		s.accepted = append(s.accepted, string(p.Payload))
	}
	return r
}

func (s *strictBroker) awaitAttempts(n int) {
	s.t.Helper()
	testkit.Eventually(s.t, "the bridge keeps trying", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.attempts >= n
	})
}

// await waits until the broker has accepted n messages, and returns their payloads.
func (s *strictBroker) await(n int) (got []string) {
	s.t.Helper()
	testkit.Eventually(s.t, "the messages are accepted", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		got = slices.Clone(s.accepted)
		return len(got) >= n
	})
	return got
}

func (s *strictBroker) want(payloads ...string) {
	s.t.Helper()
	if got := s.await(len(payloads)); !slices.Equal(got, payloads) {
		s.t.Fatalf("got %q, want %q", got, payloads)
	}
}
