package engine_test

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func withWill(c *packet.Connect) {
	c.Will = &packet.Will{Topic: "status/" + c.ClientID, Payload: []byte("offline"), Retain: true}
}

// disconnects records the ClientDisconnected events of an engine.
type disconnects struct {
	mu   sync.Mutex
	seen []string
}

func (d *disconnects) watch(e *engine.Engine) {
	e.AddHooks("test", engine.Hooks{ClientDisconnected: func(c engine.ClientInfo, reason string) {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.seen = append(d.seen, c.ClientID+" "+reason)
	}})
}

func (d *disconnects) sorted() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Sorted(slices.Values(d.seen))
}

// crashAndWatch is crash with a hook that is added before the engine first advances.
func (w *world) crashAndWatch(prepare func(*engine.Engine)) *disconnects {
	d := new(disconnects)
	w.prepare = func(e *engine.Engine) {
		d.watch(e)
		if prepare != nil {
			prepare(e)
		}
	}
	w.crash(0)
	return d
}

func TestCrashReportsLostConnections(t *testing.T) {
	w := newWorld(t)
	new(disconnects).watch(w.e)
	w.connect(packet.V311, "plain", clean)
	w.connect(packet.V311, "persistent")
	w.connect(packet.V5, "offline").hangUp()
	left := w.connect(packet.V5, "left", clean, withWill)
	w.commit()
	left.say(&packet.Disconnect{})
	w.pass(2 * time.Second)
	c := w.connect(packet.V311, "will", clean, withWill)
	c.want() // the will is not committed yet
	w.commit()
	c.want("CONNACK 0x0 false")

	got := w.crashAndWatch(nil).sorted()
	if want := []string{"persistent node_down", "plain node_down", "will node_down"}; !slices.Equal(got, want) {
		t.Errorf("events %q, want %q", got, want)
	}
	if rows, _ := w.e.Retained(0, 10); len(rows) != 1 || rows[0].Topic != "status/will" {
		t.Errorf("wills %v, want that of the client that was connected", rows)
	}
	if _, n := w.e.Sessions(0, 0); n != 2 {
		t.Errorf("%d sessions, want the two persistent ones", n)
	}
	w.commit()
	if got := w.crashAndWatch(nil).sorted(); len(got) > 0 {
		t.Errorf("events %q after a second crash, want none", got)
	}
}

func TestConnectWithoutWillDoesNotTouchTheStore(t *testing.T) {
	w := newWorld(t)
	new(disconnects).watch(w.e)
	before := w.m.Staged()
	c := w.connect(packet.V5, "c", clean)
	c.want("CONNACK 0x0 false")
	c.say(&packet.Disconnect{})
	w.pass(time.Minute)
	if w.m.Staged() != before {
		t.Error("a short connection without a will was written to the store")
	}
}

func TestWillIsRecordedWhenTheStoreRecovers(t *testing.T) {
	for _, keepAlive := range []uint16{0, 600} {
		w := newWorld(t)
		w.m.Fail(engine.ErrStoreFull)
		w.connect(packet.V5, "c", clean, withWill, func(p *packet.Connect) { p.KeepAlive = keepAlive }).want("CONNACK 0x0 false")
		before := w.m.Staged()
		for range 3 {
			w.pass(6 * time.Second)
		}
		if w.m.Staged() != before {
			t.Errorf("keep-alive %d: the full store got a new record", keepAlive)
		}
		w.m.Fail(nil)
		w.pass(6 * time.Second)
		w.commit()
		w.crash(0)
		if w.e.RetainedOf("status/c") == nil {
			t.Errorf("keep-alive %d: the will was not published", keepAlive)
		}
	}
}

func TestWillSurvivesCompaction(t *testing.T) {
	w := newWorld(t)
	w.connect(packet.V5, "c", clean, withWill)
	w.commit()
	w.m.Clean()
	w.commit()
	w.crash(0)
	if w.e.RetainedOf("status/c") == nil {
		t.Error("the will was not published")
	}
}

// A late event would mark a client as offline that is connected to another node.
// A shutdown does not wait for the access rules, so the will must stay in the store for the next start.
func TestLostWillSurvivesShutdownDuringLookup(t *testing.T) {
	w := newWorld(t)
	w.connect(packet.V5, "c", clean, withWill)
	w.commit()
	w.crashAndWatch(func(e *engine.Engine) { e.AddTopicSource("slow", 0, slowRules{}) })
	w.e.ReportLostConnections()
	testkit.Must(t, w.e.Close(t.Context()))
	w.commit()
	w.crashAndWatch(func(*engine.Engine) {})
	if w.e.RetainedOf("status/c") == nil {
		t.Error("the will was not published")
	}
}

func TestLostConnectionIsNotReportedAfterAReconnect(t *testing.T) {
	w, d := newWorld(t), newBooks()
	new(disconnects).watch(w.e)
	w.connect(packet.V5, "elsewhere", clean)
	w.connect(packet.V5, "gone", clean)
	w.pass(2 * time.Second)
	w.commit()
	d.rows["elsewhere"] = entry{node: "b", f: engine.Fence{Epoch: 1}}
	events := w.crashAndWatch(func(e *engine.Engine) { e.SetHomes(desk{d, "a"}) })
	testkit.Eventually(t, "the records are removed", func() bool {
		w.commit()
		stored, err := w.m.Crash(0).Load()
		return err == nil && len(stored.Sessions) == 0
	})
	if got, want := events.sorted(), []string{"gone node_down"}; !slices.Equal(got, want) {
		t.Errorf("events %q, want %q", got, want)
	}
}

// denyTopic is an Authorizer that denies one topic.
type denyTopic string

func (d denyTopic) Authorize(_ *engine.ClientInfo, _ engine.Action, topic string) engine.Verdict {
	if topic == string(d) {
		return engine.Deny
	}
	return engine.Allow
}

func TestWillIsAuthorizedIfTheConnectionEndsBeforeTheConnack(t *testing.T) {
	for name, session := range map[string]func(*packet.Connect){"clean": clean, "persistent": func(*packet.Connect) {}} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.e.AddAuthorizer("test", 0, denyTopic("status/denied"))
			for _, id := range []string{"denied", "allowed"} {
				c := w.connect(packet.V5, id, session, withWill)
				c.want() // the CONNACK waits for the commit
				c.hangUp()
				w.commit()
				if published := w.e.RetainedOf("status/"+id) != nil; published != (id == "allowed") {
					t.Errorf("will of %q: published is %v", id, published)
				}
			}
		})
	}
}

// The connection's timer can fire while the CONNACK waits for a commit, and then knows only the idle timeout.
func TestKeepAliveAppliesAfterASlowCommit(t *testing.T) {
	w := newWorld(t)
	z, _ := w.e.Zone("external")
	z.IdleTimeout = 0
	if err := w.e.SetZone("external", z); err != nil {
		t.Fatal(err)
	}
	c := w.connect(packet.V311, "c", clean, withWill, func(c *packet.Connect) { c.KeepAlive = 2 })
	w.pass(5 * time.Second)
	w.commit()
	c.want("CONNACK 0x0 false")
	w.pass(2 * time.Second)
	if c.closed {
		t.Error("the wait for the CONNACK counted against the keep-alive")
	}
	w.pass(time.Minute)
	if !c.closed {
		t.Error("the silent client is still connected")
	}
}
