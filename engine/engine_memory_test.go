package engine_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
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
	if old.say(pub("queued", "x", 1, 1)); !old.closed {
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
	for pressure, most := range map[engine.MemoryPressure]int{engine.MemoryHigh: 64, engine.MemoryCritical: 1} {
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
