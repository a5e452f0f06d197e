package cluster

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// mesh runs an arbiter over nodes whose links a test breaks.
type mesh struct {
	arbiter
	size    int
	leader  string
	broken  map[nodePair]bool
	stopped string
	oneCopy bool
	aside   []string
	now     time.Time
	changes int
}

func newMesh(size int) *mesh {
	return &mesh{size: size, leader: "0", broken: map[nodePair]bool{}, now: time.Unix(1e9, 0)}
}

func (m *mesh) pass(seconds int) {
	running := map[string]runningNode{}
	for i := range m.size {
		id, reaches := fmt.Sprint(i), map[string]bool{}
		for j := range m.size {
			other := fmt.Sprint(j)
			reaches[other] = !m.broken[pairOf(id, other)] && other != m.stopped
		}
		running[id] = runningNode{reaches: reaches, adoptable: !m.oneCopy, upSince: uint64(1 + i)}
	}
	delete(running, m.stopped)
	for range seconds {
		m.now = m.now.Add(time.Second)
		m.observe(running, m.now)
		next := m.decide(m.aside, running, m.leader, m.size, m.now, time.Second)
		if !slices.Equal(next, m.aside) {
			m.changes++
		}
		m.aside = next
	}
}

func TestOneEndOfABrokenLinkStepsAside(t *testing.T) {
	m := newMesh(3)
	after := func(seconds int, when string, want ...string) {
		t.Helper()
		m.pass(seconds)
		if !slices.Equal(m.aside, want) {
			t.Fatalf("%s: %q stand aside, want %q", when, m.aside, want)
		}
	}
	m.broken[pairOf("1", "2")] = true
	after(brokenAfter, "during a short break")
	after(1, "after a long break", "2")
	m.arbiter, m.leader = arbiter{}, "1"
	after(100, "under a new leader", "2")
	m.stopped = "2"
	after(100, "during its restart", "2")
	m.stopped = ""
	clear(m.broken)
	after(returnAfter-1, "soon after the repair", "2")
	after(1, "after the repair")

	m.leader, m.broken[pairOf("1", "2")] = "2", true
	after(brokenAfter+1, "with the leader at one end", "1")
	m.leader, m.stopped = "0", "2"
	after(1, "after the other end has stopped")
	m.stopped, m.oneCopy = "", true
	after(100, "without replication")
}

func TestFlappingLinkSettles(t *testing.T) {
	m := newMesh(3)
	for range 100 {
		m.broken[pairOf("1", "2")] = true
		m.pass(10)
		clear(m.broken)
		m.pass(30)
	}
	if m.changes != 5 {
		t.Errorf("the decision changed %d times, want 5: two returns, and then none", m.changes)
	}
}

func TestSteppingAsideKeepsAQuorum(t *testing.T) {
	for seed := range uint64(100) {
		r := rand.New(rand.NewPCG(seed, 0))
		m := newMesh(3 + r.IntN(5))
		for range 40 {
			ends := r.Perm(m.size)
			m.broken[pairOf(fmt.Sprint(ends[0]), fmt.Sprint(ends[1]))] = r.IntN(4) == 0
			if r.IntN(5) == 0 {
				m.arbiter, m.leader = arbiter{}, fmt.Sprint(ends[2])
			}
			seconds := 1 + r.IntN(20)
			m.pass(seconds)
			spare := m.size - len(m.aside) - quorumOf(m.size)
			if spare < 0 || slices.Contains(m.aside, m.leader) {
				t.Fatalf("seed %d: %q of %d nodes stand aside under the leader %s", seed, m.aside, m.size, m.leader)
			}
			for pair, broken := range m.broken {
				bothServe := !slices.Contains(m.aside, pair[0]) && !slices.Contains(m.aside, pair[1])
				if broken && bothServe && spare > 0 && seconds > brokenAfter {
					t.Fatalf("seed %d: both ends of the broken link %q serve", seed, pair)
				}
			}
		}
	}
}
