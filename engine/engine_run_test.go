package engine

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// An engine whose clients are silent ticks rarely, and still meets a deadline that arises between two ticks.
func TestIdleEngineTicksRarely(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		var ticks atomic.Int64
		w := newWorld(t, func(o *Options) {
			o.Now = time.Now
			o.ClockCorrection = func(time.Time) time.Duration { ticks.Add(1); return 0 } // each tick calls it once
		})
		go w.e.Run(t.Context())
		w.connect(packet.V5, "silent", func(c *packet.Connect) { c.KeepAlive = 3600 })
		time.Sleep(35 * time.Second) // until after the timeout for CONNECT and a heartbeat in $SYS
		ticks.Store(0)
		time.Sleep(20 * time.Second)
		if n := ticks.Load(); n > 25 {
			t.Errorf("the idle engine ticked %d times in 20 s, want about 20", n)
		}

		for delay := 50 * time.Millisecond; delay < 4*time.Second; delay += 370 * time.Millisecond {
			fired, begun := make(timerSignal, 1), time.Now()
			w.e.setTimer(&timer{Owner: fired}, w.e.time()+int64(delay))
			<-fired
			if late := time.Since(begun) - delay; late < 0 || late > 200*time.Millisecond {
				t.Errorf("a timer of %v fired %v late", delay, late)
			}
			time.Sleep(1300 * time.Millisecond)
		}
	})
}

// timerSignal is a timer's owner that reports when it fires.
type timerSignal chan struct{}

func (s timerSignal) fire(*Batch) { s <- struct{}{} }

// timerFunc is a timer's owner that calls a function.
type timerFunc func()

func (f timerFunc) fire(*Batch) { f() }

// Timers that expire together and take seconds delay neither the next tick nor a timer that expires in it.
func TestBurstOfTimersDelaysNoOtherWork(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		const burst = 50 * timersPerRound
		w := newWorld(t, func(o *Options) { o.Now = time.Now })
		var fired atomic.Int64
		begun, ended := make(chan struct{}), make(chan struct{})
		slow := timerFunc(func() {
			switch n := fired.Add(1); {
			case n == 1:
				close(begun)
			case n == burst:
				close(ended)
			case n%100 == 0:
				time.Sleep(10 * time.Millisecond)
			}
		})
		for range burst {
			w.e.setTimer(&timer{Owner: slow}, w.e.time()+int64(time.Second))
		}
		go w.e.Run(t.Context())
		<-begun
		later := make(chan int64, 1)
		w.e.setTimer(&timer{Owner: timerFunc(func() { later <- fired.Load() })}, w.e.time())
		if n := <-later; n == burst {
			t.Errorf("a later timer waited for all %d timers of the burst", n)
		}
		<-ended
	})
}

// A process that did not run for a while, or whose clock was set, does not blame its clients for silence: they get
// their keep alive anew.
func TestStallIsNoSilence(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		var slept atomic.Int64
		w := newWorld(t, func(o *Options) { o.Now = func() time.Time { return time.Now().Add(time.Duration(slept.Load())) } })
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- w.e.Run(ctx) }()
		c := w.connect(packet.V5, "c", func(c *packet.Connect) { c.KeepAlive = 10 })
		time.Sleep(1550 * time.Millisecond) // between two ticks, so that the same one notices the stall in each run
		slept.Store(int64(time.Hour))
		time.Sleep(14 * time.Second)
		if c.isClosed() {
			t.Error("closed within the keep alive after a stall")
		}
		time.Sleep(2 * time.Second)
		if !c.isClosed() {
			t.Error("not closed, though silent for 1.5 times the keep alive after a stall")
		}
		time.Sleep(5 * time.Second)
		c = w.connect(packet.V5, "brief", func(c *packet.Connect) { c.KeepAlive = 1 })
		slept.Add(int64(5 * time.Second)) // before the first tick of its watch
		if time.Sleep(time.Second); c.isClosed() {
			t.Error("closed within a short keep alive after a stall")
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}
