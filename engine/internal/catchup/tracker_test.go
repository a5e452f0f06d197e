package catchup

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

const tick, stallTimeout = int64(100 * time.Millisecond), int64(3 * time.Second)

// testPeer is another node, and both directions of the link to it. Its routes are numbered.
type testPeer struct {
	now     *int64
	link    *Link
	in, out []func() // packets in transit to the tracked node, and from it
	heardAt int64

	routes   int // that the peer has
	received int // that the tracked node has
	stored   int // that it has acknowledged
	acked    int // whose acknowledgment has reached the peer
	missed   int // that the peer had when the tracked node was last marked up
	retained bool
}

func (p *testPeer) IsGuest() bool              { return false }
func (p *testPeer) HeardAt() int64             { return p.heardAt }
func (p *testPeer) OwesRouteAck() bool         { return p.stored < p.received }
func (p *testPeer) SentRoutes() (bool, int64)  { return true, 0 }
func (p *testPeer) Retained() (bool, int, int) { return p.retained, 0, 0 }

func (p *testPeer) SendPing() bool {
	p.call(func() { p.link.Answers.Add(1) })
	return true
}

func (p *testPeer) AskRoutes(id string) { p.call(func() { p.link.NoteRelayed(id, 0, true, false) }) }

func (p *testPeer) call(answer func()) { p.out = append(p.out, func() { p.in = append(p.in, answer) }) }

func (p *testPeer) connect(id string) {
	p.link = &Link{Conn: p, Peer: id}
	p.in, p.out = nil, nil
	p.retained = false
	p.subscribe()
	p.in = append(p.in, func() { p.link.HasRoutes.Store(true) })
}

func (p *testPeer) subscribe() {
	p.routes++
	n := p.routes
	p.in = append(p.in, func() { p.received = n })
}

func (p *testPeer) commit() {
	if n := p.received; n > p.stored {
		p.stored = n
		p.out = append(p.out, func() { p.acked = n })
	}
}

// carry delivers up to the given numbers of packets.
func (p *testPeer) carry(in, out int) {
	for range min(in, len(p.in)) {
		p.in[0]()
		p.in = p.in[1:]
		p.heardAt = *p.now
	}
	for range min(out, len(p.out)) {
		p.out[0]()
		p.out = p.out[1:]
	}
}

// testCluster has two peers that are up, and one that is down.
type testCluster struct {
	Tracker
	now   int64
	view  View
	peers [2]testPeer
}

func newTestCluster() *testCluster {
	c := &testCluster{view: View{
		Incarnation: 1, Confirmed: true, SubackWait: PingInterval, Stall: stallTimeout, Retains: true,
		Peers: []Peer{{ID: "a", Name: "a", Up: true}, {ID: "b", Name: "b", Up: true}, {ID: "c", Name: "c"}},
	}}
	c.Init()
	c.Restart()
	c.SetWait(time.Second)
	for i := range c.peers {
		c.peers[i].now = &c.now
		c.peers[i].connect(c.view.Peers[i].ID)
	}
	return c
}

func (c *testCluster) advance() {
	c.now += tick
	c.view.AsOf = c.now
	c.Tick(c.now, &c.view, []*Link{c.peers[0].link, c.peers[1].link})
}

// runHealthy lets time pass while all links work.
func (c *testCluster) runHealthy(d int64) {
	for range d / tick {
		for i := range c.peers {
			c.peers[i].retained = true
			c.peers[i].commit()
			c.peers[i].carry(1000, 1000)
		}
		c.advance()
	}
}

func TestNoLeaseWithoutMissedRoutes(t *testing.T) {
	for seed := range uint64(100) {
		r, c := rand.New(rand.NewPCG(seed, 0)), newTestCluster()
		c.view.Replicated = seed%2 == 0
		behind := true
		for step := range 1000 {
			p := &c.peers[r.IntN(2)]
			switch action := r.IntN(200); {
			case action < 2: // the node was marked down, and is marked up again
				c.view.Incarnation++
				behind = true
				for i := range c.peers {
					c.peers[i].subscribe()
					c.peers[i].missed = c.peers[i].routes
				}
			case action < 4:
				p.connect(p.link.Peer)
			case action < 6:
				c.now += r.Int64N(2 * stallTimeout)
			case action < 15:
				p.retained = true
			case action < 35:
				p.subscribe()
			case action < 80:
				p.commit()
			default:
				p.carry(r.IntN(4), r.IntN(4))
			}
			c.advance()
			for i, p := range c.peers {
				if c.now <= c.RoutesUntil() && p.acked < p.missed {
					t.Fatalf("seed %d, step %d: the node has a lease, but peer %d knows of only %d of %d routes there", seed, step, i, p.acked, p.missed)
				}
				if behind && c.Status() == nil && !p.retained {
					t.Fatalf("seed %d, step %d: the node is ready without the retained messages of peer %d", seed, step, i)
				}
			}
			behind = c.Status() != nil
		}
		c.runHealthy(20 * tick)
		if c.Status() != nil || c.now > c.LeasedUntil() {
			t.Fatalf("seed %d: the node has not caught up over working links: %v", seed, c.Status())
		}
	}
}

func TestOnlyLackOfProgressStalls(t *testing.T) {
	c := newTestCluster()
	k := c.peers[0].link
	k.Expected.Store(1000)
	for range 5 {
		k.Arrived.Add(1)
		for range stallTimeout / tick {
			c.advance()
			if c.IsStalled() {
				t.Fatalf("stalled too early, at %v", c.Status())
			}
		}
	}
	c.advance()
	if !c.IsStalled() || !strings.HasPrefix(c.Status().String(), "the subscriptions of node a (5 of 1000 have arrived); ") {
		t.Errorf("got %q, stalled: %t", c.Status(), c.IsStalled())
	}
}
