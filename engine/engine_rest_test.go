package engine

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// restScene is a running engine that may rest, with a publisher and a subscriber of "t".
type restScene struct {
	*world
	publisher, subscriber *client
	ticks                 atomic.Int64
	isNeeded              atomic.Bool // the opposite of Options.MayRest
}

func newRestScene(t *testing.T) *restScene {
	c := &restScene{}
	c.world = newWorld(t, settings(func(s *Settings) { s.SysInterval, s.SysMosquitto = 10*time.Second, true }), func(o *Options) {
		o.Now, o.MayRest = nil, func() bool { return !c.isNeeded.Load() }
		o.ClockCorrection = func(time.Time) time.Duration { c.ticks.Add(1); return 0 } // each tick calls it once
	})
	go c.e.Run(t.Context())
	noKeepAlive := func(p *packet.Connect) { p.KeepAlive = 0 }
	c.publisher, c.subscriber = c.connect(packet.V5, "publisher", noKeepAlive), c.connect(packet.V5, "subscriber", noKeepAlive)
	c.subscriber.subscribe("t", 0)
	c.awaitRest()
	return c
}

// awaitRest returns a second after the polls of a resting engine.
func (c *restScene) awaitRest() {
	synctest.Sleep(periodic.Until(time.Minute) + time.Minute + time.Second)
	if !c.e.scheduler.IsResting() {
		c.t.Fatal("the engine does not rest")
	}
	c.ticks.Store(0)
}

func TestRoutineInputCausesNoTick(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newRestScene(t)
		for range 3000 {
			retained := pub("nobody", "x", 1, 1)
			retained.Retain = true
			c.publisher.say(pub("t", "x", 0, 0), retained, &packet.Pingreq{})
			c.subscriber.expect("t", "x", 0)
			synctest.Sleep(200 * time.Millisecond)
		}
		if n := c.ticks.Load(); n != 10 {
			t.Errorf("got %d ticks in ten minutes, want 10", n)
		}
	})
}

func TestWhatEndsARest(t *testing.T) {
	for name, event := range map[string]func(c *restScene){
		"many rounds": func(c *restScene) {
			for range 4 * busyLoad { // a pool may have several Batches
				c.publisher.say(&packet.Pingreq{})
			}
		},
		"many bytes":      func(c *restScene) { c.publisher.say(pub("nobody", strings.Repeat("x", busyLoad*loadBytes), 0, 0)) },
		"a connection":    func(c *restScene) { c.connect(packet.V5, "new") },
		"a subscription":  func(c *restScene) { c.subscriber.subscribe("u", 0) },
		"an error":        func(c *restScene) { c.publisher.say(ack(packet.TypePuback, 7)) },
		"an alarm":        func(c *restScene) { c.e.Alarms().Raise(alarm.StoreFailed.New("x")) },
		"an event alarm":  func(c *restScene) { c.e.revocation.checksBehind.note(c.e, func() string { return "x" }) },
		"abandoned order": func(c *restScene) { c.e.losses.abandonOrder() },
		"a setting":       func(c *restScene) { testkit.Must(c.t, c.e.Configure(c.e.Settings())) },
		"a zone":          func(c *restScene) { testkit.Must(c.t, c.e.SetZone("other", DefaultZone())) },
		"an outbox":       func(c *restScene) { c.e.Outbox("sink") },
		"a request":       func(c *restScene) { c.e.Wake() },
	} {
		testkit.RunBubble(t, name, func(t *testing.T) {
			c := newRestScene(t)
			event(c)
			if synctest.Sleep(100 * time.Millisecond); c.e.scheduler.IsResting() || c.ticks.Load() == 0 {
				t.Errorf("got resting %t and %d ticks", c.e.scheduler.IsResting(), c.ticks.Load())
			}
		})
	}
}

func TestProblemPreventsARest(t *testing.T) {
	for name, set := range map[string]func(c *restScene, on bool){
		"an alarm": func(c *restScene, on bool) {
			if c.e.Alarms().Clear(alarm.StoreFailed.ID()); on {
				c.e.Alarms().Raise(alarm.StoreFailed.New("x"))
			}
		},
		"the node": func(c *restScene, on bool) { c.isNeeded.Store(on); c.e.Wake() },
	} {
		testkit.RunBubble(t, name, func(t *testing.T) {
			c := newRestScene(t)
			set(c, true)
			if synctest.Sleep(time.Minute); c.ticks.Load() < 60 {
				t.Errorf("got %d ticks in a minute", c.ticks.Load())
			}
			set(c, false)
			c.e.Alarms().Raise(alarm.CPUHighWatermark.New("other programs are busy"))
			c.awaitRest()
		})
	}
}

func TestDeadlinesAreExactDuringARest(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newRestScene(t)
		for delay := 50 * time.Millisecond; delay < time.Hour; delay = delay*2 + 30*time.Millisecond {
			fired, begun := make(timerSignal, 1), time.Now()
			c.e.setTimer(&timer{Owner: fired}, c.e.time()+int64(delay))
			<-fired
			if late := time.Since(begun) - delay; late < 0 || late > 100*time.Millisecond || !c.e.scheduler.IsResting() {
				t.Errorf("a timer of %v fired %v late, resting %t", delay, late, c.e.scheduler.IsResting())
			}
		}
		silent := c.connect(packet.V5, "silent", func(p *packet.Connect) { p.KeepAlive = 100 })
		if synctest.Sleep(150*time.Second - time.Millisecond); silent.isClosed() {
			t.Error("the client timed out early")
		}
		if synctest.Sleep(101 * time.Millisecond); !silent.isClosed() {
			t.Error("the client has not timed out")
		}
	})
}

func TestSysTopicsAreCurrentForTheirReaders(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newRestScene(t)
		synctest.Sleep(40 * time.Second)
		c.subscriber.subscribe("$SYS/broker/uptime", 0)
		for range 20 {
			c.subscriber.expect("$SYS/broker/uptime", fmt.Sprint((c.e.time()-c.e.started)/int64(time.Second), " seconds"), 0)
			synctest.Sleep(10 * time.Second)
		}
		if !c.e.scheduler.IsResting() {
			t.Error("the subscriber keeps the node awake")
		}
	})
}

// A pause of the process that ends just after a keep-alive has expired leaves the client's ping unread.
func TestPauseDuringARestTimesOutNobody(t *testing.T) {
	for _, pause := range []time.Duration{1100 * time.Millisecond, 1900 * time.Millisecond, 2500 * time.Millisecond, 40 * time.Second} {
		testkit.RunBubble(t, pause.String(), func(t *testing.T) {
			var paused atomic.Pointer[chan struct{}]
			w := newWorld(t, func(o *Options) {
				o.MayRest = func() bool { return true }
				o.Now = func() time.Time {
					if resumed := paused.Load(); resumed != nil {
						<-*resumed
					}
					return time.Now()
				}
			})
			go w.e.Run(t.Context())
			c := w.connect(packet.V5, "c", func(p *packet.Connect) { p.KeepAlive = 60 })
			synctest.Sleep(90*time.Second + 150*time.Millisecond - pause)
			resumed := make(chan struct{})
			paused.Store(&resumed)
			synctest.Sleep(pause)
			close(resumed)
			if synctest.Sleep(time.Second); c.isClosed() {
				t.Error("the client has timed out")
			}
		})
	}
}

func TestShortTimeoutRestartsNoKeepAlive(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newRestScene(t)
		silent := c.connect(packet.V5, "silent", func(p *packet.Connect) { p.KeepAlive = 20 })
		for range 3 {
			synctest.Sleep(9900 * time.Millisecond)
			c.connect(packet.V5, "brief", func(p *packet.Connect) { p.KeepAlive = 1 }).hangUp()
		}
		if synctest.Sleep(time.Second); !silent.isClosed() {
			t.Error("not closed, though silent for 1.5 times the keep alive")
		}
	})
}
