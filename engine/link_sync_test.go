package engine_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func commandFilter(i int) string { return fmt.Sprintf("dev/%06d/cmd", i) }

// subscribeFleet subscribes to the command filters of the devices from first up to end.
func subscribeFleet(p *wire, first, end int) {
	for ; first < end; first += 1000 {
		s := &packet.Subscribe{PacketID: 1}
		for i := first; i < min(end, first+1000); i++ {
			s.Filters = append(s.Filters, packet.Subscription{Filter: commandFilter(i), QoS: 1})
		}
		p.say(s)
	}
}

func unsub(filter string) *packet.Unsubscribe {
	return &packet.Unsubscribe{PacketID: 1, Filters: []string{filter}}
}

func TestRestartSendsOnlyRoutesThatDiffer(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	const devices = 40000 // more than one chunk examines
	m := newMesh(t, 2)
	m.heal()
	a, b := m.nodes[0], m.nodes[1]
	subscribeFleet(b.connect(packet.V5, "fleet"), 0, devices)
	m.quiesce()
	all := m.told[[2]int{1, 0}]
	for restarted := range 2 {
		m.crash(restarted, 0)
		removed, added := commandFilter(restarted), commandFilter(devices+restarted)
		b.connect(packet.V5, "fleet").say(unsub(removed), sub(added, 1))
		m.quiesce()
		clear(m.told)
		before := a.m.Staged()
		m.heal()
		if l := a.e.Links()[0]; l.Routes != devices || a.e.HasReceivers(removed) || !a.e.HasReceivers(added) || !b.e.Links()[0].Up {
			t.Errorf("node %d has restarted, and the copy is not repaired: %+v", restarted, l)
		}
		if sent := m.told[[2]int{0, 1}] + m.told[[2]int{1, 0}]; sent > all/8 {
			t.Errorf("%d bytes repaired two routes, and all routes take %d", sent, all)
		}
		if written := a.m.Staged() - before; written > 500 {
			t.Errorf("%d bytes were stored for two routes", written)
		}
	}
}

// Whatever changes during outages and transfers, a message reaches exactly the nodes and the clients that have subscribed.
func TestCopiesOfRoutesConverge(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const nodes, filters = 3, 40
		m := newMesh(t, nodes)
		var clients [nodes]*wire
		var has [nodes]map[string]bool
		for i, w := range m.nodes {
			clients[i], has[i] = w.connect(packet.V5, fmt.Sprint("c", i)), map[string]bool{}
			subscribeFleet(clients[i], 0, filters)
			for k := range filters {
				has[i][commandFilter(k)] = true
			}
		}
		m.heal()
		for range rapid.IntRange(10, 60).Draw(t, "steps") {
			i := rapid.IntRange(0, nodes-1).Draw(t, "node")
			j := (i + rapid.IntRange(1, nodes-1).Draw(t, "peer")) % nodes
			switch step := rapid.IntRange(0, 11).Draw(t, "step"); step {
			case 0:
				m.cut(i, j)
			case 1:
				m.connect(min(i, j), max(i, j))
			case 2, 3:
				if m.nodes[i].commit(); step == 3 && !m.nodes[i].m.Clean() {
					t.Fatal("the store was not compacted")
				}
				m.crash(i, 0)
				clients[i] = m.nodes[i].connect(packet.V5, fmt.Sprint("c", i))
			case 4, 5, 6:
				m.nodes[i].commit()
				m.carry(i, j, rapid.IntRange(1, 400).Draw(t, "bytes"))
			default:
				name := commandFilter(rapid.IntRange(0, filters-1).Draw(t, "filter"))
				if step == 7 {
					name = "$share/g/" + name
				}
				if has[i][name] {
					clients[i].say(unsub(name))
					delete(has[i], name)
				} else {
					clients[i].say(sub(name, 1))
					has[i][name] = true
				}
			}
		}
		m.heal()
		for i, w := range m.nodes {
			for _, l := range w.e.Links() {
				if want := len(has[l.Peer[1]-'0']); !l.Up || l.Routes != want {
					t.Fatalf("node %d: link %+v, want %d routes", i, l, want)
				}
			}
		}
		for i := range has {
			for name := range has[i] {
				if strings.HasPrefix(name, "$share/") {
					clients[i].say(unsub(name))
					delete(has[i], name)
				}
			}
		}
		m.quiesce()
		for _, p := range clients {
			p.all()
		}
		from := m.nodes[rapid.IntRange(0, nodes-1).Draw(t, "publisher")].connect(packet.V5, "p", clean)
		for k := range filters {
			from.say(pub(commandFilter(k), "", 0, 0))
		}
		m.quiesce()
		for i, p := range clients {
			var got []string
			for _, x := range p.all() {
				got = append(got, string(x.(*packet.Publish).Topic))
			}
			if want := slices.Sorted(maps.Keys(has[i])); !slices.Equal(got, want) {
				t.Fatalf("the client of node %d got %q, want %q", i, got, want)
			}
		}
	})
}

func TestRoutesSurviveCompactionAndEndWithTheirLink(t *testing.T) {
	const devices = 900
	m := newMesh(t, 2)
	m.heal()
	a := m.nodes[0]
	subscribeFleet(m.nodes[1].connect(packet.V5, "fleet"), 0, devices)
	m.quiesce()
	for range 2 {
		if !a.m.Clean() {
			t.Fatal("the store was not compacted")
		}
	}
	m.crash(0, 0)
	if l := a.e.Links()[0]; l.Routes != devices || !a.e.HasReceivers(commandFilter(devices-1)) {
		t.Errorf("link %+v, want %d routes", l, devices)
	}
	a.e.DropLink("n1")
	a.connect(packet.V5, "s", clean).say(sub("own", 0))
	if n := a.e.Stats().Topics.Count; a.e.HasReceivers(commandFilter(0)) || n != 1 {
		t.Errorf("the routes outlast their link, or %d topics are counted instead of 1", n)
	}
}

// newMeshWithEmptyNode returns three nodes, of which all but one have the same retained messages. That one has no links yet.
func newMeshWithEmptyNode(t *testing.T, empty int) (m *mesh, want map[string]string) {
	m, want = newMesh(t, 3), map[string]string{}
	m.heal()
	for i := range 3000 {
		name := fmt.Sprint("state/", i)
		want[name] = strings.Repeat("x", 100)
		m.set(1, name, want[name])
	}
	m.quiesce()
	m.crash(empty, 0)
	m.nodes[empty].m = store.NewMemory(false)
	m.nodes[empty].boot()
	return m, want
}

// Only the node with the lower ID starts comparisons, so the empty node is the first and then the last.
func TestEmptyNodeGetsEachRetainedMessageOnce(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	for _, empty := range []int{0, 2} {
		m, want := newMeshWithEmptyNode(t, empty)
		once := m.told[[2]int{1, 0}]
		clear(m.told)
		m.heal()
		m.want(want)
		sent := 0
		for _, n := range m.told {
			sent += n
		}
		if sent > once*11/10 {
			t.Errorf("node %d took %d bytes to catch up, and the messages have %d", empty, sent, once)
		}
	}
}

func TestComparisonsCompleteACopyThatFails(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	for _, empty := range []int{0, 2} {
		for _, closes := range []bool{true, false} {
			m, want := newMeshWithEmptyNode(t, empty)
			w, other := m.nodes[empty], 2-empty
			m.connect(min(empty, 1), max(empty, 1))
			for len(m.has(empty)) == 0 {
				w.commit()
				m.nodes[1].commit()
				m.carry(empty, 1, 1<<20)
				m.carry(1, empty, 1000)
			}
			source := m.ends[[2]int{empty, 1}]
			if closes {
				m.cut(empty, 1)
			}
			delete(m.ends, [2]int{empty, 1}) // the test carries nothing more to or from the source
			m.connect(0, 2)
			for range 8 {
				if !closes {
					source.c.Feed(w.b, (*packet.Pingreq)(nil).Append(nil, packet.V5))
				}
				m.pass(1)
			}
			if got := m.has(empty); !maps.Equal(got, want) {
				t.Errorf("node %d has %s of those of node %d (source closed: %v)", empty, brief(got), other, closes)
			}
		}
	}
}

func TestLargeSessionMovesOverSlowLinks(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newSlowCluster(t, 2, 0, 1)
		subscribeFleet(c.client(0, packet.V5, "fleet"), 0, 8000)
		c.tick(5)
		c.bandwidth = 4000
		p := c.nodes[1].connect(packet.V5, "fleet")
		began := time.Now()
		for synctest.Wait(); len(p.in) == 0; synctest.Wait() {
			c.tick(1)
			time.Sleep(100 * time.Millisecond)
		}
		p.want("CONNACK 0x0 true")
		if took := time.Since(began); took < 3*time.Second {
			t.Errorf("the move took only %v, which proves nothing", took)
		}
	})
}

func TestSilentLinkIsLogged(t *testing.T) {
	p := newPair(t)
	p.up(t)
	for range 8 {
		p.nodes[0].pass(500 * time.Millisecond)
	}
	p.nodes[0].expectWarning("link closed: the other node has sent nothing", true)
}

// No sync packet crashes a node, whether or not it has asked for one.
func FuzzSyncPacket(f *testing.F) {
	for kind, body := range map[byte]string{
		'a': "\x02\x00\x01\x00", 'b': "12345678", 'c': "\x00\x10\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00t", 'd': "t", 'e': "",
	} {
		f.Add(kind, []byte(body))
		f.Add(kind, []byte(body+"\xff"))
	}
	f.Fuzz(func(t *testing.T, kind byte, body []byte) {
		m := newMesh(t, 2)
		w := m.nodes[0]
		subscribeFleet(w.connect(packet.V5, "fleet"), 0, 20)
		m.connect(0, 1)
		w.commit()
		m.carry(0, 1, 1<<20)
		m.nodes[1].commit()
		m.carry(1, 0, 1<<20) // node 0 now waits for checksums of parts
		p := packet.Publish{Topic: []byte(engine.LinkPrefix), Payload: body, Properties: packet.Properties(nil).AddUser("8", string(kind))}
		end := m.ends[[2]int{0, 1}]
		next := end.c.Feed(w.b, p.Append(nil, packet.V5))
		if w.b.Flush(); next == engine.Stop != end.gone {
			t.Errorf("Feed returned %v, and the link is closed: %v", next, end.gone)
		}
	})
}
