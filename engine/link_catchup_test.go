package engine_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// catchUpScene has a publisher on node 0 and a client on node 1.
type catchUpScene struct {
	*moveScene
	publisher, subscriber *wire
}

func newCatchUpScene(t *testing.T) *catchUpScene {
	c := &catchUpScene{moveScene: newScene(t, 3)}
	for _, w := range c.nodes {
		w.e.SetCatchUpWait(3 * time.Second)
	}
	c.publisher, c.subscriber = c.nodes[0].connect(packet.V5, "p", clean), c.nodes[1].connect(packet.V5, "s", clean)
	c.tick(20, 0, 1, 2)
	c.publisher.want("CONNACK 0x0 false")
	c.subscriber.want("CONNACK 0x0 false")
	return c
}

// tick advances the given nodes by n ticks.
func (c *catchUpScene) tick(n int, nodes ...int) {
	for range n {
		for _, i := range nodes {
			c.nodes[i].pass(100 * time.Millisecond)
		}
		synctest.Wait()
		c.quiesce()
	}
}

func (c *catchUpScene) isolate(node int) {
	for other := range c.nodes {
		c.mute[[2]int{node, other}], c.mute[[2]int{other, node}] = true, true
	}
}

func TestNodeCatchesUpOnRoutesBeforeItAcknowledges(t *testing.T) {
	for _, x := range []struct {
		stalled bool
		ticks   int
	}{{true, 13}, {true, 40}, {false, 13}} {
		t.Run(fmt.Sprintf("%+v", x), func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				c := newCatchUpScene(t)
				c.isolate(0)
				c.subscriber.say(sub("t/#", 1))
				if x.stalled {
					c.tick(x.ticks, 1, 2)
					w := c.nodes[0] // its input comes before its next tick
					w.skip(time.Duration(x.ticks) * 100 * time.Millisecond)
				} else {
					c.tick(x.ticks, 0, 1, 2)
				}
				c.subscriber.want("SUBACK 0x1")
				c.publisher.say(pub("t", "mqtt", 1, 1))
				var matched int
				go func() {
					matched, _ = c.nodes[0].e.PublishStored(context.Background(), &engine.Message{Topic: "t/api", QoS: 1})
				}()
				if x.ticks > 30 { // the peers have closed the links
					c.cut(0, 1)
					c.cut(0, 2)
				}
				c.tick(3, 0, 1, 2)
				c.publisher.want()

				clear(c.mute)
				if x.ticks > 30 {
					c.connect(0, 1)
					c.connect(0, 2)
				}
				c.tick(6, 0, 1, 2)
				synctest.Wait()
				c.publisher.want("PUBACK #1")
				if got := c.subscriber.all(); len(got) != 2 || matched != 1 {
					t.Errorf("the subscriber got %v, and the program's message matched %d sessions", got, matched)
				}
			})
		})
	}
}

func TestOneSilentPeerDoesNotDelayPublishers(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newCatchUpScene(t)
		c.isolate(2)
		for id := range uint16(50) {
			c.tick(1, 0, 1)
			c.publisher.say(pub("t", "", 1, id+1))
			c.publisher.want(fmt.Sprintf("PUBACK #%d 0x10", id+1))
		}
	})
}

func TestNodeThatStaysCutOffAcknowledgesAgain(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newCatchUpScene(t)
		c.isolate(0)
		c.tick(10, 0, 1, 2)
		c.publisher.say(pub("t", "", 1, 1))
		c.tick(20, 0, 1, 2)
		c.publisher.want()
		c.tick(11, 0, 1, 2)
		c.publisher.want("PUBACK #1 0x10")
		c.tick(20, 0, 1, 2)
		c.publisher.say(pub("t", "", 1, 2))
		c.publisher.want("PUBACK #2 0x10")
	})
}
