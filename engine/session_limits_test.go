package engine

import (
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestFullQueueDropsQoS0First(t *testing.T) {
	w := newWorld(t)
	s := w.connect(packet.V311, "s", persistent)
	s.subscribe("cmd", 1)
	s.subscribe("weather", 0)
	s.hangUp()
	w.publishCount("cmd", 3, 1)
	w.publishCount("weather", 2000, 0)
	got := w.connect(packet.V311, "s", persistent).take(-1)
	if cmd := payloads(got, "cmd"); len(cmd) != 3 {
		t.Errorf("got the commands %v, want 3", cmd)
	}
	if weather := payloads(got, "weather"); len(weather) != 997 || weather[0] != "1003" {
		t.Errorf("got %d QoS 0 messages, want the newest 997", len(weather))
	}
}

func TestQoS0NeverDisplacesAcknowledgedMessage(t *testing.T) {
	w := newWorld(t, zone(func(z *Zone) { z.MaxQueueLen = 2 }))
	s := w.connect(packet.V311, "s", persistent)
	s.subscribe("t", 1)
	s.hangUp()
	w.publishCount("t", 2, 1)
	w.publish("t", "volatile", 0)
	if got := payloads(w.connect(packet.V311, "s", persistent).take(-1), "t"); !slices.Equal(got, []string{"0", "1"}) {
		t.Errorf("got %v, want 0 and 1", got)
	}
	if n := w.e.Metrics()[MessagesDropped]; n != 1 {
		t.Errorf("%d messages were counted as dropped, want 1", n)
	}
}

func TestConnectedClientLosesNothingInBurst(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	for qos := range packet.QoS(3) {
		w := newWorld(t)
		s := w.connect(packet.V311, "s")
		s.subscribe("t", qos)
		s.end.Limit(0)
		for range 6000 {
			w.publish("t", strings.Repeat("x", 1500), qos)
		}
		s.writable(-1)
		if n := len(s.take(-1)); n != 6000 {
			t.Errorf("QoS %d: got %d messages, want 6000", qos, n)
		}
	}
}

func TestDefaultQueueLenCountsFromTheDisconnect(t *testing.T) {
	w := newWorld(t)
	s := w.connect(packet.V311, "s", persistent)
	s.subscribe("t", 1)
	w.publishCount("t", 3032, 1)
	s.hangUp()
	w.publishCount("t", 1005, 1)
	if info, _ := w.e.Session("s"); info.QueueLen != 4000 || info.QueueDropped != 5 || info.MaxQueue != 1000 {
		t.Errorf("got %+v, want 4000 queued, 5 dropped and a limit of 1000", info)
	}
}

func TestStalledQoS0SubscriberIsBounded(t *testing.T) {
	w := newWorld(t, settings(func(s *Settings) { s.MaxOutput = 1 }), zone(func(z *Zone) { z.MaxQueueLen = 0 }))
	s := w.connect(packet.V311, "s")
	s.subscribe("t", 0)
	s.end.Limit(0)
	w.connect(packet.V311, "p").raw(slices.Repeat(pub("t", "", 0, 0).Append(nil, packet.V311), 1+maxQueuedQoS0+10))
	if info, _ := w.e.Session("s"); info.QueueLen != maxQueuedQoS0 || w.e.Metrics()[OutputDropped] != 10 || len(w.e.Alarms().List()) != 1 {
		t.Errorf("got %+v and the alarms %v, want a full queue, 10 dropped messages and an alarm", info, w.e.Alarms().List())
	}
}

func TestRefuseWhenFull(t *testing.T) {
	for _, filter := range []string{"t", "$share/g/t"} {
		w := newWorld(t, zone(func(z *Zone) { z.MaxQueueLen, z.RefuseWhenFull = 2, true }))
		s := w.connect(packet.V5, "s", persistent)
		s.subscribe(filter, 1)
		s.hangUp()
		p := w.connect(packet.V5, "p", func(c *packet.Connect) { c.Will = &packet.Will{Topic: "t", Payload: []byte("will"), QoS: 1} })
		p.say(pub("t", "volatile", 0, 0), pub("t", "a", 1, 1), pub("t", "b", 1, 2), pub("t", "c", 1, 3))
		for _, code := range []packet.ReasonCode{packet.Success, packet.Success, packet.QuotaExceeded} {
			if a := want[*packet.Ack](p); a.Code != code {
				t.Errorf("%s: got %s, want %v", filter, show(a), code)
			}
		}
		old := w.connect(packet.V311, "old")
		old.say(pub("t", "d", 1, 1))
		old.silent()
		if !old.isClosed() {
			t.Errorf("%s: the MQTT 3.1.1 publisher is still connected", filter)
		}
		p.hangUp()
		if got := payloads(w.connect(packet.V5, "s", persistent).take(-1), "t"); !slices.Equal(got, []string{"a", "b", "will"}) {
			t.Errorf("%s: got %v, want a, b and the will", filter, got)
		}
	}
}

// The automatic limit is a part of the store's capacity, which falls when the copies of other nodes fill the disk.
func TestAutomaticLimitOfAnOutboxCoversItsBacklog(t *testing.T) {
	w := newWorld(t)
	o := w.e.Outbox("bridge")
	o.Limit(0, DefaultQueueBytes)
	m := message.Keep(&Message{Topic: "t", Payload: make([]byte, 1<<20)})
	o.s.mu.Lock()
	defer o.s.mu.Unlock()
	for o.s.queue.Bytes() < 2*o.DefaultMaxBytes() {
		o.s.queue.Push(0, slot{Msg: m.Ref(), QoS: 1})
	}
	if got := o.s.zoneLimit(o.s.policy()).Bytes; got != o.s.queue.Bytes() {
		t.Errorf("got a limit of %d bytes, want the backlog's %d", got, o.s.queue.Bytes())
	}
}
