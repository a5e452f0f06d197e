// Package transporttest is a conformance suite for the drivers of package transport, with any combination of TLS and
// codec. It checks each clause of the engine.Transport contract, using a small fake endpoint in place of the engine.
package transporttest

import (
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// A Carrier is a transport under test: an open listener and a way to connect to it.
type Carrier struct {
	Listener *transport.Listener
	// Dial opens a client connection. Bytes written to it reach the fake endpoint, and the endpoint's output can be
	// read from it.
	Dial func() (net.Conn, error)
	// Reset closes a connection with a TCP reset. If it is nil, [CaseReset] is skipped.
	Reset func(net.Conn)
	// Close closes the driver and waits for it.
	Close func()
}

// CaseReset names the case that needs [Carrier.Reset].
const CaseReset = "reset by the peer"

// Eventually polls until ok returns true, and fails the test if that takes too long.
func Eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	testkit.Eventually(t, what, ok)
}

// Run runs the suite, calling open once for each case.
func Run(t *testing.T, open func(t *testing.T) Carrier) { RunExcept(t, open) }

// RunExcept is [Run] without the named cases, which do not apply to the carrier.
func RunExcept(t *testing.T, open func(t *testing.T) Carrier, except ...string) {
	for _, c := range []struct {
		name string
		run  func(t *testing.T, w *fixture)
	}{
		{"echo in pieces of all sizes", echoPieces},
		{"a megabyte both ways", megabyte},
		{"short writes to a slow reader", slowReader},
		{"hold and resume", holdResume},
		{"resume before the hold is answered", earlyResume},
		{"close delivers what was written before", closeAfterOutput},
		{"close from within Feed", closeInFeed},
		{"close during writes of others", closeDuringWrites},
		{"stop then close", stopThenClose},
		{"graceful close by the peer", peerEnds},
		{"final data and close from the peer together", peerEndsSpeaking},
		{CaseReset, peerResets},
		{"refused by the core", refusedByCore},
		{"closing the listener leaves connections", listenerCloses},
		{"closing the driver ends connections", driverCloses},
		{"a thousand connections", thousand},
	} {
		if slices.Contains(except, c.name) {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			before := runtime.NumGoroutine()
			w := &fixture{T: t, Carrier: open(t)}
			c.run(t, w)
			w.Carrier.Close()
			w.mu.Lock()
			defer w.mu.Unlock()
			for i, e := range w.ends {
				if n := e.closed.Load(); n != 1 {
					t.Errorf("connection %d of %d: Closed was called %d times, want 1", i, len(w.ends), n)
				}
				if e.late.Load() {
					t.Errorf("connection %d: called after Closed", i)
				}
				if e.overlap.Load() {
					t.Errorf("connection %d: concurrent calls", i)
				}
			}
			testkit.Eventually(t, "goroutines are gone", func() bool { return runtime.NumGoroutine() <= before })
		})
	}
}

// fixture is the state of one test case.
type fixture struct {
	*testing.T
	Carrier
	mu   sync.Mutex
	ends []*endpoint // under mu
}

// serve starts accepting connections. make sets up the endpoint of each one.
func (w *fixture) serve(make func(e *endpoint)) {
	w.Helper()
	err := w.Listener.ServeFunc(func(_ engine.ConnInfo, t engine.Transport) (transport.Endpoint, error) {
		e := &endpoint{t: t, done: newSignal()}
		make(e)
		w.mu.Lock()
		w.ends = append(w.ends, e)
		w.mu.Unlock()
		return e, nil
	})
	if err != nil {
		w.Fatal("serve:", err)
	}
}

func (w *fixture) dial() net.Conn {
	w.Helper()
	c, err := w.Dial()
	if err != nil {
		w.Fatal("dial:", err)
	}
	if err := c.SetDeadline(time.Now().Add(testkit.Timeout)); err != nil {
		w.Fatal("set deadline:", err)
	}
	return c
}

// endpoint is the fake engine side of one connection.
type endpoint struct {
	t    engine.Transport
	feed func(p []byte) engine.Next // nil echoes the input
	done *signal
	err  error // the error passed to Closed; valid after done

	inCall          atomic.Int32
	overlap, late   atomic.Bool
	closed          atomic.Int32
	feeds, writable atomic.Int64

	mu      sync.Mutex
	pending []byte // under mu: output that the transport has not accepted yet
	failed  error  // under mu
}

type signal struct{ c chan struct{} }

func newSignal() *signal { return &signal{make(chan struct{})} }

func (s *signal) set() { close(s.c) }

func (s *signal) wait(t *testing.T, what string) {
	t.Helper()
	select {
	case <-s.c:
	case <-time.After(testkit.Timeout):
		buf := make([]byte, 64<<10)
		t.Fatalf("timed out after %v waiting until: %s\n%s", testkit.Timeout, what, buf[:runtime.Stack(buf, true)])
	}
}

func (e *endpoint) enter() {
	if e.inCall.Add(1) != 1 {
		e.overlap.Store(true)
	}
	if e.closed.Load() != 0 {
		e.late.Store(true)
	}
}

// Feed calls the test's feed function, or echoes p if there is none.
func (e *endpoint) Feed(_ *engine.Batch, p []byte) engine.Next {
	e.enter()
	defer e.inCall.Add(-1)
	e.feeds.Add(1)
	if e.feed != nil {
		return e.feed(p)
	}
	e.send(p)
	return engine.ReadOn
}

// Writable sends the pending output.
func (e *endpoint) Writable(*engine.Batch) {
	e.enter()
	defer e.inCall.Add(-1)
	e.writable.Add(1)
	e.send(nil)
}

// Closed records that the connection has ended.
func (e *endpoint) Closed(_ *engine.Batch, err error) {
	e.enter()
	defer e.inCall.Add(-1)
	e.err = err
	if e.closed.Add(1) == 1 {
		e.done.set()
	}
}

// send writes the pending output and then p, split in two to exercise vectored writes.
func (e *endpoint) send(p []byte) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.failed != nil {
		return
	}
	p = append(e.pending, p...)
	if len(p) == 0 {
		return
	}
	half := len(p) / 2
	n, err := e.t.Write([][]byte{p[:half], nil, p[half:]})
	e.failed = err
	e.pending = p[n:]
}

func (e *endpoint) left() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.pending)
}
