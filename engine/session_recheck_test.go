package engine

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

func as(username string) func(*packet.Connect) {
	return func(c *packet.Connect) { c.Username, c.HasUsername = username, username != "" }
}

// ownTopics lets a user subscribe to its own branch and to news, and everybody publish.
var ownTopics = aclFunc(func(c *ClientInfo, a Action, topic string) Verdict {
	if a == ActionPublish || topic == "news" || strings.HasPrefix(topic, "dev/"+c.Username+"/") {
		return Allow
	}
	return Deny
})

// annsSession gives the client ID "id" a session of ann that is still connected.
func (w *world) annsSession(v packet.Version, change ...func(*packet.Connect)) *client {
	ann := w.connect(v, "id", append(change, persistent, as("ann"))...)
	ann.subscribe("dev/ann/#", 2)
	ann.subscribe("news", 1)
	return ann
}

func (w *world) send(topic, payload string, qos packet.QoS) {
	w.t.Helper()
	if _, err := w.e.Publish(&Message{Topic: topic, Payload: []byte(payload), QoS: qos}); err != nil {
		w.t.Fatal(err)
	}
}

// resumeAs sends the CONNECT of a user for the session of "id", and waits for no answer.
func (w *world) resumeAs(username string) *client {
	p := w.dial(packet.V5)
	p.say(&packet.Connect{Version: packet.V5, ClientID: "id", SessionExpiry: 3600, ReceiveMaximum: 9, Username: username, HasUsername: true})
	synctest.Wait()
	return p
}

func TestOtherUserGetsOnlyWhatItsRulesAllow(t *testing.T) {
	for _, v := range versions {
		for _, user := range []string{"bob", ""} {
			for _, offline := range []bool{true, false} {
				t.Run(fmt.Sprint(v, user, offline), func(t *testing.T) {
					w := newWorld(t)
					w.e.AddAuthorizer("file", 0, ownTopics)
					var lost []string
					w.e.AddHooks("test", Hooks{Lost: func(_, topic, reason string) { lost = append(lost, topic+" "+reason) }})
					ann := w.annsSession(v)
					w.send("dev/ann/1", "in flight", 1)
					w.send("news", "first", 1)
					w.send("dev/ann/2", "in flight", 2)
					if offline {
						ann.hangUp()
					}
					w.send("dev/ann/3", "queued", 1)
					w.send("news", "second", 1)

					bob := w.connect(v, "id", persistent, as(user))
					bob.expect("news", "first", 1)
					if got := want[*packet.Ack](bob); got.Kind != packet.TypePubrel { // the device may remember the identifier
						t.Errorf("got %v, want the PUBREL of the dropped QoS 2 message", got)
					}
					bob.expect("news", "second", 1)
					if got := fmt.Sprint(lost); got != "[dev/ann/2 denied dev/ann/1 denied dev/ann/3 denied]" {
						t.Errorf("lost: got %s", got)
					}
					if m := w.e.Metrics(); m[MessagesDropped] != 3 || m[SessionsRechecked] != 1 {
						t.Errorf("%d dropped and %d rechecked, want 3 and 1", m[MessagesDropped], m[SessionsRechecked])
					}
					w.send("dev/ann/4", "later", 0)
					w.send("news", "third", 0)
					bob.expect("news", "third", 0)
					bob.silent()
				})
			}
		}
	}
}

func TestSameUserKeepsItsDeniedSubscriptionsSuspended(t *testing.T) {
	w := newWorld(t, zone(func(z *Zone) { z.RejectOtherUser = true }))
	w.annsSession(packet.V5).hangUp()
	w.send("dev/ann/1", "queued", 1)
	w.e.AddAuthorizer("file", 0, aclFunc(func(*ClientInfo, Action, string) Verdict { return Deny }))
	w.connect(packet.V5, "id", persistent, as("ann")).silent()
	if subs := w.e.SubscriptionsOf("id"); len(subs) != 2 || !subs[0].Suspended || !subs[1].Suspended {
		t.Errorf("got %v, want two suspended subscriptions", subs)
	}
}

func TestOtherUserStaysInItsMountpoint(t *testing.T) {
	w := newWorld(t, zone(func(z *Zone) { z.Mountpoint = "%u/" }))
	w.annsSession(packet.V5).hangUp()
	w.send("ann/news", "queued", 1)
	bob := w.connect(packet.V5, "id", persistent, as("bob"))
	w.send("ann/news", "later", 1)
	bob.silent()
	bob.subscribe("news", 1)
	w.send("bob/news", "own", 1)
	bob.expect("news", "own", 1)
}

func TestDeniedSharedMessageGoesToOtherMember(t *testing.T) {
	w := newWorld(t)
	w.e.AddAuthorizer("file", 0, ownTopics)
	first := w.connect(packet.V5, "id", persistent, as("ann"))
	first.subscribe("$share/g/dev/ann/#", 1)
	w.send("dev/ann/1", "job", 1)
	second := w.connect(packet.V5, "second", as("ann"))
	second.subscribe("$share/g/dev/ann/#", 1)
	w.connect(packet.V5, "id", persistent, as("bob")).silent()
	second.expect("dev/ann/1", "job", 1)
}

// A publisher on another goroutine may have matched the subscription just before it was removed.
func TestMessageUnderWayMissesOtherUser(t *testing.T) {
	w := newWorld(t)
	w.e.AddAuthorizer("file", 0, ownTopics)
	w.annsSession(packet.V5)
	b := w.e.NewBatch()
	b.begin()
	b.name = []byte("dev/ann/1")
	en := b.lookup(b.name)
	b.route(en)
	bob := w.connect(packet.V5, "id", persistent, as("bob"))
	for qos := range packet.QoS(2) {
		k := &b.fanout
		k.begin(b, &Message{Topic: en.topic, QoS: qos}, true)
		k.generation = en.generation
		en.deliveries[0].s.deliver(b, k, &en.deliveries[0], nil, "")
		k.end()
	}
	b.Flush()
	bob.silent()
}

func TestRecheckWaitsForSource(t *testing.T) {
	withFlaky(t, func(t *testing.T, w *world, f *flaky, _ *client, _ *bytes.Buffer) {
		ann := w.connect(packet.V5, "id", persistent, as("ann"))
		for _, filter := range []string{"secret", "news/#"} {
			if err := w.e.Subscribe("id", Subscription{Filter: filter, QoS: 1}); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait() // the wildcard needs ann's rules
		f.fail(errDown)
		bob := w.resumeAs("bob")
		w.elapse(pastDeadline)
		bob.answered(packet.ServerUnavailable)
		w.send("secret", "1", 1)
		ann.expect("secret", "1", 1)

		bob = w.resumeAs("bob")
		w.send("secret", "2", 1) // these two come during the check
		w.send("news/1", "3", 1)
		f.fail(nil)
		w.elapse(time.Second)
		bob.answered(packet.Success)
		bob.expect("news/1", "3", 1)
		bob.silent()
	})
}

func TestWillIsJudgedAsItsAuthorAfterTakeover(t *testing.T) {
	for author, published := range map[string]bool{"ann": true, "eve": false} {
		w := newWorld(t)
		w.e.AddAuthorizer("file", 0, aclFunc(func(c *ClientInfo, a Action, topic string) Verdict {
			if a == ActionPublish && topic == "rewritten" && (c.Username == "eve" || published && c.Username == "bob") {
				return Deny
			}
			return Allow
		}))
		w.e.AddHooks("rewrite", Hooks{Publish: func(m *Message) (bool, packet.ReasonCode) {
			if m.Topic = "rewritten"; !w.e.Authorized(&ClientInfo{ClientID: m.From, Username: m.Username}, ActionPublish, m.Topic) {
				return false, packet.NotAuthorized
			}
			return false, packet.Success
		}})
		x := w.connect(packet.V5, "x")
		x.subscribe("rewritten", 0)
		w.connect(packet.V5, "id", persistent, as(author), func(c *packet.Connect) { c.Will = &packet.Will{Topic: "w"} })
		w.connect(packet.V5, "id", persistent, as("bob"))
		if got := x.next() != nil; got != published {
			t.Errorf("will of %s: published %t, want %t", author, got, published)
		}
	}
}

func TestZoneRejectsOtherUser(t *testing.T) {
	for _, strictZone := range []string{DefaultZoneName, "other"} {
		t.Run(strictZone, func(t *testing.T) {
			w := newWorld(t, func(o *Options) {
				strict := DefaultZone()
				o.Zones["other"] = strict
				strict.RejectOtherUser = true
				o.Zones[strictZone] = strict
			})
			x := w.connect(packet.V5, "x")
			x.subscribe("will", 0)
			ann := w.annsSession(packet.V5, func(c *packet.Connect) { c.Will = &packet.Will{Topic: "will"} })
			var err error
			if w.l, err = w.e.AddListener(ListenerOptions{Name: "other", Protocol: "mqtt:tcp", Zone: "other"}); err != nil {
				t.Fatal(err)
			}
			attempts := func() {
				t.Helper()
				for _, change := range [][]func(*packet.Connect){{as("bob"), persistent}, {as("bob")}, {as("")}} {
					if a := w.dial(packet.V5).hello("id", change...); a.Code != packet.NotAuthorized {
						t.Fatalf("got %v, want not authorized", a.Code)
					}
				}
			}
			attempts()
			w.send("dev/ann/1", "connected", 1)
			ann.expect("dev/ann/1", "connected", 1)
			x.silent()
			ann.hangUp()
			w.send("dev/ann/2", "queued", 1)
			attempts()
			ann = w.connect(packet.V5, "id", persistent, as("ann"))
			ann.expect("dev/ann/2", "queued", 1)
			if n := w.e.Metrics()[SessionsOtherUser]; n != 6 {
				t.Errorf("counted %d, want 6", n)
			}
			ann.hangUp()
			w.pass(time.Hour + time.Second)
			w.connect(packet.V5, "id", as("bob")) // the session has expired
		})
	}
}
