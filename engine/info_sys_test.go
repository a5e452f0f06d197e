package engine

import (
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestSys(t *testing.T) {
	w := newWorld(t, settings(func(s *Settings) { s.SysInterval, s.SysHeartbeat = time.Minute, 30*time.Second }))
	w.pass(time.Second)
	p := w.connect(packet.V311, "p")
	p.subscribe("$SYS/#", 1)
	got := map[string]string{}
	retained := 0
	collect := func() {
		for m := p.next(); m != nil; m = p.next() {
			x := m.(*packet.Publish)
			got[string(x.Topic)] = string(x.Payload)
			if x.Retain {
				retained++
			}
		}
	}
	collect()
	if retained != 3 || got["$SYS/brokers"] != "n@h" || got["$SYS/brokers/n@h/version"] != "1" {
		t.Errorf("retained: got %d, %v", retained, got)
	}
	w.pass(time.Minute)
	collect()
	for _, name := range []string{"uptime", "datetime", "metrics/packets/connect", "stats/connections/count", "stats/connections/max"} {
		if got["$SYS/brokers/n@h/"+name] == "" {
			t.Errorf("nothing at %s", name)
		}
	}
	q := w.connect(packet.V311, "q")
	q.subscribe("#", 1)
	w.pass(time.Minute)
	q.silent() // [MQTT-4.7.2-1]
	w.e.Alarms().Raise(Alarm{ID: "x", Severity: "warning", Title: "T"})
	w.e.Alarms().Raise(Alarm{ID: "x"})
	w.e.Alarms().Clear("x")
	w.e.Alarms().Clear("x")
	collect()
	if !strings.Contains(got["$SYS/brokers/n@h/alarms/x/alert"], `"severity":"warning"`) || got["$SYS/brokers/n@h/alarms/x/clear"] != `{"id":"x"}` {
		t.Errorf("alarms: got %v", got)
	}
	for d, want := range map[time.Duration]string{
		59 * time.Second: "59 seconds", time.Minute: "1 minutes, 0 seconds", time.Hour + 17*time.Minute + time.Second: "1 hours, 17 minutes, 1 seconds",
		3*24*time.Hour + 18*time.Hour + 25*time.Minute + 11*time.Second: "3 days,18 hours, 25 minutes, 11 seconds",
	} {
		if got := FormatUptime(d); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestMosquittoSysTopics(t *testing.T) {
	w := newWorld(t, settings(func(s *Settings) { s.SysInterval, s.SysMosquitto = time.Minute, true }))
	w.pass(time.Second)
	w.connect(packet.V311, "offline", persistent).hangUp()
	p := w.connect(packet.V311, "p")
	p.subscribe("$SYS/broker/#", 0)
	for range 100 {
		p.say(pub("unheard", "x", 0, 0))
	}
	w.pass(time.Minute)
	got, versions := map[string]string{}, 0
	for m := p.next(); m != nil; m = p.next() {
		x := m.(*packet.Publish)
		got[strings.TrimPrefix(string(x.Topic), mosquittoPrefix)] = string(x.Payload)
		versions += strings.Count(string(x.Topic), "version")
	}
	for name, want := range map[string]string{
		"version": "Lacewing", "uptime": "61 seconds", "clients/connected": "1", "clients/disconnected": "1", "clients/total": "2",
		"subscriptions/count": "1", "publish/messages/received": "100", "publish/messages/dropped": "0", "messages/received": "103",
		"load/publish/received/1min": "63.21", "load/publish/received/15min": "6.45",
		"publish/bytes/received": "100", "publish/bytes/sent": "0", "load/sockets/1min": "1.26",
	} {
		if got[name] != want {
			t.Errorf("%s: got %q, want %q", name, got[name], want)
		}
	}
	if got["heap/current"] == "" || got["heap/current"] == "0" || got["heap/maximum"] == "" {
		t.Errorf("got a heap of %q and at most %q", got["heap/current"], got["heap/maximum"])
	}
	if versions != 1 {
		t.Errorf("got the unchanged version %d times, want once", versions)
	}
	testkit.Must(t, w.e.Configure(DefaultSettings()))
	w.pass(time.Second)
	if w.e.RetainedOf(mosquittoPrefix+"uptime") != nil {
		t.Error("a value is still retained after the topics were turned off")
	}
}

func TestEMQSysTopicsCanBeTurnedOff(t *testing.T) {
	w := newWorld(t, settings(func(s *Settings) { s.SysInterval, s.SysHeartbeat, s.SysMosquitto = time.Minute, time.Minute, true }))
	w.pass(time.Second)
	s := w.e.Settings()
	s.NoSysEMQ = true
	testkit.Must(t, w.e.Configure(s))
	w.pass(time.Second)
	p := w.connect(packet.V311, "p")
	p.subscribe("$SYS/brokers/#", 0)
	w.e.Alarms().Raise(Alarm{ID: "x"})
	w.pass(time.Minute)
	p.silent()
	if m := w.e.RetainedOf(mosquittoPrefix + "uptime"); m == nil || string(m.Payload) == "1 seconds" {
		t.Errorf("got mosquitto's uptime %v", m)
	}
}

func TestAlarmTopicIsPortable(t *testing.T) {
	w := newWorld(t)
	p := w.connect(packet.V311, "p")
	p.subscribe("$SYS/brokers/+/alarms/+/alert", 0)
	w.e.Alarms().Raise(Alarm{ID: "x.+\r"})
	if got := string(want[*packet.Publish](p).Topic); got != "$SYS/brokers/n@h/alarms/x.__/alert" {
		t.Errorf("got %q", got)
	}
}

func TestSuspendedFilterIsNoReaderOfSys(t *testing.T) {
	w := newWorld(t, zone(func(z *Zone) { z.ACLSuspendFilters = true }), settings(func(s *Settings) { s.ACLNoMatch = Deny }))
	p := w.connect(packet.V311, "p")
	decide := func(v Verdict) {
		s := w.e.Settings()
		s.ACLNoMatch = v
		testkit.Must(t, w.e.Configure(s))
		w.e.CleanACLAll()
	}
	recheck := func() {
		w.e.sessionOf("p").markOutdated(byRules)
		testkit.Must(t, w.e.RecheckSubscriptions(t.Context()))
	}
	subscribe := func() { p.say(&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: "$SYS/x"}}}) }
	for i, step := range []struct {
		verdict Verdict
		act     func()
		want    int64
	}{
		{Deny, subscribe, 0}, {Deny, subscribe, 0}, {Allow, recheck, 1}, {Deny, recheck, 0}, {Allow, subscribe, 1}, {Deny, subscribe, 0},
		{Deny, func() { p.say(&packet.Unsubscribe{PacketID: 1, Filters: []string{"$SYS/x"}}) }, 0},
	} {
		decide(step.verdict)
		step.act()
		if got, jobs := w.e.sys.subscriptions.Load(), len(w.e.revocation.queue.jobs); got != step.want || jobs != 0 {
			t.Errorf("step %d: got %d readers and %d background checks, want %d and 0", i, got, jobs, step.want)
		}
	}
}

func TestShorterSysIntervalAppliesAtOnce(t *testing.T) {
	for _, name := range []string{"uptime", "stats/connections/count"} {
		w := newWorld(t, settings(func(s *Settings) { s.SysInterval, s.SysHeartbeat = time.Hour, time.Hour }))
		w.pass(time.Second)
		p := w.connect(packet.V311, "p")
		p.subscribe("$SYS/brokers/+/"+name, 0)
		s := w.e.Settings()
		s.SysInterval, s.SysHeartbeat = 2*time.Second, 2*time.Second
		if err := w.e.Configure(s); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			w.pass(time.Second)
		}
		if p.next() == nil {
			t.Errorf("%s was not published within the new interval", name)
		}
	}
}
