package bridge

import (
	"maps"
	"slices"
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
	if s := readSettings(cfg, "old").newAttempt(target{}, packet.V311, concessions{}); s.retry != 0 || s.limits.inflight != 20 {
		t.Errorf("MQTT 3: resends after %v, with a window of %d", s.retry, s.limits.inflight)
	}
	if s := readSettings(cfg, "new").newAttempt(target{}, 0, concessions{}); s.limits.inflight != 256 || s.receiveMaximum != 20 {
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

func TestSplitAddresses(t *testing.T) {
	for list, want := range map[string][]string{
		"a:1, b,mqtts://c":                    {"a:1", "b", "mqtts://c"},
		"wss://a/mqtt?k=1,2,wss://b/m,n, c:1": {"wss://a/mqtt?k=1,2", "wss://b/m,n", "c:1"},
		"mqtt://ann:hush,hush@a":              {"mqtt://ann:hush,hush@a"},
	} {
		if got := splitAddresses(list); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", list, got, want)
		}
		if masked := MaskAddress(list); strings.Contains(masked, "hush") || strings.Contains(masked, "k=") {
			t.Errorf("%s is shown as %s", list, masked)
		}
	}
}

func TestReverseMapping(t *testing.T) {
	for name, c := range map[string]struct {
		all                    mappings
		forwards, remote, want string
	}{
		"mountpoint":       {mappings{{mount: "site/1/"}}, "up/#", "site/1/up/r", "up/r"},
		"outside":          {mappings{{mount: "site/1/"}}, "#", "other/r", ""},
		"not forwarded":    {mappings{{mount: "site/1/"}}, "up/#", "site/1/r", ""},
		"already arrives":  {mappings{{strip: "out/"}}, "#", "r", ""},
		"stripped prefix":  {mappings{{strip: "out/"}}, "out/#", "r", "out/r"},
		"two local topics": {mappings{{strip: "out/", mount: "s/"}}, "#", "s/r", ""},
		"mapping":          {mappings{{"a/#", "a/", "x/"}, {mount: "y/"}}, "#", "x/r", "a/r"},
		"shadowed":         {mappings{{"a/#", "a/", "x/"}, {mount: "y/"}}, "#", "y/a/r", ""},
	} {
		if got, _ := c.all.reverse(c.remote, []string{c.forwards}); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestBothSignaturesAreRecognized(t *testing.T) {
	r, p := &relay{origin: "0123456789abcdef"}, &packet.Publish{Payload: []byte("a")}
	for _, value := range []string{r.signature(p), "0123456789abcdefe8b7be43"} {
		properties := packet.Properties(nil).AddUser(originProperty, value)
		request, response := &packet.Publish{Payload: p.Payload, Properties: properties}, &packet.Publish{Payload: []byte("b"), Properties: properties}
		if other := (&relay{origin: "fedcba9876543210"}); !r.isOwn(request) || r.isOwn(response) || other.isOwn(request) {
			t.Errorf("%s does not identify the cluster and the payload", value)
		}
	}
}

func TestWaitingUsesUpTheExpiry(t *testing.T) {
	m := outgoing{Publish: &packet.Publish{HasExpiry: true, Expiry: 7200}, expiresAt: time.Now().Add(time.Hour)}
	if m.updateExpiry() || m.Expiry > 3600 || m.Expiry == 0 {
		t.Errorf("got an interval of %d after one of two hours", m.Expiry)
	}
	if m.expiresAt = time.Now(); !m.updateExpiry() {
		t.Error("the message does not expire")
	}
}
