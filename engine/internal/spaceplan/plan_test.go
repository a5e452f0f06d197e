package spaceplan

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

const testUsable = 1 << 20

// testQueue drops exactly as much as it is asked to.
type testQueue struct {
	Footprint
	group   string
	dropped int64 // by the last pass
}

func (q *testQueue) Evict(bytes int64) int64 {
	q.Disk -= bytes
	q.dropped += bytes
	return bytes
}

func (q *testQueue) DropForQuota(bytes int64) Footprint {
	q.Evict(bytes)
	return q.Footprint
}

func (q *testQueue) CountAsMoved() Footprint {
	q.Moved = q.Disk
	return q.Footprint
}

// testStore has queues in three groups, of which one is a tenant with a quota.
type testStore struct {
	planner Planner
	tenant  Tenant
	quota   int64
	queues  []*testQueue
	now     int64
}

func (s *testStore) used() (all, ofTenant int64) {
	for _, q := range s.queues {
		all += q.Disk
		if q.group == "tenant" {
			ofTenant += q.Disk
		}
	}
	return all, ofTenant
}

// plan runs a pass, checks who has paid, and returns how much.
func (s *testStore) plan(t *testing.T, state State) (dropped int64) {
	t.Helper()
	c := NewCensus()
	c.ClientGroup("tenant").Quota = &Quota{Tenant: &s.tenant, Max: s.quota, OnNode: s.quota, InCluster: s.quota, Nodes: 1, Complete: true}
	for _, q := range s.queues {
		q.dropped = 0
		g := c.ClientGroup(q.group)
		g.Holders = append(g.Holders, Holder{Footprint: q.Footprint, Queue: q})
	}
	s.now += int64(time.Second)
	state.Now, state.Usable = s.now, testUsable
	state.Used, _ = s.used()
	s.planner.Plan(c, &state)
	for _, q := range s.queues {
		dropped += q.dropped
		if q.Disk < q.Fixed {
			t.Fatalf("%+v has lost fixed bytes", *q)
		}
		for _, other := range s.queues {
			if q.dropped > 0 && other.group == q.group && other.Disk > max(q.Disk, other.Fixed) {
				t.Fatalf("%+v has paid before %+v", *q, *other)
			}
		}
	}
	return dropped
}

func TestLargestQueuesPayForGrowth(t *testing.T) {
	for seed := range uint64(100) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			s := &testStore{quota: testUsable/4 + r.Int64N(testUsable/2)}
			for range 1 + r.IntN(12) {
				fixed := r.Int64N(testUsable / 128)
				f := Footprint{Disk: fixed + r.Int64N(testUsable>>r.IntN(8)), Fixed: fixed}
				s.queues = append(s.queues, &testQueue{Footprint: f, group: []string{"", "plant/", "tenant"}[r.IntN(3)]})
			}
			grow := func() { s.queues[r.IntN(len(s.queues))].Disk += r.Int64N(testUsable / 4) }
			all, ofTenant := s.used()
			maxAll, maxOfTenant := max(all+diskStep(testUsable), testUsable), max(ofTenant+diskStep(s.quota), s.quota)
			for range 30 {
				if dropped := s.plan(t, State{}); dropped > 0 {
					t.Fatalf("dropped %d bytes although nothing has grown", dropped)
				}
				grow()
				s.plan(t, State{})
				if all, ofTenant := s.used(); all > maxAll || ofTenant > maxOfTenant {
					t.Fatalf("the store has %d of %d bytes, and the tenant %d of %d", all, maxAll, ofTenant, maxOfTenant)
				}
			}
			for _, state := range []State{{Draining: true}, {Restoring: true}} {
				grow()
				if dropped := s.plan(t, state); dropped > 0 {
					t.Fatalf("dropped %d bytes in the state %+v", dropped, state)
				}
			}
			s.plan(t, State{Rejecting: true})
			if all, _ := s.used(); all > testUsable {
				t.Errorf("a store that rejects everyone keeps %d of %d bytes", all, testUsable)
			}
		})
	}
}

func TestDeadLettersGiveWayToTheirQueue(t *testing.T) {
	var planner Planner
	queue, dead, client := &testQueue{}, &testQueue{}, &testQueue{Disk: testUsable / 4}
	plan := func() *Group {
		c := NewCensus()
		c.ClientGroup("").Holders = []Holder{{Footprint: client.Footprint, Queue: client}}
		g := c.ConnectorGroup("sink")
		queue.Fixed = queue.Disk
		g.Holders = []Holder{{Footprint: queue.Footprint, Queue: queue}, {Footprint: dead.Footprint, Queue: dead}}
		planner.Plan(c, &State{Usable: testUsable, Used: queue.Disk + dead.Disk + client.Disk})
		return g
	}
	fillQueue := func() int64 {
		for !plan().Holders[0].AtDiskLimit {
			queue.Disk += testUsable / 128
		}
		return queue.Disk
	}
	room := fillQueue()
	queue.Disk = 0
	for range 200 {
		dead.Disk += testUsable / 128
		plan()
	}
	if want := int64(testUsable) - client.Disk; dead.Disk != want {
		t.Fatalf("the dead letters have %d bytes, want %d", dead.Disk, want)
	}
	if fillQueue() != room || dead.Disk == 0 || queue.Disk+dead.Disk+client.Disk > testUsable || queue.dropped+client.dropped > 0 {
		t.Errorf("got the queue %+v, the dead letters %+v and the client %+v", *queue, *dead, *client)
	}
}
