package engine

import (
	"fmt"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

func TestTopicAlias(t *testing.T) {
	w := newWorld(t, zone(func(z *Zone) { z.MaxTopicAlias, z.MaxTopicAliasOut = 3, 2 }))
	s := w.connect(packet.V5, "s", func(c *packet.Connect) { c.TopicAliasMaximum = 10 })
	s.subscribe("#", 0)
	p := w.connect(packet.V5, "p")
	first := pub("a", "1", 0, 0)
	first.TopicAlias = 3
	again := pub("", "2", 0, 0)
	again.TopicAlias = 3
	p.say(first, again, pub("b", "3", 0, 0), pub("c", "4", 0, 0))
	for i, want1 := range []struct {
		topic string
		alias uint16
	}{{"a", 1}, {"", 1}, {"b", 2}, {"c", 0}} {
		m := want[*packet.Publish](s)
		if string(m.Topic) != want1.topic || m.TopicAlias != want1.alias || string(m.Payload) != fmt.Sprint(i+1) {
			t.Errorf("number %d: got %q alias %d %q, want %q alias %d", i, m.Topic, m.TopicAlias, m.Payload, want1.topic, want1.alias)
		}
	}
	for name, m := range map[string]*packet.Publish{"above the maximum": pub("a", "", 0, 0), "unknown": pub("", "", 0, 0)} {
		c := w.connect(packet.V5, "bad")
		m.TopicAlias = 4
		code := packet.TopicAliasInvalid
		if name == "unknown" {
			m.TopicAlias, code = 2, packet.ProtocolError
		}
		c.say(m)
		if d := want[*packet.Disconnect](c); d.Code != code {
			t.Errorf("%s: got %v, want %v", name, d.Code, code)
		}
	}
}
