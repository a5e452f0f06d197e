package engine

import (
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// probed is a carrier that notes whether it is to look after its peer.
type probed struct {
	sink
	asked int
}

func (p *probed) KeepAlive() { p.asked++ }

// TestKeepAliver: the carrier is asked to find out about clients of which nobody else would hear.
func TestKeepAliver(t *testing.T) {
	w := newWorld(t)
	for keepAlive, want := range map[uint16]int{0: 1, 60: 0} {
		carrier := &probed{}
		c, err := w.l.Accept(ConnInfo{}, carrier)
		if err != nil {
			t.Fatal(err)
		}
		b := w.e.NewBatch()
		p := packet.Connect{Version: packet.V311, CleanStart: true, ClientID: "a", KeepAlive: keepAlive}
		c.Feed(b, p.Append(nil, packet.V311))
		b.Flush()
		if carrier.asked != want {
			t.Errorf("keep-alive %d: asked %d times, want %d", keepAlive, carrier.asked, want)
		}
		c.Closed(b, nil)
	}
}

func keepAliveOf(seconds uint16) func(*packet.Connect) {
	return func(c *packet.Connect) { c.KeepAlive = seconds }
}

func TestFrozenClientWithPendingOutputTimesOut(t *testing.T) {
	for name, pings := range map[string]int{"after one PINGREQ": 1, "after so many that it is not read any more": 600_000} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			watcher := w.connect(packet.V311, "watcher")
			watcher.subscribe("will", 0)
			s := w.connect(packet.V311, "s", keepAliveOf(5), func(c *packet.Connect) {
				c.Will = &packet.Will{Topic: "will", Payload: []byte("gone")}
			})
			s.subscribe("t", 1)
			s.end.Limit(0)
			for range 40 {
				w.publish("t", strings.Repeat("x", 300<<10), 1)
			}
			s.raw([]byte(strings.Repeat("\xc0\x00", pings)))
			w.pass(7 * time.Second)
			watcher.silent()
			w.pass(time.Second)
			watcher.expect("will", "gone", 0)
		})
	}
}

func TestSlowSubscriberIsStillRead(t *testing.T) {
	w := newWorld(t)
	s := w.connect(packet.V311, "s", keepAliveOf(4))
	s.subscribe("t", 1)
	s.end.Limit(0)
	w.publish("t", strings.Repeat("x", 9<<20), 1)
	for range 20 {
		if next := s.say(&packet.Pingreq{}); next != ReadOn {
			t.Fatalf("got %v, want ReadOn", next)
		}
		w.pass(4 * time.Second)
	}
}

func TestClientThatIsNotReadStaysWhileItAcceptsBytes(t *testing.T) {
	w := newWorld(t)
	s := w.connect(packet.V311, "s", keepAliveOf(4))
	s.end.Limit(0)
	if next := s.raw([]byte(strings.Repeat("\xc0\x00", 600_000))); next != Hold {
		t.Fatalf("got %v, want Hold", next)
	}
	for i := range 10 {
		w.pass(4 * time.Second)
		s.writable(100 * (i + 1))
	}
	if s.isClosed() {
		t.Error("the client was disconnected")
	}
}

func TestSlowUploadIsNotATimeout(t *testing.T) {
	w := newWorld(t)
	p := w.connect(packet.V311, "p", keepAliveOf(4))
	for rest := pub("t", strings.Repeat("x", 300<<10), 1, 1).Append(nil, packet.V311); len(rest) > 0; {
		w.pass(time.Second)
		n := min(len(rest), 30<<10)
		p.raw(rest[:n])
		rest = rest[n:]
	}
	p.fetch(packet.TypePuback)
	p.raw([]byte{0x30})
	w.pass(7 * time.Second)
	if !p.isClosed() {
		t.Error("a client that stopped in the middle of a packet is still connected")
	}
}

func TestPartOfTLSRecordCountsAsActivity(t *testing.T) {
	w := newWorld(t)
	p := w.connect(packet.V311, "p", keepAliveOf(4))
	for i, perSecond := range []int{100, 10} {
		for range 20 {
			w.pass(time.Second)
			p.c.Receiving(p.b, perSecond)
			p.b.Flush()
		}
		if p.isClosed() != (i == 1) {
			t.Errorf("at %d bytes per second, closed is %v", perSecond, p.isClosed())
		}
	}
}

// trickle is a socket that accepts a given number of bytes.
type trickle struct {
	probed
	room    int
	written []byte
}

func (s *trickle) Write(bufs [][]byte) (n int, err error) {
	for _, p := range bufs {
		p = p[:min(len(p), s.room)]
		s.written, s.room, n = append(s.written, p...), s.room-len(p), n+len(p)
	}
	return n, nil
}

func TestPingrespOvertakesBacklog(t *testing.T) {
	w, socket := newWorld(t), &trickle{room: 100}
	c, err := w.l.Accept(ConnInfo{}, socket)
	if err != nil {
		t.Fatal(err)
	}
	b := w.e.NewBatch()
	defer c.Closed(b, nil)
	say := func(p packet.Packet) {
		c.Feed(b, p.Append(nil, packet.V311))
		b.Flush()
	}
	say(&packet.Connect{Version: packet.V311, CleanStart: true, ClientID: "slow"})
	say(&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: "t"}}})
	socket.written = nil
	m := &packet.Publish{Topic: []byte("t"), Payload: make([]byte, 1000)}
	for _, p := range []packet.Packet{m, m, m, new(packet.Pingreq)} {
		say(p)
	}
	w.pass(time.Second)
	socket.room = 10_000
	c.Writable(b)
	b.Flush()
	if one := string(m.Append(nil, packet.V311)); string(socket.written) != one+"\xd0\x00"+one+one {
		t.Error("the PINGRESP does not follow the message that was in transmission")
	}
}
