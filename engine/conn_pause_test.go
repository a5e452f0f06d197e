package engine

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// socket is a client whose packets wait while the engine does not read, as they do in the kernel.
type socket struct {
	*client
	unread            []packet.Packet
	pending           atomic.Int32 // the length of unread
	holds             int
	isHeld            bool
	isReset, isHungUp atomic.Bool
	isClosing         bool   // the end of the stream follows unread
	afterTick         func() // may be nil
}

func (s *socket) KeepAlive()         {}
func (s *socket) IsPeerClosed() bool { return s.isHungUp.Load() || s.isReset.Load() }

func (s *socket) Write(bufs [][]byte) (int, error) {
	if s.isReset.Load() {
		return 0, syscall.EPIPE
	}
	return s.client.Write(bufs)
}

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

// send adds to the unread packets, and reads them one by one until the engine holds the socket.
func (s *socket) send(list ...packet.Packet) {
	s.unread = append(s.unread, list...)
	synctest.Wait()
	for !s.isClosed() && !s.told {
		var next Next
		switch {
		case s.isHeld && s.isResumed():
			next = s.raw(nil)
		case !s.isHeld && len(s.unread) > 0:
			next = s.say(s.unread[0])
			s.unread = s.unread[1:]
		case !s.isHeld && s.isClosing:
			s.hangUp()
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

// close ends the stream after the packets that were sent.
func (s *socket) close() {
	s.isHungUp.Store(true)
	s.isClosing = true
	s.send()
}

// reset is close for a client that has unread output.
func (s *socket) reset() {
	if s.isReset.Store(true); s.isHeld {
		s.c.Broken(s.b)
		s.b.Flush()
	}
	s.close()
}

// isResumed reports whether the engine has ended every hold so far.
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
		if s.w.pass(step); s.afterTick != nil {
			s.afterTick()
		}
		s.send()
	}
}

// takePingresps removes the PINGRESP packets that have arrived, and returns their number.
func (p *client) takePingresps() int {
	p.decode()
	before := len(p.got)
	p.got = slices.DeleteFunc(p.got, func(m packet.Packet) bool { return m.Type() == packet.TypePingresp })
	return before - len(p.got)
}

// pauses has each kind of pause. After begin, a client needs at least ten seconds for pausedMessages. release ends a pause that would
// otherwise last, and so does a takeover.
var pauses = map[string]struct {
	begin   func(t *testing.T, w *world, s *socket)
	release func(w *world, s *socket)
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
		w.e.AddTopicSource("http", 0, slowSource{})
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
	"peer": {begin: func(_ *testing.T, w *world, _ *socket) {
		w.e.links.pace.remote.Store(&audiences{"t/#": minAudience})
		w.e.links.pace.owed.Store(maxOwed)
		w.e.links.pace.confirming.pausing = true
		w.e.router.generation.Add(1)
	}, release: func(w *world, _ *socket) {
		w.e.links.pace.owed.Store(0)
		w.e.links.pace.wake()
	}},
	"pager": {begin: func(_ *testing.T, w *world, s *socket) {
		w.e.pager.pagingOut.pausing = true
		s.c.Do(func(b *Batch) {
			s.c.yieldToPager(b)
			s.c.startBlocking(b)
		})
	}, release: func(w *world, _ *socket) { w.e.pager.rounds.Add(1) }},
	"store's cleaner": {begin: func(_ *testing.T, w *world, s *socket) {
		s.c.Do(func(b *Batch) { s.c.pauseUntil(b, forCongestion, b.now+int64(time.Hour)) })
		p := s.c.pause.Load()
		w.e.wheel.Stop(&p.timer)
		s.afterTick = func() { // each tick finds that this engine has no store, so the timer fires here instead
			w.e.space.congested.Store(true)
			s.c.Do(p.fire)
			w.e.space.congested.Store(false)
			w.e.wheel.Stop(&p.timer)
		}
	}, release: func(_ *world, s *socket) {
		s.afterTick = nil
		s.c.Do(func(b *Batch) {
			if p := s.c.pause.Load(); p != nil {
				p.fire(b)
			}
		})
	}},
}

// slowSource allows each topic after a second.
type slowSource struct{}

func (slowSource) OnFailure() Verdict { return Deny }

func (slowSource) AskTopic(ctx context.Context, _ *ClientInfo, _ Action, topic string) (Verdict, error) {
	if topic == "t" { // the will
		return Allow, nil
	}
	periodic.Sleep(ctx, time.Second)
	return Allow, ctx.Err()
}

type deriverFunc func(*Derivation) error

func (deriverFunc) Match(string) any                                { return true }
func (f deriverFunc) Derive(d *Derivation, _ *Message, _ any) error { return f(d) }

// pausedMessages of this size are within the largest backlog, and more than one chunk.
const pausedMessages, pausedSize = 40, burstyRead

// pausedJob is a client that has sent pausedMessages into a pause.
type pausedJob struct {
	*socket
	watcher *client
	release func(*world, *socket)
}

func runPaused(t *testing.T, test func(t *testing.T, w *world, j pausedJob)) {
	for name, pause := range pauses {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
				j := pausedJob{w.connectSocket(600), w.connect(packet.V311, "watcher"), pause.release}
				j.watcher.subscribe("t/#", 0)
				pause.begin(t, w, j.socket)
				for i := range pausedMessages {
					j.send(pub(fmt.Sprint("t/", i), string(make([]byte, pausedSize)), 1, uint16(i+1)))
				}
				test(t, w, j)
			})
		})
	}
}

// finish lets the pause end, and returns the topics that the watcher has received.
func (j pausedJob) finish() []string {
	if j.release != nil {
		j.release(j.w, j.socket)
	}
	for range 2 * pausedMessages {
		if !j.isClosed() {
			j.pass(time.Second)
		}
	}
	return j.topics()
}

func (j pausedJob) topics() (out []string) {
	for _, m := range j.watcher.take(-1) {
		out = append(out, string(m.Topic))
	}
	return out
}

func jobTopics(n int) (out []string) {
	for i := range n {
		out = append(out, fmt.Sprint("t/", i))
	}
	return out
}

func TestPausedClientGetsOnePingrespForEachPingreq(t *testing.T) {
	runPaused(t, func(t *testing.T, w *world, j pausedJob) {
		for range 2 {
			if j.pass(4 * time.Second); j.takePingresps() != 0 || j.isClosed() {
				t.Fatalf("a silent client got a PINGRESP, or was closed: %v", j.isClosed())
			}
			if j.send(&packet.Pingreq{}); j.takePingresps() != 1 {
				t.Fatal("a PINGREQ behind the backlog was not answered at once")
			}
		}
		j.send(&packet.Disconnect{})
		if got := j.finish(); !slices.Equal(got, jobTopics(pausedMessages)) || j.takePingresps() != 0 {
			t.Errorf("got %q, or a second answer to a PINGREQ", got)
		}
		if m := w.e.Metrics(); m[PacketsPingreq] != 2 || m[PacketsPingresp] != 2 {
			t.Errorf("counted %d PINGREQ and %d PINGRESP, want 2 of each", m[PacketsPingreq], m[PacketsPingresp])
		}
	})
}

func TestEndOfAConnectionIsItsLastPacket(t *testing.T) {
	for name, end := range map[string]struct {
		disconnects bool
		act         func(*socket)
	}{
		"DISCONNECT":             {true, func(*socket) {}},
		"DISCONNECT and a close": {true, (*socket).close},
		"DISCONNECT and a reset": {true, (*socket).reset},
		"close":                  {false, (*socket).close},
		"reset":                  {false, (*socket).reset},
	} {
		t.Run(name, func(t *testing.T) {
			runPaused(t, func(t *testing.T, w *world, j pausedJob) {
				want := append(jobTopics(pausedMessages), "t")
				if end.disconnects {
					j.send(&packet.Disconnect{})
					want = want[:pausedMessages]
				}
				end.act(j.socket)
				j.pass(blockedInputTimeout + time.Second)
				got := j.topics()
				if len(got) >= pausedMessages || w.l.Info().CurrentConnections != 2 || w.e.Backlogs().Ended != 1 {
					t.Errorf("the end has evaded the pause or the limit on connections: got %d messages, and %+v", len(got), w.e.Backlogs())
				}
				if got = append(got, j.finish()...); !slices.Equal(got, want) || !j.isClosed() {
					t.Errorf("got %q, closed: %v, want %q", got, j.isClosed(), want)
				}
				if m := w.e.Metrics(); m[MessagesDropped] != 0 || w.e.Backlogs() != (Backlogs{}) {
					t.Errorf("got %d dropped messages and %+v, want none", m[MessagesDropped], w.e.Backlogs())
				}
			})
		})
	}
}

func TestEndByTheNodeCountsTheBacklog(t *testing.T) {
	for name, end := range map[string]func(t *testing.T, w *world, j pausedJob){
		"kick": func(_ *testing.T, _ *world, j pausedJob) { j.c.End(ReasonKicked, "") },
		"kick after a close": func(_ *testing.T, _ *world, j pausedJob) {
			j.close()
			j.c.End(ReasonKicked, "")
		},
		"takeover": func(t *testing.T, w *world, j pausedJob) {
			j.close()
			next := w.reconnect()
			j.pass(time.Second)
			if isReleased := j.release != nil; j.isClosed() != isReleased {
				t.Errorf("after a second, closed is %v", j.isClosed())
			}
			j.pass(blockedInputTimeout)
			next.answered(packet.Success)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runPaused(t, func(t *testing.T, w *world, j pausedJob) {
				j.pass(time.Second)
				if end(t, w, j); !j.isClosed() {
					t.Fatal("the connection has not ended")
				}
				j.pass(2 * time.Second) // a rule may be running
				got, m := j.finish(), w.e.Metrics()
				handled := pausedMessages - int(m[InputDropped])
				if want := append(jobTopics(handled), "t"); !slices.Equal(got, want) || m[MessagesDropped] != m[InputDropped] {
					t.Errorf("got %q and %d dropped messages, want %q", got, m[MessagesDropped], want)
				}
				wasForced := name == "takeover" && handled < pausedMessages
				if (m[TakeoversForced] == 1) != wasForced {
					t.Errorf("got %d forced takeovers, with %d messages handled", m[TakeoversForced], handled)
				}
			})
		})
	}
}

func TestClosingDoesNotEvadeTheByteLimit(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		const seconds = 12
		j := pausedJob{socket: w.connectSocket(0), watcher: w.connect(packet.V311, "watcher")}
		j.watcher.subscribe("t/#", 0)
		pauses["byte limit"].begin(t, w, j.socket)
		message := pub("t/0", string(make([]byte, seconds*burstyRead)), 0, 0).Append(nil, packet.V311)
		for part := range slices.Chunk(message, burstyRead) {
			j.raw(part)
		}
		j.send(&packet.Disconnect{})
		j.close()
		if j.pass((seconds - 3) * time.Second); j.isClosed() {
			t.Fatal("the message has passed faster than the limit allows")
		}
		if j.pass(5 * time.Second); !slices.Equal(j.topics(), jobTopics(1)) {
			t.Error("the message has not arrived at the rate of the limit")
		}
	})
}

func TestReconnectKeepsABurstBehindTheByteLimit(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		const seconds = 12
		j := pausedJob{socket: w.connectSocket(0), watcher: w.connect(packet.V311, "watcher")}
		j.watcher.subscribe("t/#", 0)
		pauses["byte limit"].begin(t, w, j.socket)
		for i := range seconds {
			j.send(pub(fmt.Sprint("t/", i), string(make([]byte, burstyRead)), 0, 0))
		}
		j.send(&packet.Disconnect{})
		j.close()
		next := w.dialSocket()
		next.send(&packet.Connect{Version: packet.V311, ClientID: "p"})
		next.pass(blockedInputTimeout)
		next.answered(packet.Success)
		if got := j.topics(); !slices.Equal(got, jobTopics(seconds)) {
			t.Errorf("got %q, want all %d messages", got, seconds)
		}
	})
}

func TestEndInTheMiddleOfAReadCountsTheRest(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		s := w.connectSocket(0)
		w.e.AddHooks("kick", Hooks{Publish: func(*Message) (bool, packet.ReasonCode) {
			s.c.End(ReasonKicked, "")
			return false, packet.Success
		}})
		s.say(pub("a", "", 0, 0), pub("b", "", 0, 0), &packet.Pingreq{}, pub("c", "", 0, 0))
		if got := w.e.Metrics()[InputDropped]; got != 2 {
			t.Errorf("got %d dropped messages, want 2", got)
		}
	})
}

func TestShareGroupPassesOverAMemberThatHasLeft(t *testing.T) {
	for name, end := range map[string]func(*socket){
		"DISCONNECT": func(s *socket) { s.send(&packet.Disconnect{}) },
		"close":      (*socket).close,
		"failed write": func(s *socket) {
			s.isReset.Store(true)
			s.send(&packet.Pingreq{})
		},
		"reset beyond the bound": func(s *socket) {
			s.send(pub("t", string(make([]byte, maxBacklog)), 0, 0), pub("t", "", 0, 0))
			s.reset()
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
				s, other := w.connectSocket(0), w.connect(packet.V311, "other")
				s.subscribe("$share/g/tasks", 1)
				other.subscribe("$share/g/tasks", 1)
				pauses["publish limit"].begin(t, w, s)
				s.send(slices.Repeat([]packet.Packet{pub("t", "", 0, 0)}, 5)...)
				end(s)
				for i := range 20 {
					_, err := w.e.Publish(&Message{Topic: "tasks", QoS: packet.QoS(i % 2)})
					testkit.Must(t, err)
				}
				if got := len(other.take(-1)); got != 20 || s.isClosed() {
					t.Errorf("the other member got %d of 20 tasks, and closed is %v", got, s.isClosed())
				}
			})
		})
	}
}

func TestUnreadRepliesDoNotBlockTheBacklogOfAClosedConnection(t *testing.T) {
	for name, end := range map[string]func(*socket){"close": (*socket).close, "reset": (*socket).reset} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
				j := pausedJob{socket: w.connectSocket(0), watcher: w.connect(packet.V311, "watcher")}
				j.watcher.subscribe("t/#", 0)
				j.writable(0)
				for w.e.Metrics()[OutputHolds] == 0 {
					j.raw(bytes.Repeat([]byte{0xc0, 0}, 32<<10))
				}
				j.send(pub("t/0", "", 1, 1))
				if got := j.topics(); len(got) > 0 {
					t.Fatalf("got %q during the pause", got)
				}
				end(j.socket)
				if got := j.finish(); !slices.Equal(got, []string{"t/0", "t"}) {
					t.Errorf("got %q, want the message and then the will", got)
				}
			})
		})
	}
}

func TestBacklogsShareTheirBudget(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		const budget = 20 << 20
		w.e.readAhead.limit = budget
		pauses["publish limit"].begin(t, w, nil)
		message := pub("t", string(make([]byte, 1000)), 0, 0).Append(nil, packet.V311)
		stream := bytes.Repeat(message, 3*maxBacklog/len(message))
		// flood sends as much as the engine reads, and returns the size of the backlog that results.
		flood := func(id string) int64 {
			s, before := w.dialSocket(), w.e.Backlogs().Bytes
			s.hello(id)
			for rest, next := stream, ReadOn; next == ReadOn; {
				n := min(s.c.ReadLimit(), maxChunk)
				next, rest = s.raw(rest[:n]), rest[n:]
			}
			return w.e.Backlogs().Bytes - before
		}
		if got := flood("first"); got < maxBacklog || got > maxBacklog+minBacklog {
			t.Errorf("the first backlog has %d bytes, want %d", got, maxBacklog)
		}
		for i := range 30 {
			flood(fmt.Sprint("large", i))
		}
		if got := flood("modest"); got < 100<<10 {
			t.Errorf("thirty large backlogs leave only %d bytes for the next", got)
		}
		const many = 300
		for i := range many {
			if got := flood(fmt.Sprint("late", i)); got < minBacklog {
				t.Fatalf("client %d got %d bytes, want at least %d", i, got, minBacklog)
			}
		}
		if got := w.e.Backlogs().Bytes; got < budget || got > budget+many*2*minBacklog {
			t.Errorf("the backlogs have %d bytes, want the budget and a small amount for each", got)
		}

		watcher, s := w.connect(packet.V311, "watcher"), w.dialSocket()
		watcher.subscribe("large", 0)
		s.hello("last")
		s.say(pub("t", "", 0, 0), pub("t", "", 0, 0))
		if s.send(&packet.Pingreq{}); s.takePingresps() != 1 {
			t.Error("a small backlog has no room for a PINGREQ")
		}
		s.pass(time.Second)
		large := pub("large", string(make([]byte, 100*minBacklog)), 0, 0).Append(nil, packet.V311)
		for len(large) > 0 {
			n := min(s.c.ReadLimit(), len(large))
			if s.raw(large[:n]) == Hold {
				s.pass(time.Second)
			}
			large = large[n:]
		}
		if len(watcher.take(-1)) != 1 {
			t.Error("a packet that is larger than its share was not delivered")
		}
	})
}

// The scan must agree with the parser, or a PINGREQ would get no answer or two.
func FuzzPacketScanner(f *testing.F) {
	f.Add([]byte("\x30\x05\x00\x01t\xc0\x00\xc0\x00\xc0\x80\x00\xe0\x00\xc0\x00"), uint8(1))
	f.Add([]byte("\xc0\x00\xc0\x01x\xc0\x00"), uint8(3))
	f.Fuzz(func(t *testing.T, stream []byte, size uint8) {
		var got, want sighting
		s := packetScanner{version: packet.V311}
		for part := range slices.Chunk(stream, int(size)+1) {
			s.scan(part, &got)
		}
		for len(stream) > 0 && !want.disconnects {
			h, n, err := packet.ParseHeader(packet.V311, stream)
			if err != nil || n+h.Remaining > len(stream) {
				break
			}
			want.packets++
			if h.Type == packet.TypeDisconnect {
				want.cancelsWill = new(packet.Disconnect).Decode(packet.V311, h.Flags, stream[n:n+h.Remaining]) == nil
			}
			if h.Type == packet.TypePingreq && new(packet.Pingreq).Decode(packet.V311, h.Flags, stream[n:n+h.Remaining]) != nil {
				break
			}
			switch stream = stream[n+h.Remaining:]; h.Type {
			case packet.TypePublish:
				want.messages++
			case packet.TypePingreq:
				want.pings++
			case packet.TypeDisconnect:
				want.disconnects = true
			}
		}
		if got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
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

func TestPausedClientReachesItsKeepAlive(t *testing.T) {
	runPaused(t, func(t *testing.T, w *world, j pausedJob) {
		j.c.SetKeepAlive(2)
		for range 2 {
			j.pass(2 * time.Second)
			j.send(&packet.Pingreq{})
		}
		if j.pass(2 * time.Second); j.isClosed() {
			t.Fatal("a client that keeps its keep-alive was closed")
		}
		j.pass(1500 * time.Millisecond)
		got := j.topics()
		if !j.isClosed() || w.e.Backlogs().Ended != 1 || slices.Contains(got, "t") {
			t.Fatalf("got %q and %+v, closed: %v, want a closed socket and no will yet", got, w.e.Backlogs(), j.isClosed())
		}
		j.hangUp()
		if j.release != nil {
			j.release(w, j.socket)
		}
		j.pass(2 * pausedMessages * time.Second)
		if got = append(got, j.topics()...); !slices.Equal(got, append(jobTopics(pausedMessages), "t")) || w.l.Info().ShutdownCount[ReasonKeepAlive] != 1 {
			t.Errorf("got %q and the reasons %v, want all messages, and then the will of a timeout", got, w.l.Info().ShutdownCount)
		}
	})
}

func TestKeepAliveWaitsWhileTheNodeDoesNotRead(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		s := w.connectSocket(2)
		pauses["publish limit"].begin(t, w, s)
		w.e.readAhead.limit = 0
		for range 20 {
			s.send(pub("t/x", string(make([]byte, 2*minBacklog)), 0, 0))
		}
		if s.pass(15 * time.Second); s.isClosed() {
			t.Error("a client whose packets are unread was closed")
		}
	})
}

func TestDisconnectInTheBacklogCancelsTheWill(t *testing.T) {
	for code, wills := range map[packet.ReasonCode]int{packet.NormalDisconnection: 0, packet.DisconnectWithWill: 1} {
		bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
			s, watcher := w.dialSocket(), w.connect(packet.V311, "watcher")
			s.v = packet.V5
			s.hello("p", func(c *packet.Connect) { c.Will = &packet.Will{Topic: "wills"} })
			watcher.subscribe("wills", 0)
			pauses["publish limit"].begin(t, w, s)
			for range 5 {
				s.send(pub("t/x", "x", 0, 0))
			}
			s.send(&packet.Disconnect{Code: code, Reason: "bye"})
			s.c.End(ReasonKicked, "")
			if got := len(watcher.take(-1)); got != wills {
				t.Errorf("got %d wills after a DISCONNECT with %v, want %d", got, code, wills)
			}
		})
	}
}

func TestBacklogsOfClientsThatHaveLeftTakeNoReadAhead(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		const budget, jobSize = 1 << 20, 32 << 10
		w.e.readAhead.limit = budget
		pauses["publish limit"].begin(t, w, nil)
		runJobs := func(name string, n int) {
			for i := range n {
				s := w.dialSocket()
				s.hello(fmt.Sprint(name, i))
				for range 32 {
					s.send(pub("t/x", string(make([]byte, jobSize/32)), 0, 0))
				}
				s.close()
			}
			w.pass(100 * time.Millisecond)
		}
		hasAlarm := func() bool { return w.e.readAhead.fullAt != 0 }
		if runJobs("early", endedBacklogFactor*budget/jobSize); w.e.readAhead.share() != budget/backlogDivisor || hasAlarm() {
			t.Errorf("got a share of %d bytes beside %+v, want %d", w.e.readAhead.share(), w.e.Backlogs(), budget/backlogDivisor)
		}
		if runJobs("late", 100); w.e.Backlogs().Bytes > (endedBacklogFactor+1)*budget+100*minBacklog || !hasAlarm() {
			t.Errorf("got %+v, alarm: %v, want a bound and the alarm", w.e.Backlogs(), hasAlarm())
		}
	})
}
