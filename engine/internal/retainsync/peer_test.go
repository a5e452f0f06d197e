package retainsync

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/hashtree"
	"github.com/lacewing-mqtt/lacewing/engine/internal/hlc"
)

const testWall = int64(1000 * time.Hour)

// row is a retained message, or in transit also a deletion.
type row struct {
	key     string
	stamp   hlc.Timestamp
	deleted bool
	place   int32
}

func (r *row) Key() string            { return r.key }
func (r *row) Changed() hlc.Timestamp { return r.stamp }
func (r *row) Size() int              { return 1 }
func (r *row) Expired(int64) bool     { return false }
func (r *row) Place() *int32          { return &r.place }

// testNode is a table with one end of a link.
type testNode struct {
	t       testing.TB
	other   *testNode
	peer    *Peer
	tree    *hashtree.Tree[*row]
	rows    map[string]*row
	failure Failure
	now     int64
	limit   int             // State.MaxMessages
	input   []func()        // packets in transit to this node
	missed  map[string]*row // what the other node had when the link opened
}

func newPair(t testing.TB) [2]*testNode {
	var nodes [2]*testNode
	for i := range nodes {
		nodes[i] = &testNode{t: t, tree: hashtree.New[*row](), rows: map[string]*row{}}
	}
	connect(nodes)
	return nodes
}

// connect opens a new link. Whatever was in transit is lost.
func connect(nodes [2]*testNode) {
	for i, n := range nodes {
		n.other = nodes[1-i]
		n.input = nil
		n.missed = maps.Clone(n.other.rows)
		n.peer = new(Peer)
		n.peer.Open(i == 0)
	}
}

func (n *testNode) State() State {
	return State{Now: n.now, Wall: testWall, Tree: n.tree, Enabled: true, MaxMessages: n.limit}
}

func (n *testNode) Count() int            { return len(n.rows) }
func (n *testNode) StoreFailure() Failure { return n.failure }
func (n *testNode) NeedsTombstones() bool { return true }
func (n *testNode) HasRoom() bool         { return len(n.other.input) < 8 }
func (n *testNode) Wake()                 {}
func (n *testNode) Hold([]byte) bool      { return false }
func (n *testNode) send(arrive func())    { n.other.input = append(n.other.input, arrive) }

func (n *testNode) Pace() {
	n.send(func() { n.other.send(func() { n.peer.SendLeafSums(n) }) })
}

func (n *testNode) Remove(topic string, at hlc.Timestamp) bool {
	return n.merge(row{key: topic, stamp: at, deleted: true}) == Taken
}

func (n *testNode) SendSync(kind byte, body []byte) {
	body = slices.Clone(body)
	n.send(func() {
		if err := n.other.peer.Handle(n.other, kind, body); err != nil {
			n.t.Fatal(err)
		}
	})
}

func (n *testNode) SendTopic(topic string, asked bool) {
	r := *n.rows[topic]
	n.send(func() {
		result := n.other.merge(r)
		if asked {
			n.other.peer.NoteArrival(0, topic, result, n.other.failure)
		}
	})
}

func (n *testNode) has(r *row) bool {
	return n.rows[r.key] != nil && n.rows[r.key].stamp.Compare(r.stamp) >= 0
}

func (n *testNode) merge(r row) Merged {
	if n.has(&r) {
		return Known
	}
	if n.failure != NoFailure {
		return Later
	}
	r.place = 0
	if r.deleted {
		n.tree.Replace(n.rows[r.key], nil)
		n.tree.Delete(r.key, r.stamp)
	} else {
		n.tree.Replace(n.rows[r.key], &r)
	}
	n.rows[r.key] = &r
	return Taken
}

// work reads and sends up to the given number of packets, and checks the invariant.
func (n *testNode) work(packets int) {
	for range min(packets, len(n.input)) {
		popFirst(&n.input)()
	}
	if err := n.peer.Feed(n, packets); err != nil {
		n.t.Fatal(err)
	}
	if complete, _ := n.peer.CheckComplete(); !complete {
		return
	}
	for _, r := range n.missed {
		if !n.has(r) {
			n.t.Fatalf("the catch-up is complete without %+v (initiator: %t)", *r, n.peer.initiates)
		}
	}
	n.missed = nil
}

func TestPeersCatchUpAndConverge(t *testing.T) {
	for seed := range uint64(100) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r, nodes := rand.New(rand.NewPCG(seed, 0)), newPair(t)
			topics := 1 + r.IntN(80)
			for step := range uint64(600) {
				n := nodes[r.IntN(2)]
				switch action := r.IntN(100); {
				case action < 1:
					connect(nodes)
				case action < 6 && seed%2 == 1:
					n.failure = []Failure{NoFailure, Temporary}[r.IntN(2)]
				case action < 15:
					n.peer.Compare(n)
				case action < 35 || step < 100:
					change := row{key: fmt.Sprint(r.IntN(topics)), stamp: hlc.Timestamp{Time: hlc.TimeOf(testWall) + step}, deleted: r.IntN(4) == 0}
					if n.merge(change) == Taken && r.IntN(2) == 0 { // the others are lost
						n.peer.Owe(change.key, false)
					}
				default:
					n.work(1 + r.IntN(8))
				}
			}
			nodes[0].failure, nodes[1].failure = NoFailure, NoFailure
			for range 100 {
				nodes[0].peer.Compare(nodes[0])
				nodes[0].work(8)
				nodes[1].work(8)
			}
			if !maps.EqualFunc(nodes[0].rows, nodes[1].rows, func(a, b *row) bool { return a.stamp == b.stamp }) {
				t.Error("the tables differ")
			}
			if nodes[0].missed != nil || nodes[1].missed != nil {
				t.Error("a catch-up has not ended")
			}
		})
	}
}

func FuzzHandle(f *testing.F) {
	f.Add(byte(syncSums), make([]byte, 8*hashtree.Buckets))
	f.Add(byte(syncLeaves), bytes.Repeat([]byte{1}, bucketLen))
	f.Add(byte(syncList), make([]byte, 18))
	f.Add(byte(syncReply), make([]byte, 6))
	f.Add(byte(syncWant), make([]byte, 10))
	f.Fuzz(func(t *testing.T, kind byte, body []byte) {
		for _, n := range newPair(t) {
			n.peer.Compare(n)
			n.peer.listed++ // a reply is expected too
			err := n.peer.Handle(n, kind, body)
			if err == nil {
				err = n.peer.Feed(n, 4)
			}
			if len(n.rows) > 0 {
				t.Errorf("a comparison has added rows, with the result %v", err)
			}
		}
	})
}
