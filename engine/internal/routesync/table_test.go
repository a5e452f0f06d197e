package routesync

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/digest"
	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

const lateAfter = int64(time.Second)

// testNode is a router with a Table.
type testNode struct {
	Table
	t       testing.TB
	now     int64
	routes  map[string]*Mark
	subacks map[string]uint64 // by route: the version that its last SUBACK needs
}

func newTestNode(t testing.TB) *testNode {
	n := &testNode{t: t, routes: map[string]*Mark{}, subacks: map[string]uint64{}}
	n.Init()
	return n
}

func (n *testNode) LockRoutes()                       {}
func (n *testNode) UnlockRoutes()                     {}
func (n *testNode) HasRoute(name string, _ bool) bool { return n.routes[name] != nil }
func (n *testNode) Groups() []Change                  { return nil }
func (n *testNode) IsReady(*Peer) bool                { return true }
func (n *testNode) NoteBegun(*Peer)                   {}
func (n *testNode) Now() int64                        { return n.now }

func (n *testNode) ScanFilters(after string, yield func(string) bool) {
	for _, name := range slices.Sorted(maps.Keys(n.routes)) {
		if name > after && !yield(name) {
			return
		}
	}
}

func (n *testNode) Send(p *Peer, id uint16, names []string, exists bool, state any) {
	c, names := p.Conn.(*testCopy), slices.Clone(names)
	c.requests = append(c.requests, func() {
		var codes []packet.ReasonCode
		for _, name := range names {
			codes = append(codes, c.apply(name, exists))
		}
		if notice, isVolatile := state.(Notice); isVolatile {
			c.answers = append(c.answers, func() {
				if err := p.HandleNotice(notice); err != nil {
					n.t.Fatal(err)
				}
			})
		}
		c.answers = append(c.answers, func() {
			answer, err := p.HandleAnswer(id, codes, n.now, lateAfter)
			if err != nil || answer.Incorrect {
				n.t.Fatalf("got %+v, %v", answer, err)
			}
			n.askParts(c, answer.AskParts)
		})
	})
}

func (n *testNode) askParts(c *testCopy, request []byte) {
	if request == nil {
		return
	}
	c.requests = append(c.requests, func() {
		sums, askErr := AnswerParts(request, &c.parts, len(c.routes) == 0)
		c.answers = append(c.answers, func() {
			next, err := c.peer.HandleParts(sums)
			if askErr != nil || err != nil {
				n.t.Fatal(askErr, err)
			}
			n.askParts(c, next)
		})
	})
}

// add adds a route without a SUBACK, as for a session that is restored.
func (n *testNode) add(name string) {
	if n.routes[name] == nil {
		n.routes[name] = new(Mark)
		if n.Version()%3 == 0 {
			n.Note(name, true, false)
		} else {
			n.NoteVolatile(name)
		}
	}
}

func (n *testNode) remove(name string) {
	if n.routes[name] != nil {
		delete(n.routes, name)
		delete(n.subacks, name)
		n.Note(name, false, false)
	}
}

func (n *testNode) connect(c *testCopy) {
	if c.peer == nil {
		c.peer = n.NewPeer(c.id, c)
		c.peer.Open()
		n.Wake()
	}
}

// check checks the invariant for one peer.
func (n *testNode) check(c *testCopy) {
	for name, version := range n.subacks {
		if version <= max(n.Confirmed(), n.Effective()) && !c.routes[name] {
			n.t.Fatalf("the SUBACK for %s may be sent, but node %s lacks the route", strings.TrimSpace(name), c.id)
		}
	}
	if c.peer != nil && c.peer.Status().Has(n.Version()) && c.sum != n.sum {
		n.t.Fatalf("node %s is current with the routes %+v, want %+v", c.id, c.sum, n.sum)
	}
}

// testCopy is another node's copy of the routes, and the link to that node.
type testCopy struct {
	id                  string
	peer                *Peer
	requests, answers   []func() // in transit
	routes, unconfirmed map[string]bool
	sum                 digest.Set
	parts               digest.Parts
	pingAnswers         int64
}

func (c *testCopy) IsGuest() bool                { return false }
func (c *testCopy) Activity(int64) (int64, bool) { return c.pingAnswers, false }

func (c *testCopy) disconnect() {
	if c.peer != nil {
		c.peer.Close()
	}
	c.peer, c.requests, c.answers, c.unconfirmed = nil, nil, nil, nil
}

func (c *testCopy) apply(name string, exists bool) packet.ReasonCode {
	switch differing, begins := linkproto.ParseRoutesBegin(name); {
	case begins:
		c.unconfirmed = maps.Clone(c.routes)
		maps.DeleteFunc(c.unconfirmed, func(name string, _ bool) bool { return !differing.Has(name) })
	case name == linkproto.RoutesEnd:
		for name := range c.unconfirmed {
			c.set(name, false)
		}
	case !strings.HasPrefix(name, linkproto.Prefix):
		c.set(name, exists)
	case name != linkproto.RoutesEqual(c.sum):
		return packet.NoSubscriptionExisted
	}
	return packet.Success
}

func (c *testCopy) set(name string, exists bool) {
	delete(c.unconfirmed, name)
	if c.routes[name] != exists {
		c.sum.Change(name, exists)
		c.parts.Change(name, exists)
	}
	if exists {
		c.routes[name] = true
	} else {
		delete(c.routes, name)
	}
}

// carry delivers up to n packets.
func carry(packets *[]func(), n int) {
	for range min(n, len(*packets)) {
		(*packets)[0]()
		*packets = (*packets)[1:]
	}
}

func TestConfirmedRoutesAreOnAllPeers(t *testing.T) {
	for seed := range uint64(100) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r, n := rand.New(rand.NewPCG(seed, 0)), newTestNode(t)
			copies := []*testCopy{{id: "a", routes: map[string]bool{}}, {id: "b", routes: map[string]bool{}}}
			n.Follow(View{Awaited: map[string]string{"a": "a", "b": "b"}, Stall: math.MaxInt64})
			filters := 1 + r.IntN(50)
			for range 600 {
				n.now += lateAfter / 20
				c, name := copies[r.IntN(2)], fmt.Sprintf("%-300d", r.IntN(filters)) // a transfer takes several chunks
				switch action := r.IntN(100); {
				case action < 2:
					c.disconnect()
				case action < 8:
					n.connect(c)
				case action < 11:
					n.Probe(n)
				case action < 18:
					n.add(name)
				case action < 30:
					n.add(name)
					n.subacks[name] = n.Require(Subscription{Route: name}, n.routes[name])
				case action < 40:
					n.remove(name)
				case action < 60:
					n.Flush(n)
				default:
					carry(&c.requests, r.IntN(5))
					carry(&c.answers, r.IntN(5))
				}
				n.MarkLate(n.now, lateAfter)
				n.check(copies[0])
				n.check(copies[1])
			}
			for _, c := range copies {
				n.connect(c)
				for range 20 {
					n.Flush(n)
					carry(&c.requests, 1000)
					carry(&c.answers, 1000)
				}
				n.check(c)
				if s := c.peer.Status(); !s.Has(n.Version()) || s.Late {
					t.Errorf("node %s is %+v at version %d", c.id, s, n.Version())
				}
			}
			if n.Confirmed() < n.Version() {
				t.Errorf("version %d of %d is confirmed", n.Confirmed(), n.Version())
			}
		})
	}
}

func FuzzParts(f *testing.F) {
	f.Add([]byte{4, 0, 1, 0})
	f.Add(make([]byte, 8))
	f.Fuzz(func(t *testing.T, body []byte) {
		if sums, _ := AnswerParts(body, new(digest.Parts), false); len(sums) > 8*partsPerPacket {
			t.Errorf("got an answer of %d bytes", len(sums))
		}
		p := newTestNode(t).NewPeer("a", nil)
		p.beginTransfer()
		if _, err := p.HandleParts(body); err != nil && p.transfer.due {
			t.Error("an invalid packet has ended the comparison")
		}
	})
}
