package engine

import (
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// go doc shows no fields or methods for an alias, so the comment of Message has to list them.
func TestMessageCommentListsItsMembers(t *testing.T) {
	source, err := os.ReadFile("message.go")
	if err != nil {
		t.Fatal(err)
	}
	var want []string
	for f := range reflect.TypeFor[Message]().Fields() {
		if f.IsExported() {
			want = append(want, f.Name+" +"+regexp.QuoteMeta(strings.ReplaceAll(f.Type.String(), "uint8", "byte")))
		}
	}
	for m := range reflect.TypeFor[*Message]().Methods() {
		want = append(want, `func \(m \*Message\) `+m.Name+`\(`)
	}
	for _, line := range want {
		if !regexp.MustCompile("//\t" + line).Match(source) {
			t.Errorf("the comment of Message has no line that matches %s", line)
		}
	}
}

// A queued message that has taken over its input buffer must not be overwritten by later input.
func TestAssembledMessagesStayIntact(t *testing.T) {
	w := newWorld(t)
	s := w.connect(packet.V5, "s", func(c *packet.Connect) { c.ReceiveMaximum = 1 })
	s.subscribe("t", 1)
	p := w.connect(packet.V5, "p")
	for round := range 3 { // later rounds use recycled buffers
		var input []byte
		var payloads []string
		for i, size := range []int{largePayload - 1, largePayload, largePayload + 1, 50_000, 50_000, 65_530, 10, 50_000, 900_000, 900_000} {
			payloads = append(payloads, strings.Repeat(string(rune('A'+10*round+i)), size))
			input = (&packet.Publish{Topic: []byte("t"), QoS: 1, PacketID: uint16(i + 1), Payload: []byte(payloads[i])}).Append(input, packet.V5)
		}
		for part := range slices.Chunk(input, 7000) {
			p.raw(part)
		}
		for _, payload := range payloads {
			s.expect("t", payload, 1)
		}
	}
}
