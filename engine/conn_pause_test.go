package engine

import (
	"bytes"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// socket is a client whose packets wait while the engine has paused it, as they do in the kernel.
type socket struct {
	*client
	unread            []packet.Packet
	pending           atomic.Int32 // the length of unread
	holds             int
	isHeld            bool
	isReset, isHungUp atomic.Bool
	isBackedUp        atomic.Bool // the receive window is full
}

func (s *socket) Unread() int {
	if s.isBackedUp.Load() {
		return 64 << 10
	}
	return 2 // a PINGREQ
}

func (s *socket) WasReset() bool     { return s.isReset.Load() }
func (s *socket) IsPeerClosed() bool { return s.isHungUp.Load() || s.isReset.Load() }

func (s *socket) MarkInput() (isFed func() bool) {
	if s.pending.Load() == 0 {
		return nil
	}
	return func() bool { return s.pending.Load() == 0 }
}

func (w *world) dialSocket() *socket {
	s := &socket{client: &client{t: w.t, w: w, v: packet.V311, b: w.e.NewBatch()}}
	var err error
	s.c, err = w.l.Accept(ConnInfo{}, s)
	testkit.Must(w.t, err)
	return s
}

// connectSocket connects the persistent client p, which has a will.
func (w *world) connectSocket(keepAlive uint16) *socket {
	s := w.dialSocket()
	s.hello("p", persistent, keepAliveOf(keepAlive), func(c *packet.Connect) { c.Will = &packet.Will{Topic: "t", Payload: []byte("will")} })
	return s
}

// send adds to the unread packets, and reads them one by one until the engine pauses the socket.
func (s *socket) send(list ...packet.Packet) {
	s.unread = append(s.unread, list...)
	synctest.Wait()
	for !s.isClosed() {
		var next Next
		switch {
		case s.isHeld && s.isResumed():
			next = s.raw(nil)
		case !s.isHeld && len(s.unread) > 0:
			next = s.say(s.unread[0])
			s.unread = s.unread[1:]
		default:
			s.pending.Store(int32(len(s.unread)))
			return
		}
		if s.isHeld = next != ReadOn; s.isHeld {
			s.holds++
		}
		synctest.Wait()
	}
}

// isResumed reports whether the engine has ended every pause so far.
func (s *socket) isResumed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.resumed >= s.holds
}

// pass advances both the bubble and the engine, and serves s meanwhile.
func (s *socket) pass(d time.Duration) {
	const step = 50 * time.Millisecond
	for ; d > 0; d -= step {
		time.Sleep(step)
		synctest.Wait()
		s.w.pass(step)
		s.send()
	}
}

// skipPingresps removes the PINGRESP packets that have arrived, and returns their number.
func (p *client) skipPingresps() int {
	p.decode()
	before := len(p.got)
	p.got = slices.DeleteFunc(p.got, func(m packet.Packet) bool { return m.Type() == packet.TypePingresp })
	return before - len(p.got)
}

// pauses has each kind of pause. After begin, a client needs at least ten seconds for pausedMessages. isReleased says that the pause ends
// when the client has left.
var pauses = map[string]struct {
	begin      func(t *testing.T, w *world, s *socket)
	isReleased bool
}{
	"publish limit": {begin: func(t *testing.T, w *world, _ *socket) {
		z := DefaultZone()
		z.PublishLimit = RateLimit{Rate: 1}
		testkit.Must(t, w.e.SetZone(DefaultZoneName, z))
	}},
	"byte limit": {begin: func(t *testing.T, w *world, _ *socket) {
		o := *w.l.options()
		o.ByteLimit = RateLimit{Rate: burstyRead}
		testkit.Must(t, w.l.Configure(o))
	}},
	"back end": {begin: func(_ *testing.T, w *world, _ *socket) {
		w.e.AddTopicSource("http", 0, patientOracle{topicOracle{&oracle{}}})
	}},
	"rule": {begin: func(_ *testing.T, w *world, _ *socket) {
		w.e.SetDeriver(deriverFunc(func(d *Derivation) error {
			if d.CanOffload() {
				return ErrOffload
			}
			if d.Offloaded() {
				time.Sleep(time.Second)
			}
			return nil
		}))
	}},
	"peer": {isReleased: true, begin: func(_ *testing.T, w *world, _ *socket) {
		w.e.links.pace.remote.Store(&audiences{"t": minAudience})
		w.e.links.pace.owed.Store(maxOwed)
		w.e.links.pace.confirming.pausing = true
		w.e.router.generation.Add(1)
	}},
	"pager": {isReleased: true, begin: func(_ *testing.T, w *world, s *socket) {
		w.e.pager.pagingOut.pausing = true
		s.c.Do(func(b *Batch) {
			s.c.yieldToPager(b)
			s.c.startBlocking(b)
		})
	}},
	"store's cleaner": {isReleased: true, begin: func(_ *testing.T, w *world, s *socket) {
		w.e.AddHooks("congest", Hooks{Publish: func(*Message) (bool, packet.ReasonCode) {
			w.e.space.congested.Store(true)
			s.b.congesting = burstyRead
			return false, packet.Success
		}})
	}},
}

type patientOracle struct{ topicOracle }

func (patientOracle) AuthLimits() AuthLimits { return AuthLimits{Timeout: time.Hour} }

type deriverFunc func(*Derivation) error

func (deriverFunc) Match(string) any                                { return true }
func (f deriverFunc) Derive(d *Derivation, _ *Message, _ any) error { return f(d) }

const pausedMessages = 100

func TestEveryPauseFollowsOneRule(t *testing.T) {
	for name, pause := range pauses {
		run := func(outcome string, test func(t *testing.T, w *world, s *socket, watcher *client)) {
			t.Run(name+"/"+outcome, func(t *testing.T) {
				bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
					watcher := w.connect(packet.V311, "watcher")
					watcher.subscribe("t", 0)
					s := w.connectSocket(10)
					pause.begin(t, w, s)
					s.send(slices.Repeat([]packet.Packet{pub("t", string(make([]byte, burstyRead)), 0, 0)}, pausedMessages)...)
					s.send(&packet.Disconnect{})
					test(t, w, s, watcher)
				})
			})
		}
		checkEnd := func(t *testing.T, w *world, s *socket, watcher *client, counter Metric) {
			s.pass(time.Second)
			if s.isClosed() != pause.isReleased {
				t.Fatalf("after a second, closed is %v", s.isClosed())
			}
			s.pass(blockedInputTimeout + time.Second)
			got, forced := payloads(watcher.take(-1), "t"), w.e.Metrics()[counter]
			hasWill := slices.Contains(got, "will")
			isHandled := len(got) == pausedMessages && !hasWill && forced == 0
			isDropped := len(got) < pausedMessages && forced == 1
			if !s.isClosed() || isHandled != pause.isReleased || isDropped == pause.isReleased {
				t.Errorf("got %d messages, will: %v, forced: %d, closed: %v", len(got), hasWill, forced, s.isClosed())
			}
		}
		run("keep-alive", func(t *testing.T, _ *world, s *socket, _ *client) {
			for i := range 3 {
				s.pass(2500 * time.Millisecond)
				if n := s.skipPingresps(); n == 0 || n > 2 || s.isClosed() {
					t.Fatalf("period %d: got %d PINGRESP, closed: %v", i, n, s.isClosed())
				}
			}
		})
		run("keep-alive with a backlog", func(t *testing.T, _ *world, s *socket, _ *client) {
			s.isBackedUp.Store(true)
			if s.pass(7500 * time.Millisecond); s.skipPingresps() > 0 {
				t.Error("got an early PINGRESP, which would reset the socket of a job that has exited")
			}
			if s.pass(time.Second); s.skipPingresps() == 0 {
				t.Error("got no PINGRESP before the end of the keep-alive period")
			}
		})
		run("reset", func(t *testing.T, w *world, s *socket, watcher *client) {
			s.isReset.Store(true)
			checkEnd(t, w, s, watcher, ResetsForced)
		})
		run("takeover", func(t *testing.T, w *world, s *socket, watcher *client) {
			next := w.reconnect()
			checkEnd(t, w, s, watcher, TakeoversForced)
			next.answered(packet.Success)
		})
	}
}

// A job sends its messages and a DISCONNECT, and exits. Its socket is reset if it has unread output, or as soon as it gets some.
func TestJobThatHasExitedKeepsItsMessages(t *testing.T) {
	for name, c := range map[string]struct{ hasWill, subscribes, isReset, isDropped bool }{
		"closed with a will":        {hasWill: true},
		"reset":                     {isReset: true},
		"reset with a will":         {isReset: true, hasWill: true, isDropped: true},
		"reset with a subscription": {isReset: true, subscribes: true, isDropped: true},
	} {
		for _, pause := range []string{"publish limit", "byte limit", "rule"} {
			t.Run(name+"/"+pause, func(t *testing.T) {
				bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
					watcher := w.connect(packet.V311, "watcher")
					watcher.subscribe("t", 0)
					s := w.dialSocket()
					s.hello("p", keepAliveOf(10), func(p *packet.Connect) {
						if c.hasWill {
							p.Will = &packet.Will{Topic: "t", Payload: []byte("will")}
						}
					})
					if c.subscribes {
						s.subscribe("other", 0)
					}
					pauses[pause].begin(t, w, s)
					const count = 20
					s.send(slices.Repeat([]packet.Packet{pub("t", string(make([]byte, burstyRead)), 0, 0)}, count)...)
					s.send(&packet.Disconnect{})
					s.isHungUp.Store(true)
					s.isReset.Store(c.isReset)
					got := 0
					for i := 0; i < 2*count && !s.isClosed(); i++ {
						s.pass(time.Second)
						if s.skipPingresps() > 0 {
							s.isReset.Store(true)
						}
						got += len(watcher.take(-1))
					}
					if !s.isClosed() || (got != count) != c.isDropped {
						t.Errorf("got %d of %d messages, closed: %v", got, count, s.isClosed())
					}
				})
			})
		}
	}
}

// The last packets of the old connection are still in a load balancer when the new CONNECT arrives.
func TestTakeoverAwaitsAnActiveSocket(t *testing.T) {
	for name, c := range map[string]struct {
		silence, transit time.Duration
		waits            bool
		want             []string
	}{
		"late packets":  {900 * time.Millisecond, 200 * time.Millisecond, true, []string{"last"}},
		"two devices":   {0, 300 * time.Millisecond, true, []string{"will"}},
		"half-open one": {time.Second, 0, false, []string{"will"}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
				watcher := w.connect(packet.V311, "watcher")
				watcher.subscribe("t", 0)
				old := w.connectSocket(10)
				old.pass(c.silence)
				next := w.dialSocket()
				next.send(&packet.Connect{Version: packet.V311, ClientID: "p"})
				if c.waits {
					next.silent()
				}
				old.pass(c.transit)
				old.send(pub("t", "last", 0, 0), &packet.Disconnect{})
				next.answered(packet.Success)
				if got := payloads(watcher.take(-1), "t"); !slices.Equal(got, c.want) {
					t.Errorf("got %q, want %q", got, c.want)
				}
			})
		})
	}
}
