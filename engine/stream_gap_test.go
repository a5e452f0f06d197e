package engine_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func (c *streamScene) sendQoS0(node int, payload string) {
	c.t.Helper()
	_, err := c.nodes[node].e.Publish(&engine.Message{Topic: "from/x", Payload: []byte(payload)})
	testkit.Must(c.t, err)
	c.run()
}

// loseToFullStore publishes a QoS 0 message while the store of node 0 is full.
func (c *streamScene) loseToFullStore() {
	w := c.nodes[0]
	w.m.Fail(errors.New("full"))
	_, err := w.e.Publish(&engine.Message{Topic: "from/x", Payload: []byte("lost")})
	testkit.Must(c.t, err)
	w.m.Fail(nil)
	c.run()
}

func (c *streamScene) announceIdle(node int, idle bool) {
	c.must(func(ctx context.Context) error { c.streams(node).AnnounceIdle(ctx, idle); return nil })
}

// settle lets the nodes report what they have dropped.
func (c *streamScene) settle() {
	for range 25 {
		c.step()
	}
}

// The stream is on node 0, its publisher on node 1, and its readers on node 2.
func TestStreamMarksWhatItMayHaveMissed(t *testing.T) {
	for _, x := range []struct {
		name      string
		qos0, gap bool // the first message has QoS 0; a gap follows it
		event     func(c *streamScene)
	}{
		{"its node crashes", true, true, func(c *streamScene) { c.restart(0, 0) }},
		{"its node crashes with only QoS 1", false, false, func(c *streamScene) { c.restart(0, 0) }},
		{"another node crashes", true, true, func(c *streamScene) { c.restart(1, 0) }},
		{"another node stops gracefully", true, false, func(c *streamScene) {
			c.announceIdle(1, true)
			c.restart(1, 0)
		}},
		{"another node crashes after its drain was stopped", true, true, func(c *streamScene) {
			c.announceIdle(1, true)
			c.announceIdle(1, false)
			c.restart(1, 0)
		}},
		{"its first QoS 0 message finds no link", false, true, func(c *streamScene) {
			c.cut(0, 1)
			c.sendQoS0(1, "lost")
			c.connect(0, 1)
		}},
		{"a message for another node finds no link", true, false, func(c *streamScene) {
			c.join("subscriber", 2).subscribe("from/#", 0)
			c.cut(1, 2)
			c.sendQoS0(1, "first")
			c.connect(1, 2)
		}},
		{"another node loses its queue", false, true, func(c *streamScene) { c.connectAs(0, 1, false) }},
		{"its store fails", false, true, (*streamScene).loseToFullStore},
		{"it has no definition for a while", false, true, func(c *streamScene) {
			c.define()
			c.await("the stream to stop", func() bool { return len(c.streams(0).Local()[0].Filters) == 0 })
			c.define(defaultStream)
		}},
	} {
		t.Run(x.name, func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				c := newStreamScene(t, 3)
				live := c.replay("live", 2, "$replay/all/from/#", 2)
				if x.qos0 {
					c.sendQoS0(1, "first")
				} else {
					c.send(1, "from/x=first")
				}
				c.want(live, "first")
				x.event(c)
				c.settle()
				if n := c.streams(0).Readers()["s"].Gaps; n > 1 || (n == 1) != x.gap {
					t.Errorf("%d gaps are counted", n)
				}
				c.send(1, "from/x=next", "from/x=last")

				c.beginStreamMove(0, 1) // the marks move with the stream
				c.awaitCompletion()
				var want []string
				if x.gap {
					want = []string{"next"}
				}
				for _, r := range []*replayer{live, c.replay("late", 2, "$replay/all/from/#", 2)} {
					c.want(r, c.recorded(2)...)
					if !slices.Equal(r.gaps, want) || slices.Contains(r.got, "lost") {
						t.Errorf("%s got %q with gaps before %q", r.id, r.got, r.gaps)
					}
				}
			})
		})
	}
}

func TestStreamKeepsItsLastGaps(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newStreamScene(t, 1)
		for n := range 300 {
			c.loseToFullStore()
			c.sendQoS0(0, fmt.Sprint(n))
		}
		r := c.replay("r", 0, "$replay/all/from/#", 0)
		c.want(r, c.recorded(0)...)
		if len(r.gaps) != 256 || r.gaps[255] != "299" {
			t.Errorf("gaps before %q", r.gaps)
		}
	})
}

func TestNewStreamsAreSpreadOverTheNodes(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newStreamScene(t, 3)
		all := []engine.StreamDefinition{defaultStream}
		add := func(name string) { all = append(all, engine.StreamDefinition{Name: name, Filters: []string{name}}) }
		want := func(counts ...int) {
			t.Helper()
			var got []int
			c.await("the streams", func() bool {
				got = []int{len(c.streams(0).Local()), len(c.streams(1).Local()), len(c.streams(2).Local())}
				return got[0]+got[1]+got[2] == len(all)
			})
			if !slices.Equal(got, counts) {
				t.Fatalf("the nodes have %v streams, want %v", got, counts)
			}
		}
		add("a")
		testkit.Must(t, c.streams(0).Define(all)) // one node always learns of a definition first
		c.wait(500 * time.Millisecond)
		c.define(all...)
		want(1, 1, 0)
		for _, name := range []string{"b", "c", "d", "e"} {
			add(name)
		}
		c.define(all...)
		want(2, 2, 2)
		c.nodes[0].e.Drain(true)
		add("f")
		c.define(all...)
		want(2, 3, 2)
		add("only")
		testkit.Must(t, c.streams(1).Define(all))
		want(2, 4, 2)
	})
}
