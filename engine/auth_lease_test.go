package engine

import (
	"context"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// renewal is a method that lets everybody in for the time that they send.
type renewal struct{ now func() time.Time }

func (m renewal) Begin(*ConnectRequest) AuthExchange { return m }
func (m renewal) Step(_ context.Context, data []byte) AuthStep {
	d, err := time.ParseDuration(string(data))
	if err != nil {
		return AuthStep{Code: packet.NotAuthorized}
	}
	return AuthStep{Decision: Decision{
		Until: m.now().Add(d), Attributes: NewAttributes(map[string]string{"time": string(data)})}}
}

// TestLoginEnds: a connection ends with its login, and its session does not.
func TestLoginEnds(t *testing.T) {
	w := newWorld(t)
	var reason string
	w.e.AddHooks("test", Hooks{ClientDisconnected: func(_ ClientInfo, why string) { reason = why }})
	var until time.Time
	w.e.AddAuthenticator("token", 0,
		authFunc(func(*ConnectRequest) Decision { return Decision{Result: Allow, Until: until} }))
	for name, far := range map[string]time.Time{"for good": {}, "beyond all clocks": time.Unix(1<<40, 0)} {
		until = far
		p := w.connect(packet.V5, name)
		w.pass(48 * time.Hour)
		if p.isClosed() {
			t.Errorf("%s: the connection has ended", name)
		}
		p.hangUp()
	}
	for _, v := range []packet.Version{packet.V311, packet.V5} {
		until = w.Now().Add(time.Hour)
		p := w.connect(v, "p", persistent)
		w.pass(time.Hour - time.Second)
		if p.isClosed() {
			t.Fatalf("version %d: ended too early", v)
		}
		w.pass(2 * time.Second)
		if v == packet.V5 {
			if d := want[*packet.Disconnect](p); d.Code != packet.MaximumConnectTime {
				t.Errorf("DISCONNECT: got %v", d.Code)
			}
		}
		if !p.isClosed() || reason != ReasonLoginExpired {
			t.Errorf("version %d: closed %t, reason %q", v, p.isClosed(), reason)
		}
		if s, there := w.e.Session("p"); !there || s.Connected {
			t.Errorf("version %d: session %+v, there: %t", v, s, there)
		}
	}
}

// TestLoginRenewed: a re-authentication gives more time, and what else it says holds from then on.
func TestLoginRenewed(t *testing.T) {
	w := newWorld(t)
	w.e.AddAuthMethod("M", renewal{w.Now})
	var seen string
	w.e.AddAuthorizer("seen", 0, aclFunc(func(c *ClientInfo, _ Action, _ string) Verdict {
		seen, _ = c.Attributes.Get("time")
		return Allow
	}))
	p := w.connect(packet.V5, "p", func(c *packet.Connect) { c.AuthMethod, c.AuthData = "M", []byte("1h") })
	for range 3 {
		w.pass(50 * time.Minute)
		p.say(&packet.Auth{Code: packet.ReAuthenticate, Method: "M", Data: []byte("60m")}, pub("t", "", 0, 0))
		if a := want[*packet.Auth](p); a.Code != packet.Success {
			t.Fatalf("AUTH: got %v", a.Code)
		}
	}
	if seen != "60m" {
		t.Errorf("rules see the attribute %q", seen)
	}
	w.pass(61 * time.Minute)
	if !p.isClosed() {
		t.Error("the last login is over, and the connection is not")
	}
}
