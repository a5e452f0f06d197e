package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/lacewing-mqtt/lacewing/engine/store"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	heartbeat = 100 * time.Millisecond
	testHome  = "home/1"
	ownDir    = "/data/store"
	copiesDir = "/data/replicas"

	copyOfHome = copiesDir + "/home%2F1.copy"
)

// cluster is a set of nodes on a simulated network. Its methods are called from the test's goroutine, inside a bubble.
type cluster struct {
	t         testing.TB
	rand      *rand.Rand
	ids       []string
	options   store.Options
	unwritten int64        // see Options.MaxUnwritten
	hold      atomic.Int64 // see Options.HoldLimit
	roundTrip atomic.Int64 // see Options.RoundTrip
	disks     map[string]*disk
	replaced  map[string]bool // nodes that have lost their disk, and would have another ID in a real cluster
	logger    *slog.Logger
	tasks     sync.WaitGroup

	mu       sync.Mutex // guards the fields below
	nodes    map[string]*Node
	blocked  map[[2]string]bool // data waits, from the first node to the second
	delay    map[string]time.Duration
	pipes    map[*pipe]bool
	writes   int            // to all connections
	received map[string]int // bytes, by node
	reports  []error        // of Options.Unusable and Options.Flawed
}

func (c *cluster) unusable() []error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.reports)
}

func newCluster(t testing.TB, size int, seed uint64) *cluster {
	c := &cluster{
		t: t, rand: rand.New(rand.NewPCG(seed, 0)), disks: map[string]*disk{}, nodes: map[string]*Node{}, replaced: map[string]bool{},
		blocked: map[[2]string]bool{}, delay: map[string]time.Duration{}, pipes: map[*pipe]bool{}, received: map[string]int{},
		options: store.Options{Dir: ownDir, SegmentSize: 8 << 10, RetryInterval: 20 * time.Millisecond},
		logger:  slog.New(slog.DiscardHandler),
	}
	if os.Getenv("LACEWING_REPLICA_LOG") != "" {
		c.logger = slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
	for i := range size {
		id := string(rune('a' + i))
		c.ids = append(c.ids, id)
		c.wipe(id)
	}
	t.Cleanup(c.close)
	return c
}

func (c *cluster) wipe(id string) {
	c.disks[id] = newDisk()
	c.disks[id].delay = 200 * time.Microsecond
}

func (c *cluster) node(id string) *Node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodes[id]
}

func (c *cluster) startAll() {
	for _, id := range c.ids {
		if c.node(id) == nil {
			c.start(id)
		}
	}
}

func (c *cluster) start(id string) *Node {
	o := Options{Node: id, Dir: copiesDir, Store: c.options, Heartbeat: heartbeat, MaxUnwritten: c.unwritten, Logger: c.logger.With("node", id)}
	o.Store.FS, o.Store.Logger = c.disks[id], o.Logger
	if !c.replaced[id] {
		o.VotesDir = "/data/votes"
	}
	o.RoundTrip = func(string) time.Duration { return time.Duration(c.roundTrip.Load()) }
	o.HoldLimit = func() time.Duration { return time.Duration(c.hold.Load()) }
	o.Unusable = func(_ string, err error) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.reports = append(c.reports, err)
	}
	o.Flawed = o.Unusable
	var self *Node // guarded by c.mu
	o.Dial = func(ctx context.Context, to string) (net.Conn, error) {
		c.mu.Lock()
		defer c.mu.Unlock()
		peer := c.nodes[to]
		if peer == nil || self == nil || c.nodes[id] != self {
			return nil, errors.New("connection refused")
		}
		out, in := c.newPipe(id, to), c.newPipe(to, id)
		c.tasks.Go(func() { peer.Accept(&conn{in: out, out: in}, id) })
		return &conn{in: in, out: out}, nil
	}
	n, err := Open(o)
	if err != nil {
		c.t.Fatalf("open %s: %v", id, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nodes[id], self = n, n
	return n
}

// kill cuts a node off at once, and gives it the disk that image returns. The old process ends in the background.
func (c *cluster) kill(id string, image func(*disk) *disk) {
	c.mu.Lock()
	n := c.nodes[id]
	delete(c.nodes, id)
	c.mu.Unlock()
	c.reset(id)
	c.disks[id] = image(c.disks[id])
	if n != nil {
		c.tasks.Go(func() { _ = n.Close() })
	}
}

func (c *cluster) powerLoss(id string) {
	c.kill(id, func(d *disk) *disk { return d.powerLoss(c.rand) })
}

// destroy kills a node and gives it an empty disk.
func (c *cluster) destroy(id string) {
	c.powerLoss(id)
	c.wipe(id)
	c.replaced[id] = true
}

// stop shuts a node down gracefully.
func (c *cluster) stop(id string) {
	if err := c.node(id).Close(); err != nil {
		c.t.Fatalf("close %s: %v", id, err)
	}
	c.kill(id, func(d *disk) *disk { return d })
}

func (c *cluster) close() {
	for _, id := range c.ids {
		c.kill(id, func(d *disk) *disk { return d })
	}
	c.tasks.Wait()
}

// reset breaks the connections of a node. What is on its way is lost.
func (c *cluster) reset(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for p := range c.pipes {
		if p.from == id || p.to == id {
			p.chunks = nil
			p.shut()
		}
	}
}

func (c *cluster) block(from, to string, blocked bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.blocked[[2]string{from, to}] = blocked
	for p := range c.pipes {
		p.signal()
	}
}

// isolate holds back everything from and to a node, or lets it through again. To the others, it looks paused.
func (c *cluster) isolate(id string, blocked bool) {
	for _, other := range c.ids {
		c.block(id, other, blocked)
		c.block(other, id, blocked)
	}
}

// status returns the status of a node's copy of testHome, or the zero value.
func (c *cluster) status(id string) Status {
	if n := c.node(id); n != nil {
		for _, s := range n.Status() {
			if s.Home == testHome {
				return s
			}
		}
	}
	return Status{}
}

func (c *cluster) describe() (text string) {
	for _, id := range c.ids {
		text += fmt.Sprintf("\n%s: %+v", id, c.status(id))
	}
	return text
}

// await lets simulated time pass until done returns true.
func (c *cluster) await(what string, done func() bool) {
	c.t.Helper()
	for start := time.Now(); !done(); time.Sleep(heartbeat / 10) {
		if time.Since(start) > 200*heartbeat {
			c.t.Fatalf("%s: timed out%s", what, c.describe())
		}
	}
}

// pipe is one direction of a connection. The cluster's lock guards it.
type pipe struct {
	c        *cluster
	from, to string
	chunks   []chunk
	closed   bool
	wake     chan struct{}
}

type chunk struct {
	data []byte
	due  time.Time
}

func (c *cluster) newPipe(from, to string) *pipe {
	p := &pipe{c: c, from: from, to: to, wake: make(chan struct{}, 1)}
	c.pipes[p] = true
	return p
}

func (p *pipe) signal() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

func (p *pipe) shut() {
	p.closed = true
	p.signal()
	if len(p.chunks) == 0 {
		delete(p.c.pipes, p)
	}
}

type conn struct {
	net.Conn // the remaining methods are not used
	in, out  *pipe
}

func (x *conn) Read(b []byte) (int, error) {
	p, c := x.in, x.in.c
	for {
		var due <-chan time.Time
		c.mu.Lock()
		switch {
		case len(p.chunks) == 0 && p.closed:
			c.mu.Unlock()
			return 0, io.EOF
		case len(p.chunks) == 0 || c.blocked[[2]string{p.from, p.to}]:
		case time.Now().Before(p.chunks[0].due):
			due = time.After(time.Until(p.chunks[0].due))
		default:
			n := copy(b, p.chunks[0].data)
			if p.chunks[0].data = p.chunks[0].data[n:]; len(p.chunks[0].data) == 0 {
				p.chunks = p.chunks[1:]
			}
			c.mu.Unlock()
			return n, nil
		}
		c.mu.Unlock()
		select {
		case <-p.wake:
		case <-due:
		}
	}
}

func (x *conn) Write(b []byte) (int, error) {
	p, c := x.out, x.out.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if p.closed {
		return 0, io.ErrClosedPipe
	}
	c.writes++
	c.received[p.to] += len(b)
	p.chunks = append(p.chunks, chunk{append([]byte(nil), b...), time.Now().Add(100*time.Microsecond + c.delay[p.from] + c.delay[p.to])})
	p.signal()
	return len(b), nil
}

// Close lets what has been written arrive, however late.
func (x *conn) Close() error {
	x.in.c.mu.Lock()
	defer x.in.c.mu.Unlock()
	x.in.chunks = nil
	x.in.shut()
	x.out.shut()
	return nil
}
