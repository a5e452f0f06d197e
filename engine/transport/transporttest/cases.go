package transporttest

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// random returns n reproducible pseudorandom bytes.
func random(n int) []byte {
	p := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{byte(n), byte(n >> 8)}).Read(p) // it never fails
	return p
}

// exchange writes out in chunks of up to most bytes and checks that it is echoed.
func exchange(t *testing.T, c net.Conn, out []byte, most int) {
	t.Helper()
	errc := make(chan error, 1)
	go func() {
		r := rand.New(rand.NewPCG(uint64(most), 3))
		for p := out; len(p) > 0; {
			n := min(1+r.IntN(most), len(p))
			if _, err := c.Write(p[:n]); err != nil {
				errc <- err
				return
			}
			p = p[n:]
		}
		errc <- nil
	}()
	got := make([]byte, len(out))
	n, err := io.ReadFull(c, got)
	if err != nil {
		t.Fatalf("read after %d of %d bytes: %v", n, len(out), err)
	}
	if err := <-errc; err != nil {
		t.Fatal("write:", err)
	}
	if !bytes.Equal(got, out) {
		t.Fatal("the echoed bytes differ from those sent")
	}
}

func echoPieces(t *testing.T, w *fixture) {
	w.serve(func(*endpoint) {})
	c := w.dial()
	defer c.Close()
	for _, most := range []int{1, 7, 300, 5000, 100_000} {
		exchange(t, c, random(min(most*50, 400_000)), most)
	}
}

func megabyte(t *testing.T, w *fixture) {
	w.serve(func(*endpoint) {})
	c := w.dial()
	defer c.Close()
	exchange(t, c, random(1<<20), 1<<20)
}

func slowReader(t *testing.T, w *fixture) {
	const total = 24 << 20 // more than the socket buffers hold
	text := random(total)
	ready := newSignal()
	var e *endpoint
	w.serve(func(n *endpoint) {
		e = n
		e.feed = func([]byte) engine.Next { e.send(text); ready.set(); return engine.ReadOn }
	})
	c := w.dial()
	defer c.Close()
	if _, err := c.Write([]byte("go")); err != nil {
		t.Fatal(err)
	}
	ready.wait(t, "the endpoint has written")
	if e.left() == 0 {
		t.Fatalf("the transport accepted all %d bytes although the peer is not reading; its buffer is unbounded", total)
	}
	got, buf := make([]byte, 0, total), make([]byte, 100_000)
	for len(got) < total {
		// Renew the deadline: the transfer is large, and the machine may be busy.
		if err := c.SetDeadline(time.Now().Add(testkit.Timeout)); err != nil {
			t.Fatal(err)
		}
		n, err := c.Read(buf)
		got = append(got, buf[:n]...)
		if err != nil {
			t.Fatalf("read after %d bytes: %v", len(got), err)
		}
	}
	if !bytes.Equal(got, text) {
		t.Fatal("the bytes received differ from those written")
	}
	if e.writable.Load() == 0 {
		t.Fatal("Writable was never called")
	}
}

func holdResume(t *testing.T, w *fixture) {
	var e *endpoint
	var got []byte
	var mu sync.Mutex
	held := newSignal()
	hold := true
	w.serve(func(n *endpoint) {
		e = n
		e.feed = func(p []byte) engine.Next {
			mu.Lock()
			defer mu.Unlock()
			got = append(got, p...)
			if hold {
				hold = false
				held.set()
				return engine.Hold
			}
			return engine.ReadOn
		}
	})
	c := w.dial()
	defer c.Close()
	text := random(300_000)
	go func() { _, _ = c.Write(text) }() // the reading side checks the result
	held.wait(t, "the endpoint has paused reading")
	length := func() int { mu.Lock(); defer mu.Unlock(); return len(got) }
	n := length()
	// The absence of input cannot be polled for, so wait briefly.
	time.Sleep(50 * time.Millisecond)
	if length() != n {
		t.Fatalf("%d bytes were fed after Hold", length()-n)
	}
	e.t.Resume()
	testkit.Eventually(t, "all is fed after Resume", func() bool { return length() == len(text) })
	if !bytes.Equal(got, text) {
		t.Fatal("the bytes fed differ from those sent")
	}
}

func earlyResume(t *testing.T, w *fixture) {
	var n atomic.Int64
	w.serve(func(e *endpoint) {
		e.feed = func(p []byte) engine.Next {
			n.Add(int64(len(p)))
			if len(p) == 0 {
				return engine.ReadOn
			}
			e.t.Resume()
			return engine.Hold
		}
	})
	c := w.dial()
	defer c.Close()
	text := random(500_000)
	if _, err := c.Write(text); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "all is fed", func() bool { return n.Load() == int64(len(text)) })
}

func closeAfterOutput(t *testing.T, w *fixture) {
	text := random(100_000)
	w.serve(func(e *endpoint) {
		e.feed = func([]byte) engine.Next {
			e.send(text)
			e.t.Close()
			return engine.Stop
		}
	})
	c := w.dial()
	defer c.Close()
	// Send more than the endpoint reads, so that the kernel has unread input at the close.
	if _, err := c.Write(random(200_000)); err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(c)
	if err != nil {
		t.Fatalf("after %d bytes: %v", len(got), err)
	}
	if !bytes.Equal(got, text) {
		t.Fatalf("got %d bytes, want the %d that were written before Close", len(got), len(text))
	}
}

func closeInFeed(t *testing.T, w *fixture) {
	w.serve(func(e *endpoint) {
		e.feed = func([]byte) engine.Next {
			e.t.Close()
			e.t.Close()
			if _, err := e.t.Write([][]byte{{1}}); err == nil {
				t.Error("Write after Close: no error")
			}
			return engine.Stop
		}
	})
	c := w.dial()
	defer c.Close()
	if _, err := c.Write([]byte("x")); err != nil {
		t.Fatal(err)
	}
	if n, err := io.Copy(io.Discard, c); n != 0 || err != nil {
		t.Fatalf("got %d bytes, %v; want a clean close", n, err)
	}
}

func closeDuringWrites(t *testing.T, w *fixture) {
	const conns, writers = 20, 4
	var wg sync.WaitGroup
	wg.Add(conns) // before serving, because Add must not race with Wait
	w.serve(func(e *endpoint) {
		defer wg.Done()
		e.feed = func([]byte) engine.Next { return engine.ReadOn }
		for range writers {
			wg.Go(func() {
				for range 200 {
					e.send([]byte("some words of no importance"))
				}
			})
		}
		wg.Go(func() {
			time.Sleep(time.Millisecond) // lands among the writes
			e.t.Close()
		})
	})
	for range conns {
		c := w.dial()
		_, _ = io.Copy(io.Discard, c) // any kind of close is acceptable
		_ = c.Close()
	}
	wg.Wait()
}

func stopThenClose(t *testing.T, w *fixture) {
	stopped := newSignal()
	var e *endpoint
	w.serve(func(n *endpoint) {
		e = n
		e.feed = func([]byte) engine.Next { stopped.set(); return engine.Stop }
	})
	c := w.dial()
	defer c.Close()
	for range 2 {
		if _, err := c.Write([]byte("x")); err != nil {
			t.Fatal(err)
		}
	}
	stopped.wait(t, "the endpoint has stopped reading")
	e.send([]byte("bye"))
	e.t.Close()
	got, err := io.ReadAll(c)
	if err != nil || string(got) != "bye" {
		t.Fatalf("got %q, %v; want bye and a clean close", got, err)
	}
	_ = c.Close()
	e.done.wait(t, "Closed is called")
	if n := e.feeds.Load(); n != 1 {
		t.Errorf("Feed was called %d times, want 1: not after Stop", n)
	}
}

func peerEnds(t *testing.T, w *fixture) {
	var e *endpoint
	accepted := newSignal()
	w.serve(func(n *endpoint) { e = n; accepted.set() })
	c := w.dial()
	exchange(t, c, []byte("hello"), 5)
	accepted.wait(t, "accepted")
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	e.done.wait(t, "Closed is called")
	if e.err != nil {
		t.Fatalf("Closed with %v, want nil", e.err)
	}
}

// peerEndsSpeaking checks that the driver notices an EOF that arrives in the same event as the last input.
func peerEndsSpeaking(t *testing.T, w *fixture) {
	entered, sent := newSignal(), newSignal()
	var e *endpoint
	var got []byte
	accepted := newSignal()
	w.serve(func(n *endpoint) {
		n.feed = func(p []byte) engine.Next {
			if len(got) == 0 {
				entered.set()
				<-sent.c
			}
			got = append(got, p...)
			return engine.ReadOn
		}
		e = n
		accepted.set()
	})
	c := w.dial()
	goOn := sync.OnceFunc(sent.set)
	defer goOn() // in case the test fails first
	if _, err := c.Write([]byte("one ")); err != nil {
		t.Fatal(err)
	}
	entered.wait(t, "the first input is fed")
	if _, err := c.Write([]byte("and last")); err != nil {
		t.Fatal(err)
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	goOn()
	accepted.wait(t, "accepted")
	e.done.wait(t, "Closed is called")
	if string(got) != "one and last" || e.err != nil {
		t.Fatalf("got %q, Closed with %v; want one and last, nil", got, e.err)
	}
}

func peerResets(t *testing.T, w *fixture) {
	if w.Reset == nil {
		t.Skip("this carrier has no reset")
	}
	var e *endpoint
	accepted := newSignal()
	w.serve(func(n *endpoint) { e = n; accepted.set() })
	c := w.dial()
	exchange(t, c, []byte("hello"), 5)
	accepted.wait(t, "accepted")
	w.Reset(c)
	e.done.wait(t, "Closed is called")
	if e.err == nil {
		t.Fatal("Closed without an error after a reset")
	}
}

func refusedByCore(t *testing.T, w *fixture) {
	err := w.Listener.ServeFunc(func(engine.ConnInfo, engine.Transport) (transport.Endpoint, error) {
		return nil, errors.New("full")
	})
	if err != nil {
		t.Fatal(err)
	}
	for range 5 {
		c, err := w.Dial()
		if err != nil {
			continue // rejected during the handshake
		}
		_ = c.SetDeadline(time.Now().Add(testkit.Timeout)) // bounds the read below
		if n, err := c.Read(make([]byte, 1)); err == nil || isTimeout(err) {
			t.Errorf("read %d bytes, %v; want the connection closed", n, err)
		}
		_ = c.Close()
	}
}

func isTimeout(err error) bool {
	var ne net.Error
	return errors.As(err, &ne) && ne.Timeout()
}

func listenerCloses(t *testing.T, w *fixture) {
	w.serve(func(*endpoint) {})
	c := w.dial()
	defer c.Close()
	exchange(t, c, []byte("hello"), 5)
	for range 2 {
		if err := w.Listener.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if c2, err := w.Dial(); err == nil {
		_ = c2.Close()
		t.Error("a closed listener accepts")
	}
	exchange(t, c, []byte("still here"), 5)
}

func driverCloses(t *testing.T, w *fixture) {
	w.serve(func(*endpoint) {})
	var cs []net.Conn
	for range 10 {
		c := w.dial()
		defer c.Close()
		exchange(t, c, []byte("hello"), 5)
		cs = append(cs, c)
	}
	var wg sync.WaitGroup
	for _, c := range cs {
		wg.Go(func() {
			if n, _ := io.Copy(io.Discard, c); n != 0 {
				t.Errorf("read %d unexpected bytes", n)
			}
			_ = c.Close()
		})
	}
	w.Carrier.Close()
	wg.Wait()
}

func thousand(t *testing.T, w *fixture) {
	n := 1000
	if testkit.Race { // it makes handshakes ten times slower
		n = 100
	}
	w.serve(func(*endpoint) {})
	conns := make([]net.Conn, n)
	var wg sync.WaitGroup
	next := make(chan int)
	for range 16 {
		wg.Go(func() {
			for i := range next {
				c, err := w.Dial()
				if err != nil {
					t.Error("dial:", err)
					return
				}
				conns[i] = c
			}
		})
	}
	for i := range n {
		select {
		case next <- i:
		case <-time.After(testkit.Timeout):
			t.Fatal("dialing takes too long")
		}
	}
	close(next)
	wg.Wait()
	for round := range 3 {
		for i, c := range conns {
			if c == nil {
				t.FailNow()
			}
			_ = c.SetDeadline(time.Now().Add(testkit.Timeout)) // bounds the read below
			if _, err := c.Write([]byte{byte(i), byte(round)}); err != nil {
				t.Fatal(err)
			}
		}
		var b [2]byte
		for i, c := range conns {
			if _, err := io.ReadFull(c, b[:]); err != nil || b != [2]byte{byte(i), byte(round)} {
				t.Fatalf("connection %d: got %v, %v", i, b, err)
			}
		}
	}
	for _, c := range conns {
		_ = c.Close()
	}
	testkit.Eventually(t, "all have ended", func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		for _, e := range w.ends {
			if e.closed.Load() == 0 {
				return false
			}
		}
		return len(w.ends) == n
	})
}
