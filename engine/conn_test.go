package engine

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

func TestRoundTrip(t *testing.T) {
	for _, v := range versions {
		for qos := packet.QoS(0); qos <= 2; qos++ {
			t.Run(fmt.Sprintf("%s QoS %d", v, qos), func(t *testing.T) {
				w := newWorld(t)
				sub := w.connect(v, "sub")
				sub.subscribe("a/+", qos)
				p := w.connect(v, "pub")
				for i := range 3 {
					p.say(pub("a/b", fmt.Sprint(i), qos, uint16(i+1)))
					switch qos {
					case 1:
						if a := want[*packet.Ack](p); a.Kind != packet.TypePuback || a.PacketID != uint16(i+1) {
							t.Fatalf("got %s, want PUBACK %d", show(a), i+1)
						}
					case 2:
						if a := want[*packet.Ack](p); a.Kind != packet.TypePubrec || a.PacketID != uint16(i+1) {
							t.Fatalf("got %s, want PUBREC %d", show(a), i+1)
						}
						p.say(ack(packet.TypePubrel, uint16(i+1)))
						if a := want[*packet.Ack](p); a.Kind != packet.TypePubcomp || a.PacketID != uint16(i+1) {
							t.Fatalf("got %s, want PUBCOMP %d", show(a), i+1)
						}
					}
				}
				for i := range 3 {
					m := sub.expect("a/b", fmt.Sprint(i), qos)
					if m.Dup || m.Retain {
						t.Errorf("got %s, want neither dup nor retain", show(m))
					}
				}
				sub.silent()
				p.say(&packet.Pingreq{})
				want[*packet.Pingresp](p)
				p.say(&packet.Disconnect{})
				if !p.isClosed() {
					t.Error("connection is open after DISCONNECT")
				}
				if got := w.e.Stats().Connections.Count; got != 1 {
					t.Errorf("connections: got %d, want 1", got)
				}
				s, _ := w.e.Session("sub")
				if s.Inflight != 0 || s.Delivered != 3 {
					t.Errorf("session: got inflight %d delivered %d, want 0 and 3", s.Inflight, s.Delivered)
				}
			})
		}
	}
}

// Bytes may come in any pieces.
func TestPieces(t *testing.T) {
	for size := 1; size < 40; size++ {
		w := newWorld(t)
		p := w.connect(packet.V5, "p")
		p.subscribe("t", 1)
		var buf []byte
		for i := range 5 {
			buf = pub("t", fmt.Sprint("payload ", i), 1, uint16(i+1)).Append(buf, p.v)
			buf = (&packet.Pingreq{}).Append(buf, p.v)
		}
		for len(buf) > 0 {
			n := min(size, len(buf))
			p.raw(buf[:n])
			buf = buf[n:]
		}
		pubs, pings := 0, 0
		for m := p.next(); m != nil; m = p.next() {
			switch m := m.(type) {
			case *packet.Publish:
				if string(m.Payload) != fmt.Sprint("payload ", pubs) {
					t.Fatalf("size %d: got %s as number %d", size, show(m), pubs)
				}
				pubs++
			case *packet.Pingresp:
				pings++
			}
		}
		if pubs != 5 || pings != 5 {
			t.Fatalf("size %d: got %d publications and %d pings, want 5 and 5", size, pubs, pings)
		}
	}
}

func TestKeepAlive(t *testing.T) {
	w := newWorld(t)
	p := w.connect(packet.V5, "c", func(c *packet.Connect) { c.KeepAlive = 10 })
	for range 5 {
		w.pass(9 * time.Second)
		p.say(&packet.Pingreq{})
		want[*packet.Pingresp](p)
	}
	w.pass(14 * time.Second)
	p.silent()
	w.pass(2 * time.Second)
	if d := want[*packet.Disconnect](p); d.Code != packet.KeepAliveTimeout {
		t.Errorf("got %v, want 0x8D", d.Code)
	}
	idle := w.dial(packet.V311)
	w.pass(16 * time.Second)
	if !idle.isClosed() {
		t.Error("connection without CONNECT is open after the idle timeout")
	}
}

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

// These tests cover what a Batch carries over from one message to the next.

// A change of the access rules applies from the next message on, even within one read.
func TestPermitEndsWithItsDecision(t *testing.T) {
	for name, clean := range map[string]func(*Engine){
		"all":   (*Engine).CleanACLAll,
		"user":  func(e *Engine) { e.CleanACLOfUser("") },
		"topic": func(e *Engine) { _ = e.CleanACL("p", "t") },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			verdict := Allow
			w.e.AddAuthorizer("x", 0, aclFunc(func(*ClientInfo, Action, string) Verdict { return verdict }))
			var accepted string
			w.e.AddHooks("x", Hooks{Accepted: func(m *Message) {
				if accepted += string(m.Payload); accepted == "abc" {
					verdict = Deny
					clean(w.e)
				}
			}})
			w.connect(packet.V5, "p").say(pub("t", "a", 0, 0), pub("t", "b", 0, 0), pub("t", "c", 0, 0), pub("t", "d", 0, 0))
			if accepted != "abc" {
				t.Errorf("accepted %q, want abc", accepted)
			}
		})
	}
}

func TestPermitIsForOneClientTopicAndAction(t *testing.T) {
	w := newWorld(t)
	w.e.AddAuthorizer("x", 0, aclFunc(func(c *ClientInfo, a Action, topic string) Verdict {
		if c.ClientID == "p" && a == ActionPublish && topic == "t" {
			return Allow
		}
		return Deny
	}))
	b := w.e.NewBatch()
	p, q := w.bare(b, "p"), w.bare(b, "q")
	b.begin()
	for range 3 {
		for _, tt := range []struct {
			c      *Conn
			action Action
			topic  string
		}{{q, ActionPublish, "t"}, {p, ActionSubscribe, "t"}, {p, ActionPublish, "u"}} {
			if !p.allowed(b, ActionPublish, "t", 0) || tt.c.allowed(b, tt.action, tt.topic, 0) {
				t.Fatalf("wrong decision for %s, %v, %q", tt.c.clientID(), tt.action, tt.topic)
			}
		}
	}
}

func TestDollarOnlyHook(t *testing.T) {
	w := newWorld(t)
	var seen []string
	note := func(m *Message) (bool, packet.ReasonCode) {
		seen = append(seen, m.Topic)
		return false, packet.Success
	}
	w.e.AddHooks("dollar", Hooks{Publish: note, DollarOnly: true})
	p := w.connect(packet.V5, "p")
	p.say(pub("a", "", 0, 0), pub("$b", "", 0, 0))
	for _, other := range []Hooks{{Publish: note}, {Accepted: func(m *Message) { note(m) }}} {
		remove := w.e.AddHooks("other", other)
		p.say(pub("c", "", 0, 0))
		remove()
	}
	if want := []string{"$b", "c", "c", "c"}; !slices.Equal(seen, want) { // only another Publish hook ends the skipping
		t.Errorf("got %q, want %q", seen, want)
	}
}

func oneOf[T any](r *rand.Rand, values ...T) T { return values[r.IntN(len(values))] }

// A header that is reused equals one that is encoded from scratch.
func TestFramesAreReused(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	b := newWorld(t).e.NewBatch()
	b.begin()
	for range 5000 {
		m := &Message{Topic: oneOf(r, "a", "a", "b"), Payload: make([]byte, oneOf(r, 0, 1, 1, 200)), HasExpiry: r.IntN(5) == 0, Expiry: r.Uint32()}
		m.Properties = oneOf(r, nil, nil, nil, packet.Properties{}.AddUser("k", "v"))
		b.setReceived(m)
		v5, qos, retain := r.IntN(2) == 0, packet.QoS(r.IntN(2)), r.IntN(5) == 0
		var fresh fanout
		fresh.begin(b, m, true)
		b.fanout.begin(b, m, true)
		if got, want := b.fanout.frame(b, v5, qos, retain), fresh.frame(b, v5, qos, retain); !bytes.Equal(got.b, want.b) || got.id != want.id {
			t.Fatalf("got % x, want % x", got.b, want.b)
		}
	}
}

// Each message on a link keeps its own envelope, whatever it has in common with the previous one.
func TestOriginsAreReused(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	var enc envelopeEncoder
	var dec envelopeDecoder
	var in packet.Publish
	for range 5000 {
		m := &Message{
			From: oneOf(r, "a", "a", "b", strings.Repeat("c", 200)), Username: oneOf(r, "", "", "u"), HasUsername: r.IntN(5) == 0,
			Inside: r.IntN(5) == 0, At: time.Unix(oneOf[int64](r, 1e9, 1e9, 1e9+1), 0), Properties: oneOf(r, nil, nil, packet.Properties{}.AddUser("k", "v")),
		}
		g := oneOf(r, nil, nil, remoteGroup("$share/g/t"))
		properties, qos := append(enc.appendEnvelope(nil, m, g, 0, false), m.Properties...), packet.QoS(r.IntN(2))
		head, _ := packet.AppendPlainV5(nil, qos, "t", properties, 1)
		out := &packet.Publish{Topic: []byte("t"), QoS: qos, Properties: properties, Payload: []byte("x")}
		if want := out.AppendHead(nil, packet.V5); !bytes.Equal(head, want) {
			t.Fatalf("got % x, want % x", head, want)
		}
		out.PacketID = 1
		frame := out.Append(nil, packet.V5)
		h, n, _ := packet.ParseHeader(packet.V5, frame)
		in.KnownUser = dec.encoded
		if err := in.Decode(packet.V5, h.Flags, frame[n:]); err != nil || string(in.Payload) != "x" || !dec.holds(in.Properties) && !dec.decode(in.Properties) {
			t.Fatalf("cannot decode % x: %v", frame, err)
		}
		got := &Message{Properties: in.Properties}
		o, ok := dec.cutEnvelope(got, 2e18)
		if !ok || got.From != m.From || got.Username != m.Username || got.HasUsername != m.HasUsername || got.Inside != m.Inside ||
			!got.At.Equal(m.At) || !bytes.Equal(got.Properties, m.Properties) || (o.share == "$share/g/t") != (g != nil) {
			t.Fatalf("got %+v for %q, want %+v", got, o.share, m)
		}
	}
}

func TestBatchesOfLoopsShareNoShard(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(16))
	e := newWorld(t).e
	shards, locks := map[*counterShard]bool{}, map[*publishLock]bool{}
	for range 16 {
		b := e.NewBatch()
		shards[b.shard], locks[b.publishLock] = true, true
	}
	if len(shards) != 16 || len(locks) != 16 {
		t.Errorf("16 Batches have %d counter shards and %d publish locks", len(shards), len(locks))
	}
}
