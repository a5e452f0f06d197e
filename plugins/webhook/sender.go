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
	maxHeld  = 8 << 20 // bytes of events that the sender has taken out of the queue
	maxBatch = 1 << 20 // bytes from which on a batch gets no further event
	// maxRetrying is how many requests may wait for their next try before no new one begins. It bounds what a receiver
	// that is down is asked, and the events whose time runs.
	maxRetrying = 64
)

// event is one that the sender holds.
type event struct {
	packetID   uint16
	client, id string
	body       []byte
}

// sender empties the queue. The events of a client go one request after the other, those of several side by side.
type sender struct {
	*settings
	queue *outbox.Queue
	http  *http.Client
	slots chan struct{} // holds one for each request under way
	stop  func()

	mu     sync.Mutex
	outage error // guarded by mu: of the last first try that failed, until some request is taken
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

// outageErr says why the receiver takes nothing, nil if it does.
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

// progress is what a request tells the sender.
type progress struct {
	tried bool    // its first try is over
	done  []event // they are taken or given up; nil while it is tried again
}

func (s *sender) run(ctx context.Context) {
	defer s.http.CloseIdleConnections()
	c, err := s.queue.Attach(ctx, engine.MaxOutboxWindow)
	if err != nil {
		return // the node stops
	}
	defer c.Close()
	var requests sync.WaitGroup
	defer requests.Wait()
	reports := make(chan progress, 2*(s.pool+maxRetrying)) // has room for all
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

// deliverAndAck delivers a batch and takes it out of the queue.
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
	if c.Send(acks...) == nil { // else the node stops, and sends them again after its start
		reports <- progress{tried: first, done: batch}
	}
}

// backlog is the events that the sender holds.
type backlog struct {
	of    map[string][]event // by client, in order, with those in a request
	ready []string           // clients that have events and no request, in turn
	bytes int
}

// fill takes what the queue has, as far as there is room.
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

// next gives the events of a request. Their clients are not ready until they are removed.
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
