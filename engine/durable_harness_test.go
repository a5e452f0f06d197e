package engine_test

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"pgregory.net/rapid"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// world is an engine on a store in memory, which the test commits and crashes, with a clock that the test moves.
type world struct {
	t          rapid.TB
	id         string // in a cluster
	m          *store.Memory
	e          *engine.Engine
	l          *engine.Listener
	b          *engine.Batch
	mu         sync.Mutex
	clock      time.Time
	warnings   testkit.Log            // of all its engines
	zones      map[string]engine.Zone // in addition to the default one, or in its place
	hold       bool                   // wills of restored sessions
	replicated bool
	wrapped    engine.Store                     // if set, the engine uses it in place of m, which it wraps
	wrap       func(*store.Memory) engine.Store // if set, it sets wrapped at each start
	host       *engine.Engine                   // if set, the engine is its guest
	clockIsSet bool
	prepare    func(*engine.Engine) // if set, called for each new engine before it advances
}

func newWorld(t rapid.TB) *world { return newWorldOf(t, "") }

// newWorldOf starts the node with the given ID, which the two ends of a link need to agree on their roles.
func newWorldOf(t rapid.TB, id string) *world {
	if t, ok := t.(testkit.Watchable); ok {
		testkit.Watch(t)
	}
	w := &world{t: t, id: id, m: store.NewMemory(false), clock: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)}
	w.boot()
	if t, ok := t.(interface{ Cleanup(func()) }); ok && forcedQueueMemory > 0 {
		t.Cleanup(w.stopPager)
	}
	return w
}

func (w *world) now() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.clock
}

// boot starts an engine on what the store has.
func (w *world) boot() {
	w.t.Helper()
	if w.host != nil {
		g, err := w.host.NewGuest(engine.GuestOptions{ID: w.id, Store: w.m})
		if err != nil {
			w.t.Fatalf("guest on what a crash has left: %v", err)
		}
		w.e, w.b, w.l = g, g.NewBatch(), nil
		if forcedQueueMemory > 0 {
			engine.WatchCommits(g)
		}
		return
	}
	s := engine.DefaultSettings()
	s.SysInterval, s.SysHeartbeat = 0, 0
	z := engine.DefaultZone()
	z.SessionExpiry = 2 * time.Hour // the simulated clock is slow to pass a week
	z.RetryInterval, z.MaxInflight, z.MaxQueueLen = 0, 4, 0
	zones := map[string]engine.Zone{"external": z}
	maps.Copy(zones, w.zones)
	if w.wrap != nil {
		w.wrapped = w.wrap(w.m)
	}
	journal := w.wrapped
	if journal == nil {
		journal = w.m
	}
	e, err := engine.New(engine.Options{
		ID: w.id, Node: "n@h", Now: w.now, Settings: &s, Zones: zones, Store: journal, ClockIsSet: w.clockIsSet,
		HoldWills: w.hold, Replicated: w.replicated, QueueMemory: forcedQueueMemory,
		Logger: slog.New(slog.NewTextHandler(&w.warnings, &slog.HandlerOptions{Level: slog.LevelWarn})),
	})
	if err != nil {
		w.t.Fatalf("engine on what a crash has left: %v", err)
	}
	w.e, w.b = e, e.NewBatch()
	if err := errors.Join(e.EnableRetainer(engine.RetainerOptions{}), e.EnableDelayed(engine.DelayedOptions{})); err != nil {
		w.t.Fatal(err)
	}
	if w.l, err = e.AddListener(engine.ListenerOptions{Name: "external", Protocol: "mqtt:tcp"}); err != nil {
		w.t.Fatal(err)
	}
	if w.prepare != nil {
		w.prepare(e)
	}
	w.commit()
}

// crash stops the engine where it is and starts another on what was committed, and at most more changes.
func (w *world) crash(more int) {
	w.t.Helper()
	w.m = w.m.Crash(more)
	w.stopPager()
	w.boot()
}

func (w *world) commit() {
	if err := w.m.CommitAll(); err != nil {
		w.t.Fatal(err)
	}
	w.e.Advance(w.now())
	for forcedQueueMemory > 0 && engine.AwaitPager(w.e) {
		if err := w.m.CommitAll(); err != nil {
			w.t.Fatal(err)
		}
		w.e.Advance(w.now())
	}
}

func (w *world) pass(d time.Duration) {
	w.skip(d)
	w.e.Advance(w.now())
}

// skip moves the clock without a tick of the engine.
func (w *world) skip(d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.clock = w.clock.Add(d)
}

// wire is the other end of a connection.
type wire struct {
	w      *world
	v      packet.Version
	c      *engine.Conn
	in     []byte
	closed bool
}

func (p *wire) Write(bufs [][]byte) (n int, err error) {
	for _, b := range bufs {
		p.in = append(p.in, b...)
		n += len(b)
	}
	return n, nil
}

func (p *wire) Resume() {}

func (p *wire) Close() { p.closed = true }

// connect opens a connection and says CONNECT. The CONNACK is not waited for.
func (w *world) connect(v packet.Version, id string, change ...func(*packet.Connect)) *wire {
	w.t.Helper()
	p := &wire{w: w, v: v}
	var err error
	if p.c, err = w.l.Accept(engine.ConnInfo{}, p); err != nil {
		w.t.Fatal(err)
	}
	m := &packet.Connect{Version: v, ClientID: id, ReceiveMaximum: packet.DefaultReceiveMaximum, SessionExpiry: 3600}
	if v != packet.V5 {
		m.SessionExpiry = 0
	}
	for _, f := range change {
		f(m)
	}
	p.say(m)
	return p
}

func (p *wire) say(list ...packet.Packet) {
	var buf []byte
	for _, m := range list {
		buf = m.Append(buf, p.v)
	}
	p.c.Feed(p.w.b, buf)
	p.w.b.Flush()
}

func (p *wire) hangUp() {
	p.c.Closed(p.w.b, nil)
	p.w.b.Flush()
}

// all gives the packets that have come.
func (p *wire) all() (list []packet.Packet) {
	p.w.t.Helper()
	for len(p.in) > 0 {
		h, n, err := packet.ParseHeader(p.v, p.in)
		if err != nil {
			p.w.t.Fatalf("output % x: %v", p.in, err)
		}
		m := packet.New(h.Type)
		if err := m.Decode(p.v, h.Flags, slices.Clone(p.in[n:n+h.Remaining])); err != nil {
			p.w.t.Fatalf("output % x: %v", p.in, err)
		}
		p.in = p.in[n+h.Remaining:]
		list = append(list, m)
	}
	return list
}

// want checks what has come, each packet in short form.
func (p *wire) want(want ...string) {
	p.w.t.Helper()
	var got []string
	for _, m := range p.all() {
		got = append(got, short(m))
	}
	if !slices.Equal(got, want) {
		p.w.t.Fatalf("got %q, want %q", got, want)
	}
}

func short(m packet.Packet) string {
	switch m := m.(type) {
	case *packet.Publish:
		s := fmt.Sprintf("PUBLISH %s=%s q%d #%d", m.Topic, m.Payload, m.QoS, m.PacketID)
		if m.Dup {
			s += " dup"
		}
		if m.Retain {
			s += " retain"
		}
		return s
	case *packet.Ack:
		s := fmt.Sprintf("%s #%d", m.Kind, m.PacketID)
		if m.Code != 0 {
			s += fmt.Sprintf(" %#x", byte(m.Code))
		}
		return s
	case *packet.Connack:
		return fmt.Sprintf("CONNACK %#x %v", byte(m.Code), m.SessionPresent)
	case *packet.Suback:
		return fmt.Sprintf("SUBACK %#x", byte(m.Codes[0]))
	case *packet.Disconnect:
		return fmt.Sprintf("DISCONNECT %#x", byte(m.Code))
	}
	return m.Type().String()
}

func clean(c *packet.Connect) { c.CleanStart, c.SessionExpiry = true, 0 }

func pub(topic, payload string, qos packet.QoS, id uint16) *packet.Publish {
	return &packet.Publish{Topic: []byte(topic), Payload: []byte(payload), QoS: qos, PacketID: id}
}

func ack(kind packet.Type, id uint16) *packet.Ack { return &packet.Ack{Kind: kind, PacketID: id} }

func sub(filter string, qos packet.QoS) *packet.Subscribe {
	return &packet.Subscribe{PacketID: 9, Filters: []packet.Subscription{{Filter: filter, QoS: qos}}}
}

// expectWarning checks whether the node has logged a warning that contains text.
func (w *world) expectWarning(text string, want bool) {
	w.t.Helper()
	if log := w.warnings.String(); strings.Contains(log, text) != want {
		w.t.Fatalf("logged %q: %v, want %v\n%s", text, !want, want, log)
	}
}
