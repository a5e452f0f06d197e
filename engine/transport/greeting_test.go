package transport_test

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// greeter speaks first, as soon as it has a carrier, and ends the connection when all is said.
type greeter struct {
	t    engine.Transport
	left int
}

func (g *greeter) talk() {
	for g.left > 0 {
		n, err := g.t.Write([][]byte{make([]byte, min(g.left, 1<<20))})
		g.left -= n
		if err != nil || n == 0 {
			return
		}
	}
	g.t.Close()
}

func (g *greeter) Feed(*engine.Batch, []byte) engine.Next { return engine.ReadOn }
func (g *greeter) Writable(*engine.Batch)                 { g.talk() }
func (g *greeter) Closed(*engine.Batch, error)            {}

// TestGreeting: what is written before the connection is on its loop goes out whole, also where it is more than the
// system takes.
func TestGreeting(t *testing.T) {
	const size = 32 << 20
	for name, o := range map[string]transport.Options{"loops": {Loops: 2}, "goroutines": {Goroutines: true}} {
		t.Run(name, func(t *testing.T) {
			l := open(t, newDriver(t, o), transport.ListenOptions{Address: "127.0.0.1:0"})
			if err := l.ServeFunc(func(_ engine.ConnInfo, carrier engine.Transport) (transport.Endpoint, error) {
				g := &greeter{carrier, size}
				g.talk()
				return g, nil
			}); err != nil {
				t.Fatal(err)
			}
			c, err := net.Dial("tcp", l.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if err := c.SetDeadline(time.Now().Add(testkit.Timeout)); err != nil {
				t.Fatal(err)
			}
			if n, err := io.Copy(io.Discard, c); n != size {
				t.Errorf("got %d bytes, %v, want %d", n, err, size)
			}
		})
	}
}
