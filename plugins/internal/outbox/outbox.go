// Package outbox is what web hooks and bridges share: an outbox of the engine with the client that empties it, its
// figures, the alarm about what it loses, and records that all nodes see.
package outbox

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/inproc"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

const (
	rateWindow = 5 * time.Second // over which rates are taken
	alarmHold  = time.Minute     // that the alarm stays after the last loss
)

// The default bounds of a queue.
const (
	defaultLen = 1_000_000
	defaultMB  = 256
)

// Keys are the bounds of a queue, below prefix: "web.hook.queue".
func Keys(plugin, prefix string) []config.Key {
	return []config.Key{
		{
			Name: prefix + ".max_len", Type: config.Integer, Default: fmt.Sprint(defaultLen), Min: 1, Plugin: plugin,
			Doc: "The most entries that wait on one node. They are on disk, and in memory too. At the bound the oldest is dropped, counted, and told in an alarm and the log.",
		},
		{
			Name: prefix + ".max_total_size", Type: config.Bytesize, Default: fmt.Sprint(defaultMB, "MB"), Min: 1024, Plugin: plugin,
			Doc: "The most bytes that wait on one node; as max_len otherwise.",
		},
	}
}

// MaxBytes is the bound of bytes of those keys.
func MaxBytes(cfg *config.Config, prefix string) int {
	return int(min(cfg.Bytes(prefix+".max_total_size"), math.MaxInt))
}

// Queue is an outbox with its figures. Its methods may be called from any goroutine.
type Queue struct {
	*engine.Outbox
	Sent, Received, Late atomic.Int64

	alarms *engine.Alarms
	seldom *backend.Seldom

	mu             sync.Mutex // guards all below
	evicted        int64      // OutboxInfo.Dropped at the last look
	dropped        int64
	why            error // of the last drop, until Look has told it
	droppedAt      time.Time
	err            error
	errAt          time.Time
	ratesAt        time.Time
	sent, received int64 // at that time
	out, in        float64
}

// Open gives the queue of that name, with what it had when the node stopped. Until Limit is called it may grow by the
// default bounds.
func Open(env plugins.Env, name string) *Queue {
	o := env.Engine.Outbox(name)
	had := o.Info()
	o.Limit(had.Len+defaultLen, had.Bytes+defaultMB<<20)
	return &Queue{
		Outbox: o, alarms: env.Engine.Alarms(), seldom: backend.NewSeldom(env.Logger.With("outbox", name), env.Config),
		evicted: had.Dropped, ratesAt: time.Now(),
	}
}

// Close takes the alarm back. What waits stays.
func (q *Queue) Close() { q.alarms.Clear(q.alarm()) }

func (q *Queue) alarm() string { return "outbox_drops." + q.Name() }

// Failed notes the last error.
func (q *Queue) Failed(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.err, q.errAt = err, time.Now()
}

// Drop counts messages that are given up. why has no secrets. Hooks may call it.
func (q *Queue) Drop(n int, why error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.dropped += int64(n)
	q.why, q.err, q.errAt = why, why, time.Now()
}

var errFull = errors.New("the queue is full, and the oldest are dropped (queue.max_len, queue.max_total_size)")

// Look renews rates, alarm and log. One goroutine calls it, at least once a second.
func (q *Queue) Look(now time.Time) {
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
	over := now.Sub(q.droppedAt) > alarmHold
	q.mu.Unlock()
	if why != nil {
		q.alarms.Raise(engine.Alarm{
			ID: q.alarm(), Severity: "error", Title: q.Name() + " loses messages", Summary: why.Error(), Logged: true,
		})
		q.seldom.Error("messages for or from another system are lost", why, "lost", dropped)
	} else if over {
		q.alarms.Clear(q.alarm())
	}
}

// Describe gives the figures, with the secrets of cfg taken out of the last error.
func (q *Queue) Describe(cfg *config.Config) plugins.Connector {
	i := q.Info()
	q.mu.Lock()
	c := plugins.Connector{
		Queue: i.Len, QueueBytes: i.Bytes, Oldest: i.Oldest, Dropped: q.dropped + max(i.Dropped-q.evicted, 0),
		Sent: q.Sent.Load(), Received: q.Received.Load(), Late: q.Late.Load(), Out: q.out, In: q.in, ErrorAt: q.errAt,
	}
	err := q.err
	q.mu.Unlock()
	if err != nil {
		c.Error = cfg.Hide(err.Error())
	}
	return c
}

// Client takes messages out of a queue. What it has not acknowledged when it is closed comes again to the next one.
type Client struct {
	*inproc.Client
	// More yields when Next may have something, or the connection has ended.
	More <-chan struct{}
}

// Attach connects the one client of the queue, which gets so many messages before it acknowledges one.
func (q *Queue) Attach(ctx context.Context, window int) (*Client, error) {
	more := make(chan struct{}, 1)
	c, err := inproc.Dial(q.Listener(), engine.ConnInfo{}, func() {
		select {
		case more <- struct{}{}:
		default: // it is told already
		}
	})
	if err != nil {
		return nil, fmt.Errorf("open the queue: %w", err)
	}
	for err = c.Send(q.Hello(window)); err == nil; {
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

// Go runs f until stop is called, which waits for its end.
func Go(f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { f(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

// Pause waits for d, and reports false if ctx has ended before.
func Pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
