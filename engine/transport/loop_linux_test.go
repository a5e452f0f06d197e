package transport

import (
	"context"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// holder is told once to read on while it still holds, and gets more input in between.
type holder struct {
	s    *sock
	more func()
	got  chan string
}

func (h *holder) Feed(_ *engine.Batch, p []byte) engine.Next {
	if len(p) == 0 {
		return engine.ReadOn
	}
	h.got <- string(p)
	if h.more == nil {
		return engine.ReadOn
	}
	h.s.loop.do(h.more) // before the socket is attended to
	h.more = nil
	h.s.Resume()
	return engine.Hold
}
func (h *holder) Writable(*engine.Batch)      {}
func (h *holder) Closed(*engine.Batch, error) {}

// TestInputWhileHeld: epoll does not tell by itself of input that came while nobody waited for it, if it was asked in
// the same round for what was before.
func TestInputWhileHeld(t *testing.T) {
	e, err := engine.New(engine.Options{Node: "n@h"})
	if err != nil {
		t.Fatal(err)
	}
	d, err := New(e, Options{Loops: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close(context.Background())
	l, err := d.Open(ListenOptions{Address: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	dialed := make(chan net.Conn, 1)
	h := &holder{got: make(chan string, 2), more: func() {
		if _, err := (<-dialed).Write([]byte("second")); err != nil {
			t.Error(err)
		}
	}}
	if err := l.ServeFunc(func(_ engine.ConnInfo, c engine.Transport) (Endpoint, error) {
		h.s = c.(*sock)
		return h, nil
	}); err != nil {
		t.Fatal(err)
	}
	peer, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer peer.Close()
	dialed <- peer
	if _, err := peer.Write([]byte("first")); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"first", "second"} {
		select {
		case got := <-h.got:
			if got != want {
				t.Fatalf("got %q, want %q", got, want)
			}
		case <-time.After(testkit.Timeout):
			t.Fatalf("%s input does not come", want)
		}
	}
}

func TestDefaultLoops(t *testing.T) {
	for _, tc := range []struct {
		procs, descriptors int
		memory             uint64
		want               int
	}{
		{1, 1 << 20, 0, 1},
		{8, 768, 1 << 30, 7},
		{192, 1 << 20, 0, 191},
		{192, 1 << 20, 64 << 30, 191},
		{192, 1 << 20, 128 << 20, 8},
		{192, 768, 64 << 30, 12},
		{192, 48, 8 << 20, 1},
	} {
		if got := defaultLoops(tc.procs, tc.descriptors, tc.memory); got != tc.want {
			t.Errorf("%+v: got %d loops", tc, got)
		}
	}
}

func TestLateWakeSparesReusedDescriptor(t *testing.T) {
	e, err := engine.New(engine.Options{Node: "n@h"})
	testkit.Must(t, err)
	d, err := New(e, Options{Loops: 1})
	testkit.Must(t, err)
	testkit.Must(t, d.Close(t.Context()))
	r, w, err := os.Pipe()
	testkit.Must(t, err)
	defer r.Close()

	l := d.loops.all[0]
	l.wakeFD = int(w.Fd()) // as if the kernel had reused the number
	l.asleep.Store(true)   // as a caller saw it before the loop ended
	l.wake()

	testkit.Must(t, w.Close())
	if got, err := io.ReadAll(r); err != nil || len(got) > 0 {
		t.Errorf("the descriptor's next owner got % x, %v, want nothing", got, err)
	}
}
