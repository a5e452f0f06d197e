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

func TestMemoryPressureStopsOnlyTheLargestHolders(t *testing.T) {
	w := newWorld(t)
	z, _ := w.e.Zone(engine.DefaultZoneName)
	z.MaxQueueLen = engine.DefaultQueueLen
	testkit.Must(t, w.e.SetZone(engine.DefaultZoneName, z))
	long, short, online := w.connect(packet.V5, "long"), w.connect(packet.V5, "short"), w.connect(packet.V5, "online")
	long.say(sub("long/#", 1), sub("$share/g/shared", 1))
	short.say(sub("short", 1))
	online.say(sub("long/live", 1))
	w.commit()
	long.hangUp()
	short.hangUp()
	hog, modest := w.connect(packet.V5, "hog", clean), w.connect(packet.V5, "modest", clean)
	retained := func(topic string, size int) *packet.Publish {
		m := pub(topic, strings.Repeat("x", size), 1, 1)
		m.Retain = true
		return m
	}
	for i := range 2000 {
		hog.say(sub(fmt.Sprint("filter/", i), 0))
	}
	hog.say(pub("long/1", strings.Repeat("x", 900_000), 1, 1), retained("large", 900_000), retained("small", 1))
	testkit.Must(t, w.e.Delay(&engine.Message{From: "hog", Payload: make([]byte, 900_000)}, "t", w.now().Add(time.Hour)))
	w.commit()
	hog.all()
	modest.all()
	online.all()

	w.e.SetMemoryPressure(engine.MemoryHigh)
	for _, tc := range []struct {
		from *wire
		p    packet.Packet
		want string
	}{
		{modest, pub("long/1", "x", 1, 1), "PUBACK #1 0x97"},
		{modest, pub("long/1", "x", 2, 1), "PUBREC #1 0x97"},
		{modest, pub("shared", "x", 1, 1), "PUBACK #1 0x97"},
		{hog, retained("new", 1), "PUBACK #1 0x97"},
		{hog, retained("small", 1000), "PUBACK #1 0x97"},
		{hog, retained("small", 2), "PUBACK #1 0x10"},
		{hog, retained("large", 800_000), "PUBACK #1 0x10"},
		{modest, retained("new", 1000), "PUBACK #1 0x10"},
		{modest, pub("short", "x", 1, 1), "PUBACK #1"},
		{modest, pub("long/live", "x", 1, 1), "PUBACK #1"},
	} {
		tc.from.say(tc.p)
		w.commit()
		tc.from.want(tc.want)
	}
	online.want("PUBLISH long/live=x q1 #1")
	hog.say(sub("more", 0), sub("filter/1", 1))
	modest.say(sub("more", 0))
	if w.commit(); len(w.e.SubscriptionsOf("hog")) != 2000 || len(w.e.SubscriptionsOf("modest")) != 1 {
		t.Error("want a new subscription only for the modest client")
	}
	modest.all()
	modest.say(pub("long/1", "x", 0, 0))
	old := w.connect(packet.V311, "old", clean)
	old.say(pub("long/1", "x", 1, 1))
	if !old.closed {
		t.Error("an MQTT 3.1.1 publisher was not disconnected")
	}
	if err := w.e.Delay(&engine.Message{From: "hog"}, "t", w.now().Add(time.Hour)); !errors.Is(err, engine.ErrQuota) {
		t.Errorf("Delay: got %v, want ErrQuota", err)
	}
	testkit.Must(t, w.e.Delay(&engine.Message{From: "modest"}, "t", w.now().Add(time.Hour)))
	if s, _ := w.e.Session("long"); s.QueueLen+s.Inflight != 2 {
		t.Errorf("the long queue has %d messages, want its first and the one that another client wanted", s.QueueLen+s.Inflight)
	}
	if n := w.e.Metrics()[engine.MemoryRejected]; n != 8 {
		t.Errorf("%d rejections are counted, want 8", n)
	}
	if text := w.e.Usage().Memory.Summary(); !strings.Contains(text, `delayed messages of client "hog" (880 KB)`) {
		t.Errorf("got the summary %q", text)
	}

	w.e.SetMemoryPressure(engine.MemoryNormal)
	modest.say(pub("long/1", "after", 1, 1))
	w.commit()
	modest.want("PUBACK #1")
}

// A client cannot evade the rule by changing its ID.
func TestMemoryPressureStopsCrowds(t *testing.T) {
	w := newWorld(t)
	retain := func(i int) error {
		_, err := w.e.Publish(&engine.Message{Topic: fmt.Sprint(i), From: fmt.Sprint(i), Payload: []byte("x"), QoS: 1, Retain: true})
		return err
	}
	for i := range 1000 {
		testkit.Must(t, retain(i))
		w.connect(packet.V5, fmt.Sprint(i)).hangUp()
	}
	w.e.SetMemoryPressure(engine.MemoryCritical)
	if retain(1000) == nil || retain(0) != nil {
		t.Error("want only the known topic retained")
	}
	unknown, known := w.connect(packet.V5, "new", clean), w.connect(packet.V5, "0", func(c *packet.Connect) { c.CleanStart = true })
	w.commit()
	unknown.want("CONNACK 0x97 false")
	known.want("CONNACK 0x0 false")
}

// A queue in memory that shares its topic with another subscriber cannot reject, so it replaces its oldest messages.
func TestMemoryPressureBoundsQueueOfSharedTopic(t *testing.T) {
	w := newWorld(t)
	z, _ := w.e.Zone(engine.DefaultZoneName)
	z.MaxQueueLen = engine.DefaultQueueLen
	testkit.Must(t, w.e.SetZone(engine.DefaultZoneName, z))
	w.connect(packet.V5, "stalled", clean).say(sub("t", 1))
	live := w.connect(packet.V5, "live", clean)
	live.say(sub("t", 0))
	w.e.SetMemoryPressure(engine.MemoryHigh)
	for range 300 {
		_, err := w.e.Publish(&engine.Message{Topic: "t", QoS: 1, Payload: make([]byte, 10_000)})
		testkit.Must(t, err)
		live.all()
	}
	if s, _ := w.e.Session("stalled"); s.QueueLen > 120 || w.e.Metrics()[engine.MessagesDropped] != int64(300-s.QueueLen-s.Inflight) {
		t.Errorf("%d messages are queued, and %d dropped", s.QueueLen, w.e.Metrics()[engine.MessagesDropped])
	}
}

func TestMemoryPressureBoundsSlowConsumers(t *testing.T) {
	for pressure, most := range map[engine.MemoryPressure]int{engine.MemoryHigh: 44, engine.MemoryCritical: 1} {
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
	w.connect(packet.V5, "p", clean).say(pub("t", strings.Repeat("x", 64<<10), 0, 0), pub("t", "x", 0, 0))
	if s, _ := w.e.Session("offline"); s.QueueLen != 1 || w.e.Metrics()[engine.MemoryRejected] != 1 {
		t.Errorf("%d messages are queued and %d counted, want 1 and 1", s.QueueLen, w.e.Metrics()[engine.MemoryRejected])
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
		m := &engine.Message{Topic: "t", Payload: make([]byte, 64<<10), QoS: qos}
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
