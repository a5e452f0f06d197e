package engine_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/inproc"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestMemoryPressureRejectsOnlyWhatWouldBeQueued(t *testing.T) {
	w := newWorld(t)
	offline, online := w.connect(packet.V5, "offline"), w.connect(packet.V5, "online")
	offline.say(sub("queued", 1), sub("$share/g/shared", 1))
	online.say(sub("live", 1))
	p := w.connect(packet.V5, "p", clean)
	retained := func(topic, payload string) *packet.Publish {
		m := pub(topic, payload, 1, 1)
		m.Retain = true
		return m
	}
	p.say(pub("queued", "before", 1, 1), retained("old", "1"))
	w.commit()
	offline.hangUp()
	p.all()
	online.all()

	w.e.SetMemoryPressure(engine.MemoryHigh)
	for _, tc := range []struct {
		m    *packet.Publish
		want string
	}{
		{pub("queued", "x", 1, 1), "PUBACK #1 0x97"},
		{pub("queued", "x", 2, 1), "PUBREC #1 0x97"},
		{pub("shared", "x", 1, 1), "PUBACK #1 0x97"},
		{retained("new", "x"), "PUBACK #1 0x97"},
		{retained("old", "2"), "PUBACK #1 0x10"},
		{pub("live", "x", 1, 1), "PUBACK #1"},
	} {
		p.say(tc.m)
		w.commit()
		p.want(tc.want)
	}
	online.want("PUBLISH live=x q1 #1")
	p.say(pub("queued", "x", 0, 0))
	old := w.connect(packet.V311, "old", clean)
	old.say(pub("queued", "x", 1, 1))
	if !old.closed {
		t.Error("an MQTT 3.1.1 publisher was not disconnected")
	}
	if err := w.e.Delay(&engine.Message{}, "t", w.now()); !errors.Is(err, engine.ErrQuota) {
		t.Errorf("Delay: got %v, want ErrQuota", err)
	}
	if s, _ := w.e.Session("offline"); s.QueueLen+s.Inflight != 1 {
		t.Errorf("the offline session has %d messages, want the one from before", s.QueueLen+s.Inflight)
	}
	if n := w.e.Metrics()[engine.MemoryRejected]; n != 7 {
		t.Errorf("%d rejections are counted, want 7", n)
	}

	w.e.SetMemoryPressure(engine.MemoryNormal)
	p.say(pub("queued", "after", 1, 1))
	w.commit()
	p.want("PUBACK #1")
}

func TestMemoryPressureBoundsSlowConsumers(t *testing.T) {
	for pressure, most := range map[engine.MemoryPressure]int{engine.MemoryHigh: 60, engine.MemoryCritical: 1} {
		w := newWorld(t)
		w.connect(packet.V5, "slow", clean).say(sub("t", 1))
		w.e.SetMemoryPressure(pressure)
		p := w.connect(packet.V5, "p", clean)
		for range 200 {
			p.say(pub("t", strings.Repeat("x", 1023), 1, 1))
		}
		if s, _ := w.e.Session("slow"); s.QueueLen != most {
			t.Errorf("pressure %d: %d messages are queued, want %d", pressure, s.QueueLen, most)
		}
	}
}

func TestMemoryPressureCountsUnacknowledgedMessages(t *testing.T) {
	w := newWorld(t)
	w.connect(packet.V5, "late", clean).say(sub("t", 1))
	w.e.SetMemoryPressure(engine.MemoryHigh)
	p := w.connect(packet.V5, "p", clean)
	p.all()
	p.say(pub("t", strings.Repeat("x", 900<<10), 1, 1), pub("t", strings.Repeat("x", 900<<10), 1, 2))
	p.want("PUBACK #1", "PUBACK #2 0x97")
}

// Clients that resume a session free memory, so they are always accepted.
func TestCriticalMemoryRejectsNewPersistentSessions(t *testing.T) {
	w := newWorld(t)
	w.connect(packet.V5, "known").hangUp()
	w.e.SetMemoryPressure(engine.MemoryCritical)
	known, unknown, transient := w.connect(packet.V5, "known"), w.connect(packet.V5, "new"), w.connect(packet.V5, "clean", clean)
	w.commit()
	known.want("CONNACK 0x0 true")
	unknown.want("CONNACK 0x97 false")
	transient.want("CONNACK 0x0 false")
}

func TestDelayedLimitIsNamedAndCounted(t *testing.T) {
	w := newWorld(t)
	testkit.Must(t, w.e.EnableDelayed(engine.DelayedOptions{MaxMessages: 1}))
	var why string
	w.e.AddHooks("test", engine.Hooks{
		Publish: func(m *engine.Message) (bool, packet.ReasonCode) {
			if w.e.Delay(m, "later", m.At.Add(time.Hour)) != nil {
				return true, packet.QuotaExceeded
			}
			return true, packet.Success
		},
		Happened: func(ev engine.ClientEvent) { why = ev.Text },
	})
	w.connect(packet.V311, "p", clean).say(pub("t", "", 1, 1), pub("t", "", 1, 2))
	if n := w.e.Metrics()[engine.DelayedRejected]; n != 1 || !strings.Contains(why, "delayed messages") {
		t.Errorf("%d rejections with the explanation %q, want one that names the limit", n, why)
	}
}

// A QoS 0 message cannot be rejected, so it is dropped even if the zone would deliver it with a higher QoS.
func TestMemoryPressureBoundsUpgradedMessages(t *testing.T) {
	w := newWorld(t)
	z, _ := w.e.Zone(engine.DefaultZoneName)
	z.UpgradeQoS = true
	testkit.Must(t, w.e.SetZone(engine.DefaultZoneName, z))
	offline := w.connect(packet.V5, "offline")
	offline.say(sub("t", 1))
	w.commit()
	offline.hangUp()
	w.e.SetMemoryPressure(engine.MemoryHigh)
	w.connect(packet.V5, "p", clean).say(pub("t", "x", 0, 0))
	if s, _ := w.e.Session("offline"); s.QueueLen != 0 || w.e.Metrics()[engine.MemoryRejected] != 1 {
		t.Errorf("%d messages are queued and %d counted, want 0 and 1", s.QueueLen, w.e.Metrics()[engine.MemoryRejected])
	}
}

func TestMemoryPressureIgnoresNoLocalSubscriptions(t *testing.T) {
	w := newWorld(t)
	o := w.e.Outbox("bridge") // its subscriptions are No Local, and it is offline
	testkit.Must(t, o.Collect([]string{"t"}, false))
	w.e.SetMemoryPressure(engine.MemoryHigh)
	if _, err := w.e.Publish(&engine.Message{Topic: "t", QoS: 1, From: o.ClientID()}); err != nil {
		t.Errorf("a message that nobody would queue was rejected: %v", err)
	}
}

func TestMemoryPressureFindsConnectedGroupMember(t *testing.T) {
	w := newWorld(t)
	for i := range 300 {
		c := w.connect(packet.V5, fmt.Sprint("member", i))
		c.say(sub("$share/g/t", 1))
		if i < 260 {
			c.hangUp()
		}
	}
	w.commit()
	w.e.SetMemoryPressure(engine.MemoryHigh)
	if _, err := w.e.Publish(&engine.Message{Topic: "t", QoS: 1}); err != nil {
		t.Errorf("a message for a group with connected members was rejected: %v", err)
	}
}

func TestMemoryPressureRejectsImports(t *testing.T) {
	w := newWorld(t)
	w.e.SetMemoryPressure(engine.MemoryHigh)
	for qos := range packet.QoS(2) {
		m := &engine.Message{Topic: "t", Payload: []byte("x"), QoS: qos}
		_, err := w.e.ImportSession(t.Context(), engine.ImportedSession{ClientID: "c", Queue: []*engine.Message{m}})
		if _, exists := w.e.Session("c"); exists || !errors.Is(err, engine.ErrQuota) {
			t.Errorf("ImportSession with QoS %d: got %v, session %v; want ErrQuota and no session", qos, err, exists)
		}
		if err := w.e.Retain(m); !errors.Is(err, engine.ErrQuota) || w.e.RetainedOf("t") != nil {
			t.Errorf("Retain with QoS %d: got %v, want ErrQuota and no message", qos, err)
		}
	}
}

// The client of a handover is about to read its queue, so only critical pressure stops the handover.
func TestMemoryPressureAndHandover(t *testing.T) {
	for pressure, want := range map[engine.MemoryPressure]error{engine.MemoryHigh: nil, engine.MemoryCritical: engine.ErrQuota} {
		e, err := engine.New(engine.Options{})
		testkit.Must(t, err)
		defer e.Close(context.Background())
		l, err := e.AddListener(engine.ListenerOptions{Name: "external", Protocol: "mqtt:tcp"})
		testkit.Must(t, err)
		done := make(chan struct{})
		e.SetPredecessor(&engine.Predecessor{Take: func(ctx context.Context, h *engine.Handover) error {
			defer close(done)
			if _, err := h.Begin(ctx); err != nil {
				t.Error(err)
				return err
			}
			e.SetMemoryPressure(pressure)
			err := h.Add(ctx, []*packet.Publish{{Topic: []byte("t")}})
			if s, _ := e.Session("c"); !errors.Is(err, want) || (s.QueueLen == 1) != (want == nil) {
				t.Errorf("pressure %d: got %v and %d queued messages, want %v", pressure, err, s.QueueLen, want)
			}
			return err
		}})
		c, err := inproc.Dial(l, engine.ConnInfo{}, nil)
		testkit.Must(t, err)
		defer c.Close()
		testkit.Must(t, c.Send(&packet.Connect{ClientID: "c", SessionExpiry: 60}))
		<-done
	}
}
