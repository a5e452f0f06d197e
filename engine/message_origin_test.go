package engine_test

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

const forgedOrigin = "5,forged,boss,root"

// forgedProperties has a claim between two other properties, and then repeats it.
func forgedProperties() packet.Properties {
	return packet.Properties(nil).AddUser("a", "1").AddUser(engine.OriginProperty, forgedOrigin).AddUser("lacewing-origin", "2").AddUser(engine.OriginProperty, forgedOrigin)
}

// verifiesAnn verifies one username, and leaves all other clients anonymous.
type verifiesAnn struct{}

func (verifiesAnn) Authenticate(_ context.Context, r *engine.ConnectRequest) engine.Decision {
	if r.Username == "ann" {
		return engine.Decision{Result: engine.Allow}
	}
	return engine.Decision{}
}

func setOrigins(w *world, send, trust bool) {
	z, _ := w.e.Zone("external")
	z.Origin, z.TrustOrigin = send, trust
	w.zones = map[string]engine.Zone{"external": z}
	if err := w.e.SetZone("external", z); err != nil {
		w.t.Fatal(err)
	}
}

func subscribeToT(w *world, id string, change ...func(*packet.Connect)) *wire {
	s := w.connect(packet.V5, id, change...)
	w.commit()
	s.say(sub("t", 1))
	return s
}

// userProperties returns those of the only message that s has received.
func userProperties(s *wire) string {
	s.w.t.Helper()
	s.w.commit()
	var all []string
	for _, p := range s.all() {
		if m, ok := p.(*packet.Publish); ok {
			text := ""
			for name, value := range m.Properties.User() {
				text += fmt.Sprintf("%s=%s ", name, value)
			}
			if all = append(all, text); len(m.SubscriptionIDs) > 0 {
				s.w.t.Fatalf("got the subscription identifiers %v", m.SubscriptionIDs)
			}
		}
	}
	if len(all) != 1 {
		s.w.t.Fatalf("got %d messages, want 1", len(all))
	}
	return all[0]
}

func publishForged(w *world, username, topic string) {
	p := w.connect(packet.V5, "dev", clean, func(c *packet.Connect) { c.Username, c.HasUsername = username, true })
	m := pub(topic, "x", 1, 1)
	m.Properties, m.Retain = forgedProperties(), true
	p.say(m)
}

func TestOriginOfEachEntry(t *testing.T) {
	const (
		others    = "a=1 lacewing-origin=2 "
		unchanged = "a=1 lw-from=" + forgedOrigin + " lacewing-origin=2 lw-from=" + forgedOrigin + " "
	)
	for _, c := range []struct {
		name      string
		enter     func(*world)
		late      time.Duration // the time of the origin, after the start
		own, site string        // site is empty if the entry is never trusted
	}{
		{"verified", func(w *world) { publishForged(w, "ann", "t") }, 0, "dev,ann", "ann"},
		{"unverified", func(w *world) { publishForged(w, "bob", "t") }, 0, "dev,", "client/dev"},
		{"will", func(w *world) {
			p := w.connect(packet.V5, "dev", clean, func(c *packet.Connect) {
				c.Username, c.HasUsername, c.Will = "ann", true, &packet.Will{Topic: "t", QoS: 1, Properties: forgedProperties()}
			})
			w.commit()
			w.pass(time.Second)
			p.hangUp()
		}, time.Second, "dev,ann", "ann"},
		{"delayed", func(w *world) {
			remove := w.e.AddHooks("delay", engine.Hooks{Publish: func(m *engine.Message) (bool, packet.ReasonCode) {
				return w.e.Delay(m, "t", w.now().Add(time.Minute)) == nil, packet.Success
			}})
			publishForged(w, "ann", "later")
			remove()
			w.pass(time.Minute)
		}, 0, "dev,ann", "ann"},
		{"API", func(w *world) {
			w.e.Publish(&engine.Message{Topic: "t", QoS: 1, From: "api", Username: "ann", HasUsername: true, Properties: forgedProperties()})
		}, 0, "api,", ""},
		{"republished", func(w *world) {
			w.e.SetDeriver(deriver(func(d *engine.Derivation, m *engine.Message) error {
				return d.Publish(&engine.Message{Topic: "t", QoS: 1, From: "rule", Properties: m.Properties}, true)
			}))
			publishForged(w, "ann", "t2")
		}, 0, "rule,", ""},
	} {
		for _, s := range []struct{ send, trust bool }{{false, false}, {true, false}, {false, true}, {true, true}} {
			t.Run(fmt.Sprint(c.name, s), func(t *testing.T) {
				w := newWorld(t)
				w.e.AddAuthenticator("test", 0, verifiesAnn{})
				setOrigins(w, s.send, s.trust)
				want := regexp.QuoteMeta(others)
				switch {
				case s.trust && c.site != "":
					want = "lw-from=" + forgedOrigin + "," + c.site + " " + want
				case s.send:
					want = fmt.Sprintf(`lw-from=%d,[\w-]{16},%s %s`, w.now().Add(c.late).UnixMilli(), c.own, want)
				case !s.trust:
					want = unchanged
				}
				subscriber := subscribeToT(w, "s")
				c.enter(w)
				if got := userProperties(subscriber); !regexp.MustCompile("^" + want + "$").MatchString(got) {
					t.Errorf("got %q, want %q", got, want)
				}
			})
		}
	}
}

func TestOriginIsStored(t *testing.T) {
	w := newWorld(t)
	setOrigins(w, true, false)
	s := subscribeToT(w, "s")
	publishForged(w, "", "t")
	first := userProperties(s)
	w.pass(time.Minute)
	w.crash(0)
	if resent, retained := userProperties(w.connect(packet.V5, "s")), userProperties(subscribeToT(w, "new")); resent != first || retained != first {
		t.Errorf("got %q and the retained %q, want %q", resent, retained, first)
	}
	setOrigins(w, false, false)
	if got := userProperties(subscribeToT(w, "later")); strings.Contains(got, engine.OriginProperty) {
		t.Errorf("got %q without a setting", got)
	}

	twin := newWorld(t) // with the same clock and a new disk
	setOrigins(twin, true, false)
	s = subscribeToT(twin, "s")
	publishForged(twin, "", "t")
	if got := userProperties(s); got == first {
		t.Errorf("two messages have the origin %q", got)
	}
}

func TestMessagesWithoutOrigin(t *testing.T) {
	for name, receive := range map[string]func(*world) *wire{
		"stored before the setting": func(w *world) *wire {
			publishForged(w, "", "t")
			setOrigins(w, true, true)
			return subscribeToT(w, "s")
		},
		"older member": func(w *world) *wire {
			w.e.StoreOrigins(false)
			setOrigins(w, true, true)
			publishForged(w, "", "t")
			w.expectWarning("until all nodes", true)
			return subscribeToT(w, "s")
		},
		"too large": func(w *world) *wire {
			setOrigins(w, true, false)
			publishForged(w, "", "t")
			return subscribeToT(w, "s", func(c *packet.Connect) { c.MaximumPacketSize = 50 })
		},
		"too large for a share group": func(w *world) *wire {
			setOrigins(w, true, false)
			s := w.connect(packet.V5, "s", clean, func(c *packet.Connect) { c.MaximumPacketSize = 50 })
			s.say(sub("$share/g/t", 1))
			publishForged(w, "", "t")
			return s
		},
	} {
		t.Run(name, func(t *testing.T) {
			if got := userProperties(receive(newWorld(t))); got != "a=1 lacewing-origin=2 " {
				t.Errorf("got %q", got)
			}
		})
	}
}
