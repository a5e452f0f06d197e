package engine

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// tenantWorld has the given tenants, or acme and bolt. A username is verified unless it ends in "anonymous".
func tenantWorld(t testing.TB, tenants ...Tenant) *world {
	w := newWorld(t)
	if len(tenants) == 0 {
		tenants = []Tenant{{Name: "acme"}, {Name: "bolt"}}
	}
	w.setTenants(tenants...)
	w.e.AddAuthenticator("test", 0, loginFunc(func(r *ConnectRequest) Decision {
		if strings.HasSuffix(r.Username, "anonymous") {
			return Decision{}
		}
		return Decision{Result: Allow, Superuser: strings.HasSuffix(r.Username, "root")}
	}))
	return w
}

func (w *world) setTenants(tenants ...Tenant) {
	w.t.Helper()
	if err := w.e.SetTenants(tenants); err != nil {
		w.t.Fatal(err)
	}
}

func (p *client) publishCode(name string, retain bool) packet.ReasonCode {
	p.t.Helper()
	m := pub(name, "x", 1, 1)
	m.Retain = retain
	p.say(m)
	return p.fetch(packet.TypePuback).Code
}

func TestTenantAssignment(t *testing.T) {
	allow := Decision{Result: Allow}
	for name, c := range map[string]struct {
		listener, id, user string
		d                  Decision
		required, userAsID bool
		saw, want          string // the names that the authenticator sees, and the stored names; "" if the client is refused
	}{
		"no tenant":                   {id: "c", user: "u", d: allow, want: "c u "},
		"an unknown prefix":           {id: "x:c", user: "corp:u", d: allow, want: "x:c corp:u "},
		"username":                    {id: "c", user: "acme:u", d: allow, saw: "c acme:u", want: "acme:c acme:u $tenant/acme/"},
		"another prefix in the ID":    {id: "bolt:c", user: "acme:u", d: allow, want: "acme:bolt:c acme:u $tenant/acme/"},
		"the own prefix in the ID":    {id: "acme:c", user: "acme:u", d: allow, want: "acme:acme:c acme:u $tenant/acme/"},
		"username as ID":              {id: "c", user: "acme:u", d: allow, userAsID: true, want: "acme:u acme:u $tenant/acme/"},
		"listener":                    {listener: "acme", id: "c", user: "u", d: allow, saw: "acme:c acme:u", want: "acme:c acme:u $tenant/acme/"},
		"listener, username as ID":    {listener: "acme", id: "c", user: "u", d: allow, userAsID: true, want: "acme:u acme:u $tenant/acme/"},
		"listener, anonymous":         {listener: "acme", id: "c", want: "acme:c  $tenant/acme/"},
		"listener, another prefix":    {listener: "acme", id: "c", user: "bolt:u", want: "acme:c acme:bolt:u $tenant/acme/"},
		"listener, replaced names":    {listener: "acme", id: "c", d: Decision{Result: Allow, ClientID: "d", Username: "v"}, want: "acme:d acme:v $tenant/acme/"},
		"login":                       {id: "c", user: "u", d: Decision{Result: Allow, Tenant: "acme", AnyUsername: true}, saw: "c u", want: "acme:c acme:u $tenant/acme/"},
		"login with a mountpoint":     {id: "c", user: "u", d: Decision{Result: Allow, Tenant: "acme", Mountpoint: "%u/%c/"}, want: "acme:c acme:u $tenant/acme/u/c/"},
		"replaced username":           {id: "c", user: "u", d: Decision{Result: Allow, Username: "acme:v"}, want: "acme:c acme:v $tenant/acme/"},
		"unknown listener's tenant":   {listener: "corp", id: "c", user: "u", d: allow},
		"unknown login's tenant":      {id: "c", user: "u", d: Decision{Result: Allow, Tenant: "corp"}},
		"listener against login":      {listener: "acme", id: "c", user: "u", d: Decision{Result: Allow, Tenant: "bolt"}},
		"listener against username":   {listener: "acme", id: "c", user: "u", d: Decision{Result: Allow, Username: "bolt:u"}},
		"username against login":      {id: "c", user: "acme:u", d: Decision{Result: Allow, Tenant: "bolt"}},
		"anonymous":                   {id: "c", user: "acme:u"},
		"only the ID is verified":     {id: "c", user: "acme:u", d: Decision{Result: Allow, IDOnly: true}},
		"any username":                {id: "c", user: "acme:u", d: Decision{Result: Allow, AnyUsername: true}},
		"another case":                {id: "c", user: "ACME:u", d: allow},
		"another accent":              {id: "c", user: "acmé:u", d: allow},
		"outsider with a tenant's ID": {id: "acme:c", user: "u", d: allow},
		"required":                    {id: "c", user: "u", d: allow, required: true},
		"being deleted":               {id: "c", user: "gone:u", d: allow},
		"too long":                    {id: "c", user: strings.Repeat("u", packet.MaxString), d: Decision{Result: Allow, Tenant: "acme"}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, settings(func(s *Settings) { s.TenantRequired = c.required }), zone(func(z *Zone) { z.UseUsernameAsID = c.userAsID }))
			w.setTenants(Tenant{Name: "acme"}, Tenant{Name: "bolt"}, Tenant{Name: "gone", Deleting: true})
			saw := ""
			w.e.AddAuthenticator("test", 0, loginFunc(func(r *ConnectRequest) Decision {
				saw = r.ClientID + " " + r.Username
				return c.d
			}))
			p := w.via(ListenerOptions{Tenant: c.listener}).dial(packet.V5)
			code := p.hello(c.id, func(m *packet.Connect) { m.Username, m.HasUsername = c.user, c.user != "" }).Code
			got := ""
			if info, ok := p.c.Info(); ok {
				got = info.ClientID + " " + info.Username + " " + info.Mountpoint
			}
			if got != c.want || c.want == "" && code != packet.NotAuthorized || c.saw != "" && saw != c.saw {
				t.Errorf("got %v and %.80q after a login as %.80q, want %q after %q", code, got, saw, c.want, c.saw)
			}
		})
	}
}

func TestTenantsAreSeparate(t *testing.T) {
	w := tenantWorld(t)
	w.delayByOneSecond()
	var subs, pubs []*client
	for _, user := range []string{"acme:root", "bolt:u", "u"} {
		s := w.connect(packet.V5, "s", as(user), persistent)
		s.subscribe("#", 0)
		s.subscribe("$share/g/job", 0)
		subs = append(subs, s)
		pubs = append(pubs, w.connect(packet.V5, "p", as(user), func(c *packet.Connect) { c.Will = &packet.Will{Topic: "will", Payload: []byte("x")} }))
	}
	for i, p := range pubs {
		p.publishCode("kept", true)
		p.say(pub("job", "x", 0, 0), pub("$delayed/1/late", "x", 0, 0), pub("$hidden", "x", 0, 0), pub("$local/x", "x", 0, 0))
		p.hangUp()
		w.pass(2 * time.Second)
		for _, name := range []string{"kept", "job", "job", "will", "late"} {
			subs[i].expect(name, "x", 0)
		}
		subs[i].subscribe("kept", 0)
		subs[i].expect("kept", "x", 0)
		for _, s := range subs {
			s.silent()
		}
	}
}

func TestTenantWildcardsSkipDollarTopics(t *testing.T) {
	p := tenantWorld(t).connect(packet.V5, "p", as("acme:u"))
	p.publishCode("$own/x", true)
	p.subscribe("#", 0)
	p.subscribe("+/x", 0)
	p.silent()
	p.subscribe("$own/+", 0)
	p.expect("$own/x", "x", 0)
}

func TestTenantSeesNoPrefix(t *testing.T) {
	a := tenantWorld(t).dial(packet.V5).hello("", as("acme:u"), func(c *packet.Connect) { c.RequestResponse = true })
	if !strings.HasPrefix(a.AssignedClientID, "auto") || a.ResponseInformation != "response/"+a.AssignedClientID+"/" {
		t.Errorf("got the client ID %q and the response information %q", a.AssignedClientID, a.ResponseInformation)
	}
}

func TestTenantTopicsAreReserved(t *testing.T) {
	w := newWorld(t)
	w.delayByOneSecond()
	early := w.connect(packet.V5, "early")
	early.subscribe("$tenant/#", 0)
	w.setTenants(Tenant{Name: "acme"})
	w.publish("$tenant/acme/t", "x", 0)
	early.silent()
	for _, withRules := range []bool{false, true} {
		if withRules {
			w.e.AddAuthorizer("all", 0, aclFunc(func(*ClientInfo, Action, string) Verdict { return Allow }))
		}
		for _, filter := range []string{"$tenant/#", "$tenant/acme/t", "$share/g/$tenant/+/t", "$local/$tenant/acme/t"} {
			if code := early.subscribeCode(filter); code != packet.NotAuthorized {
				t.Errorf("subscribe to %s: got %v, want NotAuthorized", filter, code)
			}
		}
		for _, name := range []string{"$tenant/acme/t", "$delayed/1/$tenant/acme/t"} {
			if code := early.publishCode(name, false); code != packet.NotAuthorized {
				t.Errorf("publish to %s: got %v, want NotAuthorized", name, code)
			}
		}
	}
	w.e.AddAuthenticator("root", 0, loginFunc(func(*ConnectRequest) Decision { return Decision{Result: Allow, Superuser: true} }))
	backend := w.connect(packet.V5, "backend")
	backend.subscribe("$tenant/+/t", 0)
	w.publish("$tenant/acme/t", "x", 0)
	backend.expect("$tenant/acme/t", "x", 0)
}

func TestAccessRulesSeeTenantTopicsWithoutPrefix(t *testing.T) {
	w := tenantWorld(t)
	w.delayByOneSecond()
	rules := aclFunc(func(c *ClientInfo, _ Action, name string) Verdict {
		if own := c.OwnNames(); c.Username == "acme:u" && strings.TrimPrefix(name, "$delayed/1/") == own.Username+"/"+own.ClientID {
			return Allow
		}
		return Deny
	})
	w.e.AddAuthorizer("file", 0, rules)
	s := w.connect(packet.V5, "c", as("acme:u"), persistent, func(c *packet.Connect) { c.Will = &packet.Will{Topic: "u/c", Payload: []byte("will"), QoS: 1} })
	s.subscribe("u/c", 1)
	if denied, delayed := s.publishCode("other", false), s.publishCode("$delayed/1/u/c", false); denied != packet.NotAuthorized || delayed.Failed() {
		t.Errorf("got %v for a denied topic and %v for an allowed one", denied, delayed)
	}
	s.hangUp()
	w.e.ReviseAccess(rules, w.Now().Add(time.Hour))
	if err := w.e.RecheckSubscriptions(t.Context()); err != nil {
		t.Fatal(err)
	}
	w.connect(packet.V5, "c", as("acme:u"), persistent).expect("u/c", "will", 1)
}

func TestHookCannotLeaveTheTenant(t *testing.T) {
	w := tenantWorld(t)
	w.e.AddHooks("rewrite", Hooks{Publish: func(m *Message) (bool, packet.ReasonCode) {
		_, m.Topic, _ = strings.Cut(m.Topic, "to/")
		return false, packet.Success
	}})
	s := w.connect(packet.V5, "s", as("root"))
	s.subscribe("$tenant/#", 0)
	s.subscribe("#", 0)
	p := w.connect(packet.V5, "p", as("acme:root"), func(c *packet.Connect) { c.Will = &packet.Will{Topic: "to/out"} })
	for _, name := range []string{"to/out", "to/$tenant/bolt/t"} {
		if code := p.publishCode(name, false); code != packet.NotAuthorized {
			t.Errorf("%s: got %v, want NotAuthorized", name, code)
		}
	}
	p.publishCode("to/$tenant/acme/t", false)
	p.hangUp()
	s.expect("$tenant/acme/t", "x", 0)
	s.silent()
}

func TestBansUseStoredNames(t *testing.T) {
	w := tenantWorld(t)
	w.e.SetBanCheck(func(id, _ string, _ netip.Addr) bool { return id == "plain" || id == "acme:c" })
	for _, c := range []struct {
		id, user string
		want     packet.ReasonCode
	}{{"plain", "u", packet.Banned}, {"plain", "acme:u", 0}, {"c", "acme:u", packet.Banned}, {"c", "bolt:u", 0}, {"c", "u", 0}} {
		if got := w.dial(packet.V5).hello(c.id, as(c.user)).Code; got != c.want {
			t.Errorf("%s as %s: got %v, want %v", c.id, c.user, got, c.want)
		}
	}
}

// tenantMethod accepts any client, and takes its tenant from the authentication data.
type tenantMethod struct{}

func (m tenantMethod) Begin(*ConnectRequest) AuthExchange { return m }
func (tenantMethod) Step(_ context.Context, data []byte) AuthStep {
	return AuthStep{Decision: Decision{Tenant: strings.TrimPrefix(string(data), "in ")}}
}

func TestReauthenticationKeepsTheTenant(t *testing.T) {
	w := tenantWorld(t)
	w.e.AddAuthMethod("m", tenantMethod{})
	for _, c := range [][2]string{{"acme", "acme"}, {"acme", "bolt"}, {"acme", ""}, {"", "acme"}, {"", ""}} {
		p := w.connect(packet.V5, "c", func(m *packet.Connect) { m.AuthMethod, m.AuthData = "m", []byte("in "+c[0]) })
		p.say(&packet.Auth{Code: packet.ReAuthenticate, Method: "m", Data: []byte("in " + c[1])})
		if p.isClosed() != (c[0] != c[1]) {
			t.Errorf("from %q to %q: closed is %t", c[0], c[1], p.isClosed())
		}
	}
}

func TestTenantQuotas(t *testing.T) {
	w := tenantWorld(t, Tenant{Name: "acme", MaxConnections: 2, MaxSessions: 3, MaxSubscriptions: 3}, Tenant{Name: "acme-2"})
	login := func(id string, want packet.ReasonCode) *client {
		t.Helper()
		p := w.dial(packet.V5)
		if got := p.hello(id, as("acme:u"), persistent).Code; got != want {
			t.Fatalf("%s: got %v, want %v", id, got, want)
		}
		return p
	}
	neighbor := w.connect(packet.V5, "a", as("acme-2:u"))
	neighbor.subscribe("t", 0)
	a := login("a", 0)
	login("b", 0)
	login("c", packet.QuotaExceeded)
	login("b", 0).hangUp() // a takeover
	login("c", 0).hangUp()
	login("d", packet.QuotaExceeded)
	b := login("b", 0)

	a.subscribe("t", 0)
	b.say(&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: "1"}, {Filter: "2"}, {Filter: "3"}, {Filter: "1"}}})
	if got := want[*packet.Suback](b).Codes; got[0]|got[1]|got[3] != 0 || got[2] != packet.QuotaExceeded {
		t.Errorf("got the codes %v, want only the third filter refused", got)
	}
	b.burst(2)
	got := w.e.TenantUsage("acme")[0]
	if got.BytesIn < 100 || got.BytesOut < 50 {
		t.Errorf("got %d bytes in and %d out", got.BytesIn, got.BytesOut)
	}
	got.BytesIn, got.BytesOut = 0, 0
	if want := (TenantUsage{Name: "acme", Connections: 2, Sessions: 3, Subscriptions: 3, MessagesIn: 2, MessagesOut: 2, Rejected: 3}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	w.pass(time.Second)
	if got := w.alarmSummary("tenant_quota.acme"); !strings.Contains(got, "max_connections, max_sessions, max_subscriptions") {
		t.Errorf("got the alarm %q", got)
	}
	w.pass(2 * time.Minute)
	if got := w.alarmSummary("tenant_quota.acme"); got != "" {
		t.Errorf("the alarm is still raised: %s", got)
	}
}

func TestTenantPublishLimit(t *testing.T) {
	w := tenantWorld(t)
	s, other := w.connect(packet.V5, "s", as("acme:u")), w.connect(packet.V5, "s", as("bolt:u"))
	s.subscribe("t", 0)
	other.subscribe("t", 0)
	early := w.connect(packet.V5, "early", as("acme:u"))
	w.setTenants(Tenant{Name: "acme", PublishLimit: RateLimit{Rate: 10, Burst: 10}}, Tenant{Name: "bolt"})
	early.burst(8)
	w.connect(packet.V5, "late", as("acme:u")).burst(8)
	other.burst(50)
	if limited, free := len(s.take(-1)), len(other.take(-1)); limited != 10 || free != 50 {
		t.Errorf("delivered %d and %d messages, want 10 and 50", limited, free)
	}
	w.pass(2 * time.Second)
	if got, alarm := len(s.take(-1)), w.alarmSummary("tenant_quota.acme"); got != 6 || !strings.Contains(alarm, "publish_limit") {
		t.Errorf("delivered %d more messages with the alarm %q, want 6", got, alarm)
	}
}

func TestTenantZone(t *testing.T) {
	w := tenantWorld(t, Tenant{Name: "acme", Zone: "small"})
	if got := w.dial(packet.V5).hello("c", as("acme:u")).Code; got != packet.ServerUnavailable {
		t.Errorf("without the zone: got %v, want ServerUnavailable", got)
	}
	small := DefaultZone()
	small.MaxQoS, small.Mountpoint = 0, "%u/"
	if err := w.e.SetZone("small", small); err != nil {
		t.Fatal(err)
	}
	a := w.dial(packet.V5).hello("c", as("acme:u"))
	if info, _ := w.e.Client("acme:c"); !a.MaximumQoS.Set || info.Zone != "small" || info.Mountpoint != "$tenant/acme/u/" {
		t.Errorf("got %+v and %+v", a, info)
	}
	if got := w.dial(packet.V5).hello("d", as("acme:u"), func(c *packet.Connect) { c.Will = &packet.Will{Topic: "w", QoS: 1} }).Code; got != packet.QoSNotSupported {
		t.Errorf("a will beyond the zone's limits: got %v", got)
	}
}

func TestPurgeTenant(t *testing.T) {
	w := tenantWorld(t, Tenant{Name: "acme"}, Tenant{Name: "acme-2"})
	w.delayByOneSecond()
	watcher := w.connect(packet.V5, "watcher", as("root"))
	for _, user := range []string{"acme:u", "acme-2:u"} {
		w.connect(packet.V5, "offline", as(user), persistent, func(c *packet.Connect) { c.Will = &packet.Will{Topic: "will", Delay: 60} }).hangUp()
		p := w.connect(packet.V5, "online", as(user), persistent, func(c *packet.Connect) { c.Will = &packet.Will{Topic: "will"} })
		for _, name := range []string{"kept", "$kept", "$local/kept"} {
			p.publishCode(name, true)
		}
		p.publishCode("$delayed/1/late", false)
	}
	watcher.subscribe("$tenant/+/will", 0)
	watcher.subscribe("$tenant/+/late", 0)
	if err := w.e.PurgeTenant(t.Context(), "acme"); !errors.Is(err, ErrNotFound) {
		t.Fatalf("purging a tenant that is in use: got %v, want ErrNotFound", err)
	}
	w.setTenants(Tenant{Name: "acme", Deleting: true}, Tenant{Name: "acme-2"})
	if err := w.e.PurgeTenant(t.Context(), "acme"); err != nil {
		t.Fatal(err)
	}
	if left, kept := w.e.TenantData("acme"), w.e.retainer.table.Len(); left != "" || kept != 3 || w.e.TenantUsage("acme-2")[0].Sessions != 2 {
		t.Errorf("acme still has %q, and acme-2 has %d retained messages and %+v", left, kept, w.e.TenantUsage("acme-2"))
	}
	w.pass(2 * time.Second)
	watcher.expect("$tenant/acme-2/late", "x", 0)
	watcher.silent()
}

func TestImportDoesNotEnterATenant(t *testing.T) {
	if _, err := tenantWorld(t).e.ImportSession(t.Context(), ImportedSession{ClientID: "acme:c"}); !errors.Is(err, packet.ClientIdentifierNotValid) {
		t.Errorf("got %v, want ClientIdentifierNotValid", err)
	}
}

func TestInvalidTenantsChangeNothing(t *testing.T) {
	w := tenantWorld(t)
	for _, bad := range []Tenant{{Name: "ab"}, {Name: "Acme"}, {Name: "1st"}, {Name: "a:b"}, {Name: "a/b"}, {Name: "acme"}, {Name: "corp", MaxSessions: -1}} {
		if err := w.e.SetTenants([]Tenant{{Name: "acme", Deleting: true}, bad}); !errors.Is(err, ErrBadSetting) {
			t.Errorf("%+v: got %v, want ErrBadSetting", bad, err)
		}
	}
	w.connect(packet.V5, "c", as("acme:u"))
}

// BenchmarkForwardInTenant compares a message without a tenant, with a mountpoint of the same length, and inside a tenant.
func BenchmarkForwardInTenant(b *testing.B) {
	for _, o := range []ListenerOptions{{}, {Mountpoint: "mounted/acme/"}, {Tenant: "acme"}} {
		for _, qos := range []packet.QoS{0, 1} {
			name := map[ListenerOptions]string{{}: "plain", {Mountpoint: "mounted/acme/"}: "mountpoint", {Tenant: "acme"}: "tenant"}[o]
			b.Run(fmt.Sprintf("%s/QoS%d", name, qos), func(b *testing.B) {
				w := newWorld(b).via(o)
				if o.Tenant != "" {
					w.setTenants(Tenant{Name: o.Tenant})
				}
				batch := w.e.NewBatch()
				sub := w.bare(batch, "s", subscription("sensors/7/temperature", qos))
				round := forwardRound(batch, w.bare(batch, "p"), sub, qos)
				b.ReportAllocs()
				for b.Loop() {
					round()
				}
				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*forwardWindow), "ns/msg")
				if got := w.e.Metrics()[MessagesSent]; got < int64(b.N)*forwardWindow {
					b.Fatalf("messages/sent: got %d, want %d", got, b.N*forwardWindow)
				}
			})
		}
	}
}

// BenchmarkIdleTenants reports the engine's memory for 10,000 tenants without clients, and the time to define them.
func BenchmarkIdleTenants(b *testing.B) {
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	w := newWorld(b)
	before := heap()
	for b.Loop() {
		all := make([]Tenant, 10_000)
		for i := range all {
			all[i] = Tenant{Name: fmt.Sprint("customer-", i), MaxConnections: 100}
		}
		w.setTenants()
		w.setTenants(all...)
	}
	b.ReportMetric((heap()-before)/(1<<20), "MB")
	runtime.KeepAlive(w)
}

func TestResponseTopicsStayInTheirTenant(t *testing.T) {
	w := tenantWorld(t)
	backend, device, other := w.connect(packet.V5, "b", as("root")), w.connect(packet.V5, "d", as("acme:u")), w.connect(packet.V5, "d", as("bolt:u"))
	backend.subscribe("$tenant/+/req", 0)
	device.subscribe("reply/#", 0)
	other.subscribe("#", 0)
	ask := func(from, to *client, name, responseTopic string) string {
		t.Helper()
		m := pub(name, "x", 0, 0)
		m.Properties = packet.Properties{}.AddContentType("c").AddResponseTopic(responseTopic).AddUser("k", "v")
		from.say(m)
		got := want[*packet.Publish](to).Properties
		if again := (packet.Properties{}).AddContentType("c").AddResponseTopic(string(got.ResponseTopic())).AddUser("k", "v"); string(got) != string(again) {
			t.Errorf("the other properties have changed: %q", got)
		}
		return string(got.ResponseTopic())
	}
	for _, prefix := range []string{"", "$tenant/acme/"} { // some programs add the prefix themselves
		name := prefix + ask(device, backend, "req", "reply/d")
		backend.say(pub(name, "answer", 0, 0))
		device.expect("reply/d", "answer", 0)
		w.publish(name, "answer", 0)
		device.expect("reply/d", "answer", 0)
	}
	backend.say(pub(ask(device, backend, "req", "$tenant/bolt/cmd"), "answer", 0, 0))
	other.silent()
	for _, name := range []string{"$tenant/acme/reply/7", "reply/7"} {
		if got := ask(backend, device, "$tenant/acme/reply/x", name); got != "reply/7" {
			t.Errorf("%s: the device sees %q", name, got)
		}
	}
	w.connect(packet.V5, "dying", as("acme:u"), func(c *packet.Connect) {
		c.Will = &packet.Will{Topic: "req", Properties: packet.Properties{}.AddResponseTopic("$tenant/bolt/cmd")}
	}).hangUp()
	if got := string(want[*packet.Publish](backend).Properties.ResponseTopic()); got != "$tenant/acme/$tenant/bolt/cmd" {
		t.Errorf("a will has the response topic %q", got)
	}
}

func TestQueuePrioritiesApplyToTenants(t *testing.T) {
	z := Zone{QueuePriorities: map[string]int{"alarm": 10}, DefaultPriority: 1}
	if alarm, other := z.priority(&Message{Topic: "$tenant/acme/alarm"}), z.priority(&Message{Topic: "$tenant/acme/x"}); alarm != 10 || other != 1 {
		t.Errorf("got the priorities %d and %d", alarm, other)
	}
}
