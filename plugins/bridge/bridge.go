package bridge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

// bridge is this node's state for one bridge. It exists even if another node runs the bridge.
type bridge struct {
	name     string
	title    string                  // "bridge NAME" or "sink NAME"
	identity string                  // from which the default client ID is derived
	unleased bool                    // every node connects on its own; see Forwarder
	keyName  func(key string) string // returns the full name of a key, for advice in errors
	env      plugins.Env
	log      *slog.Logger
	queue    *outbox.Queue
	atStart  engine.OutboxInfo      // of the queue
	plan     atomic.Pointer[plan]   // result of the last reconciliation
	client   atomic.Pointer[client] // nil unless the bridge runs on this node

	session session   // owned by the client while one exists
	offline *settings // those that decide what is dropped during the current outage, or nil; owned likewise
	note    note

	runnable          atomic.Bool // this node has the bridge's settings, and the bridge has been started
	adopted, declined atomic.Pointer[engine.Outbox]

	// Guarded by plugin.mu.
	settings      *settings // nil if this node's configuration does not define the bridge
	definition    string    // the stored record from which settings was read, if any
	deletion      string    // see outbox.Destination; read together with definition
	lastRestore   string    // the stored restoreRecord at the last reconciliation
	restored      bool      // the outbox still has the filters it had before the node started
	ranHere       bool      // the bridge may have run here, so messages queued here can be overtaken
	forwarding    []string
	vacantSince   time.Time // when the lease became available; zero while it is held
	drainingSince time.Time // when this node, as the lease holder, began to drain
	flushBegan    time.Time // when it last began a flush
	leftAt        time.Time // when it offered the lease
	lateLog       loglimit.Limiter
	notified      notification
}

func newBridge(env plugins.Env, name string) *bridge {
	isNew := env.Engine.FindOutbox(outboxPrefix+name) == nil
	b := &bridge{name: name, env: env, log: env.Logger.With("bridge", name), queue: outbox.Open(env, outboxPrefix+name)}
	b.title, b.identity = "bridge "+name, name
	b.keyName = func(key string) string { return "bridge." + name + "." + key }
	b.atStart = b.queue.Info()
	b.plan.Store(&plan{})
	b.note.load(b.queue.Outbox, isNew)
	b.queue.KeepAdopted(b.keepAdopted)
	return b
}

// overrides are the changes that operators made at run time. They apply on all nodes and take precedence over the
// configuration.
type overrides struct {
	Started       bool            `json:"started,omitempty"` // started at least once
	Stopped       bool            `json:"stopped,omitempty"`
	Forwards      map[string]bool `json:"forwards,omitempty"`
	Subscriptions map[string]int  `json:"subscriptions,omitempty"` // the QoS, or the constant unsubscribed
}

// unsubscribed replaces the QoS of a filter that must be removed at the remote broker.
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
		return fmt.Errorf("bridges do not support the action %q", a.Verb)
	}
	return nil
}

// with sets a key in a map that may be nil, and returns the map.
func with[K comparable, V any](m map[K]V, key K, v V) map[K]V {
	if m == nil {
		m = map[K]V{}
	}
	m[key] = v
	return m
}

// queueSettings are what every node needs in order to queue messages for a bridge.
type queueSettings struct {
	Forwards []string `json:"forwards,omitempty"`
	MaxLen   int      `json:"max_len,omitempty"`
	MaxBytes int64    `json:"max_bytes,omitempty"`
	// Destination is the digest of the address and the username. It is empty in a lease of release 0.12.0.
	Destination string `json:"destination,omitempty"`
	// With either of these, every node gives its messages an origin when they arrive.
	Origin      bool `json:"origin,omitempty"`
	TrustOrigin bool `json:"trust_origin,omitempty"`
}

func (q queueSettings) equal(other queueSettings) bool {
	return slices.Equal(q.Forwards, other.Forwards) && q.MaxLen == other.MaxLen && q.MaxBytes == other.MaxBytes && q.Destination == other.Destination &&
		q.Origin == other.Origin && q.TrustOrigin == other.TrustOrigin
}

// plan is the desired state of a bridge: its settings with the overrides applied.
type plan struct {
	queueSettings
	subscriptions map[string]int
	settings      *settings // nil if this node does not have them
	known         bool      // configured on this node, or on the node that runs the bridge
	abandoned     bool      // no node is known to have the settings, so nothing sends the queue
	started       bool      // messages are queued for the bridge
	stopped       bool      // the bridge must not connect
	elsewhere     bool      // another node runs the bridge
}

func newPlan(s *settings, o overrides) plan {
	if s == nil {
		return plan{stopped: o.Stopped}
	}
	p := plan{queueSettings: s.queueSettings, settings: s, known: true, started: s.auto || o.Started, stopped: o.Stopped}
	p.Forwards = slices.AppendSeq(slices.Clone(s.Forwards), maps.Keys(o.Forwards))
	slices.Sort(p.Forwards)
	p.Forwards = slices.DeleteFunc(slices.Compact(p.Forwards), func(f string) bool {
		wanted, overridden := o.Forwards[f]
		return overridden && !wanted
	})
	p.subscriptions = maps.Clone(s.subscriptions)
	maps.Copy(p.subscriptions, o.Subscriptions)
	return p
}

// reconcile brings the bridge in line with its settings and the cluster's records. Until synced is true, records may be
// missing, so reconcile neither connects nor removes filters.
func (b *bridge) reconcile(ctx context.Context, synced bool) {
	defer b.queue.Look(time.Now())
	b.adoptedOutbox() // releases a guest that has ended
	// This is read before the records, because a restore may stop the bridge just before it ends.
	held, mayFinish := b.env.Gate.Check(gate.ClusterWork) != nil, b.env.Gate.Check(gate.Handover) == nil
	records := outbox.Read(b.env.Store)
	var o overrides
	records.Get(overridePrefix+b.name, &o)
	p := newPlan(b.settings, o)
	b.runnable.Store(p.started)
	if b.settings != nil {
		b.queue.ConfigureDeadLetters(b.settings.config, b.settings.key)
	}
	var l lease
	if synced {
		if p.started {
			b.note.complete(p.subscriptions)
		}
		l = b.updateLease(ctx, records, p)
		defer b.confirmFlush(ctx, l, records) // after the outbox has been told to hold
	}
	hasLease := l.Node == b.env.Store.NodeID() && !l.Since.IsZero()
	if held && !(mayFinish && hasLease) {
		p.stopped = true // it would take the remote session, and the messages in it, from the node that has the lease
		defer b.endNotifications()
	} else if synced {
		defer b.notifyLocally(l) // after the client has been started or stopped
	}
	here := l.Node == b.env.Store.NodeID() && b.outboxFor(l) != nil
	b.ranHere = b.ranHere || here || b.restored
	if !here && !l.Since.IsZero() {
		p.queueSettings, p.known, p.started, p.elsewhere = l.queueSettings, true, true, true
	}
	p.abandoned = synced && b.settings == nil && b.definition == "" && (!p.elsewhere || l.Node == "")
	if b.plan.Load().abandoned && p.known { // a new bridge has the name of a deleted one
		b.queue.ResetCounters()
	}
	if c := b.client.Load(); c == nil || c.isUp() { // the bridge no longer waits, and an election says nothing about its remote broker
		b.queue.Forget(errNoQuorum)
	}
	b.declareDestination(p, synced)
	before := b.plan.Swap(&p)
	b.queue.SetOrigins(p.Origin, p.TrustOrigin)
	if p.known {
		b.limitQueue(p.queueSettings)
	}
	switch {
	case !synced && b.restored:
	case p.started:
		b.setForwards(p.Forwards)
	default:
		b.setForwards(nil)
	}

	if !here || !p.started || p.stopped || records[restoreKey] != b.lastRestore {
		b.disconnect()
	}
	b.lastRestore = records[restoreKey]
	if b.client.Load() == nil {
		b.dropWithoutClient(synced && o.Stopped)
	}
	if b.queue.HasOldMessages() {
		b.queue.Hold()
		return
	}
	if p.elsewhere {
		b.session = session{}
		b.note.setLostHandshakes(false)
		b.handOver(l)
		return
	}
	if l.isFlushed() {
		b.queue.Hold()
		return
	}
	if synced { // until then, another node may turn out to run the bridge
		b.queue.PassOn("")
	}
	if c := b.client.Load(); c == nil && here && p.started && !p.stopped && (!l.Leaving || time.Since(b.leftAt) > successorWait) {
		b.client.Store(startClient(b))
	} else if c != nil && !maps.Equal(before.subscriptions, p.subscriptions) {
		c.notifyPlanChanged()
	}
}

// declareDestination tells the queue where its messages go.
func (b *bridge) declareDestination(p plan, synced bool) {
	switch {
	case p.abandoned:
		b.queue.Abandon()
		if b.note.readHistory().Version == "" { // the next bridge of this name is a new one
			b.note.setHistory(history{Version: noVersion})
		}
	case b.settings != nil:
		b.queue.SendTo(outbox.Destination{Digest: b.settings.Destination, Address: redactAddress(b.settings.address), Deletion: b.deletion})
	case synced && p.Destination != "":
		b.queue.SendTo(outbox.Destination{Digest: p.Destination, Deletion: b.deletion})
	}
}

// setForwards makes the outbox queue the messages that match filters. After a failure the next reconciliation retries.
func (b *bridge) setForwards(filters []string) {
	if !b.restored && slices.Equal(filters, b.forwarding) {
		return
	}
	if err := b.queue.Collect(plainFilters(filters), false); err != nil {
		b.queue.Failed(err)
		return
	}
	b.restored, b.forwarding = false, filters
}

func plainFilters(filters []string) (plain []string) {
	for _, f := range filters {
		plain = append(plain, plainFilter(f))
	}
	return plain
}

// purge drops the queued messages and returns their number.
func (b *bridge) purge() int {
	b.disconnect()
	b.note.setLostHandshakes(true)
	n := b.queue.Purge()
	if o := b.adoptedOutbox(); o != nil {
		n += o.Purge()
	}
	return n
}

// skipFirst moves the oldest message of a stopped bridge to the dead letters, if the bridge has tried to send it.
func (b *bridge) skipFirst() error {
	var first *engine.Message
	var seq uint64
	b.queue.Scan(func(x engine.OutboxEntry, sent bool) bool {
		if sent && x.Seq != 0 {
			first, seq = x.Clone(), x.Seq
		}
		return false
	})
	if first == nil {
		return nil
	}
	if err := b.queue.DeadLetter(b.queue.Outbox, first, errors.New("skipped by an operator"), b.env.Config); err != nil {
		return err
	}
	b.note.setLostHandshakes(true) // the remote broker may have recorded its packet identifier
	b.queue.Delete(seq)
	return nil
}

// handOver sends the messages queued on this node to the node that runs the bridge. If the home of the lease has been adopted,
// they wait until the adopter has taken the lease. They also wait during a flush.
func (b *bridge) handOver(l lease) {
	view := b.env.Store.View()
	home := view.HomeOf(l.Node)
	if home == "" || b.mustHold(l) || l.Home != "" && view.HostOf(l.Home) != l.Node {
		b.queue.Hold()
		return
	}
	oldest := b.queue.Info().Oldest
	n := b.queue.PassOn(home)
	if n == 0 || !b.ranHere || l.InOrder || oldest.IsZero() || oldest.After(l.Since) {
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
	p, address := b.plan.Load(), ""
	if p.settings != nil {
		cfg, address = p.settings.config, redactAddress(p.settings.address)
	}
	d := b.queue.Describe(cfg)
	d.Kind, d.Name, d.Address = plugins.KindBridge, b.name, address
	if p.settings != nil {
		d.Protocol = b.describeVersion(p.settings)
	}
	if o := b.adoptedOutbox(); o != nil {
		i := o.Info()
		d.Queue, d.QueueBytes = d.Queue+i.Len, d.QueueBytes+outbox.Size(o, i)
		if i.Len > 0 {
			d.Oldest = i.Oldest
		}
	}
	d.Forwards, d.Subscriptions = p.Forwards, maps.Clone(p.subscriptions)
	maps.DeleteFunc(d.Subscriptions, func(_ string, qos int) bool { return qos == unsubscribed })
	switch c := b.client.Load(); {
	case c != nil:
		d.State, d.Blocked = b.queue.State(c.state()), c.isBlocked()
		d.Address = cmp.Or(c.connectedTo(), address)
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
