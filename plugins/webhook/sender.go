package webhook

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"time"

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

// event is an event in the sender's backlog.
type event struct {
	packetID   uint16
	client, id string
	body       []byte
}

// sender posts the queued events. The events of one client are sent in order, and those of different clients
// concurrently.
type sender struct {
	*settings
	queue *outbox.Queue
	http  *http.Client
	slots chan struct{} // one element for each request in progress
	stop  func()

	mu     sync.Mutex
	outage error // the latest failure of a first attempt, until any request succeeds; guarded by mu
}

func startSender(cfg *settings, q *outbox.Queue) *sender {
	s := &sender{settings: cfg, queue: q, slots: make(chan struct{}, cfg.pool), http: &http.Client{
		Timeout: cfg.timeout, CheckRedirect: backend.Follow,
		Transport: &http.Transport{
			TLSClientConfig: cfg.tls.Clone(), Proxy: http.ProxyFromEnvironment, ForceAttemptHTTP2: true,
			MaxIdleConnsPerHost: cfg.pool, IdleConnTimeout: time.Minute,
		},
	}}
	s.stop = outbox.Go(s.run)
	return s
}

// outageErr returns why the receiver is not accepting events, or nil.
func (s *sender) outageErr() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.outage
}

func (s *sender) setOutage(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.outage = err
}

// progress is a request's report to the sender's loop.
type progress struct {
	tried bool    // the first attempt has ended
	done  []event // the events were accepted or dropped; nil while the request is being retried
}

func (s *sender) run(ctx context.Context) {
	defer s.http.CloseIdleConnections()
	c, err := s.queue.Attach(ctx, engine.MaxOutboxWindow)
	if err != nil {
		return // the node is stopping
	}
	defer c.Close()
	var requests sync.WaitGroup
	defer requests.Wait()
	reports := make(chan progress, 2*(s.pool+maxRetrying)) // large enough that no request blocks
	held := backlog{of: map[string][]event{}}
	for fresh, open := 0, 0; ; {
		held.fill(c)
		for ; len(held.ready) > 0 && fresh < s.pool && open-fresh < maxRetrying; fresh, open = fresh+1, open+1 {
			batch := held.next(s.batch)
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
func (s *sender) deliverAndAck(ctx context.Context, c *outbox.Client, batch []event, reports chan<- progress) {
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
		acks[i] = &packet.Ack{Kind: packet.TypePuback, PacketID: e.packetID}
	}
	if c.Send(acks...) == nil { // otherwise the node is stopping, and sends the events again after a restart
		reports <- progress{tried: first, done: batch}
	}
}

// backlog holds the events that the sender has read from the queue and not yet acknowledged.
type backlog struct {
	of    map[string][]event // by client, in order, including those in a request
	ready []string           // clients that have events and no request in progress, in round-robin order
	bytes int
}

// fill reads events from the queue until the backlog is full.
func (b *backlog) fill(c *outbox.Client) {
	for b.bytes < maxHeld {
		p, ok := c.Next().(*packet.Publish)
		if !ok {
			return
		}
		client, id, _ := strings.Cut(strings.TrimPrefix(string(p.Topic), eventTopic), "/")
		if len(b.of[client]) == 0 {
			b.ready = append(b.ready, client)
		}
		b.of[client] = append(b.of[client], event{p.PacketID, client, id, p.Payload})
		b.bytes += len(p.Payload)
	}
}

// next returns the events for one request. Their clients get no other request until the events are removed.
func (b *backlog) next(limit int) (batch []event) {
	size := 0
	room := func() bool { return len(batch) < limit && size < maxBatch }
	for ; len(b.ready) > 0 && room(); b.ready = b.ready[1:] {
		for rest := b.of[b.ready[0]]; len(rest) > 0 && room(); rest = rest[1:] {
			batch, size = append(batch, rest[0]), size+len(rest[0].body)
		}
	}
	return batch
}

func (b *backlog) remove(batch []event) {
	for i, e := range batch {
		b.bytes -= len(e.body)
		rest := b.of[e.client]
		rest[0] = event{}
		b.of[e.client] = rest[1:]
		if len(rest) == 1 {
			delete(b.of, e.client)
		} else if i+1 == len(batch) || batch[i+1].client != e.client {
			b.ready = append(b.ready, e.client)
		}
	}
}
