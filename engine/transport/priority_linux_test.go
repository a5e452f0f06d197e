package transport

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// feedFunc is an endpoint that only handles input.
type feedFunc func(p []byte) engine.Next

func (f feedFunc) Feed(_ *engine.Batch, p []byte) engine.Next { return f(p) }
func (feedFunc) Writable(*engine.Batch)                       {}
func (feedFunc) Closed(*engine.Batch, error)                  {}

// A subscriber's input arrives after that of four publishers. It is read early, and not again while the engine holds it.
func TestPrioritizedSocketIsReadBetweenOthers(t *testing.T) {
	e, err := engine.New(engine.Options{Node: "n@h"})
	testkit.Must(t, err)
	d, err := New(e, Options{Loops: 1, ReadBuffer: turnInput / 2})
	testkit.Must(t, err)
	defer d.Close(context.Background())
	l, err := d.Open(ListenOptions{Address: "127.0.0.1:0"})
	testkit.Must(t, err)
	accepted, order := make(chan *sock), ""
	testkit.Must(t, l.ServeFunc(func(_ engine.ConnInfo, s engine.Transport) (Endpoint, error) {
		accepted <- s.(*sock)
		return feedFunc(func(p []byte) engine.Next {
			order += string(p[:1])
			return engine.Hold
		}), nil
	}))
	var clients []net.Conn
	var socks []*sock
	for range 5 {
		c, err := net.Dial("tcp", l.Addr().String())
		testkit.Must(t, err)
		defer c.Close()
		clients, socks = append(clients, c), append(socks, <-accepted)
	}
	loop, paused, result := socks[0].loop, make(chan struct{}), make(chan string)
	resume, cancel := context.WithCancel(t.Context())
	defer cancel()
	loop.do(func() {
		close(paused)
		<-resume.Done()
	})
	<-paused
	loop.requestTurn(time.Second)
	if loop.requestTurn(time.Second + 2*overdueTurn) {
		t.Error("other loops wait although no subscriber is behind")
	}
	socks[4].Prioritize(time.Hour)
	for i, c := range clients {
		input := make([]byte, turnInput/2+1) // one byte remains after the first read
		input[0] = "pppps"[i]
		_, err := c.Write(input)
		testkit.Must(t, err)
		testkit.Eventually(t, "the input to arrive", func() bool { return socks[i].Unread() == len(input) })
	}
	for _, age := range []time.Duration{0, 2 * overdueTurn, stuckTurn} {
		if got, want := loop.requestTurn(time.Second+age), age == 2*overdueTurn; got != want {
			t.Errorf("other loops wait after %v: got %v, want %v", age, got, want)
		}
	}
	loop.priority.dueSince.Store(0) // the loop must also find the subscriber by itself
	loop.do(func() { result <- order })
	cancel()
	if got := <-result; got != "ppspp" {
		t.Errorf("got the reads %q, want ppspp", got)
	}
}
