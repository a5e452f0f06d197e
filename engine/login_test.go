package engine

import (
	"context"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// attributeLogin accepts every client, and gives it the attribute site if its password is not empty.
type attributeLogin struct{ seen *Attributes }

func (l *attributeLogin) Authenticate(_ context.Context, r *ConnectRequest) Decision {
	d := Decision{Result: Allow}
	if l.seen = r.Attributes; len(r.Password) > 0 {
		d.Attributes = NewAttributes(map[string]string{"site": string(r.Password)})
	}
	return d
}

// ownSite allows only the topic that is named like the client's attribute site.
type ownSite struct{}

func (ownSite) Authorize(c *ClientInfo, _ Action, name string) Verdict {
	if site, _ := c.Attributes.Get("site"); site == name {
		return Allow
	}
	return Deny
}

func withPassword(password string) func(*packet.Connect) {
	return func(c *packet.Connect) { c.Password, c.HasPassword = []byte(password), true }
}

func TestMountpointWithAttribute(t *testing.T) {
	w := newWorld(t, zone(func(z *Zone) {
		z.ClientAttributes, z.Mountpoint = "site = user_property.site; id = clientid", "${client_attrs.site}/%c/"
	}))
	for _, site := range []string{"", "a/b", "+", "#", "$SYS"} {
		p := w.dial(packet.V5)
		p.say(&packet.Connect{Version: packet.V5, ClientID: "c", User: []packet.UserProperty{{Name: "site", Value: site}}})
		if code := want[*packet.Connack](p).Code; code != packet.NotAuthorized {
			t.Errorf("site %q: got %v, want NotAuthorized", site, code)
		}
	}
	w.e.AddAuthorizer("rules", 0, ownSite{})
	login := &attributeLogin{}
	w.e.AddAuthenticator("login", 0, login)
	for password, want := range map[string]string{"": "%c/c/", "south": "south/c/"} {
		w.connect(packet.V5, "c", withPassword(password), func(c *packet.Connect) {
			c.User = []packet.UserProperty{{Name: "site", Value: "first"}, {Name: "site", Value: "%c"}}
		})
		c := w.e.connOf("c")
		if site, _ := login.seen.Get("site"); site != "%c" || c.mountpoint != want {
			t.Errorf("password %q: the login saw the site %q, and the mountpoint is %q, want %q", password, site, c.mountpoint, want)
		}
		if got := permission.RenewAttributes(c.login().attributes, nil).Map(); got["site"] != "%c" || got["id"] != "c" {
			t.Errorf("after a re-authentication without attributes: got %v", got)
		}
	}
}

func TestRestoredWillGetsAttributesOfNames(t *testing.T) {
	w := newWorld(t, zone(func(z *Zone) { z.ClientAttributes = "site = nth(1, tokens(clientid, '-'))" }))
	w.e.AddAuthenticator("login", 0, &attributeLogin{})
	w.e.AddAuthorizer("rules", 0, ownSite{})
	watcher := w.connect(packet.V5, "north-0")
	watcher.subscribe("north", 0)
	for password, isLocal := range map[string]bool{"": false, "south": true} {
		w.connect(packet.V5, "north-1"+password, withPassword(password), func(c *packet.Connect) { c.Will = &packet.Will{Topic: "north"} })
		if got := w.e.connOf("north-1" + password).will.local; got != isLocal {
			t.Errorf("site %q from the login: the will is kept out of the store: %t, want %t", password, got, isLocal)
		}
	}
	for _, id := range []string{"south-2", "north-2"} {
		b := w.e.borrowBatch()
		w.e.publishWill(b, id, nil, restoredWill(&StoredWill{
			Message: Message{Topic: "north", Payload: []byte(id)}, Author: &ClientInfo{ClientID: id, Zone: DefaultZoneName},
		}))
		b.release()
	}
	watcher.expect("north", "north-2", 0)
	watcher.silent()
}

func TestZoneWithoutAuthenticators(t *testing.T) {
	w := newWorld(t, zone(func(z *Zone) { z.SkipAuthenticators = true }))
	w.e.AddAuthenticator("login", 0, &attributeLogin{})
	w.connect(packet.V5, "c", withPassword("south"))
	if c := w.e.connOf("c"); !c.login().anonymous || c.login().attributes != nil {
		t.Error("the authenticator was called")
	}
}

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
