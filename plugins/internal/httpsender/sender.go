// Package httpsender sends the events of a queue as HTTP requests, for the web hook and for HTTP sinks. It keeps the
// events of each client in order, waits out outages, and moves events that the receiver does not accept to the dead
// letters.
package httpsender

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

const (
	maxHeld  = 8 << 20 // maximum bytes of events that the sender holds in its backlog
	maxBatch = 1 << 20 // a batch of this many bytes gets no more events
	// maxRetrying is the number of requests in backoff at which no new request starts. It limits the load on a receiver
	// that is down, and the number of events that use up their retry time.
	maxRetrying = 64
)

// Options configure a Sender.
type Options struct {
	// Identify returns the ID of a queued message, and the key of the messages whose order it shares.
	Identify func(p *packet.Publish) (client, id string)
	// Request builds the request for a batch. After an error, the events become dead letters.
	Request func(ctx context.Context, batch []*Event) (*http.Request, error)

	Config *config.Config // its secrets are removed from errors
	TLS    *tls.Config
	// QuoteFailures adds the start of the body of a failed response to its error.
	QuoteFailures bool

	Batch, Pool       int // maximum events in a request, and maximum concurrent requests
	Timeout, MaxPause time.Duration
	MaxTries          int           // 0 means no limit
	MaxTime           time.Duration // 0 means no limit
}

// Event is a message in the sender's backlog.
type Event struct {
	ID         string
	Body       []byte
	Properties packet.Properties

	client   string
	packetID uint16
	qos      packet.QoS
	next     atomic.Pointer[Event] // the same client's next event
	accepted bool                  // sent ahead of its turn; owned by the request that has the client's events
}

// Sender sends the queued events. The events of one client are sent in order, and those of different clients
// concurrently.
type Sender struct {
	o     Options
	queue *outbox.Queue
	http  *http.Client
	slots chan struct{} // one element for each request in progress
	stop  func()

	batch atomic.Int64 // the maximum events in a request, which is below Options.Batch after a timeout
	limit rateLimit

	mu     sync.Mutex
	outage error // the latest failure, from that of a first attempt until any request succeeds; guarded by mu
}

// NewClient returns the HTTP client for a receiver, with up to pool idle connections.
func NewClient(config *tls.Config, timeout time.Duration, pool int) *http.Client {
	return &http.Client{
		Timeout: timeout, CheckRedirect: backend.Follow,
		Transport: &http.Transport{
			TLSClientConfig: config.Clone(), Proxy: http.ProxyFromEnvironment, ForceAttemptHTTP2: true,
			DialContext:         (&net.Dialer{Timeout: timeout}).DialContext, // divides the timeout among the addresses of a host
			MaxIdleConnsPerHost: pool, IdleConnTimeout: time.Minute,
		},
	}
}

// Start starts a sender as the consumer of q.
func Start(q *outbox.Queue, o Options) *Sender {
	s := &Sender{o: o, queue: q, slots: make(chan struct{}, o.Pool), http: NewClient(o.TLS, o.Timeout, o.Pool)}
	s.batch.Store(int64(o.Batch))
	s.limit.turn = make(chan struct{}, 1)
	s.stop = outbox.Go(s.run)
	return s
}

// Stop cancels the requests in progress and waits for them. Their events stay in the queue.
func (s *Sender) Stop() { s.stop() }

// Purge drops the queued events and returns their number. An outage lasts, because the receiver has not accepted anything. It must
// not run concurrently with Stop.
func (s *Sender) Purge() int {
	s.stop()
	n := s.queue.Purge()
	s.stop = outbox.Go(s.run)
	return n
}

// Blocked reports whether the outage is a response that may be about the first events.
func (s *Sender) Blocked() bool {
	err := s.Outage()
	_, answered := errors.AsType[statusError](err)
	return answered && CauseOf(err) == Ambiguous
}

// Outage returns why the receiver is not accepting events, or nil.
func (s *Sender) Outage() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.outage
}

func (s *Sender) setOutage(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.outage = err
}

// updateOutage replaces the cause of an outage that still lasts.
func (s *Sender) updateOutage(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.outage != nil && !errors.Is(s.outage, outbox.ErrDeadLettersFull) {
		s.outage = err
	}
}

// progress is a request's report to the sender's loop.
type progress struct {
	tried bool     // the first attempt has ended
	done  []*Event // the events were accepted or became dead letters; nil while the request is being retried
}

func (s *Sender) run(ctx context.Context) {
	defer s.http.CloseIdleConnections()
	c, err := outbox.Attach(ctx, s.queue.Outbox, engine.MaxOutboxWindow)
	if err != nil {
		return // the node is stopping
	}
	defer c.Close()
	var requests sync.WaitGroup
	defer requests.Wait()
	reports := make(chan progress, 2*(s.o.Pool+maxRetrying)) // large enough that no request blocks
	held := backlog{of: map[string][]*Event{}}
	for fresh, open := 0, 0; ; {
		held.fill(c, s.o.Identify)
		for ; len(held.ready) > 0 && fresh < s.o.Pool && open-fresh < maxRetrying; fresh, open = fresh+1, open+1 {
			batch := held.next(int(s.batch.Load()))
			requests.Go(func() { s.deliverAndAck(ctx, c, batch, reports) })
		}
		select {
		case <-ctx.Done():
			return
		case <-c.More:
		case p := <-reports:
			if p.tried {
				fresh--
			}
			if p.done != nil {
				open--
				held.remove(p.done)
			}
		}
	}
}

// deliverAndAck delivers a batch and removes it from the queue.
func (s *Sender) deliverAndAck(ctx context.Context, c *outbox.Client, batch []*Event, reports chan<- progress) {
	first := true
	over := s.deliver(ctx, batch, func() {
		if first {
			first = false
			reports <- progress{tried: true}
		}
	})
	if !over {
		return
	}
	acks := make([]packet.Packet, len(batch))
	for i, e := range batch {
		acks[i] = outbox.Done(e.packetID, e.qos)
	}
	if c.Send(acks...) == nil { // otherwise the node is stopping, and sends the events again after a restart
		reports <- progress{tried: first, done: batch}
	}
}

// backlog holds the events that the sender has read from the queue and not yet acknowledged.
type backlog struct {
	of    map[string][]*Event // by client, in order, including those in a request
	ready []string            // clients that have events and no request in progress, in round-robin order
	bytes int
}

// fill reads events from the queue until the backlog is full.
func (b *backlog) fill(c *outbox.Client, identify func(*packet.Publish) (client, id string)) {
	for b.bytes < maxHeld {
		next := c.Next()
		if rel, ok := next.(*packet.Ack); ok { // the handshake of an earlier consumer that was an MQTT client
			_ = c.Send(&packet.Ack{Kind: packet.TypePubcomp, PacketID: rel.PacketID}) // fails only when the node stops
			continue
		}
		p, ok := next.(*packet.Publish)
		if !ok {
			return
		}
		e := &Event{Body: p.Payload, Properties: p.Properties, packetID: p.PacketID, qos: p.QoS}
		e.client, e.ID = identify(p)
		if earlier := b.of[e.client]; len(earlier) > 0 {
			earlier[len(earlier)-1].next.Store(e)
		} else {
			b.ready = append(b.ready, e.client)
		}
		b.of[e.client] = append(b.of[e.client], e)
		b.bytes += len(e.Body)
	}
}

// next returns the events for one request. Their clients get no other request until the events are removed.
func (b *backlog) next(limit int) (batch []*Event) {
	size := 0
	room := func() bool { return len(batch) < limit && size < maxBatch }
	for ; len(b.ready) > 0 && room(); b.ready = b.ready[1:] {
		for rest := b.of[b.ready[0]]; len(rest) > 0 && room(); rest = rest[1:] {
			batch, size = append(batch, rest[0]), size+len(rest[0].Body)
		}
	}
	return batch
}

func (b *backlog) remove(batch []*Event) {
	for i, e := range batch {
		b.bytes -= len(e.Body)
		rest := b.of[e.client]
		rest[0] = nil
		b.of[e.client] = rest[1:]
		if len(rest) == 1 {
			delete(b.of, e.client)
		} else if i+1 == len(batch) || batch[i+1].client != e.client {
			b.ready = append(b.ready, e.client)
		}
	}
}
