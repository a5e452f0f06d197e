package clients

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/inproc"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/admintest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// broker is a node whose clients have the given queue lengths as their only measurement.
type broker struct {
	*Service
	l      *engine.Listener
	queues map[string]float64
}

func (b *broker) Row(id string) (api.Client, bool) { return api.Client{ClientId: id}, true }

func (b *broker) SortKey(api.ClientOrder) func(string) float64 {
	return func(id string) float64 { return b.queues[id] }
}

func newBroker(t testing.TB, name string) *broker {
	t.Helper()
	c := admintest.New(t, name)
	l, err := c.Engine.AddListener(engine.ListenerOptions{Name: "test", Protocol: "mqtt:tcp"})
	testkit.Must(t, err)
	b := &broker{l: l, queues: map[string]float64{}}
	b.Service = New(c.Cluster, b, nil)
	return b
}

// connect has a client connect, and leave at once unless it stays.
func (b *broker) connect(t testing.TB, id string, stays bool, filters ...string) {
	t.Helper()
	c, err := inproc.Dial(b.l, engine.ConnInfo{Peer: netip.MustParseAddrPort("192.0.2.7:1234")}, func() {})
	if err == nil {
		err = c.Send(&packet.Connect{Version: packet.V5, ClientID: id, Username: "User of " + id, HasUsername: true, SessionExpiry: 3600})
	}
	for i, f := range filters {
		if err == nil {
			err = c.Send(&packet.Subscribe{PacketID: uint16(i + 1), Filters: []packet.Subscription{{Filter: f, QoS: 1}}})
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	if !stays {
		c.Close()
	}
}

// TestSearchPages walks over the clients of two nodes, page by page, while others come and go: each client that stays is seen once, in its place.
func TestSearchPages(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 5))
	nodes := []*broker{newBroker(t, "a"), newBroker(t, "b")}
	for i := range 600 {
		id, n := fmt.Sprintf("stays%04d", i), random.IntN(2)
		nodes[n].connect(t, id, i%3 > 0)
		if i%4 == 0 {
			nodes[n].queues[id] = float64(random.IntN(20))
		}
	}
	for _, q := range []clientSearch{
		{}, {Text: "STAYS*"}, {Text: "user:user of s"}, {Text: "address:192.0.2.7:1", State: api.Online}, {State: api.Offline}, {Sort: api.ClientOrderQueue}, {Text: "*tays", Sort: api.ClientOrderQueue},
	} {
		want := map[api.ClientState]int{"": 600, api.Online: 400, api.Offline: 200}[q.State]
		seen := map[string]bool{}
		var last *position
		for pages := 0; ; pages++ {
			q.Limit = 38
			var parts []admin.Of[part[api.Client]]
			for _, n := range nodes {
				p, err := n.search(t.Context(), q)
				if err != nil {
					t.Fatal(err)
				}
				parts = append(parts, admin.Of[part[api.Client]]{Node: n.cluster.NodeName(), Value: p})
			}
			rows, total, next := page(parts, q.Limit-1)
			if total < want || pages > 100 {
				t.Fatalf("%+v: a total of %d on page %d, want %d or more", q, total, pages, want)
			}
			for _, r := range rows {
				if seen[r.ClientId] {
					t.Fatalf("%+v: %s is there twice", q, r.ClientId)
				}
				seen[r.ClientId] = true
			}
			if next == nil {
				break
			}
			at, err := parseCursor(next)
			if err != nil || last != nil && at.compare(last) <= 0 {
				t.Fatalf("%+v: cursor %+v after %+v, %v", q, at, last, err)
			}
			last, q.After = at, at
			for range 5 {
				id := fmt.Sprint("comes", random.IntN(50))
				if n := nodes[random.IntN(2)]; n.cluster.Engine.DropSession(id) != nil && nodes[0].cluster.Engine.DropSession(id) != nil && nodes[1].cluster.Engine.DropSession(id) != nil {
					n.connect(t, id, false)
				}
			}
		}
		n := 0
		for id := range seen {
			if id[0] == 's' {
				n++
			}
		}
		if n != want {
			t.Errorf("%+v: %d of the clients that stay are found, want %d", q, n, want)
		}
	}
}

// TestCursorIsChecked gives cursors that no page has had.
func TestCursorIsChecked(t *testing.T) {
	good := (&position{Figure: 7, Client: "ü/%\x00", Filter: "a/#", Node: "n"}).cursor()
	if at, err := parseCursor(good); err != nil || at.Client != "ü/%\x00" || at.Figure != 7 {
		t.Errorf("%s is read as %+v, %v", *good, at, err)
	}
	for n := range len(*good) {
		if text := (*good)[:n]; n > 0 {
			if at, err := parseCursor(&text); err == nil {
				t.Errorf("%q is read as %+v", text, at)
			}
		}
	}
}

// TestPatterns holds what a search finds.
func TestPatterns(t *testing.T) {
	c := engine.ClientLabels{ClientID: "Pump/7", Username: "Ärger", Peer: netip.MustParseAddrPort("[2001:db8::1]:99"), Connected: true}
	for q, want := range map[string]bool{
		"": true, "pump": true, "PUMP/7": true, "ump": false, "*ump": true, "p*7": true, "p*8": false, "ärg": true, "id:ärg": false, "user:ÄRG": true,
		"ID:p": true, "address:2001:db8": true, "[2001:db8::1]:99": true, "*::1]": true, "address:pump": false, "*": true, "pump/77": false,
	} {
		if got := newPattern(q).matches(&c); got != want {
			t.Errorf("%q finds it: %v, want %v", q, got, want)
		}
	}
}

// TestSubscriptionSearch compares each way to search with a plain filter over all.
func TestSubscriptionSearch(t *testing.T) {
	n := newBroker(t, "a")
	for i := range 30 {
		filters := []string{"$share/g/t/+", fmt.Sprint("t/", i%5), "#"}
		for k := range 3000 * (i / 29) {
			filters = append(filters, fmt.Sprintf("many/%05d", k))
		}
		n.connect(t, fmt.Sprintf("c%02d", i), i%2 == 0, filters...)
	}
	for _, tt := range []struct {
		q     subscriptionSearch
		total int
	}{
		{subscriptionSearch{}, 3090}, {subscriptionSearch{Text: "t/"}, 60}, {subscriptionSearch{Text: "$share/g"}, 30}, {subscriptionSearch{Text: "*0001"}, 11},
		{subscriptionSearch{Topic: "t/1"}, 66}, {subscriptionSearch{Topic: "many/00007"}, 31}, {subscriptionSearch{Client: "c03"}, 3}, {subscriptionSearch{Client: "c03", Topic: "t/3"}, 3},
	} {
		rows := 0
		var last *position
		for tt.q.Limit = 101; ; {
			p, err := n.subscriptions(t.Context(), tt.q)
			if err != nil || p.Total != tt.total {
				t.Fatalf("%+v: a total of %d, want %d; %v", tt.q, p.Total, tt.total, err)
			}
			all, _, next := page([]admin.Of[part[api.Subscription]]{{Node: "a", Value: p}}, 100)
			rows += len(all)
			if !slices.IsSortedFunc(all, func(a, b api.Subscription) int {
				return cmp.Or(cmp.Compare(a.ClientId, b.ClientId), cmp.Compare(a.Filter, b.Filter))
			}) {
				t.Fatalf("%+v: a page is not in order", tt.q)
			}
			if next == nil {
				break
			}
			if tt.q.After, err = parseCursor(next); err != nil || last != nil && tt.q.After.compare(last) <= 0 {
				t.Fatalf("%+v: cursor %+v after %+v, %v", tt.q, tt.q.After, last, err)
			}
			last = tt.q.After
		}
		if rows != tt.total {
			t.Errorf("%+v: %d rows on all pages, want %d", tt.q, rows, tt.total)
		}
	}
}

// BenchmarkSearch searches 100 000 clients.
func BenchmarkSearch(b *testing.B) {
	n := newBroker(b, "a")
	for i := range 100000 {
		n.connect(b, fmt.Sprintf("device-%08d", i), i%10 > 0, "t/#")
	}
	for name, q := range map[string]clientSearch{"first page": {}, "text": {Text: "*99"}, "by queue": {Sort: api.ClientOrderQueue}} {
		b.Run(name, func(b *testing.B) {
			q.Limit = 51
			for b.Loop() {
				if _, err := n.search(context.Background(), q); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
	b.Run("subscriptions", func(b *testing.B) {
		for b.Loop() {
			if _, err := n.subscriptions(context.Background(), subscriptionSearch{Text: "*x", Limit: 51}); err != nil {
				b.Fatal(err)
			}
		}
	})
}

// BenchmarkSearchBeside is how long a message takes from a publisher to a subscriber while 100 000 clients are searched all the time, and not at all.
func BenchmarkSearchBeside(b *testing.B) {
	n := newBroker(b, "a")
	for i := range 100000 {
		n.connect(b, fmt.Sprintf("device-%08d", i), i%10 > 0)
	}
	dial := func(id string) *inproc.Client {
		c, err := inproc.Dial(n.l, engine.ConnInfo{}, nil)
		if err == nil {
			err = c.Send(&packet.Connect{Version: packet.V5, ClientID: id})
		}
		if err != nil {
			b.Fatal(err)
		}
		c.Next()
		return c
	}
	from, to := dial("from"), dial("to")
	if err := n.cluster.Engine.Subscribe("to", engine.Subscription{Filter: "t"}); err != nil {
		b.Fatal(err)
	}
	late := func(b *testing.B, what string, took []time.Duration) {
		slices.Sort(took)
		b.ReportMetric(float64(took[len(took)*99/100].Microseconds()), what+"-p99-µs")
		b.ReportMetric(float64(took[len(took)-1].Microseconds()), what+"-max-µs")
	}
	for _, searches := range []bool{false, true} {
		b.Run(fmt.Sprintf("searches=%v", searches), func(b *testing.B) {
			ctx, stop := context.WithCancel(context.Background())
			var pages []time.Duration
			done := make(chan struct{})
			go func() {
				defer close(done)
				for i := 0; searches && ctx.Err() == nil; i++ {
					q := []clientSearch{{}, {Text: "*99"}, {Sort: api.ClientOrderQueue}, {Text: "user:user*7"}}[i%4]
					q.Limit = 51
					begun := time.Now()
					if _, err := n.search(ctx, q); err == nil {
						pages = append(pages, time.Since(begun))
					}
				}
			}()
			var took []time.Duration
			for b.Loop() {
				begun := time.Now()
				if err := from.Send(&packet.Publish{Topic: []byte("t"), Payload: []byte("x")}); err != nil {
					b.Fatal(err)
				}
				if to.Next() == nil {
					b.Fatal("the message is not there")
				}
				took = append(took, time.Since(begun))
			}
			stop()
			<-done
			late(b, "message", took)
			if len(pages) > 0 {
				late(b, "page", pages)
			}
		})
	}
}
