package engine

import (
	"errors"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

func (w *world) addZone(name string, change func(*Zone)) {
	w.t.Helper()
	z := DefaultZone()
	change(&z)
	if err := w.e.SetZone(name, z); err != nil {
		w.t.Fatal(err)
	}
}

func TestStricterZoneDecidesConnect(t *testing.T) {
	for name, c := range map[string]struct {
		strict   func(*Zone)
		id, user string
		code     packet.ReasonCode
		wantID   string
	}{
		"anonymous":  {func(z *Zone) { z.AllowAnonymous = new(false) }, "c", "anonymous", packet.NotAuthorized, ""},
		"bound ID":   {func(z *Zone) { z.UseUsernameAsID = true }, "b", "a", packet.Success, "acme:a"},
		"long ID":    {func(z *Zone) { z.MaxClientIDLen = 30 }, strings.Repeat("c", 31), "a", packet.ClientIdentifierNotValid, ""},
		"other user": {func(z *Zone) { z.RejectOtherUser = true }, "b", "a", packet.NotAuthorized, ""},
		"ban":        {func(z *Zone) { z.EnableBan = true }, "banned", "a", packet.Banned, ""},
	} {
		for _, strict := range []string{"listener", "tenant"} {
			for tenant, prefix := range map[string]string{"acme": "", "": "acme:"} {
				t.Run(name+"/"+strict+"/"+tenant, func(t *testing.T) {
					w := tenantWorld(t)
					for _, name := range []string{"listener", "tenant"} {
						w.addZone(name, func(z *Zone) { z.EnableBan = false })
					}
					w.addZone(strict, c.strict)
					w.setTenants(Tenant{Name: "acme", Zone: "tenant"})
					w.e.SetBanCheck(func(id, _ string, _ netip.Addr) bool { return id == "acme:banned" })
					w = w.via(ListenerOptions{Zone: "listener", Tenant: tenant})
					other, p := w.connect(packet.V5, "b", as(prefix+"b")), w.dial(packet.V5)
					code := p.hello(c.id, as(prefix+c.user)).Code
					if info, _ := p.c.Info(); code != c.code || info.ClientID != c.wantID || other.c.ended.Load() {
						t.Errorf("got %v as %q, want %v as %q; the other user is disconnected: %t", code, info.ClientID, c.code, c.wantID, other.c.ended.Load())
					}
				})
			}
		}
	}
}

func TestTenantZoneBindsNoUnverifiedUsername(t *testing.T) {
	w := newWorld(t)
	w.addZone("gold", func(z *Zone) { z.UseUsernameAsID = true })
	w.setTenants(Tenant{Name: "acme", Zone: "gold"})
	w.e.AddAuthenticator("test", 0, loginFunc(func(*ConnectRequest) Decision { return Decision{Result: Allow, IDOnly: true} }))
	w = w.via(ListenerOptions{Tenant: "acme"})
	w.connect(packet.V5, "a", as("a"))
	if code := w.dial(packet.V5).hello("b", as("a")).Code; code != packet.NotAuthorized {
		t.Errorf("got %v, want %v", code, packet.NotAuthorized)
	}
}

func TestBoundClientID(t *testing.T) {
	for _, user := range []string{"", "other", "pump", "shared"} {
		t.Run("user "+user, func(t *testing.T) {
			w := newWorld(t, zone(func(z *Zone) { z.UseUsernameAsID, z.AllowAnonymous = true, new(false) }))
			w.addZone("open", func(*Zone) {})
			w.addZone("rejecting", func(z *Zone) { z.RejectOtherUser = true })
			w.e.AddAuthenticator("test", 0, loginFunc(func(r *ConnectRequest) (d Decision) {
				if r.Zone == DefaultZoneName || r.Username == "other" {
					d.Result = Allow
				}
				return d
			}))
			w.via(ListenerOptions{Zone: "rejecting"}).connect(packet.V5, "pump", as(user), persistent)
			owner := w.connect(packet.V5, "any", as("pump"), persistent) // it comes second
			second := ListenerOptions{Zone: "open"}
			if user == "shared" {
				second = ListenerOptions{Zone: DefaultZoneName, Mountpoint: "gateway/", SharedUsername: user}
			}
			elsewhere := w.via(second)
			for _, state := range []string{"connected", "offline"} {
				if state == "offline" {
					owner.hangUp()
				}
				if code := elsewhere.dial(packet.V5).hello("pump", as(user)).Code; code != packet.NotAuthorized {
					t.Errorf("the owner is %s: got %v, want %v", state, code, packet.NotAuthorized)
				}
			}
		})
	}
}

// via returns the world as the clients of another listener see it.
func (w *world) via(o ListenerOptions) *world {
	w.t.Helper()
	o.Name, o.Protocol = o.Mountpoint+o.Tenant+o.Zone, "mqtt:tcp"
	l, err := w.e.AddListener(o)
	if err != nil {
		w.t.Fatal(err)
	}
	other := *w
	other.l = l
	return &other
}

// delayByOneSecond stands in for the plugin that handles $delayed/.
func (w *world) delayByOneSecond() {
	if err := w.e.EnableDelayed(DelayedOptions{}); err != nil {
		w.t.Fatal(err)
	}
	w.e.AddHooks("delay", Hooks{Publish: func(m *Message) (bool, packet.ReasonCode) {
		n := topic.DelayLen(m.Topic)
		if n > 0 && w.e.Delay(m, m.Topic[n:], w.Now().Add(time.Second)) != nil {
			return true, packet.QuotaExceeded
		}
		return n > 0, packet.Success
	}})
}

func (w *world) alarmSummary(id string) string {
	for _, a := range w.e.Alarms().List() {
		if a.ID == id {
			return a.Summary
		}
	}
	return ""
}

func TestSessionDoesNotCrossMountpoints(t *testing.T) {
	for _, restored := range []bool{false, true} {
		w := newWorld(t)
		acme, bolt := w.via(ListenerOptions{Mountpoint: "acme/"}), w.via(ListenerOptions{Mountpoint: "bolt/"})
		first := acme.connect(packet.V5, "id", persistent)
		first.subscribe("cmd/#", 1)
		first.hangUp()
		w.publish("acme/cmd/1", "queued", 1)
		s := w.e.sessionOf("id")
		if restored {
			s.mounting.Store(nil)
			w.pass(time.Second)
		}
		if got := w.e.sessions.subjectOf(s).info.Mountpoint; got != "acme/" {
			t.Errorf("restored %t: the offline session has the mountpoint %q, want acme/", restored, got)
		}
		second := bolt.connect(packet.V5, "id", persistent)
		w.publish("acme/cmd/1", "live", 1)
		second.silent()
		if subs := w.e.SubscriptionsOf("id"); len(subs) != 0 {
			t.Errorf("restored %t: the session still has %+v", restored, subs)
		}
	}
}

func TestRestoredSessionKeepsItsOwnMountpoint(t *testing.T) {
	w := newWorld(t, zone(func(z *Zone) { z.Mountpoint = "acme/" }))
	first := w.connect(packet.V5, "id", persistent)
	first.subscribe("cmd/#", 1)
	first.hangUp()
	w.publish("acme/cmd/1", "queued", 1)
	w.e.sessionOf("id").mounting.Store(nil)
	w.connect(packet.V5, "id", persistent).expect("cmd/1", "queued", 1)
	if n := w.e.Metrics()[SessionsRechecked]; n != 0 {
		t.Errorf("rechecked %d sessions, want none", n)
	}
}

func TestNoTopicOutsideTheMountpointIsDelivered(t *testing.T) {
	w := newWorld(t, zone(func(z *Zone) { z.Mountpoint = "acme/" }))
	for _, name := range []string{"acme", "acme/"} {
		if err := w.e.Retain(&Message{Topic: name, Payload: []byte("x"), QoS: 1}); err != nil {
			t.Fatal(err)
		}
	}
	p := w.connect(packet.V5, "p")
	p.subscribe("#", 1)
	if err := w.e.Subscribe("p", Subscription{Filter: "bolt/#"}); !errors.Is(err, ErrBadTopic) {
		t.Errorf("a filter outside the mountpoint: got %v, want ErrBadTopic", err)
	}
	b := w.e.borrowBatch()
	w.e.addSub(b, w.e.sessionOf("p"), Subscription{Filter: "bolt/#", QoS: 2})
	b.release()
	for qos := range packet.QoS(3) {
		for _, name := range []string{"acme", "acme/", "bolt/x"} {
			w.publish(name, "x", qos)
		}
	}
	w.publish("acme/own", "x", 1)
	p.expect("own", "x", 1)
	p.silent()
	if got := w.e.Metrics()[MessagesDropped]; got != 11 {
		t.Errorf("dropped %d messages, want 11", got)
	}

	w.e.AddHooks("rewrite", Hooks{Subscribe: func(_ *ClientInfo, s *Subscription) packet.ReasonCode {
		s.Filter = "new/#"
		return packet.Success
	}})
	if code := p.subscribeCode("old/#"); code != packet.NotAuthorized {
		t.Errorf("a filter that a hook moves out: got %v, want NotAuthorized", code)
	}
}

func (p *client) subscribeCode(filter string) packet.ReasonCode {
	p.t.Helper()
	p.say(&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: filter}}})
	return want[*packet.Suback](p).Codes[0]
}

func TestMountpointFollowsSpecialPrefixes(t *testing.T) {
	w := newWorld(t, zone(func(z *Zone) { z.Mountpoint = "acme/" }))
	w.delayByOneSecond()
	s := w.connect(packet.V5, "s")
	s.subscribe("#", 0)
	p := w.connect(packet.V5, "p", func(c *packet.Connect) { c.Will = &packet.Will{Topic: "$delayed/1/w", Payload: []byte("will")} })
	p.say(pub("$delayed/1/d", "x", 0, 0), pub("$local/l", "x", 0, 0))
	s.silent()
	w.pass(2 * time.Second)
	s.expect("d", "x", 0)
	p.hangUp()
	s.silent()
	w.pass(2 * time.Second)
	s.expect("w", "will", 0)
}

func TestMountpointsAreReviewed(t *testing.T) {
	var log strings.Builder
	w := newWorld(t, zone(func(z *Zone) { z.Mountpoint = "t1" }), func(o *Options) { o.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
	w.pass(time.Second)
	bad := w.via(ListenerOptions{Mountpoint: "${cert_subject}/"})
	w.pass(time.Second)
	if got := w.alarmSummary("mountpoint_invalid"); !strings.Contains(got, "placeholder ${cert_subject}") {
		t.Errorf("got the alarm %q, want one that names the placeholder", got)
	}
	bad.l.Remove()
	w.pass(time.Second)
	if got := w.alarmSummary("mountpoint_invalid"); got != "" {
		t.Errorf("the alarm is still raised: %s", got)
	}
	if n := strings.Count(log.String(), "does not end in a slash"); n != 1 {
		t.Errorf("got %d warnings about t1, want 1:\n%s", n, &log)
	}
}

// burst publishes n messages to t in one read.
func (p *client) burst(n int) {
	list := make([]packet.Packet, n)
	for i := range list {
		list[i] = pub("t", "x", 0, 0)
	}
	p.say(list...)
}

func TestReconnectKeepsThePublishLimit(t *testing.T) {
	w := newWorld(t, zone(func(z *Zone) { z.PublishLimit = RateLimit{Rate: 1, Burst: 10} }))
	s := w.connect(packet.V5, "s")
	s.subscribe("t", 0)
	for i := range 6 {
		p := w.connect(packet.V5, "p")
		p.burst(4)
		if i != 1 { // the third connection takes over, which would wait for a client that is above its limit
			p.c.End(ReasonKicked, "")
		}
	}
	if got := len(s.take(-1)); got != 10 {
		t.Errorf("six connections delivered %d messages, want the burst of 10", got)
	}
	w.connect(packet.V5, "other").burst(10)
	if got := len(s.take(-1)); got != 10 {
		t.Errorf("another client delivered %d messages, want 10", got)
	}
}

func TestKeptBucketsAreBounded(t *testing.T) {
	var kept keptBuckets
	var k sharedBucket
	k.spend(1, RateLimit{Rate: 1})
	discarded := 0
	for key := range uint64(3 * maxKeptBuckets) {
		discarded += kept.put(key, k.bucket, 1, 100)
	}
	if n := len(kept.current) + len(kept.previous); n != 2*maxKeptBuckets || discarded != maxKeptBuckets {
		t.Errorf("kept %d buckets and discarded %d, want %d and %d", n, discarded, 2*maxKeptBuckets, maxKeptBuckets)
	}
	if kept.take(0) == k.bucket || kept.take(maxKeptBuckets) != k.bucket {
		t.Error("the oldest generation must be the one that is discarded")
	}
}

func TestRulesWithoutTheMountpoint(t *testing.T) {
	for _, unmounted := range []bool{false, true} {
		w := newWorld(t, zone(func(z *Zone) { z.Mountpoint, z.ClientAttributes = "acme/", "site = clientid" }), func(o *Options) { o.Settings.ACLUnmounted = unmounted })
		w.e.AddAuthorizer("rules", 0, ownSite{})
		for id, allowed := range map[string]bool{"north": unmounted, "acme/north": !unmounted} {
			p := w.connect(packet.V5, id)
			p.say(pub("north", "x", 1, 1))
			if published, subscribed := want[*packet.Ack](p).Code, p.subscribeCode("$share/g/north"); published.Failed() == allowed || subscribed.Failed() == allowed {
				t.Errorf("unmounted %t, a rule for %s: got %v and %v", unmounted, id, published, subscribed)
			}
			p.hangUp()
		}
	}
}
