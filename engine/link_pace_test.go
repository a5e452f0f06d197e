package engine_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// newFleetPair returns two nodes, of which the second has 1,024 subscribers of "fleet". The last of those also subscribes to "own".
func newFleetPair(t *testing.T) (p *pair, device *wire) {
	testkit.SkipRaceInMergeCheck(t)
	p = newPair(t)
	p.up(t)
	t.Cleanup(func() { // ends the waits for confirmations
		p.cut()
		p.tick()
	})
	for i := range 1024 {
		device = p.nodes[1].connect(packet.V5, fmt.Sprint("device", i), clean)
		device.say(sub("fleet", 0))
	}
	device.say(sub("own", 0))
	for _, w := range []*world{p.nodes[1], p.nodes[0]} {
		w.pass(100 * time.Millisecond)
		p.quiesce()
	}
	device.all()
	return p, device
}

// All subscribers are on the other node, so the messages cost the publisher's node almost nothing.
func TestBroadcastWaitsForThePeer(t *testing.T) {
	for qos, allowed := range map[packet.QoS]int{0: 512, 1: 128} {
		testkit.RunBubble(t, fmt.Sprint("QoS ", qos), func(t *testing.T) {
			p, device := newFleetPair(t)
			a := p.nodes[0]
			var burst []packet.Packet
			for i := range allowed + 10 {
				burst = append(burst, pub("fleet", strconv.Itoa(i), qos, uint16(i+1)*uint16(qos)))
			}
			a.connect(packet.V311, "publisher", clean).say(burst...)
			synctest.Wait()
			a.connect(packet.V311, "bystander", clean).say(pub("own", "own", 1, 1))
			ctx, cancel := context.WithTimeout(t.Context(), time.Second/2+time.Microsecond)
			defer cancel()
			if _, err := a.e.PublishStored(ctx, &engine.Message{Topic: "fleet"}); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("a publisher of the API got %v, want it to wait", err)
			}
			for range 3 {
				p.quiesce()
				time.Sleep(10 * time.Millisecond)
				synctest.Wait()
			}

			got := device.all()
			if len(got) != len(burst)+1 {
				t.Fatalf("the device got %d messages, want %d", len(got), len(burst)+1)
			}
			if m := got[allowed].(*packet.Publish); string(m.Topic) != "own" {
				t.Errorf("message %d is %s, want that of the bystander", allowed, short(m))
			}
		})
	}
}

// countMessages returns the number of messages that have arrived.
func (p *wire) countMessages() (n int) {
	for _, m := range p.all() {
		if m.Type() == packet.TypePublish {
			n++
		}
	}
	return n
}

// tick lets 100 ms pass on both nodes and in the bubble, and commits. It carries nothing.
func (p *pair) tick() {
	time.Sleep(100 * time.Millisecond)
	synctest.Wait()
	for _, w := range p.nodes {
		w.pass(100 * time.Millisecond)
		w.commit()
	}
	synctest.Wait()
}

// burstWithLocalSubscriber publishes a burst on the first node, and returns a subscriber on that node.
func (p *pair) burstWithLocalSubscriber(messages int) *wire {
	local := p.nodes[0].connect(packet.V311, "local", clean)
	local.say(sub("fleet", 0), sub("other", 0))
	p.quiesce()
	p.nodes[0].connect(packet.V311, "publisher", clean).say(slices.Repeat([]packet.Packet{pub("fleet", "x", 0, 0)}, messages)...)
	synctest.Wait()
	return local
}

func TestSlowLinkDelaysOnlyItsOwnNode(t *testing.T) {
	const messages = 3000
	// Each link is called once per tick.
	for name, link := range map[string]func(p *pair, tick int){
		"narrow": func(p *pair, _ int) {
			p.carry(0, 200)
			p.carry(1, 1<<20)
		},
		"long round trip": func(p *pair, tick int) {
			if tick%7 == 6 {
				p.quiesce()
			}
		},
	} {
		testkit.RunBubble(t, name, func(t *testing.T) {
			p, _ := newFleetPair(t)
			local := p.burstWithLocalSubscriber(messages)
			for tick := range 15 {
				p.tick()
				link(p, tick)
			}
			synctest.Wait()
			if n := local.countMessages(); n != messages {
				t.Errorf("after 1.5 seconds, a subscriber on the publisher's node has %d of %d messages", n, messages)
			}
		})
	}
}

// The peer has read the first messages, and takes two seconds to write them.
func TestBusyPeerKeepsThePace(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		p, _ := newFleetPair(t)
		local := p.burstWithLocalSubscriber(600)
		round := p.nodes[1].e.NewBatch()
		p.ends[1].c.Feed(round, p.ends[0].out)
		p.ends[0].out = nil
		for range 20 {
			p.tick()
			p.carry(1, 1<<20)
		}
		if n := local.countMessages(); n != 512 {
			t.Errorf("%d messages were published, want 512", n)
		}
		round.Flush()
		p.quiesce()
		p.tick()
		if n := local.countMessages(); n != 88 {
			t.Errorf("%d further messages were published, want 88", n)
		}
	})
}

func TestPacedDelayedMessageBlocksNoOther(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		p, _ := newFleetPair(t)
		a := p.nodes[0]
		local := p.burstWithLocalSubscriber(512)
		testkit.Must(t, a.e.EnableDelayed(engine.DelayedOptions{}))
		for i, name := range []string{"fleet", "fleet", "other"} {
			testkit.Must(t, a.e.Delay(&engine.Message{Payload: []byte(strconv.Itoa(i))}, name, a.now()))
		}
		local.all()
		p.tick()
		if _, waiting, _ := a.e.DelayedMessages(engine.DelayedQuery{}, 0); waiting != 2 {
			t.Errorf("%d delayed messages are waiting, want 2", waiting)
		}
		p.quiesce()
		p.tick()
		p.quiesce()
		var got []string
		for _, m := range local.all() {
			if m, ok := m.(*packet.Publish); ok {
				got = append(got, string(m.Payload))
			}
		}
		if want := []string{"2", "0", "1"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
