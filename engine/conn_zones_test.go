package engine

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

func (w *world) addZone(name string, change func(*Zone)) {
	w.t.Helper()
	z := DefaultZone()
	change(&z)
	if err := w.e.SetZone(name, z); err != nil {
		w.t.Fatal(err)
	}
}

func TestStricterZoneDecidesConnect(t *testing.T) {
	for name, c := range map[string]struct {
		strict   func(*Zone)
		id, user string
		code     packet.ReasonCode
		wantID   string
	}{
		"anonymous":  {func(z *Zone) { z.AllowAnonymous = new(false) }, "c", "anonymous", packet.NotAuthorized, ""},
		"bound ID":   {func(z *Zone) { z.UseUsernameAsID = true }, "b", "a", packet.Success, "acme:a"},
		"long ID":    {func(z *Zone) { z.MaxClientIDLen = 30 }, strings.Repeat("c", 31), "a", packet.ClientIdentifierNotValid, ""},
		"other user": {func(z *Zone) { z.RejectOtherUser = true }, "b", "a", packet.NotAuthorized, ""},
		"ban":        {func(z *Zone) { z.EnableBan = true }, "banned", "a", packet.Banned, ""},
	} {
		for _, strict := range []string{"listener", "tenant"} {
			for tenant, prefix := range map[string]string{"acme": "", "": "acme:"} {
				t.Run(name+"/"+strict+"/"+tenant, func(t *testing.T) {
					w := tenantWorld(t)
					for _, name := range []string{"listener", "tenant"} {
						w.addZone(name, func(z *Zone) { z.EnableBan = false })
					}
					w.addZone(strict, c.strict)
					w.setTenants(Tenant{Name: "acme", Zone: "tenant"})
					w.e.SetBanCheck(func(id, _ string, _ netip.Addr) bool { return id == "acme:banned" })
					w = w.via(ListenerOptions{Zone: "listener", Tenant: tenant})
					other, p := w.connect(packet.V5, "b", as(prefix+"b")), w.dial(packet.V5)
					code := p.hello(c.id, as(prefix+c.user)).Code
					if info, _ := p.c.Info(); code != c.code || info.ClientID != c.wantID || other.c.ended.Load() {
						t.Errorf("got %v as %q, want %v as %q; the other user is disconnected: %t", code, info.ClientID, c.code, c.wantID, other.c.ended.Load())
					}
				})
			}
		}
	}
}

func TestTenantZoneBindsNoUnverifiedUsername(t *testing.T) {
	w := newWorld(t)
	w.addZone("gold", func(z *Zone) { z.UseUsernameAsID = true })
	w.setTenants(Tenant{Name: "acme", Zone: "gold"})
	w.e.AddAuthenticator("test", 0, loginFunc(func(*ConnectRequest) Decision { return Decision{Result: Allow, IDOnly: true} }))
	w = w.via(ListenerOptions{Tenant: "acme"})
	w.connect(packet.V5, "a", as("a"))
	if code := w.dial(packet.V5).hello("b", as("a")).Code; code != packet.NotAuthorized {
		t.Errorf("got %v, want %v", code, packet.NotAuthorized)
	}
}

func TestBoundClientID(t *testing.T) {
	for _, user := range []string{"", "other", "pump", "shared"} {
		t.Run("user "+user, func(t *testing.T) {
			w := newWorld(t, zone(func(z *Zone) { z.UseUsernameAsID, z.AllowAnonymous = true, new(false) }))
			w.addZone("open", func(*Zone) {})
			w.addZone("rejecting", func(z *Zone) { z.RejectOtherUser = true })
			w.e.AddAuthenticator("test", 0, loginFunc(func(r *ConnectRequest) (d Decision) {
				if r.Zone == DefaultZoneName || r.Username == "other" {
					d.Result = Allow
				}
				return d
			}))
			w.via(ListenerOptions{Zone: "rejecting"}).connect(packet.V5, "pump", as(user), persistent)
			owner := w.connect(packet.V5, "any", as("pump"), persistent) // it comes second
			second := ListenerOptions{Zone: "open"}
			if user == "shared" {
				second = ListenerOptions{Zone: DefaultZoneName, Mountpoint: "gateway/", SharedUsername: user}
			}
			elsewhere := w.via(second)
			for _, state := range []string{"connected", "offline"} {
				if state == "offline" {
					owner.hangUp()
				}
				if code := elsewhere.dial(packet.V5).hello("pump", as(user)).Code; code != packet.NotAuthorized {
					t.Errorf("the owner is %s: got %v, want %v", state, code, packet.NotAuthorized)
				}
			}
		})
	}
}
