package engine

import (
	"bytes"
	"context"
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

// Only a socket that has just sent a packet gets closeGrace, and only if its successor is a socket too.
func TestTakeoverGrace(t *testing.T) {
	for name, tt := range map[string]struct {
		oldIsSocket, newIsSocket, hasUnread bool
		silence                             time.Duration
		waits                               bool
	}{
		"active socket":                   {oldIsSocket: true, newIsSocket: true, waits: true},
		"silent socket":                   {oldIsSocket: true, newIsSocket: true, silence: 2 * activeWindow},
		"silent socket with unread input": {oldIsSocket: true, newIsSocket: true, silence: 2 * activeWindow, hasUnread: true},
		"from a gateway":                  {newIsSocket: true},
		"to a gateway":                    {oldIsSocket: true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
				dial := func(isSocket bool) *socket {
					if isSocket {
						return w.dialSocket()
					}
					return &socket{client: w.dial(packet.V311)}
				}
				old, next := dial(tt.oldIsSocket), dial(tt.newIsSocket)
				old.hello("p", persistent)
				w.pass(tt.silence)
				if tt.hasUnread {
					old.pending.Store(1)
				}
				next.say(&packet.Connect{Version: packet.V311, ClientID: "p"})
				old.pending.Store(0)
				time.Sleep(closeGrace / 2)
				if waits := !old.isClosed(); waits != tt.waits {
					t.Errorf("the takeover waits: %t, want %t", waits, tt.waits)
				}
				time.Sleep(closeGrace)
				next.answered(packet.Success)
				if n := w.e.Metrics()[TakeoversForced]; n != 0 {
					t.Errorf("got %d forced takeovers, although no input was blocked", n)
				}
			})
		})
	}
}

// takeOverUnread begins the takeover of a socket whose input stays unread until the test clears pending.
func (w *world) takeOverUnread() (old, next *socket) {
	old, next = w.connectSocket(0), w.dialSocket()
	old.pending.Store(1)
	next.say(&packet.Connect{Version: packet.V311, ClientID: "p"})
	synctest.Wait()
	return old, next
}

func TestTakeoverRechecksTheLogin(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(w *world, next *Conn)
		want   packet.ReasonCode
	}{
		"revoked": {func(w *world, _ *Conn) { w.e.SetLoginCheck(func(Login) string { return "deleted" }) }, packet.NotAuthorized},
		"banned in another spelling": {func(w *world, next *Conn) {
			next.setLogin(&login{foldClientID: true})
			w.e.SetFoldedBanCheck(func(string, string) bool { return true })
		}, packet.Banned},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
				old, next := w.takeOverUnread()
				tt.change(w, next.c)
				if got := next.c.recheckAfterTakeover(&handshake{req: ConnectRequest{ClientID: "p"}}, true); got != tt.want {
					t.Errorf("got %v, want %v", got, tt.want)
				}
				old.pending.Store(0)
				time.Sleep(time.Second)
				if code := want[*packet.Connack](next.client).Code; !code.Failed() {
					t.Errorf("got %v, want a refusal", code)
				}
			})
		})
	}
}

func TestTakeoverYieldsToALaterLogin(t *testing.T) {
	w := newWorld(t)
	early := w.connect(packet.V311, "early")
	w.pass(time.Second)
	w.connect(packet.V311, "p")
	if got := early.c.recheckAfterTakeover(&handshake{req: ConnectRequest{ClientID: "p"}}, true); got != packet.ServerUnavailable {
		t.Errorf("got %v, want a refusal", got)
	}
}

// A client that has given up during the wait is neither connected nor refused, unless the wait has failed.
func TestTakeoverByAnAbandonedConnect(t *testing.T) {
	for _, oldFinishes := range []bool{true, false} {
		bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
			old, next := w.connectSocket(0), w.dialSocket()
			old.c.beginHandling()
			next.say(&packet.Connect{Version: packet.V311, ClientID: "p"})
			next.isHungUp.Store(true)
			if oldFinishes {
				old.c.endHandling()
				time.Sleep(time.Second)
				next.hangUp()
			} else {
				defer old.c.endHandling()
			}
			time.Sleep(2 * takeoverTimeout)
			if isRefused := w.e.Metrics()[ConnackError] > 0; isRefused == oldFinishes || w.e.connOf("p") != nil {
				t.Errorf("the old connection finishes: %t: the new one was refused: %t", oldFinishes, isRefused)
			}
		})
	}
}

// A shutdown ends the search of an abandoned CONNECT's input before the driver has reported the close.
func TestAbandonedTakeoverIsNotRefusedByAShutdown(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		old, next := w.takeOverUnread()
		next.isHungUp.Store(true)
		old.pending.Store(0)
		time.Sleep(time.Second)
		testkit.Must(t, w.e.Close(t.Context()))
		if n := w.e.Metrics()[ConnackError]; n != 0 || !next.isClosed() {
			t.Errorf("got %d refusals, want a plain end", n)
		}
	})
}

// Input that arrives during the grace can be blocked too.
func TestTakeoverCountsInputThatIsBlockedAfterTheGrace(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		old, next := w.connectSocket(0), w.dialSocket()
		next.say(&packet.Connect{Version: packet.V311, ClientID: "p"})
		old.pending.Store(1)
		time.Sleep(blockedInputTimeout + time.Second)
		next.answered(packet.Success)
		if n := w.e.Metrics()[TakeoversForced]; n != 1 {
			t.Errorf("got %d forced takeovers, want 1", n)
		}
	})
}

func TestTakeoverDuringShutdown(t *testing.T) {
	testkit.RunBubble(t, "it has begun", func(t *testing.T) {
		w := newWorld(t)
		old, _ := w.takeOverUnread()
		w.e.cancel()
		synctest.Wait()
		if n := w.e.Metrics()[TakeoversForced]; n != 0 || !old.isClosed() {
			t.Errorf("got %d forced takeovers, want a plain end", n)
		}
		testkit.Must(t, w.e.Close(t.Context()))
	})
	t.Run("no worker can start", func(t *testing.T) {
		w := newWorld(t)
		old := w.connectSocket(0)
		testkit.Must(t, w.e.workers.wait(t.Context()))
		old.c.beginTakeover(old.b, takenOver)
		if !old.c.hasFinished() {
			t.Error("nothing ends the previous connection")
		}
	})
}

// markCounter counts the takeovers that wait for its input.
type markCounter struct {
	*client
	marks int
}

func (m *markCounter) MarkInput() func() bool {
	m.marks++
	return func() bool { return false }
}

func TestTakeoverWaitsOnlyOnceAndOnlyForAClient(t *testing.T) {
	for name, tt := range map[string]struct {
		prepare  func(old *Conn)
		isBridge bool
		marks    int
	}{
		"client": {marks: 1},
		"ended":  {prepare: func(old *Conn) { old.End(ReasonKicked, "") }},
		"bridge": {isBridge: true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
				l, id := w.l, "p"
				if tt.isBridge {
					l, id = w.e.Outbox("bridge").Listener(), w.e.Outbox("bridge").s.clientID
				}
				old := &markCounter{client: &client{t: t, w: w, v: packet.V311, b: w.e.NewBatch()}}
				var err error
				old.c, err = l.Accept(ConnInfo{}, old)
				testkit.Must(t, err)
				old.hello(id, persistent)
				if tt.prepare != nil {
					tt.prepare(old.c)
				}
				for range 2 {
					old.c.beginTakeover(old.b, takenOver)
					old.b.Flush()
				}
				if old.marks != tt.marks {
					t.Errorf("got %d waits for input, want %d", old.marks, tt.marks)
				}
			})
		})
	}
}

// Bans and the like do not apply to the node's own connections.
func TestTakeoverByABridgeIsNotRechecked(t *testing.T) {
	w := newWorld(t)
	w.l = w.e.Outbox("bridge").Listener()
	id := w.e.Outbox("bridge").s.clientID
	bridge := w.connect(packet.V311, id, persistent)
	w.e.SetLoginCheck(func(Login) string { return "unknown" })
	if got := bridge.c.recheckAfterTakeover(&handshake{req: ConnectRequest{ClientID: id}}, true); got != packet.Success {
		t.Errorf("got %v, want success", got)
	}
}

// Otherwise a read could begin between the check for a handler and the end, and the end would interrupt it.
func TestTakeoverCutsOffASilentConnection(t *testing.T) {
	w := newWorld(t)
	old := w.connect(packet.V311, "p")
	old.c.beginTakeover(old.b, takenOver)
	if isCutOff := old.c.activity.Load()&inputCutOff != 0; !isCutOff || !old.c.hasFinished() {
		t.Errorf("got cut off: %t, and finished: %t, want both", isCutOff, old.c.hasFinished())
	}
}

func TestBusyConnectionStaysTheOccupant(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		old := w.connect(packet.V311, "p")
		old.c.beginHandling()
		old.c.beginTakeover(old.b, takenOver)
		synctest.Wait()
		if old.c.ended.Load() {
			t.Error("the connection was ended while its input was being handled")
		}
		old.c.End(ReasonKicked, "")
		old.c.finish() // as the handler before this one may
		if w.e.sessions.occupant("p", nil) != old.c {
			t.Error("the client ID is free while its input is being handled")
		}
		start := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if old.c.pollInput(ctx, func() bool { return false }) || time.Since(start) > 0 {
			t.Error("the takeover waits for the input of a connection that has ended")
		}
		old.c.endHandling()
		if n := len(w.e.sessions.ending.of); n != 0 {
			t.Errorf("%d finished connections are remembered", n)
		}
	})
}

// The session of the old connection ends first, and another client takes its place in the table.
func TestTakeoverKeepsItsPlaceAtTheSessionLimit(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		s := *w.e.settings.Load()
		s.MaxSessions = 1
		testkit.Must(t, w.e.Configure(s))
		old := w.connect(packet.V311, "p")
		old.c.beginHandling()
		next := w.reconnect()
		old.c.End(ReasonKicked, "")
		w.connect(packet.V311, "rival")
		old.c.endHandling()
		next.answered(packet.Success)
	})
}

// Only a client that will resume a connected session holds its place in the share groups.
func TestTakeoverKeepsMembershipsOnlyToResume(t *testing.T) {
	w := newWorld(t)
	connected, ended := w.connect(packet.V311, "connected", persistent), w.connect(packet.V311, "ended", persistent)
	ended.hangUp()
	resuming, clean := w.connect(packet.V311, "resuming", persistent), w.connect(packet.V311, "clean")
	w.l = w.e.Outbox("bridge").Listener()
	bridge := w.connect(packet.V311, w.e.Outbox("bridge").s.clientID, persistent)
	for _, tt := range []struct {
		next, old *client
		want      int32
	}{{resuming, connected, 1}, {resuming, ended, 0}, {clean, connected, 0}, {bridge, connected, 0}} {
		release := tt.next.c.keepMemberships(tt.old.c)
		if got := tt.old.c.session.successors.Load(); got != tt.want {
			t.Errorf("%s after %s: got %d successors, want %d", tt.next.c.session.clientID, tt.old.c.session.clientID, got, tt.want)
		}
		release(tt.next.b)
		tt.next.b.Flush()
	}
}
