package engine

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

func TestTrace(t *testing.T) {
	w := newWorld(t)
	var byClient, byTopic []string
	stop1 := w.e.Trace(TraceFilter{ClientID: "p"}, func(e TraceEvent) { byClient = append(byClient, strings.TrimSpace(fmt.Sprintln(e.Type, e.Sent))) })
	stop2 := w.e.Trace(TraceFilter{Topic: "a/#"}, func(e TraceEvent) {
		byTopic = append(byTopic, fmt.Sprintln(e.ClientID, e.Sent, e.Topic, e.QoS, e.Size))
	})
	s := w.connect(packet.V311, "s")
	s.subscribe("#", 0)
	p := w.connect(packet.V311, "p")
	p.say(pub("a/b", "xyz", 1, 1), pub("b", "", 0, 0), &packet.Pingreq{})
	stop1()
	stop2()
	p.say(&packet.Pingreq{}, &packet.Disconnect{})
	if got := strings.Join(byClient, " "); got != "CONNECT false CONNACK true PUBLISH false PUBACK true PUBLISH false PINGREQ false" {
		t.Errorf("by client: got %s", got)
	}
	if got := strings.Join(byTopic, ""); got != "p false a/b 1 3\ns true a/b 0 3\n" {
		t.Errorf("by topic: got %s", got)
	}
	if w.e.traces.Load() != nil {
		t.Error("traces are left")
	}
}
