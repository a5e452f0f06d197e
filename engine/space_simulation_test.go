package engine_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// simulatedMemory is the memory limit of each node in the simulation.
const simulatedMemory = 6 << 20

// A simulation runs hogs beside modest clients. It keeps its own account of the memory that the hogs were granted.
type simulation struct {
	*spaceScene
	r        *rand.Rand
	hogs     []func()
	modest   []*modestClient
	retained map[string]int // sizes by topic
	memory   []int          // of the subscriptions and delayed messages on each node
	stalled  map[string]int // the node of each consumer with a clean session
	pressure []engine.MemoryPressure
	keeper   *movingClient // an offline client whose zone refuses
	kept     []string
	requests int
}

// A modestClient has a persistent session with a short queue.
type modestClient struct {
	*movingClient
	zone, topic string
	sent        []string
}

// TestSpaceSimulation checks the invariants of design/SPACE.md after every step. LACEWING_TEST_SEEDS sets the number of runs.
func TestSpaceSimulation(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	seeds, err := strconv.Atoi(os.Getenv("LACEWING_TEST_SEEDS"))
	if err != nil {
		seeds = 4
	}
	for seed := range seeds {
		nodes, change := 1+seed%2*2, []func(*testCluster){}
		if seed%4 == 3 {
			change = append(change, replicated)
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inSpaceScene(t, nodes, func(t *testing.T, c *spaceScene) {
				s := &simulation{
					spaceScene: c, r: rand.New(rand.NewPCG(uint64(seed), 65)), retained: map[string]int{}, stalled: map[string]int{},
					memory: make([]int, nodes), pressure: make([]engine.MemoryPressure, nodes),
				}
				s.run()
				t.Logf("%d requests of modest clients, %d messages of hogs dropped", s.requests, c.dropped())
			}, change...)
		})
	}
}

func (s *simulation) anyNode() int { return s.r.IntN(len(s.nodes)) }

func (s *simulation) run() {
	for i, zone := range []string{engine.DefaultZoneName, boltZone, refusingZone} {
		m := &modestClient{zone: zone, topic: fmt.Sprint("modest/", i)}
		if m.movingClient = s.offlineSubscriber(fmt.Sprint("modest", i), zone, s.anyNode(), m.topic); zone == boltZone {
			m.topic = "bolt/" + m.topic
		}
		s.modest = append(s.modest, m)
	}
	kinds := []func(node int) func(){
		s.forgottenSession, s.forgottenCrowd, s.stalledConsumer, s.volatileConsumer, s.refusingQueue, s.tinyMessages,
		s.retainedFlood, s.delayedFlood, s.subscriptionFlood,
	}
	home := s.anyNode()
	for _, k := range s.r.Perm(len(kinds))[:5] {
		s.hogs = append(s.hogs, kinds[k]([]int{home, home, s.anyNode()}[s.r.IntN(3)]))
	}
	for range 250 {
		s.hogs[s.r.IntN(len(s.hogs))]()
		s.step()
		s.followMemory()
		s.beModest(s.modest[s.r.IntN(len(s.modest))])
		if s.r.IntN(60) == 0 {
			s.maintain()
		}
		for i := range s.nodes {
			if s.stores[i].full.Load() {
				s.t.Fatalf("the store of node %d is full", i)
			}
		}
	}
	for _, m := range s.modest {
		s.catchUp(m)
	}
	if s.keeper != nil {
		s.wantAll(s.keeper, refusingZone, s.kept)
	}
}

func (s *simulation) burst(topic string, n, size int) {
	node := s.anyNode()
	for range n {
		s.send(node, engine.Message{Topic: topic, From: "hog"}, "", size)
	}
}

func (s *simulation) forgottenSession(node int) func() {
	s.offlineSubscriber("forgotten", engine.DefaultZoneName, node, "forgotten")
	return func() { s.burst("forgotten", 15, 4000) }
}

func (s *simulation) forgottenCrowd(node int) func() {
	for i := range 20 {
		s.offlineSubscriber(fmt.Sprint("crowd", i), acmeZone, node, fmt.Sprint(i))
	}
	return func() {
		for i := range 20 {
			s.burst(fmt.Sprint("acme/", i), 1, 3000)
		}
	}
}

// The stalled consumers also get the messages of the modest clients.
func (s *simulation) stalledConsumer(node int) func() {
	s.subscriber("stalled", engine.DefaultZoneName, node, "stalled").f.say(sub("modest/#", 1))
	return func() { s.burst("stalled", 15, 4000) }
}

func (s *simulation) volatileConsumer(node int) func() {
	s.subscriber("volatile", engine.DefaultZoneName, node, "volatile", clean).f.say(sub("modest/#", 1))
	s.stalled["volatile"] = node
	return func() { s.burst("volatile", 40, 4000) }
}

func (s *simulation) refusingQueue(node int) func() {
	s.keeper = s.offlineSubscriber("keeper", refusingZone, node, "keeper")
	return func() {
		for node := s.anyNode(); s.r.IntN(12) > 0; {
			if text := fmt.Sprint("keeper:", len(s.kept)); s.send(node, engine.Message{Topic: "keeper"}, text, 4000) {
				s.kept = append(s.kept, text)
			}
		}
	}
}

func (s *simulation) tinyMessages(node int) func() {
	s.addStream(node, "history")
	from := fmt.Sprintf("%200d", 0)
	return func() {
		for node, i := s.anyNode(), 0; i < 150; i++ {
			s.send(node, engine.Message{Topic: "history/t", From: from}, "21.5", 0)
		}
	}
}

func (s *simulation) retainedFlood(node int) func() {
	retain := func(i, size int) {
		if name := fmt.Sprint("state/", i); s.send(node, engine.Message{Topic: name, Retain: true, From: "retainer"}, "x", size) {
			s.retained[name] = size + 400
		}
	}
	for i := range 100 {
		retain(i, 1)
	}
	return func() { retain(s.r.IntN(100), 50_000) }
}

func (s *simulation) delayedFlood(node int) func() {
	return func() {
		w := s.nodes[node]
		if w.e.Delay(&engine.Message{From: "delayer", QoS: 1, Payload: make([]byte, 50_000)}, "later", w.now().Add(1000*time.Hour)) == nil {
			s.memory[node] += 50_400
		}
	}
}

func (s *simulation) subscriptionFlood(node int) func() {
	r, next := s.subscriber("collector", engine.DefaultZoneName, node, "c", clean), 0
	r.observe = func(p packet.Packet) {
		if x, ok := p.(*packet.Suback); ok && !x.Codes[0].Failed() {
			for i := range s.memory { // the other nodes have its routes
				s.memory[i] += 370
			}
		}
	}
	s.readers = append(s.readers, r)
	return func() {
		for i := 0; i < 300 && r.of == s.nodes[node].e; i++ {
			next++
			r.f.say(sub(fmt.Sprint("c/", next), 1))
		}
	}
}

// followMemory does what the memory guard of a node does.
func (s *simulation) followMemory() {
	for i, w := range s.nodes {
		live := s.memory[i]
		for _, size := range s.retained {
			live += size
		}
		for id, node := range s.stalled {
			if node == i {
				v, _ := w.e.VitalsOf(id)
				live += (s.queued(i, id) - v.OnDisk) * 4400
			}
		}
		if live > simulatedMemory*9/10 {
			s.t.Fatalf("node %d has granted %d bytes of memory", i, live)
		}
		p := engine.MemoryNormal
		if live > simulatedMemory*3/4 {
			p = engine.MemoryCritical
		} else if live > simulatedMemory*3/5 {
			p = engine.MemoryHigh
		}
		if p != s.pressure[i] {
			s.pressure[i] = p
			w.e.SetMemoryPressure(p)
		}
	}
}

// beModest makes a request that must succeed.
func (s *simulation) beModest(m *modestClient) {
	s.requests++
	switch text := fmt.Sprint(m.id, ":", len(m.sent)); {
	case len(m.sent)-len(m.got) >= 10:
		s.catchUp(m)
	case s.r.IntN(6) == 0:
		if !s.send(s.anyNode(), engine.Message{Topic: m.topic + "/status", From: m.id, Retain: true}, "", 1+s.r.IntN(200)) {
			s.t.Fatalf("a retained message of %s was rejected", m.id)
		}
	case s.send(s.anyNode(), engine.Message{Topic: m.topic}, text, 500):
		m.sent = append(m.sent, text)
	default:
		s.t.Fatalf("a message for %s was rejected", m.id)
	}
}

func (s *simulation) catchUp(m *modestClient) {
	s.wantAll(m.movingClient, m.zone, m.sent)
	m.got = slices.Clone(m.sent)
}

// wantAll connects r to any node that has room, and checks that it gets exactly these messages.
func (s *simulation) wantAll(r *movingClient, zone string, want []string) {
	s.t.Helper()
	s.step()
	node := s.anyNode()
	if s.pressure[node] == engine.MemoryCritical {
		node = s.at[r]
	}
	w := s.nodes[node]
	usual := w.l
	w.l = s.listeners[node][zone]
	s.resume(r, node)
	w.l = usual
	s.consume(r, len(want))
	s.step()
	if got := slices.Sorted(slices.Values(r.got)); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		v, _ := w.e.VitalsOf(r.id)
		s.t.Fatalf("%s got %d of its %d messages: %+v", r.id, len(got), len(want), v)
	}
	r.giveUp()
}

// maintain restarts a node, or drains an offline session. Neither may drop a message.
func (s *simulation) maintain() {
	s.settle()
	node, before := s.anyNode(), map[string]int{}
	total := func(id string) (n int) {
		for i := range s.nodes {
			n += s.queued(i, id)
		}
		return n
	}
	for _, id := range []string{"forgotten", "keeper", "crowd0", "crowd7", "modest0"} {
		before[id] = total(id)
	}
	r := s.guests[s.r.IntN(len(s.guests))]
	if _, offline := before[r.id]; offline && s.at[r] != node && before[r.id] > 0 {
		if s.takeOver(node, r.id, s.at[r]) == nil {
			s.at[r] = node
		}
	} else {
		s.restart(node)
		s.pressure[node] = engine.MemoryNormal
		s.followMemory()
		s.settle()
	}
	for id, n := range before {
		if total(id) != n {
			s.t.Fatalf("maintenance of node %d has changed the queue of %s from %d to %d messages", node, id, n, total(id))
		}
	}
}
