// Package outbox holds what web hooks, bridges and sinks share: a persistent queue of the engine with its dead letters,
// metrics and alarms, the client that consumes the queue, and cluster-wide records of operators' actions.
package outbox

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/inproc"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/deadletter"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

// rateWindow is the period over which rates are averaged.
const rateWindow = 5 * time.Second

// Keys returns the keys that limit a queue. prefix begins their names, such as "web.hook.queue".
func Keys(plugin, prefix string) []config.Key {
	return []config.Key{
		{
			Name: prefix + ".max_len", Type: config.Integer, Default: "0", Min: 0, Plugin: plugin,
			Doc: "Maximum number of queued entries on one node. At the limit, the oldest entry is dropped, which is counted, logged and raises an alert. 0 means no limit.",
		},
		{
			Name: prefix + ".max_total_size", Type: config.Bytesize, Default: "auto", Auto: "256MB", Min: 1024, Plugin: plugin,
			Doc: "Maximum size of the queue on one node, in memory and on disk. auto means its fair share of the store. At the limit, the oldest entries are dropped, as for max_len.",
		},
	}
}

// MaxBytes returns the value of the key max_total_size under prefix, which may be [engine.DefaultQueueBytes].
func MaxBytes(cfg *config.Config, prefix string) int64 {
	if cfg.IsAuto(prefix + ".max_total_size") {
		return engine.DefaultQueueBytes
	}
	return cfg.Bytes(prefix + ".max_total_size")
}

// Queue is an outbox with its metrics. It is safe for concurrent use.
type Queue struct {
	*engine.Outbox
	Sent, Received, Late atomic.Int64

	old          oldMessages
	dead         *engine.Outbox
	deadLettered atomic.Int64
	deadAlarm    bool   // owned by Look
	deadSummary  string // explains the dead letters in their alarm if their reason has no error class

	deadMu     sync.Mutex // held while a dead letter is added, and guards the next two fields
	deadLimits deadLimits
	retryIDs   deadletter.RetryIDs

	env    plugins.Env
	alarms *engine.Alarms
	log    *slog.Logger

	mu              sync.Mutex // guards all below
	evicted         int64      // OutboxInfo.Dropped at the last call of Look
	deadEvicted     int64      // the same for the dead letters
	discardedBefore int64      // OutboxInfo.Discarded when the counters began; those messages count as dropped, but raise no alarm
	deadReason      string     // why the latest message became a dead letter
	rejections      rejections
	dropped         int64
	why             error // the cause of the latest drop, until Look has reported it
	droppedAt       time.Time
	err             error
	errAt           time.Time
	ratesAt         time.Time
	sent, received  int64 // the counters at ratesAt
	out, in         float64
}

// Open returns the named queue, including the messages that it held when the node stopped. Until Limit and
// ConfigureDeadLetters are called, the default limits apply to what is added.
func Open(env plugins.Env, name string) *Queue {
	o, dead := env.Engine.Outbox(name), env.Engine.Outbox(deadletter.QueueOf(name))
	had, hadDead := o.Info(), dead.Info()
	o.AllowPaging()
	o.Limit(0, had.Bytes+o.DefaultMaxBytes())
	dead.AllowPaging()
	dead.Limit(0, 0)
	return &Queue{
		Outbox: o, dead: dead, env: env, alarms: env.Engine.Alarms(), log: backend.LimitedLogger(env.Logger.With("outbox", name), env.Config),
		evicted: had.Dropped, deadEvicted: hadDead.Dropped, discardedBefore: had.Discarded, ratesAt: time.Now(),
		deadSummary: "some messages could not be delivered",
	}
}

// AwaitDelivery waits until the node's state allows it to deliver its queues. It returns false if ctx ends first.
func (q *Queue) AwaitDelivery(ctx context.Context) bool {
	for q.env.Gate.Check(gate.OwnQueues) != nil && periodic.Sleep(ctx, time.Second) {
	}
	return ctx.Err() == nil
}

// Read is [engine.Outbox.Read], but returns entries only while the node's state allows their delivery.
func (q *Queue) Read(ctx context.Context, limit, maxBytes int) ([]engine.OutboxEntry, error) {
	entries, err := q.Outbox.Read(ctx, limit, maxBytes)
	if err == nil && q.env.Gate.Check(gate.OwnQueues) != nil && !q.AwaitDelivery(ctx) {
		return nil, ctx.Err()
	}
	return entries, err
}

// Close clears the alarms. Queued messages and dead letters remain.
func (q *Queue) Close() {
	q.stopSettingAside()
	q.alarms.Clear(alarm.OutboxDrops.IDFor(q.Name()))
	q.alarms.Clear(alarm.DeadLetters.IDFor(q.Name()))
	q.dead.PassOn("")
}

// Failed records the latest error.
func (q *Queue) Failed(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.err, q.errAt = err, time.Now()
}

// Forget clears the latest error if it matches target.
func (q *Queue) Forget(target error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if errors.Is(q.err, target) {
		q.err, q.errAt = nil, time.Time{}
	}
}

// Drop counts n lost messages, which raise an alarm and appear in the event log. why must not quote a secret or a payload. Drop may be
// called from a hook.
func (q *Queue) Drop(n int, why error) { q.drop("", n, why) }

// DropMessage is Drop for one message whose topic is known.
func (q *Queue) DropMessage(topic string, why error) { q.drop(topic, 1, why) }

// Purge is [engine.Outbox.Purge] for an operator's command, which it records in the event log.
func (q *Queue) Purge() int {
	n := q.Outbox.Purge()
	q.ReportLoss("", "an operator deleted the queued messages", n)
	return n
}

func (q *Queue) drop(topic string, n int, why error) {
	q.ReportLoss(topic, why.Error(), n)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.dropped += int64(n)
	q.why, q.err, q.errAt = why, why, time.Now()
}

var errFull = errors.New("the queue is full, so the oldest messages are dropped: restore the connection, or raise queue.max_len and queue.max_total_size")

// Look updates the rates and the alarms, and logs drops. A single goroutine must call it at least once per second.
func (q *Queue) Look(now time.Time) {
	q.lookAtDeadLetters()
	evicted := q.Info().Dropped
	q.mu.Lock()
	if evicted > q.evicted {
		q.dropped += evicted - q.evicted
		q.evicted, q.why = evicted, errFull
	}
	if d := now.Sub(q.ratesAt); d >= rateWindow {
		sent, received := q.Sent.Load(), q.Received.Load()
		q.out, q.in = float64(sent-q.sent)/d.Seconds(), float64(received-q.received)/d.Seconds()
		q.ratesAt, q.sent, q.received = now, sent, received
	}
	why, dropped := q.why, q.dropped
	if why != nil {
		q.why, q.droppedAt = nil, now
	}
	over := now.Sub(q.droppedAt) > alarm.OutboxDrops.Lifetime
	q.mu.Unlock()
	if why != nil {
		q.alarms.Raise(alarm.OutboxDrops.NewFor(q.Name(), why.Error()))
		q.log.Error("connector dropped messages", "lost", dropped, "err", why)
	} else if over {
		q.alarms.Clear(alarm.OutboxDrops.IDFor(q.Name()))
	}
}

// Size returns the size of the messages that i.Len counts. i.Bytes leaves out those that the consumer has read and not
// acknowledged, which can be all of them.
func Size(o *engine.Outbox, i engine.OutboxInfo) int64 {
	bytes, left := i.Bytes, i.Open
	if left > 0 {
		o.Scan(func(x engine.OutboxEntry, sent bool) bool {
			if sent {
				bytes += int64(len(x.Topic) + len(x.Payload) + len(x.Properties))
			}
			left--
			return sent && left > 0
		})
	}
	return bytes
}

// ResetCounters clears the counters, the rates and the latest error, for a new connector that has the name of a deleted one.
func (q *Queue) ResetCounters() {
	i := q.Info()
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, counter := range []*atomic.Int64{&q.Sent, &q.Received, &q.Late, &q.deadLettered} {
		counter.Store(0)
	}
	q.evicted, q.discardedBefore, q.dropped, q.rejections = i.Dropped, i.Discarded, 0, rejections{}
	q.sent, q.received, q.out, q.in = 0, 0, 0, 0
	q.err, q.errAt = nil, time.Time{}
}

// Describe returns the queue's metrics. The secrets of cfg are removed from the latest error.
func (q *Queue) Describe(cfg *config.Config) plugins.Connector {
	i, dead := q.Info(), q.dead.Info()
	bytes := Size(q.Outbox, i)
	q.mu.Lock()
	c := plugins.Connector{
		Queue: i.Len, QueueBytes: bytes, Oldest: i.Oldest, Dropped: q.dropped + i.Discarded - q.discardedBefore + max(i.Dropped-q.evicted, 0),
		Sent: q.Sent.Load(), Received: q.Received.Load(), Late: q.Late.Load(), Out: q.out, In: q.in, ErrorAt: q.errAt,
		DeadLetters: dead.Len, DeadLettered: q.deadLettered.Load(),
	}
	err := q.err
	q.mu.Unlock()
	if err != nil {
		c.Error = cfg.Hide(err.Error())
	}
	return c
}

// Client consumes a queue. Messages that are unacknowledged when it closes are delivered again to the next client.
type Client struct {
	*inproc.Client
	// More signals that Next may have a packet, or that the connection has ended.
	More <-chan struct{}
}

// Attach connects the only client of q. window is the maximum number of unacknowledged messages, until q.SetWindow
// changes it.
func Attach(ctx context.Context, q *engine.Outbox, window int) (*Client, error) {
	q.SetWindow(window)
	more := make(chan struct{}, 1)
	c, err := inproc.Dial(q.Listener(), engine.ConnInfo{}, func() {
		select {
		case more <- struct{}{}:
		default: // a signal is already pending
		}
	})
	if err != nil {
		return nil, fmt.Errorf("open the queue: %w", err)
	}
	c.OffloadBroadcasts()
	for err = c.Send(q.Hello(engine.MaxOutboxWindow)); err == nil; {
		if ack, ok := c.Next().(*packet.Connack); ok && ack.Code == packet.Success {
			return &Client{c, more}, nil
		}
		if c.Closed() {
			err = inproc.ErrClosed
			break
		}
		select {
		case <-more:
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	c.Close()
	return nil, fmt.Errorf("open the queue: %w", err)
}

// Done returns the packet that removes a message with the given QoS from the queue, without a further handshake. A PUBREC
// with a failure code does that for QoS 2 [MQTT-4.3.3-4].
func Done(id uint16, qos packet.QoS) *packet.Ack {
	if qos == 2 {
		return &packet.Ack{Kind: packet.TypePubrec, PacketID: id, Code: packet.UnspecifiedError}
	}
	return &packet.Ack{Kind: packet.TypePuback, PacketID: id}
}

// Go runs f on a new goroutine. stop cancels its context and waits for it to return.
func Go(f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { f(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

// ThrottlePause returns how long to wait for a receiver that has been rejecting requests for their rate for the given time.
// It grows slowly, because a receiver that allows no bursts is idle for the rest of each pause.
func ThrottlePause(rejecting time.Duration) time.Duration {
	return max(rejecting/4, 2*time.Millisecond)
}
