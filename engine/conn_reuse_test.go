package engine

import (
	"bytes"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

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

// Each message on a link keeps its own origin, whatever it has in common with the previous one.
func TestOriginsAreReused(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	var enc originEncoder
	var dec originDecoder
	var in packet.Publish
	for range 5000 {
		m := &Message{
			From: oneOf(r, "a", "a", "b", strings.Repeat("c", 200)), Username: oneOf(r, "", "", "u"), HasUsername: r.IntN(5) == 0,
			Inside: r.IntN(5) == 0, At: time.Unix(oneOf[int64](r, 1e9, 1e9, 1e9+1), 0), Properties: oneOf(r, nil, nil, packet.Properties{}.AddUser("k", "v")),
		}
		g := oneOf(r, nil, nil, remoteGroup("$share/g/t"))
		properties, qos := append(enc.appendOrigin(nil, m, g, 0, false), m.Properties...), packet.QoS(r.IntN(2))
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
		o, ok := dec.cutOrigin(got, 2e18)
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
