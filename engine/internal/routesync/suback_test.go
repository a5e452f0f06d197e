package routesync

import (
	"slices"
	"testing"
	"time"
)

const stallSeconds = 5

// testPair is a node whose SUBACKs wait for one connected peer.
type testPair struct {
	*testNode
	remote             *testCopy
	view               View
	stalled, recovered []string // all that Follow has reported
}

func newTestPair(t *testing.T) *testPair {
	p := &testPair{testNode: newTestNode(t), remote: &testCopy{id: "a", routes: map[string]bool{}}}
	p.view = View{Awaited: map[string]string{"a": "node a"}, Gap: int64(time.Second), Stall: int64(stallSeconds * time.Second)}
	p.wait(1)
	p.exchange()
	return p
}

// wait applies the view once per second, while the link carries nothing.
func (p *testPair) wait(seconds int) {
	for range seconds {
		p.now += p.view.Gap
		p.view.Now = p.now
		stalled, recovered, _ := p.Follow(p.view)
		p.stalled = append(p.stalled, stalled...)
		p.recovered = append(p.recovered, recovered...)
	}
}

func (p *testPair) exchange() {
	p.connect(p.remote)
	for range 10 {
		p.Flush(p.testNode)
		carry(&p.remote.requests, 1000)
		carry(&p.remote.answers, 1000)
	}
}

// subscribe reports whether the SUBACK may be sent at once.
func (p *testPair) subscribe(s Subscription) bool {
	p.add(s.Route)
	return p.Require(s, p.routes[s.Route]) <= p.Confirmed()
}

func TestSubackWaitsForAStalledPeer(t *testing.T) {
	for name, tc := range map[string]struct {
		end     func(*testPair)
		awaited bool
	}{
		"until it stores the route":       {(*testPair).exchange, true},
		"until it is marked down":         {func(p *testPair) { clear(p.view.Awaited) }, false},
		"until it announces its shutdown": {func(p *testPair) { p.NoteDeparture("a") }, false},
	} {
		t.Run(name, func(t *testing.T) {
			p := newTestPair(t)
			p.wait(stallSeconds)
			p.remote.disconnect()
			p.subscribe(Subscription{Route: "t"})
			p.wait(stallSeconds - 1)
			if p.IsRefusing() {
				t.Fatal("subscriptions are refused before the stall timeout")
			}
			p.wait(3)
			if confirmed := p.IsConfirmed(*p.routes["t"]); confirmed || !p.IsRefusing() || !p.MayBePublishing("a") {
				t.Fatalf("after the stall timeout: confirmed %t, refusing %t, publishing %t", confirmed, p.IsRefusing(), p.MayBePublishing("a"))
			}
			tc.end(p)
			p.wait(2)
			if confirmed := p.IsConfirmed(*p.routes["t"]); !confirmed || p.IsRefusing() {
				t.Errorf("after the stall: confirmed %t, refusing %t", confirmed, p.IsRefusing())
			}
			if p.IsAwaited("a") != tc.awaited || p.MayBePublishing("a") != tc.awaited {
				t.Errorf("awaited %t, publishing %t, want both %t", p.IsAwaited("a"), p.MayBePublishing("a"), tc.awaited)
			}
			if once := []string{"node a"}; !slices.Equal(p.stalled, once) || !slices.Equal(p.recovered, once) {
				t.Errorf("stalled %q and recovered %q, want each once", p.stalled, p.recovered)
			}
		})
	}
}

// A peer that cannot store routes answers a few pings on each connection, and then closes it.
func TestAnswersAreProgressOnlyOnALastingLink(t *testing.T) {
	for _, reconnects := range []bool{false, true} {
		p := newTestPair(t)
		p.subscribe(Subscription{Route: "t"})
		for range 3 * stallSeconds {
			if reconnects {
				p.remote.disconnect()
				p.connect(p.remote)
			}
			p.remote.pingAnswers++
			p.wait(1)
		}
		if p.IsRefusing() != reconnects {
			t.Errorf("reconnects: %t, refusing: %t", reconnects, p.IsRefusing())
		}
	}
}

func TestSubacksWithoutTheLeadersLease(t *testing.T) {
	for _, tc := range []struct {
		name string
		Subscription
		atFirst, whenOverdue bool // whether the SUBACK may be sent
	}{
		{"new route", Subscription{Route: "new"}, false, false},
		{"best effort", Subscription{Route: "new", BestEffort: true}, true, true},
		{"confirmed route", Subscription{Route: "confirmed"}, true, true},
		{"confirmed share group", Subscription{Route: "confirmed", IsGroup: true}, false, true},
		{"restored subscription", Subscription{Route: "restored", Existed: true}, false, true},
	} {
		for overdue, want := range map[bool]bool{false: tc.atFirst, true: tc.whenOverdue} {
			p := newTestPair(t)
			p.subscribe(Subscription{Route: "confirmed"})
			p.exchange()
			p.view.Unleased, p.view.Overdue = true, overdue
			p.wait(1)
			p.add("restored")
			p.add("new")
			p.exchange() // the known peer has all routes, but there may be other peers
			if got := p.subscribe(tc.Subscription); got != want || p.IsRefusing() != overdue {
				t.Errorf("%s, overdue %t: the SUBACK may be sent: %t, want %t (refusing: %t)", tc.name, overdue, got, want, p.IsRefusing())
			}
		}
	}
}
