package engine_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// The store of each node in a spaceScene. Its holders share about four fifths of it.
const storeCapacity, storeFile = 2 << 20, 128 << 10

// smallStore is a store in memory that becomes full like one on disk.
type smallStore struct {
	*store.Memory
	client            engine.StoreClient
	full, failing     atomic.Bool
	taken             atomic.Int64 // the part of its capacity that other files have
	forced, unlimited bool         // it is full, or has room, whatever it holds
}

func (s *smallStore) PageSpace() (capacity, fileSize int64) {
	if s.unlimited {
		return 0, storeFile
	}
	return storeCapacity - s.taken.Load(), storeFile
}

func (s *smallStore) Stats() engine.StoreStats {
	stats := s.Memory.Stats()
	stats.MaxBytes = storeCapacity + 2*storeFile
	return stats
}

func (s *smallStore) Start(c engine.StoreClient) {
	s.client = c
	s.Memory.Start(c)
}

func (s *smallStore) Err() error {
	if s.full.Load() {
		return engine.ErrStoreFull
	}
	if s.failing.Load() {
		return errors.New("the disk fails")
	}
	return s.Memory.Err()
}

// spaceScene is a cluster with small stores and the default limits for queues. It runs in a synctest bubble.
type spaceScene struct {
	*moveScene
	t         *testing.T
	stores    []*smallStore
	listeners []map[string]*engine.Listener // by zone
	streams   []engine.StreamDefinition
	tenants   []engine.Tenant
	readers   []*movingClient // the clients that take their messages in each step
	unlimited bool            // a restarted node gets a store without a limit
}

// The zones of a spaceScene besides the default one.
const refusingZone, acmeZone, boltZone = "refuse", "acme", "bolt"

func inSpaceScene(t *testing.T, nodes int, test func(t *testing.T, c *spaceScene), change ...func(*testCluster)) {
	forcePaging(t, 64<<10)
	testkit.Bubble(t, func(t *testing.T) {
		c := &spaceScene{t: t, stores: make([]*smallStore, nodes), listeners: make([]map[string]*engine.Listener, nodes)}
		c.moveScene = newScene(t, nodes, append(change, func(m *testCluster) {
			for i, w := range m.nodes {
				w.wrap = func(m *store.Memory) engine.Store {
					c.stores[i] = &smallStore{Memory: m, unlimited: c.unlimited}
					return c.stores[i]
				}
				w.zones = spaceZones()
				w.prepare = func(e *engine.Engine) { c.prepare(i, e) }
				w.crash(0)
			}
		})...)
		test(t, c)
	})
}

func spaceZones() map[string]engine.Zone {
	zones := map[string]engine.Zone{}
	for _, name := range []string{engine.DefaultZoneName, refusingZone, acmeZone, boltZone} {
		z := engine.DefaultZone()
		z.MaxQueueLen, z.MaxQueueBytes, z.RetryInterval = engine.DefaultQueueLen, engine.DefaultQueueBytes, 0
		if z.RefuseWhenFull = name == refusingZone; name == acmeZone || name == boltZone {
			z.Mountpoint = name + "/"
		}
		zones[name] = z
	}
	return zones
}

func (c *spaceScene) prepare(node int, e *engine.Engine) {
	c.listeners[node] = map[string]*engine.Listener{}
	for name := range spaceZones() {
		l, err := e.AddListener(engine.ListenerOptions{Name: "of-" + name, Protocol: "mqtt:tcp", Zone: name})
		testkit.Must(c.t, err)
		c.listeners[node][name] = l
	}
	for _, name := range []string{"acme", "bolt"} {
		l, err := e.AddListener(engine.ListenerOptions{Name: name, Protocol: "mqtt:tcp", Tenant: name})
		testkit.Must(c.t, err)
		c.listeners[node][name+":"] = l
	}
	testkit.Must(c.t, e.Streams().Define(c.streams))
	testkit.Must(c.t, e.SetTenants(c.tenants))
}

// subscriber connects a client of a zone and subscribes it. It takes no messages until it is one of the readers.
func (c *spaceScene) subscriber(id, zone string, node int, filter string, change ...func(*packet.Connect)) *movingClient {
	c.t.Helper()
	w := c.nodes[node]
	usual := w.l
	w.l = c.listeners[node][zone]
	defer func() { w.l = usual }()
	r := c.join(id, node, change...)
	r.f.say(sub(filter, 1))
	c.step()
	r.work()
	return r
}

// offlineSubscriber adds a session whose client has gone.
func (c *spaceScene) offlineSubscriber(id, zone string, node int, filter string) *movingClient {
	r := c.subscriber(id, zone, node, filter)
	r.giveUp()
	return r
}

func (c *spaceScene) addStream(node int, name string) {
	c.streams = append(c.streams, engine.StreamDefinition{Name: name, Filters: []string{name + "/#"}})
	for _, w := range c.nodes {
		testkit.Must(c.t, w.e.Streams().Define(c.streams))
	}
	var done atomic.Bool
	go func() {
		defer done.Store(true)
		if _, err := c.nodes[node].e.Streams().Ensure(c.t.Context(), name); err != nil {
			c.t.Error(err)
		}
	}()
	c.until("the new stream", func() bool { c.step(); return done.Load() })
}

// used returns the live bytes in the store of a node.
func (c *spaceScene) used(node int) int64 {
	s := c.nodes[node].e.Backlog().Stats()
	return c.stores[node].client.Live() + min(s.LiveBytes, s.FileBytes)
}

// pass lets time go by once the background work has ended. A task that saw the clock jump would take itself for slow, and rest.
func (c *spaceScene) pass(d time.Duration) {
	synctest.Wait()
	c.moveScene.pass(d)
}

// step lets the nodes finish their work, and the readers take their messages.
func (c *spaceScene) step() {
	for range 2 {
		c.pass(60 * time.Millisecond)
		synctest.Wait()
		c.quiesce()
		for _, r := range c.readers {
			r.work()
		}
	}
	c.quiesce()
	for i, s := range c.stores {
		s.full.Store(s.forced || !s.unlimited && c.used(i) > storeCapacity-s.taken.Load())
	}
}

// settle lets the periodic work happen.
func (c *spaceScene) settle() {
	for range 3 {
		c.pass(400 * time.Millisecond)
		c.step()
	}
}

// send publishes a QoS 1 message of the given size, and reports whether it was accepted.
func (c *spaceScene) send(node int, m engine.Message, text string, size int) bool {
	c.t.Helper()
	m.QoS, m.Payload = 1, []byte(text+strings.Repeat(" ", max(size-len(text), 0)))
	_, err := c.nodes[node].e.Publish(&m)
	if err != nil && !errors.Is(err, packet.QuotaExceeded) {
		c.t.Fatal(err)
	}
	return err == nil
}

// flood publishes the given bytes in messages of 2 KB, and returns the texts of those that were accepted.
func (c *spaceScene) flood(node int, topic string, bytes int) (accepted []string) {
	for i := range bytes / 2000 {
		// A round of paging that overlaps with a message may write it once for each of its queues. That includes the round
		// that the message itself starts when it reaches its first queue.
		engine.DelayPaging(c.nodes[node].e, func() {
			if text := fmt.Sprint(topic, ":", i); c.send(node, engine.Message{Topic: topic}, text, 2000) {
				accepted = append(accepted, text)
			}
		})
		synctest.Wait()
		if i%16 == 15 {
			c.step()
		}
	}
	c.step()
	return accepted
}

func (c *spaceScene) queued(node int, id string) int {
	s, _ := c.nodes[node].e.Session(id)
	return s.QueueLen + s.Inflight
}

func (c *spaceScene) dropped() (n int64) {
	for _, w := range c.nodes {
		n += w.e.Metrics()[engine.MessagesDropped] - w.e.Metrics()[engine.MessagesUnmatched]
	}
	return n
}

// consume has r take its messages until it has that many.
func (c *spaceScene) consume(r *movingClient, n int) {
	for i := 0; len(r.got) < n && i < 300; i++ {
		r.work()
		c.step()
	}
}

// takeOver has a node adopt an offline session, as in a drain.
func (c *spaceScene) takeOver(node int, id string, from int) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	c.during(func() { err = c.nodes[node].e.Adopt(ctx, id, c.nodes[from].id) })
	c.settle()
	return err
}

func (c *spaceScene) restart(node int) {
	c.step()
	c.crash(node, 0)
	c.back(node)
	c.step()
}
