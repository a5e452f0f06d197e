package diagnosis

import (
	"cmp"
	"context"
	"crypto/x509"
	"hash/maphash"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// sampleInterval is the time between two samples of a client.
const sampleInterval = 10 * time.Second

// stepClients is the number of clients sampled between two pauses.
const stepClients = 256

// sample holds the measurements of one client in one round. Idle clients, usually the majority, have no sample.
type sample struct {
	id                  string
	fixedWindow         string // see engine.Vitals.FixedWindow
	dropped             int64
	overflowed          int64 // the part of dropped that a full queue has caused, which dropRate follows
	oldest              int64 // arrival of the oldest queued message in Unix nanoseconds, or 0
	in, out             float32
	queueRate, dropRate float32
	ackTime             float32 // milliseconds, or 0 if nothing was acknowledged
	queue, inflight     int32
	jobs                heldJobs
	ackedAt             int64 // the last round that saw an acknowledgment, in Unix nanoseconds, or 0
	losing              uint8 // consecutive rounds with dropped messages, at most 2
	refusing            bool  // see engine.Vitals.Refusing
	state               clientState
}

// heldJobs describes the unacknowledged messages that a client has from its share groups.
type heldJobs struct {
	age      time.Duration // of the oldest, since it was first sent
	count    int32
	packetID uint16 // of the oldest
	offline  bool
}

// heldJobsOf returns a client's jobs. old is the result of the previous round, which was elapsed ago.
func heldJobsOf(v *engine.Vitals, old heldJobs, now time.Time, elapsed time.Duration) heldJobs {
	if v.SharedInflight == 0 {
		return heldJobs{}
	}
	jobs := heldJobs{age: now.Sub(v.SharedSentAt), count: int32(v.SharedInflight), packetID: v.SharedPacketID, offline: !v.Connected}
	if jobs.packetID == old.packetID { // a resend does not make the job younger
		jobs.age = max(jobs.age, old.age+elapsed)
	}
	return jobs
}

// clientState classifies whether a client keeps up with its messages.
type clientState uint8

const (
	fine clientState = iota
	slow             // connected, but not keeping up
	full             // offline with a full queue
)

// round is the result of sampling all clients once.
type round struct {
	begun, ended time.Time
	samples      []sample // sorted by client ID

	metrics   engine.Metrics
	in, out   float64         // messages per second, for all clients
	busy      []api.BusyTopic // sorted by topic
	groups    []api.Group
	sent      map[groupKey]engine.GroupInfo
	store     engine.StoreStats
	syncTime  time.Duration
	slowSyncs int // consecutive rounds in which the disk was slow
	alerts    []api.Trouble
}

type groupKey struct{ share, filter string }

// of returns the sample of a client, or nil.
func (r *round) of(id string) *sample {
	i, ok := slices.BinarySearchFunc(r.samples, id, func(s sample, id string) int { return cmp.Compare(s.id, id) })
	if !ok {
		return nil
	}
	return &r.samples[i]
}

// sampler holds the latest round and the state of the sampling goroutine.
type sampler struct {
	latest atomic.Pointer[round]
	// starting is set while the first round runs, and closed when it ends.
	starting atomic.Pointer[chan struct{}]

	// Used only by the sampling goroutine.
	rows        [stepClients]engine.Vitals
	known       map[string]trackedAlert      // alerts of the previous round
	knownOffset int64                        // the clock offset of the times in known
	loggedDrops map[string]int64             // by client ID: the count of its overflow in the previous round
	certs       map[string]*x509.Certificate // by listener name
	certsAt     time.Time                    // when certs was read

	begun    time.Time
	activity activity
}

// watch starts tracking clients and topics, and registers the queries that use the samples.
func (m *Monitor) watch(q admin.Queries) {
	m.begun = m.o.Now()
	m.latest.Store(&round{begun: m.begun, ended: m.begun, groups: []api.Group{}, alerts: []api.Trouble{}})
	m.activity.clock, m.activity.seed = m.clock, maphash.MakeSeed()
	m.o.Engine.AddHooks("troubles", engine.Hooks{Happened: m.activity.happened})
	m.o.Engine.BusyTopics()
	askTopClients.Answer(q, m.topClients)
	askTopTopics.Answer(q, m.topTopics)
	askGroups.Answer(q, m.groups)
	askUsage.Answer(q, m.usage)
	askTopics.Answer(q, m.topics)
	askAlerts.Answer(q, m.alerts)
}

// runSampler samples all clients one second after the start, then every sampleInterval until ctx is done.
func (m *Monitor) runSampler(ctx context.Context) {
	starting := make(chan struct{})
	m.starting.Store(&starting)
	next := time.Now().Add(time.Second)
	sample := func(ctx context.Context, late bool) {
		pause := periodic.Sleep
		if late { // the node is quiet, and a request may be waiting
			next, pause = time.Now(), func(ctx context.Context, _ time.Duration) bool { return ctx.Err() == nil }
		}
		next = next.Add(sampleInterval)
		if m.sampleClients(ctx, pause) == nil && m.HasAlerts() {
			m.o.Engine.Scheduler().Wake()
		}
	}
	for m.sampling.await(ctx, m.o.Engine.Scheduler(), time.Until(next), sample) {
		if m.starting.Swap(nil) != nil {
			close(starting)
		}
	}
}

// HasAlerts reports whether the last samples have shown a problem.
func (m *Monitor) HasAlerts() bool { return len(m.latest.Load().alerts) > 0 }

// awaitFirstRound waits briefly for the first samples, so that a node that has just started does not report empty queues.
func (m *Monitor) awaitFirstRound(ctx context.Context) {
	if starting := m.starting.Load(); starting != nil {
		select {
		case <-*starting:
		case <-ctx.Done():
		case <-time.After(2 * time.Second):
		}
	}
}

// sampleClients runs one round. It samples the clients in batches and calls pause between batches to spread the load.
func (m *Monitor) sampleClients(ctx context.Context, pause func(context.Context, time.Duration) bool) error {
	last := m.latest.Load()
	next := &round{begun: m.o.Now(), samples: make([]sample, 0, len(last.samples)+len(last.samples)/8)}
	steps := m.o.Engine.Stats().Sessions.Count/stepClients + 1
	rows, from, before := m.rows[:], "", last.samples
	for step := int64(0); ; step++ {
		n := m.o.Engine.Vitals(from, rows, true)
		now := m.o.Now()
		// Estimate when the previous round sampled this batch.
		was := last.begun.Add(last.ended.Sub(last.begun) * time.Duration(min(step, steps)) / time.Duration(steps))
		for i := range rows[:n] {
			v := &rows[i]
			for len(before) > 0 && before[0].id < v.ClientID {
				before = before[1:]
			}
			var old sample
			if len(before) > 0 && before[0].id == v.ClientID {
				old = before[0]
			}
			if s, ok := sampleOf(v, &old, now, was); ok {
				next.samples = append(next.samples, s)
			}
		}
		if n < len(rows) {
			break
		}
		from = rows[n-1].ClientID + "\x00"
		if !pause(ctx, sampleInterval*8/10/time.Duration(steps)) {
			return ctx.Err()
		}
	}
	clear(rows)
	next.ended = m.o.Now()
	m.sampleNode(next, last)
	next.alerts = m.detectAlerts(next, last)
	m.latest.Store(next)
	m.logOverflows()
	if m.o.AfterRound != nil {
		m.o.AfterRound()
	}
	return nil
}

// sampleNode adds the node-wide measurements to a round.
func (m *Monitor) sampleNode(next, last *round) {
	e := m.o.Engine
	seconds := max(next.ended.Sub(last.ended), time.Second).Seconds()
	next.metrics = e.Metrics()
	next.in = float64(next.metrics[engine.MessagesReceived]-last.metrics[engine.MessagesReceived]) / seconds
	next.out = float64(next.metrics[engine.MessagesSent]-last.metrics[engine.MessagesSent]) / seconds
	next.busy = busyNow(e.BusyTopics(), seconds)
	next.groups = []api.Group{}
	if e.Stats().SubscriptionsShared.Count == 0 {
		return
	}
	found := e.Groups()
	next.sent = make(map[groupKey]engine.GroupInfo, len(found))
	for _, x := range found {
		key := groupKey{x.Share, x.Filter}
		next.sent[key] = x
		old, known := last.sent[key]
		if !known {
			old = x
		}
		rate, out := float64(x.Queue-old.Queue)/seconds, float64(max(x.Sent-old.Sent, 0))/seconds
		row := api.Group{
			Group: strings.TrimSuffix(x.Share, "/"), Filter: x.Filter, Members: x.Members, Online: x.Online, Queue: x.Queue, QueueRate: &rate, Out: &out,
		}
		if !x.Oldest.IsZero() {
			age := max(next.ended.Sub(x.Oldest), 0).Seconds()
			row.Age = &age
		}
		next.groups = append(next.groups, row)
	}
}

// droppedOf returns the number of messages that a client has lost, for any reason.
func droppedOf(v *engine.Vitals) int64 { return v.Dropped + v.Unfit + v.Denied }

// sampleOf computes a client's sample from its current state and its previous sample. ok is false for an idle client.
func sampleOf(v *engine.Vitals, old *sample, now, was time.Time) (s sample, ok bool) {
	if v.NewReceived|v.NewSent|droppedOf(v)|int64(v.AckTime)|int64(v.Queue|v.Inflight) == 0 && old.queue == 0 {
		return s, false
	}
	// Compare durations, not times: was may predate a step of the wall clock.
	period := now.Sub(was)
	if connected := now.Sub(v.Since); v.Connected && connected > -sampleInterval {
		period = min(period, connected)
	}
	per := float32(1 / max(period, time.Second).Seconds())
	s = sample{
		id: v.ClientID, dropped: droppedOf(v), overflowed: v.Dropped,
		in: float32(v.NewReceived) * per, out: float32(v.NewSent) * per,
		queueRate: float32(v.Queue-int(old.queue)) * per, dropRate: float32(max(v.Dropped-old.overflowed, 0)) * per,
		ackTime: float32(milliseconds(ackTime(v, now))), queue: int32(v.Queue), inflight: int32(v.Inflight),
	}
	if !v.Oldest.IsZero() {
		s.oldest = v.Oldest.UnixNano()
	}
	if old.id == "" && v.Queue > 0 && now.Sub(v.Oldest) > now.Sub(was)+time.Second { // it was restored or has moved here
		s.queueRate = 0
	}
	if s.dropRate > 0 {
		s.losing = min(old.losing+1, 2)
	}
	s.refusing, s.fixedWindow = v.Refusing, v.FixedWindow
	s.jobs = heldJobsOf(v, old.jobs, now, now.Sub(was))
	s.ackedAt = old.ackedAt
	if v.AckTime > 0 {
		s.ackedAt = now.UnixNano()
	}
	s.state = s.classify(v, now)
	return s, true
}

// classify determines whether the client keeps up with its messages.
func (s *sample) classify(v *engine.Vitals, now time.Time) clientState {
	switch {
	case v.Refusing, !v.Connected && s.losing == 2:
		return full
	case !v.Connected || now.Sub(v.Since) < longWait:
		return fine
	case s.losing == 2:
		return slow
	case v.Queue == 0 || now.Sub(v.Oldest) < longWait:
		return fine
	case s.queueRate < 0 && float64(v.Queue) < -float64(s.queueRate)*soonEmpty.Seconds(): // it is catching up
		return fine
	}
	return slow
}

// ackTime returns how long the client takes to acknowledge a message. It is at least the age of the oldest
// unacknowledged message.
func ackTime(v *engine.Vitals, now time.Time) time.Duration {
	if v.Unanswered.IsZero() {
		return v.AckTime
	}
	return max(v.AckTime, now.Sub(v.Unanswered))
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// keptBacklog describes the undelivered messages of a client that the access rules deny, or returns nil.
func (m *Monitor) keptBacklog(clientID string) *api.KeptBacklog {
	k, ok := m.o.Engine.KeptBacklogOf(clientID)
	if !ok {
		return nil
	}
	return &api.KeptBacklog{Messages: k.Messages, Withheld: k.Withheld, OnDisk: k.OnDisk, DropAt: conv.NonZero(k.DropAt.UTC())}
}

// client builds a client's API row from its current state and the rates of the last round. All client rows are built
// here.
func (m *Monitor) client(v *engine.Vitals) api.Client {
	now := m.o.Now()
	c := api.Client{
		ClientId: v.ClientID, Node: m.o.Node, Connected: v.Connected, Subscriptions: v.Subscriptions,
		Queue: v.Queue, QueueBytes: conv.NonZero(v.QueueBytes64), QueueOnDisk: conv.NonZero(v.OnDisk), Inflight: v.Inflight, Dropped: droppedOf(v),
		Withheld: conv.NonZero(v.Withheld), LastWithheld: conv.NonZero(v.LastWithheld),
	}
	if v.HasUsername {
		c.Username = &v.Username
	}
	if v.MayKeepMessages {
		c.Kept = m.keptBacklog(v.ClientID)
	}
	if !v.Since.IsZero() {
		since := v.Since.UTC()
		c.Since = &since
	}
	if v.Connected {
		protocol := protocolName(v)
		c.Protocol = &protocol
		if v.Peer.IsValid() {
			address := v.Peer.String()
			c.Address = &address
		}
	}
	if v.MaxQueue > 0 {
		c.MaxQueue = &v.MaxQueue
	}
	if !v.Oldest.IsZero() {
		age := max(now.Sub(v.Oldest), 0).Seconds()
		c.Age = &age
	}
	c.Reconnects = m.activity.reconnects.count(v.ClientID, m.clock.At(now))
	took := milliseconds(ackTime(v, now))
	if s := m.latest.Load().of(v.ClientID); s != nil {
		c.In, c.Out = float64(s.in), float64(s.out)
		rate := float64(s.queueRate)
		c.QueueRate = &rate
		if rate < 0 && v.Queue > 0 {
			c.QueueEmptyIn = new(float64(v.Queue) / -rate)
		}
		took = max(took, float64(s.ackTime))
	}
	if took > 0 {
		c.AckTime = &took
	}
	return c
}

// Row returns the API row of the client with that ID.
func (m *Monitor) Row(id string) (c api.Client, ok bool) {
	v, ok := m.o.Engine.VitalsOf(id)
	if !ok {
		return c, false
	}
	return m.client(&v), true
}

// protocolName returns the common name of a client's protocol.
func protocolName(v *engine.Vitals) string {
	if v.ProtoName != "MQTT" && v.ProtoName != "MQIsdp" { // a gateway client; ProtoVer describes the gateway's link to the engine
		return v.ProtoName
	}
	switch v.ProtoVer {
	case packet.V31:
		return "MQTT 3.1"
	case packet.V311:
		return v.ProtoName + " 3.1.1"
	case packet.V5:
		return v.ProtoName + " 5.0"
	}
	return v.ProtoName
}
