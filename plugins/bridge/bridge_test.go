package bridge

import (
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

func TestLaterNames(t *testing.T) {
	table, err := config.NewTable(config.Core(), keys())
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Load(table, config.LoadOptions{Environ: []string{
		"EMQX_BRIDGE__MQTT__AWS__CLIENTID=site", "EMQX_BRIDGE__MQTT__AWS__FORWARD_MOUNTPOINT=${node}/",
		"EMQX_BRIDGE__MQTT__AWS__SUBSCRIPTION__2__TOPIC=a/#", "EMQX_BRIDGE__MQTT__AWS__SUBSCRIPTION__2__QOS=0",
		"EMQX_BRIDGE__AWS__SUBSCRIPTION__7__TOPIC=b", "EMQX_BRIDGE__AWS__RECONNECT_TIME=5s", "EMQX_NODE__NAME=n@host",
	}})
	if err != nil {
		t.Fatal(err)
	}
	s := readSettings(cfg, "aws")
	if s.clientID != "site" || s.outMappings[0].mount != "n@host/" || s.reconnect != 5*time.Second || !s.clean ||
		!maps.Equal(s.subscriptions, map[string]int{"a/#": 0, "b": 1}) {
		t.Errorf("got %+v", s)
	}
}

func TestEchoesAreForgotten(t *testing.T) {
	var e echoes
	p := &packet.Publish{Topic: []byte("ab"), Payload: []byte("c")}
	e.expect(p)
	e.expect(p)
	e.advance(echoLifetime)
	if e.consume(&packet.Publish{Topic: []byte("a"), Payload: []byte("bc")}) || !e.consume(p) {
		t.Error("an echo is not known by its topic and payload")
	}
	e.advance(echoLifetime)
	if e.consume(p) {
		t.Error("one that never came is still expected")
	}
}

// TestRepeats: only a remote broker that counts its identifiers up is not believed that a message is new.
func TestRepeats(t *testing.T) {
	for name, c := range map[string]struct {
		cycle                int // identifiers that the remote broker uses
		payload              string
		released, dup, again bool
	}{
		"repeated":         {65535, "on", true, true, true},
		"another payload":  {65535, "off", true, true, false},
		"without DUP":      {65535, "on", true, false, false},
		"not released":     {65535, "on", false, true, false},
		"uses few of them": {10, "on", true, true, false},
	} {
		var x duplicateFilter
		p := packet.Publish{Topic: []byte("t"), Payload: []byte("on"), QoS: 2}
		for i := range 70_000 {
			p.PacketID = uint16(i%c.cycle + 1)
			if x.isDuplicate(&p) {
				t.Fatalf("%s: message %d is taken for a repetition", name, i)
			}
			if c.released {
				x.release(p.PacketID)
			}
		}
		p.PacketID, p.Payload, p.Dup = p.PacketID-3, []byte(c.payload), c.dup
		if got := x.isDuplicate(&p); got != c.again {
			t.Errorf("%s: got %t, want %t", name, got, c.again)
		}
	}
}

func TestNoTimeoutWhileDataArrives(t *testing.T) {
	sent := time.Now()
	now := sent.Add(time.Hour)
	for name, c := range map[string]struct {
		activity, answeredPing time.Time
		want                   bool
	}{
		"backlog":      {now, sent.Add(-time.Second), false},
		"short outage": {now.Add(-2 * time.Minute), sent.Add(-time.Second), false},
		"silence":      {sent, sent.Add(-time.Second), true},
		"passed over":  {now, sent.Add(time.Second), true},
	} {
		r := &relay{now: now, keepAlive: time.Minute, lastActivity: c.activity}
		r.pings, r.answered = []sentPing{{sentAt: now}}, sentPing{sentAt: c.answeredPing}
		if got := r.isUnanswered(sent, responseTimeout); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestDefaultsSuitASlowLink(t *testing.T) {
	table, err := config.NewTable(config.Core(), keys())
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Load(table, config.LoadOptions{Set: []string{"bridge.old.address=hub", "bridge.new.proto_ver=mqttv5"}})
	if err != nil {
		t.Fatal(err)
	}
	if s := readSettings(cfg, "old").newAttempt(packet.V311, concessions{}); s.retry != 0 || s.limits.inflight != 20 {
		t.Errorf("MQTT 3: resends after %v, with a window of %d", s.retry, s.limits.inflight)
	}
	if s := readSettings(cfg, "new").newAttempt(0, concessions{}); s.limits.inflight != 256 || s.receiveMaximum != 20 {
		t.Errorf("MQTT 5: the windows are %d out and %d in", s.limits.inflight, s.receiveMaximum)
	}
}

func FuzzParseMapping(f *testing.F) {
	f.Add("a/#,a/,b/")
	f.Add("#,,+")
	f.Fuzz(func(t *testing.T, text string) {
		m, err := parseMapping(text)
		if err == nil && (m.filter == "" || strings.ContainsAny(m.strip+m.mount, "+#,")) {
			t.Errorf("%q gives %+v", text, m)
		}
	})
}

func FuzzParseQoSLimit(f *testing.F) {
	f.Add("a/#,1")
	f.Add(",,3")
	f.Fuzz(func(t *testing.T, text string) {
		if l, err := parseQoSLimit(text); err == nil && (l.filter == "" || !l.qos.Valid()) {
			t.Errorf("%q gives %+v", text, l)
		}
	})
}
