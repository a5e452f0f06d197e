package engine

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// TestLenient lets devices in that break a rule, where the zone does, and nobody else.
func TestLenient(t *testing.T) {
	hello := func(level, flags byte, rest ...string) []byte {
		body := append([]byte("\x00\x04MQTT"), level, flags, 0, 60)
		if level == byte(packet.V5) {
			body = append(body, 0)
		}
		for i, s := range append([]string{"device"}, rest...) {
			if i == 1 && level == byte(packet.V5) && flags&4 != 0 {
				body = append(body, 0) // properties of the will
			}
			body = append(append(body, 0, byte(len(s))), s...)
		}
		return append([]byte{0x10, byte(len(body))}, body...)
	}
	for _, tc := range []struct {
		name  string
		hello []byte
		will  string
		lets  bool
	}{
		{"password without a user name", hello(4, 0x42, "secret"), "", true},
		{"will of QoS 3", hello(4, 0x1E, "gone", "x"), "gone", true},
		{"will with a wildcard", hello(4, 0x06, "gone/#", "x"), "", true},
		{"will with a wildcard, MQTT 5", hello(5, 0x06, "gone/#", "x"), "", false},
		{"will flags without a will", hello(4, 0x0A), "", false},
	} {
		for _, lenient := range []bool{true, false} {
			w := newWorld(t, zone(func(z *Zone) { z.Lenient = lenient }))
			p := w.dial(packet.Version(tc.hello[8]))
			p.raw(tc.hello)
			c, in := w.e.Client("device")
			if in != (lenient && tc.lets) {
				t.Errorf("%s, lenient %v: let in %v", tc.name, lenient, in)
			}
			if in && c.WillTopic != tc.will {
				t.Errorf("%s: will on %q, want %q", tc.name, c.WillTopic, tc.will)
			}
		}
	}
	for _, lenient := range []bool{true, false} {
		w := newWorld(t, zone(func(z *Zone) { z.Lenient = lenient }))
		watch := w.connect(packet.V311, "watch")
		watch.subscribe("a", 0)
		p := w.connect(packet.V311, "device")
		p.raw([]byte{0x32, 6, 0, 1, 'a', 0, 0, 'x'}) // QoS 1 with the packet identifier 0
		if !lenient {
			if !p.isClosed() {
				t.Error("packet identifier 0: the connection goes on")
			}
			continue
		}
		if got := string(p.end.Bytes()); got != "\x40\x02\x00\x00" {
			t.Errorf("got % x, want PUBACK 0", got)
		}
		watch.expect("a", "x", 0)
	}
}

// TestRefusedLogin answers refused logins as EMQ does, whatever the authenticator says.
func TestRefusedLogin(t *testing.T) {
	for as, want := range map[packet.ReasonCode]packet.ReasonCode{0: packet.BadUserNameOrPassword, packet.NotAuthorized: packet.NotAuthorized} {
		w := newWorld(t, zone(func(z *Zone) { z.RefusedLogin = as }))
		w.e.AddAuthenticator("x", 0, authFunc(func(r *ConnectRequest) Decision {
			return Decision{Result: Deny, Code: map[string]packet.ReasonCode{"wrong": packet.BadUserNameOrPassword, "banned": packet.Banned}[r.ClientID]}
		}))
		for id, want := range map[string]packet.ReasonCode{"wrong": want, "banned": packet.Banned} {
			if a := w.dial(packet.V5).hello(id); a.Code != want {
				t.Errorf("%s as %v: got %v, want %v", id, as, a.Code, want)
			}
		}
	}
}
