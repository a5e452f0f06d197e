package node_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

// mesh is three nodes of one cluster.
type mesh struct {
	t        *testing.T
	settings [3]map[string]string
	nodes    [3]*node.Node
}

func newMesh(t *testing.T) *mesh {
	t.Helper()
	c := &mesh{t: t}
	var seeds []string
	for i := range c.settings {
		listen := testkit.Address(t)
		seeds = append(seeds, fmt.Sprintf("n%d@%s", i+1, listen))
		c.settings[i] = map[string]string{
			"node.name": fmt.Sprintf("n%d@127.0.0.1", i+1), "node.data_dir": filepath.Join(t.TempDir(), "data"),
			"node.cookie": "a cookie of this test", "cluster.listen": listen, "cluster.discovery": "static", "cluster.heartbeat": "500ms", "zone.external.max_mqueue_len": "0",
			"cluster.replication.copies": "1",  // with this heartbeat, a busy machine would lose the quorum of its copies
			"cluster.link.suback_wait":   "5s", // a busy machine must not break the promise
		}
	}
	var wg sync.WaitGroup
	for i, s := range c.settings {
		s["cluster.static.seeds"] = strings.Join(seeds, ",")
		wg.Go(func() {
			n, err := tryStart(t, s)
			if err != nil {
				t.Error(err)
			}
			c.nodes[i] = n
		})
	}
	wg.Wait()
	if t.Failed() {
		t.FailNow()
	}
	for _, n := range c.nodes {
		testkit.Eventually(t, "all are marked up", func() bool { return len(n.Store().View().Liveness().Up) == 3 })
	}
	c.linked(0, 1, 2)
	return c
}

// letIn connects a client that wants a session that stays: a node that has heard of no majority for a while, as on a busy machine, refuses those.
func (c *mesh) letIn(i int, id string, opts ...clientOption) (in *client) {
	c.t.Helper()
	testkit.Eventually(c.t, fmt.Sprintf("node %d lets %s in", i+1, id), func() bool {
		var err error
		in, err = dial(c.t, c.nodes[i], id, opts...)
		return err == nil
	})
	return in
}

// linked waits until these nodes have links to each other.
func (c *mesh) linked(which ...int) {
	c.t.Helper()
	for _, i := range which {
		up := 0
		testkit.Eventually(c.t, fmt.Sprintf("node %d has its links", i+1), func() bool {
			up = 0
			for _, l := range c.nodes[i].Engine().Links() {
				if l.Up && !l.Late {
					up++
				}
			}
			return up == len(which)-1
		})
	}
}

// A message that any node takes reaches the subscribers of all.
func TestLinks(t *testing.T) {
	c := newMesh(t)
	var subs, pubs [3]*client
	for i, n := range c.nodes {
		subs[i], pubs[i] = connect(t, n, fmt.Sprint("s", i)), connect(t, n, fmt.Sprint("p", i))
		subs[i].subscribe(t, "all/+/#", 2)
		subs[i].subscribe(t, fmt.Sprint("only/", i), 1)
	}
	t.Run("every QoS from everywhere", func(t *testing.T) {
		for i := range pubs {
			for qos := range packet.QoS(3) {
				topic, text := fmt.Sprintf("all/%d/x", i), fmt.Sprint("qos ", qos)
				pubs[i].publish(t, topic, qos, false, text)
				for _, s := range subs {
					s.want(t, topic, text)
				}
			}
			for j := range subs {
				pubs[i].publish(t, fmt.Sprint("only/", j), 1, false, fmt.Sprint(i))
				subs[j].want(t, fmt.Sprint("only/", j), fmt.Sprint(i))
			}
		}
		for _, s := range subs {
			s.wantNothing(t, "after each message came once")
		}
	})
	t.Run("SUBACK is the promise", func(t *testing.T) {
		for i := range 200 {
			topic := fmt.Sprint("promise/", i)
			subs[0].subscribe(t, topic, packet.QoS(i%2))
			pubs[1+i%2].publish(t, topic, packet.QoS(i%2), false, "there")
			subs[0].want(t, topic, "there")
		}
	})
	t.Run("one member of a group", func(t *testing.T) {
		var members [3]*client
		for i, n := range c.nodes {
			members[i] = connect(t, n, fmt.Sprint("m", i))
			members[i].subscribe(t, "$share/g/work/#", 1)
		}
		const each = 60
		for i, p := range pubs {
			for k := range each {
				p.publish(t, fmt.Sprint("work/", i), 1, false, fmt.Sprint(k))
			}
		}
		seen := map[testclient.Message]int{}
		for range 3 * each {
			select {
			case m := <-members[0].Messages():
				seen[m]++
			case m := <-members[1].Messages():
				seen[m]++
			case m := <-members[2].Messages():
				seen[m]++
			case <-time.After(testkit.Timeout):
				t.Fatalf("%d messages came, want %d", len(seen), 3*each)
			}
		}
		for _, m := range members {
			m.wantNothing(t, "after all of them came")
		}
		if len(seen) != 3*each {
			t.Errorf("%d messages came, %d of them more than once", len(seen), 3*each-len(seen))
		}
	})
	t.Run("full in both directions", func(t *testing.T) {
		// Much more than the outputs and the buffers of the sockets between them take.
		const each = 3000
		payload := strings.Repeat("x", 4000)
		var flows sync.WaitGroup
		for i := range 2 {
			in, out := connect(t, c.nodes[1-i], fmt.Sprint("in", i)), connect(t, c.nodes[i], fmt.Sprint("out", i))
			in.subscribe(t, fmt.Sprint("flood/", i), 1)
			flows.Go(func() {
				var taken func() error
				for range each {
					taken = out.Begin(fmt.Sprint("flood/", i), 1, false, payload)
				}
				if err := taken(); err != nil {
					t.Error(err)
				}
			})
			flows.Go(func() {
				for n := range each {
					if _, err := in.Message(); err != nil {
						t.Errorf("%d messages came, want %d: %v", n, each, err)
						return
					}
				}
			})
		}
		flows.Wait()
	})
	t.Run("the APIs know clients only", func(t *testing.T) {
		for i, n := range c.nodes {
			if got := fmt.Sprint(expect(t, n, 200, "GET", "/api/v3/stats", nil), expect(t, n, 200, "GET", "/api/v3/sessions/", nil)); strings.Contains(got, "$node") {
				t.Errorf("node %d shows sessions of nodes: %s", i+1, got)
			}
		}
	})
}

// What a node misses while it is away waits for it, and it is not told of what nobody there wants.
func TestLinkToNodeThatIsAway(t *testing.T) {
	c := newMesh(t)
	s := c.letIn(2, "s", durable)
	s.subscribe(t, "d/#", 2)
	p := connect(t, c.nodes[0], "p")
	p.publish(t, "d/1", 2, false, "before")
	s.want(t, "d/1", "before")
	testkit.Eventually(t, "the client's answer is there: without it the message comes again", func() bool {
		session, _ := c.nodes[2].Engine().Session("s")
		return session.Inflight == 0
	})
	stop(t, c.nodes[2])
	const n = 50
	for i := range n {
		p.publish(t, "d/1", packet.QoS(1+i%2), false, fmt.Sprint(i))
	}
	var err error
	if c.nodes[2], err = tryStart(t, c.settings[2]); err != nil {
		t.Fatal(err)
	}
	c.linked(0, 1, 2)
	s = c.letIn(2, "s", durable)
	seen := map[string]int{}
	for range n {
		select {
		case m := <-s.Messages():
			seen[m.Payload]++
		case <-time.After(testkit.Timeout):
			t.Fatalf("%d messages came, want %d", len(seen), n)
		}
	}
	if len(seen) != n {
		t.Errorf("%d messages came, the rest more than once", len(seen))
	}
	p.publish(t, "d/1", 2, false, "after")
	s.want(t, "d/1", "after")
}
