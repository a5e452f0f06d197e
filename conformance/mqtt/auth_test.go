package mqtt

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestUnsupportedMethod: a method that the broker does not know.
func TestUnsupportedMethod(t *testing.T) {
	only5(t, "MQTT-4.12.0-1", "MQTT-3.2.2-6", "MQTT-3.2.2-7", "MQTT-4.13.2-1")
	for _, p := range []wire.Props{
		{wire.Text(wire.PropAuthMethod, "no such method")},
		{wire.Text(wire.PropAuthMethod, "no such method"), wire.Text(wire.PropAuthData, "\x00data")},
		{wire.Text(wire.PropAuthMethod, "")},
	} {
		shared(t).open(t, wire.Session{V: wire.V5, Props: p}).closed(0x8c, 0x87)
	}
}

// TestNoMethod: no AUTH either way and no method in CONNACK.
func TestNoMethod(t *testing.T) {
	only5(t, "MQTT-4.12.0-6", "MQTT-4.12.0-7", "MQTT-4.13.1-1")
	for _, code := range []byte{0x18, 0x19, 0x00} {
		c := shared(t).connect(t, wire.Session{V: wire.V5})
		if c.Connack.Props.Has(wire.PropAuthMethod) || c.Connack.Props.Has(wire.PropAuthData) {
			t.Errorf("CONNACK has %v", c.Connack.Props)
		}
		c.Ping()
		c.Write(wire.AuthBytes(code, wire.Props{wire.Text(wire.PropAuthMethod, wire.SCRAMMethod)}))
		c.closed(0x82)
	}
	c := shared(t).connect(t, wire.Session{V: wire.V5})
	c.Write(wire.Frame(wire.TypeAuth, 0)) // the short form
	c.closed(0x82)
}

// TestBadCredentials: with anonymous access off, a client with no or wrong
// credentials is refused.
func TestBadCredentials(t *testing.T) {
	both(t, in311("MQTT-3.1.4-5", "MQTT-3.2.2-4", "MQTT-3.2.2-5"), in5("MQTT-3.1.4-2", "MQTT-3.2.2-6", "MQTT-3.2.2-7", "MQTT-3.2.2-8", "MQTT-3.1.4-6"),
		func(t *testing.T, v wire.Version) {
			b := authBroker(t)
			good := b.connect(t, wire.Session{V: v, HasUser: true, User: testUser, HasPass: true, Pass: testPass})
			topic := unique()
			good.subscribe(topic, 1)
			for name, s := range map[string]wire.Session{
				"no user name":   {},
				"no password":    {HasUser: true, User: testUser},
				"wrong password": {HasUser: true, User: testUser, HasPass: true, Pass: testPass + "x"},
				"empty password": {HasUser: true, User: testUser, HasPass: true},
				"wrong user":     {HasUser: true, User: testUser + "x", HasPass: true, Pass: testPass},
			} {
				s.V = v
				c := b.open(t, s)
				c.Write(wire.Publish{Topic: topic, Payload: name}.Bytes(v))
				p := c.Read()
				want := map[wire.Version][]byte{wire.V311: {4, 5}, wire.V5: {0x86, 0x87}}[v]
				if p.Type != wire.TypeConnack || p.Code != want[0] && p.Code != want[1] {
					t.Errorf("%s: got %s, want CONNACK with one of % x", name, p, want)
				}
				c.closed()
			}
			good.silent(good)
		})
}

// authenticate goes through the exchange of SCRAM-SHA-256 up to the packet that
// ends it. In the first exchange that is CONNACK, in a later one AUTH.
func authenticate(c *conn, s *wire.SCRAM, code byte) *wire.Packet {
	c.T.Helper()
	if code == 0x19 {
		c.Write(wire.AuthBytes(0x19, wire.SCRAMProps(s.First())))
	}
	challenge := c.Read()
	if challenge.Type != wire.TypeAuth || challenge.Code != 0x18 {
		c.T.Fatalf("got %s, want AUTH 0x18", challenge)
	}
	checkMethod(c, challenge)
	data, _ := challenge.Props.Find(wire.PropAuthData)
	answer, err := s.Final(data.S)
	if err != nil {
		c.T.Fatal(err)
	}
	c.Write(wire.AuthBytes(0x18, wire.SCRAMProps(answer)))
	return c.Read()
}

func checkMethod(c *conn, p *wire.Packet) {
	c.T.Helper()
	if m, _ := p.Props.Find(wire.PropAuthMethod); m.S != wire.SCRAMMethod {
		c.T.Errorf("%s names method %q, want %q", p, m.S, wire.SCRAMMethod)
	}
}

// scramSession is a CONNECT that begins an exchange.
func scramSession(s *wire.SCRAM, more ...wire.Prop) wire.Session {
	return wire.Session{V: wire.V5, Props: append(wire.SCRAMProps(s.First()), more...)}
}

func TestEnhancedAuthentication(t *testing.T) {
	only5(t, "MQTT-4.12.0-2", "MQTT-4.12.0-5", "MQTT-3.15.2-1", "MQTT-3.2.0-1", "MQTT-4.12.1-1")
	b := authBroker(t)
	s := &wire.SCRAM{User: testUser, Pass: testPass}
	c := b.open(t, scramSession(s))
	end := authenticate(c, s, 0)
	if end.Type != wire.TypeConnack || end.Code != 0 {
		t.Fatalf("got %s, want CONNACK 0x00", end)
	}
	checkMethod(c, end)
	data, _ := end.Props.Find(wire.PropAuthData)
	if err := s.Verify(data.S); err != nil {
		t.Error(err)
	}
	topic := unique()
	c.subscribe(topic, 1)
	c.send(topic, "in", 1)
	c.Receive(topic, "in")
	// Re-authentication, twice, while messages flow.
	for range 2 {
		s := &wire.SCRAM{User: testUser, Pass: testPass}
		end := authenticate(c, s, 0x19)
		if end.Type != wire.TypeAuth || end.Code != 0 {
			t.Fatalf("got %s, want AUTH 0x00", end)
		}
		checkMethod(c, end)
		data, _ := end.Props.Find(wire.PropAuthData)
		if err := s.Verify(data.S); err != nil {
			t.Error(err)
		}
		c.send(topic, "again", 1)
		c.Receive(topic, "again")
	}
}

func TestEnhancedAuthenticationRefused(t *testing.T) {
	only5(t, "MQTT-4.12.0-4", "MQTT-3.2.2-7")
	b := authBroker(t)
	for name, s := range map[string]*wire.SCRAM{
		"wrong password": {User: testUser, Pass: testPass + "x"},
		"unknown user":   {User: testUser + "x", Pass: testPass},
	} {
		c := b.open(t, scramSession(s))
		p := c.Read()
		if p.Type == wire.TypeAuth {
			data, _ := p.Props.Find(wire.PropAuthData)
			answer, err := s.Final(data.S)
			if err != nil {
				t.Fatal(err)
			}
			c.Write(wire.AuthBytes(0x18, wire.SCRAMProps(answer)))
			p = c.Read()
		}
		if p.Type != wire.TypeConnack || p.Code != 0x86 && p.Code != 0x87 {
			t.Errorf("%s: got %s, want CONNACK 0x86 or 0x87", name, p)
		}
		c.closed()
	}
	for name, data := range map[string]string{"garbage": "garbage", "empty": "", "no nonce": "n,,n=" + testUser} {
		p, err := b.open(t, wire.Session{V: wire.V5, Props: wire.SCRAMProps(data)}).TryRead(testkit.Timeout)
		if err == nil && (p.Type != wire.TypeConnack || p.Code < 0x80) {
			t.Errorf("%s: got %s, want a refusal", name, p)
		}
	}
}

// TestOnlyAuthBeforeConnack: a client in the middle of the exchange sends
// something else.
func TestOnlyAuthBeforeConnack(t *testing.T) {
	only5(t, "MQTT-3.1.2-30", "MQTT-3.14.0-1")
	b := authBroker(t)
	for name, tc := range map[string]struct {
		bytes []byte
		codes []byte
	}{
		"PINGREQ":                {wire.PingBytes(), []byte{0x82}},
		"PUBLISH":                {wire.Publish{Topic: "t"}.Bytes(wire.V5), []byte{0x82}},
		"SUBSCRIBE":              {wire.SubscribeBytes(wire.V5, 1, nil, wire.Filter{Name: "t", Opts: 0}), []byte{0x82}},
		"AUTH of another method": {wire.AuthBytes(0x18, wire.Props{wire.Text(wire.PropAuthMethod, "other"), wire.Text(wire.PropAuthData, "x")}), []byte{0x82, 0x8c}},
		"AUTH with no method":    {wire.AuthBytes(0x18, nil), []byte{0x82, 0x81}},
		"AUTH 0x19":              {wire.AuthBytes(0x19, wire.Props{wire.Text(wire.PropAuthMethod, wire.SCRAMMethod)}), []byte{0x82}},
		"AUTH 0x00":              {wire.AuthBytes(0x00, wire.Props{wire.Text(wire.PropAuthMethod, wire.SCRAMMethod)}), []byte{0x82}},
		"DISCONNECT":             {wire.DisconnectBytes(wire.V5, 0, nil), nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := &wire.SCRAM{User: testUser, Pass: testPass}
			c := b.open(t, scramSession(s))
			if p := c.Read(); p.Type != wire.TypeAuth || p.Code != 0x18 {
				t.Fatalf("got %s, want AUTH 0x18", p)
			}
			c.Write(tc.bytes)
			c.closed(tc.codes...)
		})
	}
}

// TestReauthenticationRefused: the connection ends.
func TestReauthenticationRefused(t *testing.T) {
	only5(t, "MQTT-4.12.1-1", "MQTT-4.12.1-2", "MQTT-3.15.2-1", "MQTT-4.13.2-1")
	b := authBroker(t)
	in := func() *conn {
		s := &wire.SCRAM{User: testUser, Pass: testPass}
		c := b.open(t, scramSession(s))
		if end := authenticate(c, s, 0); end.Type != wire.TypeConnack || end.Code != 0 {
			t.Fatalf("got %s, want CONNACK 0x00", end)
		}
		return c
	}
	c := in()
	c.Write(wire.AuthBytes(0x19, wire.Props{wire.Text(wire.PropAuthMethod, "other"), wire.Text(wire.PropAuthData, "x")}))
	c.closed(0x82)
	c = in()
	c.Write(wire.AuthBytes(0x18, wire.SCRAMProps("x"))) // nothing to continue
	c.closed(0x82)
	c = in()
	wrong := &wire.SCRAM{User: testUser, Pass: testPass + "x"}
	c.Write(wire.AuthBytes(0x19, wire.SCRAMProps(wrong.First())))
	p := c.Read()
	if p.Type != wire.TypeAuth || p.Code != 0x18 {
		t.Fatalf("got %s, want AUTH 0x18", p)
	}
	data, _ := p.Props.Find(wire.PropAuthData)
	answer, err := wrong.Final(data.S)
	if err != nil {
		t.Fatal(err)
	}
	c.Write(wire.AuthBytes(0x18, wire.SCRAMProps(answer)))
	c.closed(0x86, 0x87)
}

// TestAuthReasonStringsFit: AUTH under small packet sizes; wire.Client fails on
// one that is too large.
func TestAuthReasonStringsFit(t *testing.T) {
	only5(t, "MQTT-3.15.2-2", "MQTT-3.15.2-3")
	b := authBroker(t)
	exchanges := 0
	for size := uint32(20); size < 260; size += 20 {
		s := &wire.SCRAM{User: testUser, Pass: testPass}
		c := b.open(t, scramSession(s, wire.Num(wire.PropMaximumPacketSize, size)))
		p, err := c.TryRead(testkit.Timeout)
		if err != nil || p.Type != wire.TypeAuth {
			continue // the challenge does not fit at all
		}
		exchanges++
		data, _ := p.Props.Find(wire.PropAuthData)
		answer, err := s.Final(data.S)
		if err != nil {
			t.Fatal(err)
		}
		c.Write(wire.AuthBytes(0x18, wire.SCRAMProps(answer)))
		if p, err := c.TryRead(testkit.Timeout); err == nil && p.Code == 0 {
			c.Ping()
		}
	}
	if exchanges == 0 {
		t.Error("no exchange fitted into 240 bytes")
	}
}
