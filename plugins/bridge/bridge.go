package bridge

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

// bridge is one bridge on this node, whether it runs here or not.
type bridge struct {
	name   string
	env    plugins.Env
	log    *slog.Logger
	queue  *outbox.Queue
	plan   atomic.Pointer[plan]   // of the last step
	client atomic.Pointer[client] // nil unless it runs here

	session session // the client's while there is one

	// Guarded by plugin.mu.
	settings   *settings // nil: this node's configuration does not have it
	restored   bool      // the outbox collects what it did before the start
	ranHere    bool      // or may have, before the start: what waits here may be overtaken
	collecting []string
	vacant     time.Time // since when its lease is to be had; zero: it is not
	lateLog    loglimit.Limiter
}

func newBridge(env plugins.Env, name string) *bridge {
	b := &bridge{name: name, env: env, log: env.Logger.With("bridge", name), queue: outbox.Open(env, outboxPrefix+name)}
	b.plan.Store(&plan{})
	return b
}

// overrides are what operators have said about a bridge. They hold on all nodes, over the configuration.
type overrides struct {
	Started       bool            `json:"started,omitempty"` // ever
	Stopped       bool            `json:"stopped,omitempty"`
	Forwards      map[string]bool `json:"forwards,omitempty"`
	Subscriptions map[string]int  `json:"subscriptions,omitempty"` // QoS, or unsubscribed
}

// unsubscribed stands for the QoS of a filter that the far end is not to have.
const unsubscribed = -1

func (o *overrides) add(a plugins.Action) error {
	switch a.Verb {
	case plugins.Start:
		o.Started, o.Stopped = true, false
	case plugins.Stop:
		o.Stopped = true
	case plugins.Reset:
		*o = overrides{}
	case plugins.AddForward, plugins.DelForward:
		o.Forwards = with(o.Forwards, a.Topic, a.Verb == plugins.AddForward)
		return checkFilter(a.Topic)
	case plugins.AddSubscription:
		o.Subscriptions = with(o.Subscriptions, a.Topic, a.QoS)
		return checkFilter(a.Topic)
	case plugins.DelSubscription:
		o.Subscriptions = with(o.Subscriptions, a.Topic, unsubscribed)
		return checkFilter(a.Topic)
	default:
		return fmt.Errorf("a bridge cannot %q", a.Verb)
	}
	return nil
}

// with sets a key of a map that may be nil.
func with[K comparable, V any](m map[K]V, key K, v V) map[K]V {
	if m == nil {
		m = map[K]V{}
	}
	m[key] = v
	return m
}

// intake is what all nodes have to know of a bridge to collect for it.
type intake struct {
	Forwards []string `json:"forwards,omitempty"`
	MaxLen   int      `json:"max_len,omitempty"`
	MaxBytes int      `json:"max_bytes,omitempty"`
}

// plan is what a bridge is to do: its settings with the overrides.
type plan struct {
	intake
	subscriptions map[string]int
	address       string
	known         bool // here, or to the node that runs it
	started       bool // it collects
	stopped       bool // it is not to connect
	elsewhere     bool
}

func newPlan(s *settings, o overrides) plan {
	if s == nil {
		return plan{stopped: o.Stopped}
	}
	p := plan{intake: s.intake, address: s.address, known: true, started: s.auto || o.Started, stopped: o.Stopped}
	p.Forwards = slices.AppendSeq(slices.Clone(s.Forwards), maps.Keys(o.Forwards))
	slices.Sort(p.Forwards)
	p.Forwards = slices.DeleteFunc(slices.Compact(p.Forwards), func(f string) bool {
		wanted, said := o.Forwards[f]
		return said && !wanted
	})
	p.subscriptions = maps.Clone(s.subscriptions)
	maps.Copy(p.subscriptions, o.Subscriptions)
	return p
}

// step brings the bridge to what settings and records say. Until these are synced, records may be missing: nothing is
// given up or connected on their word.
func (b *bridge) step(ctx context.Context, synced bool) {
	defer b.queue.Look(time.Now())
	records := outbox.Read(b.env.Store)
	var o overrides
	records.Get(overridePrefix+b.name, &o)
	p := newPlan(b.settings, o)
	var l lease
	if synced {
		l = b.elect(ctx, records, p)
	}
	here := l.Node == b.env.Store.NodeID()
	b.ranHere = b.ranHere || here || b.restored
	if !here && !l.Since.IsZero() {
		p.intake, p.known, p.started, p.elsewhere = l.intake, true, true, true
	}
	before := b.plan.Swap(&p)
	if p.known {
		b.queue.Limit(p.MaxLen, p.MaxBytes)
	}
	switch {
	case !synced && b.restored:
	case p.started:
		b.collect(p.Forwards)
	default:
		b.collect(nil)
	}

	if !here || !p.started || p.stopped {
		b.disconnect()
	}
	if p.elsewhere {
		b.session = session{}
		b.passOn(l)
		return
	}
	b.queue.PassOn("")
	if c := b.client.Load(); c == nil && here && p.started && !p.stopped {
		b.client.Store(startClient(b))
	} else if c != nil && !maps.Equal(before.subscriptions, p.subscriptions) {
		c.replan()
	}
}

// collect has the outbox take these filters. After a failure the next step tries again.
func (b *bridge) collect(filters []string) {
	if !b.restored && slices.Equal(filters, b.collecting) {
		return
	}
	if err := b.queue.Collect(filters, false); err != nil {
		b.queue.Failed(err)
		return
	}
	b.restored, b.collecting = false, filters
}

// passOn gives what waits here to the node that runs the bridge.
func (b *bridge) passOn(l lease) {
	oldest := b.queue.Info().Oldest
	n := b.queue.PassOn(l.Node)
	if n == 0 || !b.ranHere || oldest.IsZero() || oldest.After(l.Since) {
		return
	}
	b.queue.Late.Add(int64(n))
	if suppressed, ok := b.lateLog.Allow(time.Minute); ok {
		b.log.Error("forwarding messages out of order: they were queued before the bridge moved to another node",
			"messages", n, "oldest", oldest, loglimit.Key, suppressed)
	}
}

func (b *bridge) disconnect() {
	if c := b.client.Swap(nil); c != nil {
		c.stop()
	}
}

func (b *bridge) describe(cfg *config.Config) plugins.Connector {
	p, d := b.plan.Load(), b.queue.Describe(cfg)
	d.Kind, d.Name, d.Address = plugins.KindBridge, b.name, shownAddress(p.address)
	d.Forwards, d.Subscriptions = p.Forwards, maps.Clone(p.subscriptions)
	maps.DeleteFunc(d.Subscriptions, func(_ string, qos int) bool { return qos == unsubscribed })
	switch c := b.client.Load(); {
	case c != nil:
		d.State = c.state()
	case !p.known:
		d.State = plugins.StateRemoved
	case p.stopped || !p.started:
		d.State = plugins.StateStopped
	case p.elsewhere:
		d.State = plugins.StateStandby
	default:
		d.State = plugins.StateConnecting
	}
	return d
}
