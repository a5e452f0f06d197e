package mqtt

import (
	"bytes"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestFirstPacketIsConnect sends every other packet first.
func TestFirstPacketIsConnect(t *testing.T) {
	both(t, in311("MQTT-3.1.0-1"), in5("MQTT-3.1.0-1", "MQTT-3.14.0-1"), func(t *testing.T, v wire.Version) {
		for name, b := range map[string][]byte{
			"PUBLISH":     wire.Publish{Topic: "a", Payload: "b"}.Bytes(v),
			"PUBACK":      wire.AckBytes(v, wire.TypePuback, 1, 0, nil),
			"PUBREC":      wire.AckBytes(v, wire.TypePubrec, 1, 0, nil),
			"PUBREL":      wire.AckBytes(v, wire.TypePubrel, 1, 0, nil),
			"PUBCOMP":     wire.AckBytes(v, wire.TypePubcomp, 1, 0, nil),
			"SUBSCRIBE":   wire.SubscribeBytes(v, 1, nil, wire.Filter{Name: "a", Opts: 0}),
			"UNSUBSCRIBE": wire.UnsubscribeBytes(v, 1, nil, "a"),
			"PINGREQ":     wire.PingBytes(),
			"DISCONNECT":  wire.Frame(wire.TypeDisconnect, 0),
			"AUTH":        wire.Frame(wire.TypeAuth, 0),
			"CONNACK":     wire.Frame(wire.TypeConnack, 0, []byte{0, 0}),
		} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				c := shared(t).dial(t, v)
				c.Write(b)
				// The version is not agreed yet: nothing but the close can be understood.
				c.closed()
			})
		}
	})
}

func TestSecondConnectIsAViolation(t *testing.T) {
	both(t, in311("MQTT-3.1.0-2"), in5("MQTT-3.1.0-2", "MQTT-3.2.0-2"), func(t *testing.T, v wire.Version) {
		s := wire.Session{V: v, ID: unique()}
		c := shared(t).connect(t, s)
		c.Write(s.Bytes())
		c.closed(0x82)
	})
}

func TestProtocolName(t *testing.T) {
	both(t, in311("MQTT-3.1.2-1"), in5("MQTT-3.1.2-1"), func(t *testing.T, v wire.Version) {
		for _, name := range []string{"MQTX", "mqtt", "", "MQT", "MQTTT", "HTTP"} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				c := shared(t).dial(t, v)
				c.Write(wire.Frame(wire.TypeConnect, 0, wire.Str(name), []byte{byte(v), wire.FlagClean}, wire.U16(0), wire.PropsIf(v, nil), wire.Str(unique())))
				if v == wire.V311 {
					c.closed(0x01)
				} else {
					c.closed(0x81, 0x84)
				}
			})
		}
	})
}

// TestProtocolLevel asks for levels that nobody serves. The broker cannot know
// in which form to answer; a level below 3 is answered in the form of 3.1.1, one
// above 5 may be answered in either.
func TestProtocolLevel(t *testing.T) {
	t.Parallel()
	covers(t, wire.V311, "MQTT-3.1.2-2", "MQTT-3.2.2-5")
	covers(t, wire.V5, "MQTT-3.1.2-2")
	old := []byte{0x20, 2, 0, 1}
	for _, tc := range []struct {
		level  byte
		before bool // before 3.1.1: only the form of 3.1.1 is right
	}{{0, true}, {1, true}, {2, true}, {6, false}, {7, false}, {0x7f, false}} {
		t.Run(wire.Version(tc.level).String(), func(t *testing.T) {
			t.Parallel()
			c := shared(t).dial(t, wire.V311)
			c.Write(wire.Frame(wire.TypeConnect, 0, wire.Str("MQTT"), []byte{tc.level, wire.FlagClean}, wire.U16(0), wire.Str(unique())))
			raw, head, err := wire.ReadRaw(c.Reader)
			if err != nil {
				t.Fatalf("level %d: %v, want CONNACK", tc.level, err)
			}
			if !bytes.Equal(raw, old) {
				p, err := wire.Decode(wire.V5, raw, head)
				if tc.before || err != nil || p.Type != wire.TypeConnack || p.Code != 0x84 {
					t.Fatalf("level %d: got % x (%v), want CONNACK 0x01", tc.level, raw, err)
				}
			}
			c.closed()
		})
	}
}

// malformed is a packet that breaks a rule, with the statements that say so.
type malformed struct {
	name  string
	bytes func(v wire.Version) []byte
	old   []string // statements of 3.1.1
	new   []string // statements of 5.0
	codes []byte   // reason codes of 5.0 that fit; 0x81 when empty
}

// connectCase builds a CONNECT from flags and payload parts.
func connectCase(flags byte, payload func(v wire.Version) []byte) func(wire.Version) []byte {
	return func(v wire.Version) []byte {
		return wire.Frame(wire.TypeConnect, 0, wire.ConnectHead(v, flags, 0, nil), payload(v))
	}
}

const illFormed = "a\xc3\x28b" // a two-byte sequence whose second byte is none

func TestMalformedConnect(t *testing.T) {
	t.Parallel()
	id := func(wire.Version) []byte { return wire.Str(unique()) }
	idAnd := func(parts ...[]byte) func(wire.Version) []byte {
		return func(wire.Version) []byte { return wire.Cat(wire.Str(unique()), wire.Cat(parts...)) }
	}
	idAndWill := func(parts ...[]byte) func(wire.Version) []byte {
		return func(v wire.Version) []byte {
			return wire.Cat(wire.Str(unique()), wire.PropsIf(v, nil), wire.Cat(parts...))
		}
	}
	topic, message := wire.Str("will/"+unique()), wire.Str("message")
	always311, always5 := []string{"MQTT-3.1.4-1", "MQTT-3.2.2-6"}, []string{"MQTT-3.1.4-1", "MQTT-4.13.1-1"}
	for _, tc := range []malformed{
		{"reserved flag", connectCase(wire.FlagClean|wire.FlagReserved, id), []string{"MQTT-3.1.2-3"}, []string{"MQTT-3.1.2-3"}, nil},
		{"will QoS 1 with no will", connectCase(wire.FlagClean|wire.FlagWillQoS1, id),
			[]string{"MQTT-3.1.2-11", "MQTT-3.1.2-13"}, []string{"MQTT-3.1.2-11"}, []byte{0x81, 0x82}},
		{"will QoS 2 with no will", connectCase(wire.FlagClean|wire.FlagWillQoS2, id),
			[]string{"MQTT-3.1.2-11", "MQTT-3.1.2-13"}, []string{"MQTT-3.1.2-11"}, []byte{0x81, 0x82}},
		{"will QoS 3", connectCase(wire.FlagClean|wire.FlagWill|wire.FlagWillQoS1|wire.FlagWillQoS2, idAndWill(topic, message)),
			[]string{"MQTT-3.1.2-14"}, []string{"MQTT-3.1.2-12"}, nil},
		{"will retain with no will", connectCase(wire.FlagClean|wire.FlagWillRetain, id),
			[]string{"MQTT-3.1.2-11", "MQTT-3.1.2-15"}, []string{"MQTT-3.1.2-13"}, []byte{0x81, 0x82}},
		{"will flag and no will fields", connectCase(wire.FlagClean|wire.FlagWill, id),
			[]string{"MQTT-3.1.2-9"}, []string{"MQTT-3.1.2-9"}, nil},
		{"will flag and no will message", connectCase(wire.FlagClean|wire.FlagWill, idAndWill(topic)),
			[]string{"MQTT-3.1.2-9"}, []string{"MQTT-3.1.2-9"}, nil},
		{"will fields with no will flag", connectCase(wire.FlagClean, idAndWill(topic, message)),
			[]string{"MQTT-3.1.2-11"}, nil, nil},
		{"user name flag and no user name", connectCase(wire.FlagClean|wire.FlagUsername, id),
			[]string{"MQTT-3.1.2-19"}, []string{"MQTT-3.1.2-17"}, nil},
		{"user name with no flag", connectCase(wire.FlagClean, idAnd(wire.Str("user"))),
			[]string{"MQTT-3.1.2-18"}, []string{"MQTT-3.1.2-16"}, nil},
		{"password flag and no password", connectCase(wire.FlagClean|wire.FlagUsername|wire.FlagPassword, idAnd(wire.Str("user"))),
			[]string{"MQTT-3.1.2-21"}, []string{"MQTT-3.1.2-19"}, nil},
		{"password with no flag", connectCase(wire.FlagClean|wire.FlagUsername, idAnd(wire.Str("user"), wire.Str("password"))),
			[]string{"MQTT-3.1.2-20"}, []string{"MQTT-3.1.2-18"}, nil},
		{"no client identifier", connectCase(wire.FlagClean, func(wire.Version) []byte { return nil }),
			[]string{"MQTT-3.1.3-3"}, []string{"MQTT-3.1.3-3"}, nil},
		{"ill-formed client identifier", connectCase(wire.FlagClean, func(wire.Version) []byte { return wire.Str(illFormed) }),
			[]string{"MQTT-3.1.3-4"}, []string{"MQTT-3.1.3-4"}, []byte{0x81, 0x85}},
		{"ill-formed will topic", connectCase(wire.FlagClean|wire.FlagWill, idAndWill(wire.Str(illFormed), message)),
			[]string{"MQTT-3.1.3-10"}, []string{"MQTT-3.1.3-11"}, []byte{0x81, 0x90}},
		{"ill-formed user name", connectCase(wire.FlagClean|wire.FlagUsername, idAnd(wire.Str(illFormed))),
			[]string{"MQTT-3.1.3-11"}, []string{"MQTT-3.1.3-12"}, []byte{0x81, 0x86}},
		{"cut off in the protocol name", func(wire.Version) []byte { return wire.Frame(wire.TypeConnect, 0, []byte{0, 4, 'M', 'Q'}) },
			nil, nil, []byte{0x81, 0x84}},
		{"cut off after the level", func(v wire.Version) []byte { return wire.Frame(wire.TypeConnect, 0, wire.Str("MQTT"), []byte{byte(v)}) }, nil, nil, nil},
		{"cut off in the keep alive", func(v wire.Version) []byte {
			return wire.Frame(wire.TypeConnect, 0, wire.Str("MQTT"), []byte{byte(v), wire.FlagClean, 0})
		}, nil, nil, nil},
		{"empty", func(wire.Version) []byte { return wire.Frame(wire.TypeConnect, 0) }, nil, nil, []byte{0x81, 0x84}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			both(t, in311(append(tc.old, always311...)...), in5(append(tc.new, always5...)...), func(t *testing.T, v wire.Version) {
				c := shared(t).dial(t, v)
				c.Write(tc.bytes(v))
				switch {
				case v == wire.V311:
					c.closed()
				case tc.codes == nil:
					c.closed(0x81)
				default:
					c.closed(tc.codes...)
				}
			})
		})
	}
}

// TestPasswordWithoutUserName is malformed in 3.1.1 and allowed in 5.0.
func TestPasswordWithoutUserName(t *testing.T) {
	both(t, in311("MQTT-3.1.2-22", "MQTT-3.1.4-1"), in5("MQTT-3.1.2-19"), func(t *testing.T, v wire.Version) {
		c := shared(t).open(t, wire.Session{V: v, HasPass: true, Pass: "secret"})
		if v == wire.V311 {
			c.closed()
			return
		}
		c.accepted()
		c.Ping()
	})
}

// TestConnectPayloadOrder sends every payload field, and the fields of the will
// in the wrong order, which shows in the message published.
func TestConnectPayloadOrder(t *testing.T) {
	both(t, in311("MQTT-3.1.3-1", "MQTT-3.1.2-9", "MQTT-3.1.3-3"), in5("MQTT-3.1.3-1", "MQTT-3.1.2-9", "MQTT-3.1.3-3"),
		func(t *testing.T, v wire.Version) {
			watcher := shared(t).connect(t, wire.Session{V: v})
			base := unique()
			watcher.subscribe(base+"/#", 1)
			for _, w := range []*wire.Will{
				{Topic: base + "/topic", Payload: base + "/message", QoS: 1},
				{Topic: base + "/message", Payload: base + "/topic", QoS: 1},
			} {
				c := shared(t).connect(t, wire.Session{V: v, Will: w, HasUser: true, User: "user", HasPass: true, Pass: "pass"})
				c.Ping()
				c.Drop()
				watcher.Receive(w.Topic, w.Payload)
			}
		})
}

func TestValidConnect(t *testing.T) {
	both(t, in311("MQTT-3.1.4-4", "MQTT-3.2.0-1", "MQTT-3.2.2-1", "MQTT-7.1.1-1"),
		in5("MQTT-3.1.4-5", "MQTT-3.2.0-1", "MQTT-3.2.0-2", "MQTT-3.2.2-1", "MQTT-3.2.2-2", "MQTT-3.2.2-8", "MQTT-4.2.0-1", "MQTT-3.14.0-1"),
		func(t *testing.T, v wire.Version) {
			c := shared(t).open(t, wire.Session{V: v})
			// Everything behind the CONNECT may be sent at once; CONNACK is still the
			// first packet to come back, and the only one of its kind.
			c.Write(wire.Cat(wire.PingBytes(), wire.PingBytes()))
			if p := c.accepted(); p.Present {
				t.Error("session present after a clean start")
			}
			for range 2 {
				if p := c.Read(); p.Type != wire.TypePingresp {
					t.Fatalf("got %s, want PINGRESP", p)
				}
			}
		})
}

func TestClientIdentifierCharacters(t *testing.T) {
	const letters = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
	both(t, in311("MQTT-3.1.3-5"), in5("MQTT-3.1.3-5"), func(t *testing.T, v wire.Version) {
		ids := []string{"z"}
		for i := 0; i < len(letters); i += 18 {
			// 23 bytes, the run's own letters first: other tests and runs use others.
			id := letters[i:min(i+18, len(letters))] + unique()[len(runID)-2:]
			ids = append(ids, id[:min(23, len(id))], unique()[len(runID):])
		}
		for _, id := range ids {
			c := shared(t).connect(t, wire.Session{V: v, ID: id + map[wire.Version]string{wire.V311: "4", wire.V5: "5"}[v]})
			c.Ping()
			c.disconnect()
		}
	})
}

func TestEmptyClientIdentifier(t *testing.T) {
	t.Parallel()
	t.Run("3.1.1 clean", func(t *testing.T) {
		only311(t, "MQTT-3.1.3-6")
		// Two such clients are two: neither takes the other's place, and each works.
		a := shared(t).connect(t, wire.Session{V: wire.V311, Anonymous: true})
		b := shared(t).connect(t, wire.Session{V: wire.V311, Anonymous: true})
		topic := unique()
		a.subscribe(topic, 1)
		b.send(topic, "hello", 1)
		a.Receive(topic, "hello")
		a.Ping()
		b.Ping()
	})
	t.Run("3.1.1 not clean", func(t *testing.T) {
		only311(t, "MQTT-3.1.3-7", "MQTT-3.1.3-8", "MQTT-3.2.2-4", "MQTT-3.2.2-5")
		c := shared(t).open(t, wire.Session{V: wire.V311, Anonymous: true, Resume: true})
		if p := c.refused(0x02); p.Present {
			t.Error("session present in a refusal")
		}
	})
	t.Run("5.0", func(t *testing.T) {
		only5(t, "MQTT-3.1.3-6", "MQTT-3.1.3-7", "MQTT-3.2.2-16")
		seen := map[string]bool{}
		for _, resume := range []bool{false, true, false} {
			s := wire.Session{V: wire.V5, Anonymous: true, Resume: resume, Props: wire.Props{wire.Num(wire.PropSessionExpiry, 60)}}
			c := shared(t).connect(t, s)
			got, ok := c.Connack.Props.Find(wire.PropAssignedClientID)
			if !ok || got.S == "" {
				t.Fatalf("resume %v: no Assigned Client Identifier in %v", resume, c.Connack.Props)
			}
			if seen[got.S] {
				t.Errorf("identifier %q assigned twice", got.S)
			}
			seen[got.S] = true
			if c.Connack.Present {
				t.Errorf("resume %v: session present for a new identifier", resume)
			}
			topic := unique()
			c.subscribe(topic, 1)
			c.Drop()
			// The assigned identifier is the key to the session.
			again := shared(t).connect(t, wire.Session{V: wire.V5, ID: got.S, Persist: true})
			if !again.Connack.Present {
				t.Errorf("resume %v: no session under the assigned identifier", resume)
			}
			if again.Connack.Props.Has(wire.PropAssignedClientID) {
				t.Errorf("an identifier was assigned to a client that has one")
			}
			again.send(topic, "hello", 1)
			again.Receive(topic, "hello")
		}
	})
}

// TestRefusedClientIdentifier sets a length above which identifiers are refused.
func TestRefusedClientIdentifier(t *testing.T) {
	both(t, in311("MQTT-3.1.3-9", "MQTT-3.2.2-4", "MQTT-3.2.2-5"), in5("MQTT-3.1.3-8", "MQTT-3.2.2-6", "MQTT-3.2.2-7"),
		func(t *testing.T, v wire.Version) {
			b := startBroker(t, map[string]string{"mqtt.max_clientid_len": "30"})
			c := b.open(t, wire.Session{V: v, ID: strings.Repeat("x", 31)})
			if v == wire.V311 {
				c.refused(0x02)
			} else {
				c.closed(0x85)
			}
			b.connect(t, wire.Session{V: v, ID: unique() + strings.Repeat("x", 30-len(unique()))}).Ping()
		})
}

func TestTakeover(t *testing.T) {
	both(t, in311("MQTT-3.1.4-2", "MQTT-3.1.3-2"), in5("MQTT-3.1.4-3", "MQTT-3.1.3-2", "MQTT-4.13.2-1"), func(t *testing.T, v wire.Version) {
		s := wire.Session{V: v, ID: unique()}
		first := shared(t).connect(t, s)
		first.Ping()
		second := shared(t).connect(t, s)
		if v == wire.V5 {
			if p := first.Read(); p.Type != wire.TypeDisconnect || p.Code != 0x8e {
				t.Fatalf("got %s, want DISCONNECT 0x8E", p)
			}
		}
		first.closed()
		second.Ping()
	})
}

// TestTakeoverRace lets several connections claim one identifier at once, in
// whatever order the broker comes to them: one is left, and it works.
func TestTakeoverRace(t *testing.T) {
	both(t, in311("MQTT-3.1.4-2"), in5("MQTT-3.1.4-3"), func(t *testing.T, v wire.Version) {
		s := wire.Session{V: v, ID: unique(), Persist: true}
		conns := make([]*conn, 9)
		for i := range conns {
			conns[i] = shared(t).open(t, s)
		}
		unavailable := map[wire.Version]byte{wire.V311: 0x03, wire.V5: 0x88}[v]
		for i, c := range conns { // each is accepted, or loses its place before it is told
			p, err := c.TryRead(testkit.Timeout)
			isOvertaken := err == nil && p.Code == unavailable && i < len(conns)-1 // by a later CONNECT, while it was waiting
			if err == nil && (p.Type != wire.TypeConnack || p.Code != 0 && !isOvertaken) {
				t.Errorf("connection %d: got %s, want CONNACK with code 0", i, p)
			}
		}
		left := 0
		for i, c := range conns {
			c.Write(wire.PingBytes())
			p, err := c.TryRead(testkit.Timeout)
			switch {
			case err != nil: // closed
			case p.Type == wire.TypePingresp:
				left++
			case p.Type == wire.TypeDisconnect && p.Code == 0x8e:
				c.closed()
			default:
				t.Errorf("connection %d: got %s, want PINGRESP or DISCONNECT 0x8E", i, p)
			}
		}
		if left != 1 {
			t.Errorf("%d connections are left, want 1", left)
		}
	})
}

// TestNothingBehindRefusedConnect sends a PUBLISH right behind a CONNECT that
// is refused.
func TestNothingBehindRefusedConnect(t *testing.T) {
	both(t, in311("MQTT-3.1.4-5", "MQTT-3.2.2-5"), in5("MQTT-3.1.4-6", "MQTT-3.2.2-6", "MQTT-3.2.2-7"), func(t *testing.T, v wire.Version) {
		b := shared(t)
		watcher, topic := b.connect(t, wire.Session{V: v}), unique()
		watcher.subscribe(topic, 0)
		s := wire.Session{V: v, Anonymous: true, Resume: true} // refused with 0x02
		if v == wire.V5 {
			s = wire.Session{V: v, ID: unique(), Props: wire.Props{wire.Text(wire.PropAuthMethod, "no such method"), wire.Text(wire.PropAuthData, "x")}}
		}
		c := b.dial(t, v)
		c.AuthMethod = "no such method"
		c.Write(wire.Cat(s.Bytes(), wire.Publish{Topic: topic, Payload: "behind"}.Bytes(v),
			wire.Publish{Topic: topic, Payload: "behind", QoS: 1, ID: 1}.Bytes(v)))
		if v == wire.V311 {
			c.refused(0x02)
		} else {
			c.closed(0x8c, 0x87)
		}
		watcher.silent(b.connect(t, wire.Session{V: v}))
	})
}
