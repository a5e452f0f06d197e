package engine_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// A rankedHolder is a space holder whose topic is its name followed by "/t".
type rankedHolder struct {
	name   string
	sent   int
	viewer *wire // nil if it is durable
}

// addDurableHolder adds a holder of a random kind.
func (c *spillScene) addDurableHolder(r *rand.Rand, name string) *rankedHolder {
	switch filter := name + "/#"; r.IntN(4) {
	case 0:
		c.offlineSubscriber(name, engine.DefaultZoneName, 0, filter)
	case 1:
		c.subscriber(name, engine.DefaultZoneName, 0, filter)
	case 2:
		c.offlineSubscriber(name, refusingZone, 0, filter)
	case 3:
		c.addStream(0, name)
	}
	return &rankedHolder{name: name}
}

// addViewer adds a clean session that takes no messages yet.
func (c *spillScene) addViewer(name string) *rankedHolder {
	p := c.nodes[0].connect(packet.V5, name, clean, func(p *packet.Connect) { p.ReceiveMaximum = 4 })
	p.say(sub(name+"/#", 1))
	return &rankedHolder{name: name, viewer: p}
}

// The durable holders always fit into the store. The clean queues fit beside them for even seeds, and overflow for odd ones.
// TestCleanQueuesGetOnlyWhatIsLeft in package spaceplan also covers connectors, quotas and durable holders that do not fit.
func TestOnlyCleanQueuesThatDoNotFitLoseMessages(t *testing.T) {
	const size, allowance = 8000, storeCapacity / 4
	for seed := range uint64(8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inSpillScene(t, 1, "unused", func(t *testing.T, c *spillScene) {
				r, e, fits := rand.New(rand.NewPCG(seed, 0)), c.nodes[0].e, seed%2 == 0
				c.stores[0].unlimited = false
				e.Backlog().SetMemory(64 << 10)
				var durable, viewers, targets []*rankedHolder
				for i := range 1 + r.IntN(4) {
					durable = append(durable, c.addDurableHolder(r, fmt.Sprint("durable", i)))
				}
				for i := range 1 + r.IntN(8) {
					viewers = append(viewers, c.addViewer(fmt.Sprint("viewer", i)))
				}
				c.settle()
				durableBytes, cleanBytes := storeCapacity/8+r.IntN(storeCapacity/4), storeCapacity*2
				if fits {
					cleanBytes = storeCapacity/8*5 - durableBytes
				}
				for range durableBytes / size {
					targets = append(targets, durable[r.IntN(len(durable))])
				}
				for range cleanBytes / size {
					targets = append(targets, viewers[r.IntN(len(viewers))])
				}
				r.Shuffle(len(targets), func(i, k int) { targets[i], targets[k] = targets[k], targets[i] })

				for i, h := range targets {
					if i%32 == 0 {
						c.leaveMemory(r.Int64N(allowance))
						e.SetMemoryPressure([]engine.MemoryPressure{engine.MemoryNormal, engine.MemoryHigh}[r.IntN(2)])
					}
					if h.sent++; !c.send(0, engine.Message{Topic: h.name + "/t"}, fmt.Sprint(h.sent), size) {
						t.Fatalf("message %d for %s was rejected", h.sent, h.name)
					}
					if synctest.Wait(); i%4 == 3 {
						c.step()
					}
				}
				c.settle()

				var droppedByViewers int64
				for _, h := range viewers {
					s, _ := e.Session(h.name)
					droppedByViewers += s.QueueDropped
					got := c.drain(h.viewer)
					if int64(h.sent-len(got)) != s.QueueDropped || !slices.IsSorted(got) || !slices.Contains(got, h.sent) {
						t.Errorf("%s got %v of %d messages, want the newest in order, and %d drops", h.name, got, h.sent, s.QueueDropped)
					}
				}
				if fits != (droppedByViewers == 0) {
					t.Errorf("%d bytes of clean queues beside %d durable ones have lost %d messages", cleanBytes, durableBytes, droppedByViewers)
				}
				for _, h := range durable {
					if kept := c.keptFor(h.name); kept != h.sent {
						t.Errorf("%s has %d of its %d messages", h.name, kept, h.sent)
					}
				}
			})
		})
	}
}

// keptFor returns the number of messages of the session or the stream with that name.
func (c *spillScene) keptFor(name string) int {
	for _, h := range c.nodes[0].e.Usage().Disk.Holders {
		if h.Kind == engine.HolderStream && h.Name == name {
			return int(h.Messages)
		}
	}
	return c.queued(0, name)
}
