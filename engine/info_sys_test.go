package engine

import (
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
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
