package engine

import (
	"bytes"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// reconnect sends the CONNECT of the persistent client p, and does not wait for the CONNACK.
func (w *world) reconnect() *client {
	next := w.dial(packet.V311)
	next.say(&packet.Connect{Version: packet.V311, ClientID: "p"})
	synctest.Wait()
	return next
}

// blockInHook makes the next call of a hook wait until release is called.
func blockInHook() (hook, release func()) {
	first, released := make(chan struct{}, 1), make(chan struct{})
	first <- struct{}{}
	return func() {
		select {
		case <-first:
			<-released
		default:
		}
	}, sync.OnceFunc(func() { close(released) })
}

// inputObstacles hold up the input of a connection until release is called. canDrop says that no goroutine is handling that input meanwhile.
var inputObstacles = map[string]struct {
	install func(t *testing.T, w *world, c *client) (release func())
	canDrop bool
}{
	"hook": {install: func(_ *testing.T, w *world, _ *client) func() {
		hook, release := blockInHook()
		w.e.AddHooks("slow", Hooks{Publish: func(*Message) (bool, packet.ReasonCode) {
			hook()
			return false, packet.Success
		}})
		return release
	}},
	"rule": {install: func(_ *testing.T, w *world, _ *client) func() {
		slow := make(slowDeriver)
		w.e.SetDeriver(slow)
		return func() { close(slow) }
	}},
	"back end": {canDrop: true, install: func(_ *testing.T, w *world, _ *client) func() {
		return w.e.AddTopicSource("http", 0, topicOracle{&oracle{}})
	}},
	"rate limit": {canDrop: true, install: func(t *testing.T, w *world, c *client) func() {
		z := DefaultZone()
		z.PublishLimit = RateLimit{Rate: 2, Burst: 2}
		testkit.Must(t, w.e.SetZone(DefaultZoneName, z))
		c.say(pub("other", "", 0, 0), pub("other", "", 0, 0))
		return func() { w.pass(5 * time.Second) }
	}},
}

// The client has sent a QoS 2 message and DISCONNECT, and returns while that input is held up.
func TestTakeoverWaitsForInput(t *testing.T) {
	for name, obstacle := range inputObstacles {
		run := func(outcome string, test func(t *testing.T, w *world, s, next *client, release func())) {
			t.Run(name+"/"+outcome, func(t *testing.T) {
				bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
					s := w.connect(packet.V5, "x")
					s.subscribe("t", 2)
					old := w.connect(packet.V311, "p", persistent, func(c *packet.Connect) { c.Will = &packet.Will{Topic: "t", Payload: []byte("will")} })
					release := obstacle.install(t, w, old)
					go old.say(pub("t", "1", 2, 1), &packet.Disconnect{})
					synctest.Wait()
					next := w.reconnect()
					next.silent()
					test(t, w, s, next, func() {
						release()
						synctest.Wait()
					})
					s.silent()
				})
			})
		}
		resend := func(s, next *client) {
			next.say(pub("t", "1", 2, 1), pub("t", "2", 2, 2))
			synctest.Wait()
			s.expect("t", "1", 2)
			s.expect("t", "2", 2)
		}
		run("handled", func(t *testing.T, w *world, s, next *client, release func()) {
			release()
			w.pass(time.Second)
			next.answered(packet.Success)
			resend(s, next)
		})
		run("banned meanwhile", func(t *testing.T, w *world, s, next *client, release func()) {
			w.e.SetBanCheck(func(id, _ string, _ netip.Addr) bool { return id == "p" })
			release()
			if code := want[*packet.Connack](next).Code; !code.Failed() {
				t.Errorf("got %v, want a refusal", code)
			}
			s.expect("t", "1", 2)
		})
		if !obstacle.canDrop {
			continue
		}
		run("dropped", func(t *testing.T, w *world, s, next *client, release func()) {
			time.Sleep(blockedInputTimeout)
			next.answered(packet.Success)
			release()
			if n := w.e.Metrics()[TakeoversForced]; n != 1 {
				t.Errorf("got %d forced takeovers, want 1", n)
			}
			s.expect("t", "will", 0)
			resend(s, next)
		})
		run("kicked", func(t *testing.T, w *world, s, next *client, release func()) {
			testkit.Must(t, w.e.Kick("p"))
			next.answered(packet.Success)
			release()
			s.expect("t", "will", 0)
		})
	}
}

// A retained "online" that followed the will would say for good that the device is connected.
func TestWillFollowsTheMessageThatIsBeingHandled(t *testing.T) {
	for name, end := range map[string]func(*testing.T, *world){
		"kick":  func(t *testing.T, w *world) { testkit.Must(t, w.e.Kick("p")) },
		"end":   func(t *testing.T, w *world) { testkit.Must(t, w.e.DropSession("p")) },
		"drain": func(t *testing.T, w *world) { w.e.DisconnectClients(t.Context(), "") },
		"reconnection": func(_ *testing.T, w *world) {
			w.dial(packet.V311).say(&packet.Connect{Version: packet.V311, ClientID: "p"})
		},
		"shutdown": func(t *testing.T, w *world) { go func() { _ = w.e.Close(t.Context()) }() },
	} {
		for kind, option := range map[string]func(*packet.Connect){"persistent": persistent, "clean": func(*packet.Connect) {}} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
					hook, release := blockInHook()
					var order []string
					w.e.AddHooks("slow", Hooks{
						Publish: func(m *Message) (bool, packet.ReasonCode) {
							hook()
							order = append(order, string(m.Payload))
							return false, packet.Success
						},
						ClientDisconnected: func(ClientInfo, string) { order = append(order, "left") },
					})
					old := w.connect(packet.V311, "p", option, func(c *packet.Connect) { c.Will = &packet.Will{Topic: "t", Payload: []byte("offline")} })
					go old.say(pub("t", "online", 0, 0))
					synctest.Wait()
					end(t, w)
					time.Sleep(blockedInputTimeout + time.Second)
					if !old.isClosed() {
						t.Error("the connection is still open")
					}
					release()
					time.Sleep(time.Second)
					synctest.Wait()
					if got, want := strings.Join(order, " "), "online offline left"; got != want {
						t.Errorf("got %s, want %s", got, want)
					}
				})
			})
		}
	}
}

// A clean session has left the table long before its hooks have returned.
func TestClientIDIsOccupiedUntilItsEndIsReported(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		old := w.connect(packet.V311, "p")
		var events []string
		hook, release := blockInHook()
		w.e.AddHooks("events", Hooks{
			ClientConnected: func(ClientInfo) { events = append(events, "connected") },
			ClientDisconnected: func(ClientInfo, string) {
				old.c.End(ReasonKicked, "") // it must not wait for the end that is in progress
				hook()
				events = append(events, "disconnected")
			},
		})
		go old.say(&packet.Disconnect{})
		synctest.Wait()
		next := w.reconnect()
		release()
		next.answered(packet.Success)
		if want := []string{"disconnected", "connected"}; !slices.Equal(events, want) {
			t.Errorf("got %q, want %q", events, want)
		}
	})
}

// The member has a full window and a backlog. More messages arrive while its old connection is reporting its end.
func TestTakeoverKeepsTheKeysOfAShareGroup(t *testing.T) {
	for _, strategy := range []SharedStrategy{SharedHashTopic, SharedSticky} {
		for _, isRefused := range []bool{false, true} {
			t.Run(fmt.Sprint(strategy, "/refused:", isRefused), func(t *testing.T) {
				bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
					s := *w.e.settings.Load()
					s.SharedStrategy = strategy
					testkit.Must(t, w.e.Configure(s))
					members := map[string]*client{}
					for _, id := range []string{"a", "b"} {
						members[id] = w.connect(packet.V311, id, persistent)
						members[id].subscribe("$share/g/t", 1)
					}
					w.publishCount("t", 100, 1)
					id, other := "a", members["b"]
					if members["a"].next() == nil {
						id, other = "b", members["a"]
					}

					hook, release := blockInHook()
					w.e.AddHooks("slow", Hooks{
						Publish: func(m *Message) (bool, packet.ReasonCode) {
							if m.Topic == "input" {
								hook()
							}
							return false, packet.Success
						},
						ClientDisconnected: func(ClientInfo, string) { w.publishCount("t", 10, 1) },
					})
					go members[id].say(pub("input", "", 0, 0))
					synctest.Wait()
					next := w.dial(packet.V311)
					next.say(&packet.Connect{Version: packet.V311, ClientID: id})
					w.e.SetBanCheck(func(string, string, netip.Addr) bool { return isRefused })
					release()
					time.Sleep(time.Second)
					synctest.Wait()
					want[*packet.Connack](next)

					stayed, passed := len(next.take(-1)), len(other.take(-1))
					if isRefused {
						stayed, passed = passed, stayed
					}
					if stayed < 110-32 || passed != 0 {
						t.Errorf("the members got %d and %d messages, want one of them to get the backlog", stayed, passed)
					}
				})
			})
		}
	}
}
