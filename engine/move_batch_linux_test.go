package engine_test

import (
	"context"
	"flag"
	"fmt"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/store"
)

// liveCluster is a testCluster whose engines, stores and links run by themselves. Its clock stands still, so that a busy
// machine cannot make a link miss its keep-alive.
type liveCluster struct {
	*testCluster
	b   *testing.B
	ctx context.Context
	wg  sync.WaitGroup
}

// signaling is a strand that signals when it has output.
type signaling struct {
	strand
	wrote chan struct{}
}

func (s *signaling) Write(bufs [][]byte) (int, error) {
	n, err := s.strand.Write(bufs)
	select {
	case s.wrote <- struct{}{}:
	default:
	}
	return n, err
}

func newLiveCluster(b *testing.B, ctx context.Context, size int, batches bool) *liveCluster {
	c := &liveCluster{b: b, ctx: ctx, testCluster: &testCluster{books: newBooks(), batches: batches, engines: make([]*engine.Engine, size), lives: make([]life, size)}}
	start := time.Now()
	for i := range size {
		w := &world{id: fmt.Sprint("n", i), m: store.NewMemory(true)}
		var err error
		if w.e, err = engine.New(engine.Options{ID: w.id, Store: w.m, Replicated: batches, Now: func() time.Time { return start }}); err != nil {
			b.Fatal(err)
		}
		if w.l, err = w.e.AddListener(engine.ListenerOptions{Name: "external", Protocol: "mqtt:tcp"}); err != nil {
			b.Fatal(err)
		}
		c.nodes = append(c.nodes, w)
		c.begin(i)
		c.wg.Go(func() { w.e.Run(ctx); w.m.Close() })
		for _, other := range c.nodes[:i] {
			x, y := c.open(w, other), c.open(other, w)
			c.wg.Go(func() { c.pump(x, y) })
			c.wg.Go(func() { c.pump(y, x) })
		}
	}
	c.settle()
	return c
}

func (c *liveCluster) open(w, peer *world) *signaling {
	o, s := engine.LinkOptions{Peer: peer.id, Epoch: "1"}, &signaling{w: w, wrote: make(chan struct{}, 1)}
	var err error
	if s.c, err = w.e.OpenLink(o, engine.ConnInfo{}, s); err != nil {
		c.b.Fatal(err)
	}
	batch := w.e.NewBatch()
	s.c.Feed(batch, o.Hello())
	batch.Flush()
	return s
}

func (c *liveCluster) pump(from, to *signaling) {
	for batch := to.w.e.NewBatch(); ; {
		select {
		case <-c.ctx.Done():
			return
		case <-from.wrote:
			to.c.Feed(batch, from.take(1<<30))
			batch.Flush()
		}
	}
}

// settle waits until all links are up and empty, and no move is left.
func (c *liveCluster) settle() {
	for busy := true; busy; time.Sleep(10 * time.Millisecond) {
		busy = false
		for _, w := range c.nodes {
			arrivals, stubs := w.e.Moves()
			busy = busy || arrivals+stubs > 0
			for _, l := range w.e.Links() {
				busy = busy || !l.Up || l.Queue > 0
			}
		}
	}
}

// visit connects each client to a node, 256 at a time, has it subscribe to its own topic if it is new, and disconnects it.
func (c *liveCluster) visit(node int, ids []string, isNew bool) {
	const width = 256
	w := c.nodes[node]
	batches := sync.Pool{New: func() any { return w.e.NewBatch() }}
	var wg sync.WaitGroup
	for k := range width {
		wg.Go(func() {
			for i := k; i < len(ids); i += width {
				s := &signaling{wrote: make(chan struct{}, 1)}
				conn, err := w.l.Accept(engine.ConnInfo{}, s)
				if err != nil {
					c.b.Error(err)
					return
				}
				say := func(p packet.Packet) {
					batch := batches.Get().(*engine.Batch)
					conn.Feed(batch, p.Append(nil, packet.V5))
					batch.Flush()
					batches.Put(batch)
				}
				say(&packet.Connect{Version: packet.V5, ClientID: ids[i], ReceiveMaximum: 10, SessionExpiry: 3600})
				<-s.wrote
				if ack := s.take(4); ack[3] != 0 || (ack[2] == 0) != isNew {
					c.b.Errorf("%s: CONNACK % x", ids[i], ack)
				}
				if isNew {
					say(sub("to/"+ids[i], 1))
					<-s.wrote
				}
				say(&packet.Disconnect{})
			}
		})
	}
	wg.Wait()
}

// measure reports the CPU time of the process for each of n sessions, until the cluster has settled after f.
func (c *liveCluster) measure(name string, n int, f func()) {
	cpu := func() time.Duration {
		var u syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			c.b.Fatal(err)
		}
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	before := cpu()
	f()
	c.settle()
	c.b.ReportMetric(float64((cpu()-before).Microseconds())/float64(n), "cpu-us/"+name)
}

var moveSessions = flag.Int("move-sessions", 10_000, "number of sessions in BenchmarkMoves")

// BenchmarkMoves compares the CPU time that three engines spend on creating a session with one subscription, on moving it
// in the background, and on moving it to its connecting client. The registry, the calls and the stores are in memory.
// Run it with -benchtime 1x.
func BenchmarkMoves(b *testing.B) {
	for _, x := range []struct {
		name     string
		sessions int
	}{{"single", *moveSessions}, {"batches", *moveSessions}} {
		b.Run(fmt.Sprint(x.name, "/", x.sessions), func(b *testing.B) {
			ids := make([]string, x.sessions)
			for i := range ids {
				ids[i] = fmt.Sprintf("client%07d", i)
			}
			for b.Loop() {
				ctx, stop := context.WithCancel(context.Background())
				c := newLiveCluster(b, ctx, 3, x.name == "batches")
				clean := func() { // a store in memory keeps its whole journal
					for _, w := range c.nodes {
						w.m.Clean()
					}
					c.books.moved = nil
				}
				c.measure("create", len(ids), func() { c.visit(0, ids, true) })
				clean()
				c.measure("adopt", len(ids), func() {
					for left := ids; len(left) > 0; {
						left = c.nodes[1].e.AdoptAll(ctx, left, "n0")
					}
				})
				if _, n := c.nodes[1].e.Sessions(0, 0); n != len(ids) {
					b.Errorf("%d sessions have moved, want %d", n, len(ids))
				}
				clean()
				c.measure("resume", len(ids), func() { c.visit(2, ids, false) })
				stop()
				c.wg.Wait()
			}
		})
	}
}
