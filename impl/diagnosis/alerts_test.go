package diagnosis

import (
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/engine/inproc"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/internal/testnode"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// slowDisk is a store that says how long its disk takes.
type slowDisk struct {
	*store.Memory
	sync, took atomic.Int64 // ns: of one sync; of all
	syncs      atomic.Int64
	fault      atomic.Pointer[error] // what Err says; nil: what the memory does
}

func (d *slowDisk) Err() error {
	if err := d.fault.Load(); err != nil {
		return *err
	}
	return d.Memory.Err()
}

func (d *slowDisk) Stats() engine.StoreStats {
	st := d.Memory.Stats()
	st.Syncs = d.syncs.Add(10)
	st.SyncTime = time.Duration(d.took.Add(10 * d.sync.Load()))
	return st
}

// world is a node on the real clock, with its Monitor.
type world struct {
	*testnode.Node
	m *Monitor
}

func newNode(t testing.TB, id string) *world {
	t.Helper()
	n := testnode.New(t, id, "", nil)
	return &world{n, New(Options{Node: n.Name, Engine: n.Engine, Config: n.Config, Logger: slog.New(slog.DiscardHandler)}, n.Cluster)}
}

// watched is a node with clients that a Monitor looks at whenever its clock has gone on for ten seconds.
type watched struct {
	testing.TB
	*engine.Clock
	e    *engine.Engine
	l    *engine.Listener
	m    *Monitor
	disk *slowDisk
}

func watch(t testing.TB, keep bool) *watched {
	t.Helper()
	w := &watched{TB: t, Clock: engine.NewClock(time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC))}
	s := engine.DefaultSettings()
	s.SysInterval, s.SysHeartbeat = 0, 0
	o := engine.Options{Now: w.Now, Settings: &s}
	if keep {
		w.disk = &slowDisk{Memory: store.NewMemory(true)}
		o.Store = w.disk
	}
	var err error
	if w.e, err = engine.New(o); err != nil {
		t.Fatal(err)
	}
	if w.l, err = w.e.AddListener(engine.ListenerOptions{Name: "external", Protocol: "mqtt:tcp"}); err != nil {
		t.Fatal(err)
	}
	table, err := config.NewTable(config.Core())
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Load(table, config.LoadOptions{})
	if err != nil {
		t.Fatal(err)
	}
	w.m = New(Options{Node: "n1", Engine: w.e, Config: func() *config.Config { return cfg }, Logger: slog.New(slog.DiscardHandler), Now: w.Now}, &admin.Cluster{Queries: admin.Queries{}})
	return w
}

func (w *watched) connect(id string, change ...func(*packet.Connect)) *inproc.Client {
	w.Helper()
	c, err := inproc.Dial(w.l, engine.ConnInfo{Peer: netip.MustParseAddrPort("192.0.2.7:51234")}, nil)
	if err != nil {
		w.Fatal(err)
	}
	w.Cleanup(c.Close)
	p := &packet.Connect{ClientID: id, CleanStart: true}
	for _, f := range change {
		f(p)
	}
	w.say(c, p)
	return c
}

func (w *watched) say(c *inproc.Client, list ...packet.Packet) {
	w.Helper()
	if err := c.Send(list...); err != nil {
		w.Fatal(err)
	}
}

func (w *watched) subscribe(id, filter string, qos packet.QoS) {
	w.Helper()
	if err := w.e.Subscribe(id, engine.Subscription{Filter: filter, QoS: qos}); err != nil {
		w.Fatal(err)
	}
}

// take reads what a client has, and acknowledges QoS 1.
func (w *watched) take(c *inproc.Client) {
	for p := c.Next(); p != nil; p = c.Next() {
		if m, ok := p.(*packet.Publish); ok && m.QoS == 1 {
			w.say(c, &packet.Ack{Kind: packet.TypePuback, PacketID: m.PacketID})
		}
	}
}

// takeAll is take until nothing is left: what the store has still to keep comes with a later step of the engine.
func (w *watched) takeAll(c *inproc.Client, id string) {
	w.Helper()
	testkit.Retry(w, func() error {
		w.Pass(w.e, time.Millisecond)
		w.take(c)
		if s, _ := w.e.Session(id); s.QueueLen+s.Inflight > 0 {
			return fmt.Errorf("%s has %d queued and %d in-flight messages", id, s.QueueLen, s.Inflight)
		}
		return nil
	})
}

// round lets ten seconds go by and looks.
func (w *watched) round() []api.Trouble {
	w.Helper()
	return w.roundOf(func() {})
}

// roundOf is round in which something is done every second.
func (w *watched) roundOf(do func()) []api.Trouble {
	w.Helper()
	for range int(sampleInterval / time.Second) {
		do()
		w.Pass(w.e, time.Second)
	}
	if err := w.m.sampleClients(context.Background(), func(context.Context, time.Duration) bool { return true }); err != nil {
		w.Fatal(err)
	}
	return w.m.activeAlerts()
}

func names(list []api.Trouble) string {
	var text []string
	for _, t := range list {
		text = append(text, strings.TrimSpace(fmt.Sprint(t.Kind, " ", conv.Deref(t.Username), conv.Deref(t.ClientId), conv.Deref(t.Topic), conv.Deref(t.Name))))
	}
	slices.Sort(text)
	return strings.Join(text, ", ")
}

// nobody refuses a user.
type nobody string

func (n nobody) Authenticate(_ context.Context, r *engine.ConnectRequest) engine.Decision {
	if r.Username == string(n) {
		return engine.Decision{Result: engine.Deny, Code: packet.BadUserNameOrPassword}
	}
	return engine.Decision{}
}

// TestFiveTroubles breaks a busy node in five ways at once: each is named within a minute, by who it is, and nothing else is; and all is well again
// when the causes have gone.
func TestFiveTroubles(t *testing.T) {
	w := watch(t, true)
	w.disk.sync.Store(int64(2 * time.Millisecond))
	w.e.AddAuthenticator("test", 0, nobody("mallory"))
	for i := range 2000 {
		w.connect(fmt.Sprint("idle", i))
	}
	var busy, readers []*inproc.Client
	for i := range 50 {
		busy = append(busy, w.connect(fmt.Sprint("sensor", i)))
		id := fmt.Sprint("reader", i)
		readers = append(readers, w.connect(id))
		w.subscribe(id, fmt.Sprint("data/", i), 1)
	}
	w.subscribe("reader0", "flood/#", 0)
	dead := w.connect("dead", func(c *packet.Connect) { c.SessionExpiry = 3600 })
	w.subscribe("dead", "data/#", 1)
	flooder := w.connect("flooder")

	life := func() {
		for n := range 3 {
			for i, c := range busy {
				w.say(c, &packet.Publish{Topic: fmt.Append(nil, "data/", i), QoS: 1, PacketID: uint16(n + 1), Payload: []byte("21.5")})
				w.take(c)
			}
			for _, c := range readers {
				w.take(c)
			}
		}
	}
	for range 12 {
		life()
		w.takeAll(dead, "dead")
		if got := w.round(); len(got) != 0 {
			t.Fatalf("a healthy node has troubles: %s: %s", names(got), got[0].Message)
		}
	}

	w.disk.sync.Store(int64(300 * time.Millisecond))
	w.e.Alarms().Raise(engine.Alarm{ID: "cpu_high_watermark", Severity: "warning", Title: "Processors busy"}) // by the flood
	var flapping *inproc.Client
	want := "busy_topic flooderflood/1, disk_slow, reconnects flaps, refused_logins mallorydoor, slow_consumer dead"
	got := ""
	for range 6 {
		life() // dead takes nothing any more
		for range 2 {
			if flapping != nil {
				flapping.Close()
			}
			flapping = w.connect("flaps")
			w.connect("door", func(c *packet.Connect) { c.Username, c.HasUsername = "mallory", true }).Close()
		}
		got = names(w.roundOf(func() {
			for i := range 1500 {
				w.say(flooder, &packet.Publish{Topic: []byte("flood/1"), Payload: []byte("x")})
				if i%100 == 0 {
					w.take(readers[0])
				}
			}
		}))
	}
	if got != want {
		t.Errorf("troubles after a minute:\n got %s\nwant %s", got, want)
	}
	for _, x := range w.m.latest.Load().alerts {
		t.Log(x.Severity, x.Kind, x.Message, x.Figures)
	}

	w.disk.sync.Store(int64(2 * time.Millisecond))
	w.e.Alarms().Clear("cpu_high_watermark")
	for range 30 {
		life()
		w.takeAll(dead, "dead")
		if got = names(w.round()); got == "" {
			return
		}
	}
	t.Errorf("troubles that do not go: %s", got)
}

// TestEachTrouble breaks a node in one way after the other: each is named within a minute, alone, and goes within six when it is mended.
func TestEachTrouble(t *testing.T) {
	w := watch(t, true)
	rules, err := acl.Parse("acl.conf", strings.NewReader(`{deny, all, publish, ["secret"]}.`))
	if err != nil {
		t.Fatal(err)
	}
	w.e.AddAuthorizer("internal", -1, rules)
	var ends map[string]*x509.Certificate
	w.m.o.Certificates = func() map[string]*x509.Certificate { return ends }
	alarm := func(id string) (wrong, mend func()) {
		return func() { w.e.Alarms().Raise(engine.Alarm{ID: id, Severity: "error", Title: "Title"}) }, func() { w.e.Alarms().Clear(id) }
	}
	for _, id := range []string{"cpu_high_watermark", "system_memory_high_watermark"} {
		wrong, mend := alarm(id)
		wrong()
		if len(w.round()) != 0 {
			t.Errorf("%s is a trouble where only this machine has clients", id)
		}
		mend()
	}

	from := w.connect("from")
	away := w.connect("away", func(c *packet.Connect) { c.Version, c.SessionExpiry = packet.V5, 3600 })
	w.subscribe("away", "t", 1)
	away.Close()
	publish := func(topic string, n int) {
		for i := range n {
			w.say(from, &packet.Publish{Topic: []byte(topic), QoS: 1, PacketID: uint16(i + 1)})
			w.take(from)
		}
	}
	fails := func(err error) func() { return func() { w.disk.fault.Store(&err) } }
	works := func() { w.disk.fault.Store(nil) }
	type breaks struct {
		want        string
		wrong, mend func() // wrong goes on, look after look
	}
	all := []breaks{
		{"queue_full away", func() { publish("t", 1100) }, func() { w.Pass(w.e, engine.OverflowRetention) }},
		{"refused_topics fromsecret", func() { publish("secret", 1) }, func() {}},
		{"certificate_ends mqtt:ssl a, mqtt:wss b", func() {
			soon := w.Now().Truncate(24 * time.Hour).Add(5 * 24 * time.Hour)
			ends = map[string]*x509.Certificate{"mqtt:wss b": {NotAfter: soon}, "mqtt:ssl a": {NotAfter: soon}, "http": {Raw: []byte{1}, NotAfter: soon.Add(time.Hour * 1000)}}
		}, func() { ends = nil }},
		{"disk_full", fails(fmt.Errorf("%w: 5 bytes", engine.ErrStoreFull)), works},
		{"disk_fault", fails(errors.New("input/output error")), works},
	}
	for id, want := range map[string]string{
		"process_memory_high_watermark": "memory_high", "system_memory_high_watermark": "memory_high", "cpu_high_watermark": "alarm cpu_high_watermark",
		"plugin_away.auth_mysql.db:3306": "plugin_unhealthy auth_mysql", "node_down.n2": "node_away", "cluster_no_leader": "no_majority",
		"too_many_processes": "alarm too_many_processes",
	} {
		wrong, mend := alarm(id)
		all = append(all, breaks{want, wrong, mend})
	}
	for _, b := range all {
		got := ""
		for sampler := 0; sampler < 6 && got != b.want; sampler++ {
			b.wrong()
			got = names(w.round())
		}
		if got != b.want {
			t.Errorf("after a minute: got %q, want %q", got, b.want)
		}
		b.mend()
		for sampler := 0; sampler < 36 && got != ""; sampler++ {
			got = names(w.round())
		}
		if got != "" {
			t.Fatalf("%s does not go: %s", b.want, got)
		}
	}
}

// BenchmarkLook is what a look at 100,000 idle clients takes, every ten seconds.
func BenchmarkLook(b *testing.B) {
	w := watch(b, false)
	for i := range 100000 {
		w.connect(fmt.Sprintf("client%06d", i))
	}
	never := func(context.Context, time.Duration) bool { return true }
	for b.Loop() {
		if err := w.m.sampleClients(context.Background(), never); err != nil {
			b.Fatal(err)
		}
	}
}

func TestRefusingQueueRaisesAlert(t *testing.T) {
	w := watch(t, true)
	z := engine.DefaultZone()
	z.MaxQueueLen, z.RefuseWhenFull = 1, true
	if err := w.e.SetZone(engine.DefaultZoneName, z); err != nil {
		t.Fatal(err)
	}
	offline := w.connect("offline", func(c *packet.Connect) { c.Version, c.SessionExpiry = packet.V5, 3600 })
	w.subscribe("offline", "t", 1)
	offline.Close()
	w.say(w.connect("p"), &packet.Publish{Topic: []byte("t"), QoS: 1, PacketID: 1})
	w.round()
	if got := names(w.round()); got != "queue_full offline" {
		t.Errorf("got the alerts %q, want queue_full for the offline client", got)
	}
}

func TestEachFailingSinkHasItsOwnAlert(t *testing.T) {
	w := watch(t, true)
	for _, sink := range []string{"a", "b"} {
		w.e.Alarms().Raise(engine.Alarm{ID: "plugin_away.rule_engine." + sink, Severity: "error", Title: "sink " + sink + " cannot write", Summary: "timeout"})
	}
	if all := w.round(); len(all) != 2 || causeOf(all[0]) == causeOf(all[1]) {
		t.Errorf("got %+v, want two alerts that are not merged", all)
	}
}

func TestAlertNamesTheCertificate(t *testing.T) {
	now := time.Date(2026, time.March, 1, 0, 0, 0, 0, time.UTC)
	m := &Monitor{}
	m.o.Certificates = func() map[string]*x509.Certificate {
		return map[string]*x509.Certificate{
			"a": {Raw: []byte{1}, NotAfter: now.AddDate(0, 0, 1), PublicKeyAlgorithm: x509.RSA, Subject: pkix.Name{CommonName: "a.example"}},
			"b": {Raw: []byte{2}, NotAfter: now.AddDate(0, 0, 1), PublicKeyAlgorithm: x509.ECDSA, DNSNames: []string{"b.example"}},
			"c": {Raw: []byte{3}, NotAfter: now, PublicKeyAlgorithm: x509.ECDSA, Subject: pkix.Name{Organization: []string{"Plant"}}},
		}
	}
	got := map[string]string{}
	for _, alert := range m.certificates(now) {
		got[*alert.Name] = alert.Message
	}
	for listener, want := range map[string]string{
		"a": `The RSA certificate "a.example" expires on 2026-03-02.`,
		"b": `The ECDSA certificate "b.example" expires on 2026-03-02.`,
		"c": `The ECDSA certificate "O=Plant" expired on 2026-03-01.`,
	} {
		if !strings.HasPrefix(got[listener], want) {
			t.Errorf("%s: got %q, want %q", listener, got[listener], want)
		}
	}
}
