package replica

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// queue is a minimal engine: one session with a queue of numbered messages. Each message names the engine that has
// published it, so two histories can be told apart.
type queue struct {
	*Journal
	name string
	live atomic.Int64

	mu          sync.Mutex
	first       uint64 // number of the first item
	items       []item
	staged      []item // published by this engine, until acknowledged fetches them
	stopped     bool
	skipRewrite bool // planted error: Rewrite does nothing
	plant       plant
	pages       []engine.StoredPage // oldest first
	lastPage    uint64
}

type item struct {
	seq    uint64
	author string
	size   int
	at     engine.Position
}

func (i item) payload() []byte { return append([]byte(i.author+"/"), make([]byte, i.size)...) }

var errGap = errors.New("the queue has a gap")

// loadQueue replays j without starting it.
func loadQueue(j *Journal, name string) (*queue, error) {
	stored, err := j.Load()
	if err != nil {
		return nil, err
	}
	q := &queue{Journal: j, name: name, first: 1}
	q.pages = slices.SortedFunc(slices.Values(stored.Pages), func(a, b engine.StoredPage) int { return cmp.Compare(a.ID, b.ID) })
	if n := len(q.pages); n > 0 {
		q.lastPage = q.pages[n-1].ID
	}
	for _, s := range stored.Sessions {
		q.first = s.Seq + 1 - uint64(len(s.Deliveries))
		for i, d := range s.Deliveries {
			if d.Seq != q.first+uint64(i) {
				return nil, fmt.Errorf("%w: delivery %d is at place %d of a queue that starts at %d", errGap, d.Seq, i, q.first)
			}
			author, filler, _ := bytes.Cut(d.Body.Message.Payload, []byte("/"))
			q.items = append(q.items, item{d.Seq, string(author), len(filler), d.Body.Position})
			q.live.Add(int64(len(filler)) + 80)
		}
	}
	return q, nil
}

func (q *queue) start() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.Start(q)
	q.putSession()
}

// startUnlessClosed is start for a node that may be killed meanwhile. The simulation kills a node by closing it, which a real node does
// only after its engines have stopped. A plain journal would otherwise start goroutines that nothing ends.
func (q *queue) startUnlessClosed() bool {
	if q.Home() == "" {
		q.busy <- struct{}{}
		defer func() { <-q.busy }()
		if q.closed.Load() {
			return false
		}
	}
	q.start()
	return true
}

func (q *queue) next() uint64 { return q.first + uint64(len(q.items)) }

func (q *queue) putSession() {
	q.PutSession(1, &engine.StoredSession{ClientID: "client", Expiry: 1, Seq: q.next() - 1})
}

func (q *queue) put(i *item) {
	i.at = q.PutMessage(i.seq, &engine.Message{Topic: "t", QoS: 1, Payload: i.payload()}, false)
	q.PutDelivery(1, &engine.StoredDelivery{Seq: i.seq, Message: i.seq, QoS: 1})
}

// publish appends a message, and removes old ones until keep are left.
func (q *queue) publish(size, keep int) engine.Position {
	q.mu.Lock()
	defer q.mu.Unlock()
	i := item{seq: q.next(), author: q.name, size: size}
	q.put(&i)
	q.items = append(q.items, i)
	q.live.Add(int64(size) + 80)
	i.at = q.Staged()
	q.staged = append(q.staged, i)
	q.trim(keep)
	q.Want(q.Staged())
	return i.at
}

// trim removes old messages until keep are left. The caller holds q.mu.
func (q *queue) trim(keep int) {
	for ; len(q.items) > keep; q.first, q.items = q.first+1, q.items[1:] {
		q.EndDelivery(1, q.first)
		q.live.Add(-int64(q.items[0].size) - 80)
	}
}

// acknowledged returns the messages up to p that it has not returned before.
func (q *queue) acknowledged(p engine.Position) (items []item) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for ; len(q.staged) > 0 && q.staged[0].at <= p; q.staged = q.staged[1:] {
		items = append(items, q.staged[0])
	}
	return items
}

func (q *queue) Progress()   {}
func (q *queue) Live() int64 { return q.live.Load() }

func (q *queue) Rewrite(before engine.Position) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.stopped || q.skipRewrite {
		return !q.stopped
	}
	q.putSession()
	if len(q.pages) > 0 {
		q.ChangePages(&engine.PageChange{Session: 1, Put: q.pages})
	}
	for i := range q.items {
		if q.items[i].at <= before {
			q.put(&q.items[i])
		}
	}
	return true
}

func (q *queue) close() error {
	q.mu.Lock()
	q.stopped = true
	q.mu.Unlock()
	return q.Close()
}

func timeout(heartbeats time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), heartbeats*heartbeat)
}

// run loads and starts an engine on j.
func (c *cluster) run(j *Journal, err error) *queue {
	c.t.Helper()
	if err != nil {
		c.t.Fatalf("%v%s", err, c.describe())
	}
	q, err := loadQueue(j, fmt.Sprint(j.n.o.Node, j.Term()))
	if err != nil {
		c.t.Fatalf("load: %v", err)
	}
	c.t.Cleanup(func() { _ = q.close() })
	q.start()
	return q
}

// lead returns a node's own journal once it is ready.
func (c *cluster) lead(id string) (*Journal, error) {
	j, err := c.node(id).Own()
	if err != nil {
		return nil, err
	}
	ctx, cancel := timeout(50)
	defer cancel()
	if err = j.Lead(ctx); err != nil {
		_ = j.Close()
	}
	return j, err
}

func (c *cluster) adopt(id string) (*Journal, error) {
	ctx, cancel := timeout(50)
	defer cancel()
	return c.node(id).Adopt(ctx, testHome)
}

// place sets the copies of q's journal and waits for them.
func (c *cluster) place(q *queue, nodes ...string) {
	c.t.Helper()
	if err := q.SetCopies(testHome, nodes); err != nil {
		c.t.Fatal(err)
	}
	c.await("copies", func() bool { return c.status(q.n.o.Node).Settled })
}

// replicated starts all nodes, and an engine on node a whose journal has a copy on the first few.
func (c *cluster) replicated(copies int) *queue {
	c.t.Helper()
	c.startAll()
	q := c.run(c.lead("a"))
	c.place(q, c.ids[:copies]...)
	return q
}

// commit publishes n messages of 100 bytes one by one, of which keep stay in the queue.
func (c *cluster) commit(q *queue, n, keep int) {
	c.t.Helper()
	for range n {
		p := q.publish(100, keep)
		for start := time.Now(); q.Committed() < p; time.Sleep(time.Millisecond) {
			if time.Since(start) > 50*heartbeat {
				c.t.Fatalf("no commit: %v%s", q.Err(), c.describe())
			}
		}
	}
}

// expect checks the range of messages that q holds.
func (c *cluster) expect(q *queue, first, last uint64) {
	c.t.Helper()
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.first != first || q.next() != last+1 {
		c.t.Fatalf("the queue holds messages %d to %d, want %d to %d", q.first, q.next()-1, first, last)
	}
}
