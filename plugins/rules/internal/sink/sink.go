// Package sink writes the rows of rules to other systems: PostgreSQL, MySQL, InfluxDB, Kafka, HTTP services and MQTT
// brokers. Each sink has a persistent queue on each node, so a slow or unreachable server delays nobody. DESIGN.md explains
// how rows reach a database exactly once.
package sink

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// A consumer empties the queue of a sink.
type consumer interface {
	// Stop returns when the consumer has ended. What it has not finished stays in the queue.
	Stop()
	// State returns a State constant of package plugins.
	State() string
	// Blocked reports whether the server answers, and rejects rows that are still queued.
	Blocked() bool
	Health() []plugins.Outage
}

// Set holds the sinks of one node. It is safe for concurrent use.
type Set struct {
	env     plugins.Env
	unwatch func()

	changing sync.Mutex // held while consumers are started or stopped
	closed   bool       // guarded by changing

	mu    sync.Mutex // guards sinks
	sinks map[string]*Sink
}

// Open returns a Set without sinks. Rows that are still queued are sent once Apply defines their sink.
func Open(env plugins.Env) *Set {
	s := &Set{env: env, sinks: map[string]*Sink{}}
	s.reconcile()
	s.unwatch = outbox.Go(func(ctx context.Context) {
		env.Engine.Scheduler().Run(ctx, time.Second, func() periodic.Pace {
			s.reconcile()
			return periodic.SteadyIf(!s.IsIdle(), periodic.Unused)
		})
	})
	return s
}

// Get returns the named sink, which need not be defined. The result stays valid across calls of Apply.
func (s *Set) Get(name string) *Sink {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.sinks[name]
	if k == nil {
		k = &Sink{name: name, env: s.env, series: rand.Text()[:12], queue: outbox.Open(s.env, plugins.QueueName(plugins.KindSink, name))}
		k.queue.NameTopics(findRowTopic)
		k.setLimits(limits{rows: undefinedRows, bytes: undefinedBytes, refuse: true})
		s.sinks[name] = k
		s.env.Engine.Scheduler().Notify()
	}
	return k
}

func (s *Set) list() []*Sink {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.SortedFunc(maps.Values(s.sinks), func(a, b *Sink) int { return strings.Compare(a.name, b.name) })
}

// Apply replaces the definitions of all sinks. Sinks whose settings are unchanged are not disturbed. It does not wait for
// any server. A sink with invalid settings keeps queuing rows; the errors of those sinks are joined. view is the version of the metadata
// from which the definitions come.
func (s *Set) Apply(all map[string]Settings, view raftstore.View) error {
	s.changing.Lock()
	for name := range all {
		s.Get(name)
	}
	var errs []error
	for _, k := range s.list() {
		if err := k.define(all[k.name]); err != nil {
			errs = append(errs, fmt.Errorf("sink %s: %w", k.name, err))
		}
		k.destination.Deletion = outbox.ReadView(view).LastDeletion(k.queue.Name())
		if all[k.name] == nil {
			k.queue.Abandon()
		} else if k.status.Load().settings != nil {
			k.queue.SendTo(k.destination)
		}
	}
	s.changing.Unlock()
	s.reconcile()
	return errors.Join(errs...)
}

// record is the cluster-wide state that operators have set.
type record struct {
	Stopped bool `json:"stopped,omitempty"`
}

// ForgetStop undoes an operator's stop of a sink that no longer exists, so that a new sink of that name runs.
func (s *Set) ForgetStop(ctx context.Context, name string) error {
	key := plugins.QueueName(plugins.KindSink, name)
	if !outbox.Read(s.env.Store).Get(key, new(record)) {
		return nil
	}
	return outbox.Write(ctx, s.env.Store, key, record{})
}

// RecordDeletion tells the nodes that are down that a sink has been deleted.
func (s *Set) RecordDeletion(ctx context.Context, name string) error {
	return outbox.RecordDeletion(ctx, s.env.Store, plugins.QueueName(plugins.KindSink, name))
}

// reconcile starts and stops consumers, and updates rates and alarms.
func (s *Set) reconcile() {
	s.changing.Lock()
	defer s.changing.Unlock()
	if s.closed {
		return
	}
	for _, o := range s.env.Engine.Outboxes() { // restored, or adopted from another node
		if name, ours := strings.CutPrefix(o.Name(), plugins.QueueName(plugins.KindSink, "")); ours {
			s.Get(name)
		}
	}
	records := outbox.Read(s.env.Store)
	for _, k := range s.list() {
		var r record
		records.Get(k.queue.Name(), &r)
		if k.status.Load().settings != nil { // they may have changed while old rows were set aside
			k.queue.SendTo(k.destination)
		}
		k.run(!r.Stopped && k.isNeeded() && !k.queue.HasOldMessages())
		k.queue.Look(time.Now())
	}
}

// isNeeded reports whether the sink should connect. A tiebreaker only delivers rows that it had as a server, or has taken from a lost one.
func (k *Sink) isNeeded() bool {
	if !k.env.Gate.Has(gate.Tiebreaker) {
		return true
	}
	i := k.queue.Info()
	return i.Len+i.Open+i.Releases > 0
}

// Close stops all sinks. Their queues remain.
func (s *Set) Close() {
	s.unwatch()
	s.changing.Lock()
	defer s.changing.Unlock()
	s.closed = true
	for _, k := range s.list() {
		k.stop()
		k.queue.Close()
	}
}

// IsIdle reports whether there is no sink, and no queue of a former one.
func (s *Set) IsIdle() bool { return len(s.list()) == 0 }

// Health implements plugins.Health.
func (s *Set) Health() (all []plugins.Outage) {
	for _, k := range s.list() {
		all = append(all, k.health()...)
	}
	return all
}

// Connectors implements plugins.Connecting.
func (s *Set) Connectors() (all []plugins.Connector) {
	for _, k := range s.list() {
		if c := k.describe(); c.State != plugins.StateRemoved || c.Queue+c.DeadLetters > 0 {
			all = append(all, c)
		}
	}
	return all
}

// Steer implements plugins.Connecting.
func (s *Set) Steer(ctx context.Context, name string, a plugins.Action) error {
	defer s.reconcile()
	s.changing.Lock()
	defer s.changing.Unlock()
	k := s.Get(name)
	switch a.Verb {
	case plugins.Start, plugins.Stop, plugins.Reset:
		if c := k.status.Load().consumer; c != nil && c.State() == plugins.StateAway {
			k.stop() // retries now instead of after the backoff
		}
		return outbox.Write(ctx, s.env.Store, k.queue.Name(), record{Stopped: a.Verb == plugins.Stop})
	case plugins.Purge:
		s.env.Logger.Warn("sink queue purged by an operator", "sink", name, "rows", k.purge())
		return nil
	case plugins.Skip:
		return k.skip(ctx)
	}
	return errors.New("a sink has no forwards or subscriptions: its rules select the messages")
}

// The limits of the queue of a sink that has no valid settings.
const (
	undefinedRows  = 1_000_000
	undefinedBytes = 256 << 20
)

type limits struct {
	rows   int
	bytes  int64
	refuse bool
}

// status is the immutable state of a sink.
type status struct {
	limits
	raw      Settings  // nil if the sink is not defined
	settings *settings // nil if raw is nil or invalid
	consumer consumer  // nil unless the sink is running
	problem  error     // why a defined sink cannot run
}

// Sink is the queue of one sink on this node, and its consumer.
type Sink struct {
	name    string
	env     plugins.Env
	queue   *outbox.Queue
	status  atomic.Pointer[status] // written under Set.changing
	purged  bool                   // since the consumer last started; guarded by Set.changing
	deleted bool                   // its definition has been removed; guarded by Set.changing

	destination outbox.Destination // of the latest valid settings; guarded by Set.changing

	series string // new at each start
	count  atomic.Uint64
	shares tenantShares
	// The latest results of uniqueTime. Recorded messages have their own, because they alternate with live ones.
	lastTime, lastRecordedTime atomic.Int64

	lacked  atomic.Pointer[lack] // the latest row that was sent without a column that the templates use
	ignored ignoredRows
}

// ignoredRows counts the rows that a database has accepted without storing them. It does not say which rows of a statement these are.
type ignoredRows struct {
	pending atomic.Int64 // those that have not left the queue yet
	total   atomic.Int64
}

// take returns how many of n written rows that leave the queue count as ignored.
func (x *ignoredRows) take(n int) int64 {
	taken := min(x.pending.Load(), int64(n))
	x.pending.Add(-taken)
	x.total.Add(taken)
	return taken
}

func (k *Sink) update(change func(*status)) {
	var next status
	if now := k.status.Load(); now != nil {
		next = *now
	}
	change(&next)
	k.status.Store(&next)
}

func (k *Sink) setLimits(l limits) {
	k.update(func(s *status) { s.limits = l })
	k.queue.KeepDeadLetters(l.refuse)
	k.queue.KeepAll(l.refuse)
	if l.refuse {
		l = limits{} // the outbox itself would drop the oldest row
	}
	k.queue.Limit(l.rows, l.bytes)
}

// define replaces the settings. raw is nil for a sink that no longer exists.
func (k *Sink) define(raw Settings) (err error) {
	if now := k.status.Load(); maps.Equal(raw, now.raw) {
		return nil
	}
	k.stop()
	if k.deleted {
		k.queue.ResetCounters()
		k.lacked.Store(nil)
		k.ignored.total.Store(0)
	}
	k.deleted = raw == nil
	var s *settings
	if raw != nil {
		raw = maps.Clone(raw)
		if s, err = parse(k.env.Config, raw); err != nil {
			s = nil
		}
	}
	k.update(func(st *status) { st.raw, st.settings, st.problem = raw, s, err })
	if s != nil {
		k.destination.Digest, k.destination.Address = s.digest(), s.address()
		cfg := s.config
		k.setLimits(limits{cfg.Int(prefix + "queue.max_len"), outbox.MaxBytes(cfg, prefix+"queue"), cfg.String(prefix+"when_full") == "refuse"})
		k.queue.ConfigureDeadLetters(cfg, instance)
	}
	return err
}

// run starts or stops the consumer.
func (k *Sink) run(wanted bool) {
	switch now := k.status.Load(); {
	case !wanted:
		k.stop()
	case now.consumer == nil && now.settings != nil:
		c, err := now.settings.target.start(k)
		if err != nil { // a certificate file may be missing; the next reconciliation tries again
			c = nil
			k.queue.Failed(err)
		}
		k.purged = k.purged && err != nil
		k.update(func(s *status) { s.consumer, s.problem = c, err })
	}
}

func (k *Sink) stop() {
	if c := k.status.Load().consumer; c != nil {
		c.Stop()
		k.update(func(s *status) { s.consumer = nil })
	}
}

// purge drops the queued rows and returns their number. Set.changing is held.
func (k *Sink) purge() int {
	if c, ok := k.status.Load().consumer.(httpConsumer); ok { // it could not find an outage again without a row
		return c.Purge()
	}
	k.stop()
	k.purged = true
	return k.queue.Purge()
}

// skip moves the first row to the dead letters. It does nothing while the sink works, because the command reaches all nodes.
// Set.changing is held.
func (k *Sink) skip(ctx context.Context) error {
	s := k.status.Load()
	if c, ok := s.consumer.(interface{ Skip(context.Context) error }); ok {
		return c.Skip(ctx)
	}
	if s.consumer != nil && len(s.consumer.Health()) == 0 {
		return nil
	}
	k.stop()
	if k.queue.Info().Len == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, maxPause)
	defer cancel()
	first, err := k.queue.Outbox.Read(ctx, 1, maxBatchBytes) // skipping delivers nothing, so it works in every state
	if err != nil {
		return fmt.Errorf("read the first row: %w", err)
	}
	why, cfg := "skipped by an operator", k.env.Config
	if s.settings != nil {
		cfg = s.settings.config
	}
	if last := k.queue.Describe(cfg).Error; last != "" && s.consumer != nil {
		why += ": " + last
	}
	if err := k.queue.DeadLetter(k.queue.Outbox, &first[0].Message, errors.New(why), cfg); err != nil {
		return err
	}
	k.queue.Delete(first[0].Seq)
	return nil
}

// Full reports whether messages that would add a row must be rejected. A tenant may use only as much of the queue as is
// still free, so it cannot take the room of the others. tenant may be "".
func (k *Sink) Full(tenant string) bool {
	l := &k.status.Load().limits
	if !l.refuse {
		return false
	}
	all := k.queue.Info()
	used := k.fill(l, all)
	if tenant != "" && used >= 0.5 {
		used += k.fill(l, k.shares.of(tenant, k.count.Load(), all.Len))
	}
	return used >= 1
}

// HalfFull reports whether the queue has used more than half of a limit.
func (k *Sink) HalfFull() bool { return k.fill(&k.status.Load().limits, k.queue.Info()) > 0.5 }

// fill returns the part of the nearer limit that the queue has used.
func (k *Sink) fill(l *limits, i engine.OutboxInfo) float64 {
	bytes := l.bytes
	if bytes == engine.DefaultQueueBytes {
		bytes = k.queue.DefaultMaxBytes()
	}
	used := float64(i.Bytes) / float64(min(bytes, k.queue.FairShare()))
	if l.rows > 0 {
		used = max(used, float64(i.Len)/float64(l.rows))
	}
	return used
}

var errFull = errors.New("the queue or a tenant's share of it is full, so rows of QoS 0 messages and events are dropped: restore the connection, or raise queue.max_len and queue.max_total_size")

// buffers holds the memory in which rows are encoded.
var buffers = sync.Pool{New: func() any { return new([]byte) }}

// Put queues a copy of r as an effect of d. It does not block. If d is refusable, the caller has checked Full, and the
// queue may exceed its limits by the rows of that message. Otherwise a row that does not fit is dropped and counted.
func (k *Sink) Put(r Row, d *engine.Derivation) error {
	via, err := k.checkLoop(&r)
	if err != nil {
		return err
	}
	if !d.Refusable() && k.Full(r.Tenant) {
		k.queue.DropMessage(r.Topic, errFull)
		return errFull
	}
	err = k.put(&r, d, via, &k.lastTime)
	if err != nil && !(d.Refusable() && errors.Is(err, engine.ErrStore)) {
		k.queue.DropMessage(r.Topic, err)
	}
	return err
}

// PutRecorded is Put for a row from a recorded message. The caller has waited for room, and counts or repeats a row that fails.
func (k *Sink) PutRecorded(r Row, d *engine.Derivation) error {
	via, err := k.checkLoop(&r)
	if err != nil {
		return err
	}
	return k.put(&r, d, via, &k.lastRecordedTime)
}

func (k *Sink) put(r *Row, d *engine.Derivation, via string, lastTime *atomic.Int64) (err error) {
	buf := buffers.Get().(*[]byte)
	number := k.count.Add(1)
	b := r.appendProperties((*buf)[:0], k.series, number, uniqueTime(lastTime, r.Time), via)
	split := len(b)
	b = r.AppendStored(b)
	if len(b) > maxRow {
		err = fmt.Errorf("a row of rule %s has %d bytes, and the limit is %d", r.Rule, len(b), maxRow)
	} else {
		// With QoS 2, a row is sent only after it is committed, and moves to another node exactly once.
		err = d.Put(k.queue.Outbox, &engine.Message{Topic: rowTopic, QoS: 2, Properties: b[:split], Payload: b[split:]})
	}
	if err == nil && r.Tenant != "" {
		k.shares.add(r.Tenant, number, len(rowTopic)+len(b), k.queue.Info().Len)
	}
	if cap(b) <= 64<<10 {
		*buf = b
		buffers.Put(buf)
	}
	return err
}

// uniqueTime returns t in nanoseconds, or slightly more if an earlier row has that time. InfluxDB keeps only one point for
// each time and set of tags.
func uniqueTime(lastTime *atomic.Int64, t time.Time) int64 {
	if t.IsZero() {
		t = time.Now()
	}
	for {
		last, next := lastTime.Load(), t.UnixNano()
		if next <= last && last-next < int64(time.Second) { // a larger difference is a step of the clock, or a delayed message
			next = last + 1
		}
		if lastTime.CompareAndSwap(last, next) {
			return next
		}
	}
}

func (k *Sink) health() (all []plugins.Outage) {
	s, i := k.status.Load(), k.queue.Info()
	add := func(what, message string, why error) {
		all = append(all, plugins.Outage{What: what + " of sink " + k.name, Message: message, Missing: true, Why: why})
	}
	switch {
	case s.consumer != nil:
		all = append(s.consumer.Health(), k.queue.RejectionHealth("sink "+k.name)...)
	case s.problem != nil:
		add("settings", "sink "+k.name+" cannot start", s.problem)
	case s.raw == nil && i.Len > 0:
		add("definition", "sink "+k.name+" has queued rows and is not defined", errors.New("define the sink on this node, or delete its queued rows"))
	}
	if problem := k.Lacks(); problem != "" {
		add("templates", "sink "+k.name+" has rows without a column that it uses", errors.New(problem))
		all[len(all)-1].Minor = true // the statement may provide for that, and otherwise the server rejects the rows
	}
	all = append(all, k.queue.DeadLetterHealth("sink "+k.name)...)
	advice := errors.New("restore the connection, or raise queue.max_len and queue.max_total_size")
	switch {
	case !s.refuse: // the engine has its own alarm for a queue with limits
	case k.fill(&s.limits, i) >= 1:
		add("full queue", "the queue of sink "+k.name+" is full, so matching messages are rejected", advice)
	case k.fill(&s.limits, i) > 0.5:
		add("queue", "the queue of sink "+k.name+" is more than half full", fmt.Errorf("matching messages will be rejected when it is full, and those of a tenant when it has as much queued as is free; %w", advice))
	}
	return all
}

func (k *Sink) describe() plugins.Connector {
	s, cfg, address := k.status.Load(), k.env.Config, ""
	if s.settings != nil {
		cfg, address = s.settings.config, s.settings.address()
	}
	c := k.queue.Describe(cfg)
	c.Kind, c.Name, c.Address, c.Error = plugins.KindSink, k.name, address, oneLine(c.Error)
	c.Ignored = k.ignored.total.Load()
	switch {
	case s.consumer != nil:
		c.State, c.Blocked = k.queue.State(s.consumer.State()), s.consumer.Blocked()
	case s.problem != nil:
		c.State, c.Error = plugins.StateAway, cfg.Hide(s.problem.Error())
	case s.raw == nil:
		c.State = plugins.StateRemoved
	case k.queue.HasOldMessages():
		c.State = plugins.StateConnecting
	default:
		c.State = plugins.StateStopped
	}
	return c
}

// outageOf returns the health of a sink whose server has the given problem, which may be nil.
func (k *Sink) outageOf(s *settings, err error) []plugins.Outage {
	if err == nil {
		return nil
	}
	message := "sink " + k.name + " cannot write to " + s.server()
	if is[blockage](err) {
		message += ", and is blocked by rows that are not accepted"
	}
	return []plugins.Outage{{What: "server of sink " + k.name, Message: message, Why: errors.New(oneLine(s.config.Hide(err.Error())))}}
}

// oneLine joins the lines of an error message. PostgreSQL's client reports each address that it has tried on its own line.
func oneLine(text string) string {
	if !strings.ContainsAny(text, "\r\n") {
		return text
	}
	return strings.Join(strings.Fields(text), " ")
}

var (
	_ plugins.Health     = (*Set)(nil)
	_ plugins.Connecting = (*Set)(nil)
)
