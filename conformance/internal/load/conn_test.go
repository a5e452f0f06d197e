package load

import (
	"bufio"
	"bytes"
	"net"
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// With several event loops, another client's message can be sent between a new subscription and its SUBACK.
func TestMessagesMayPrecedeSuback(t *testing.T) {
	message := func(topic string) []byte { return wire.Publish{Topic: topic}.Bytes(4) }
	suback := []byte{wire.TypeSuback << 4, 3, 0, 1, 0}
	input := slices.Concat(message("a"), message("b"), suback, message("c"))
	socket, _ := net.Pipe()
	defer socket.Close()
	c := &Conn{nc: socket, r: bufio.NewReader(bytes.NewReader(input)), v: 4}
	_, err := c.Want(wire.TypeSuback)
	testkit.Must(t, err)
	for _, want := range []string{"a", "b", "c"} {
		if p, err := c.Read(); err != nil || p.Topic != want {
			t.Fatalf("got %v, %v, want a message on %s", p, err, want)
		}
	}
}
