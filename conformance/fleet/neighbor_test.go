//go:build linux && integration

package fleet

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const (
	firstQuota   = storeSize / 4 // the noisy tenant's max_storage until it is raised
	flooders     = 4
	floodPayload = 64 << 10 // the average size; large messages fill a store with little CPU
	stalledID    = "stalled"
)

// neighbor is the noisy tenant. It floods sessions that it has forgotten, a client that acknowledges nothing, and retained topics. Its
// topics match the filters of the modest tenants.
type neighbor struct {
	*run
	ledger    *load.Ledger // has no messages, so every delivery to the listener is a violation
	endFlood  context.CancelFunc
	forgotten []string // the client IDs of the sessions that exist
	sessions  int      // including the deleted ones

	acked, ackedBytes, refused atomic.Int64
}

func (r *run) newNeighbor() *neighbor { return &neighbor{run: r, ledger: load.NewLedger()} }

func (b *neighbor) String() string {
	return fmt.Sprintf("%d messages (%d MiB) acknowledged, %d refused, %d sessions forgotten", b.acked.Load(), b.ackedBytes.Load()>>20, b.refused.Load(), b.sessions)
}

func (b *neighbor) connect(id string, v wire.Version, clean bool) (*load.Conn, bool, error) {
	return load.Connect(b.balancer, v, load.Hello{ID: id, Login: b.login(noisyTenant, 0), Clean: clean})
}

// startListener subscribes to the topics of the modest tenants, under the client ID of one of their subscribers.
func (b *neighbor) startListener(ctx context.Context) {
	s := &load.Subscriber{ID: "archive", Login: b.login(noisyTenant, 0), Version: 5, Ledger: b.ledger, Roam: b.reconnect,
		Audience: load.NewAudience("listener", false)}
	for _, filter := range []string{"t/+/+/+", "c/#", broadcastPrefix + "#", "r/+", statusPrefix + "+"} {
		s.Filters = append(s.Filters, &load.Filter{Name: filter, Interest: &load.Interest{QoS: 2}})
	}
	s.Prepare()
	s.Come()
	b.clients.Go(func() { s.Run(ctx) })
	limited, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	testkit.Must(b.t, s.Settled(limited))
}

// startFlood starts the publishers and the stalled subscriber. They reconnect until endFlood is called.
func (b *neighbor) startFlood() {
	var ctx context.Context
	ctx, b.endFlood = context.WithCancel(b.loaded)
	keepConnected := func(id string, clean bool, use func(*load.Conn)) {
		b.chores.Go(func() {
			for periodic.Sleep(ctx, time.Second) {
				if c, _, err := b.connect(id, 5, clean); err == nil {
					use(c)
					_ = c.Close() // it may be broken already
				}
			}
		})
	}
	var payloads []string
	for size := floodPayload / 8; size < 2*floodPayload; size += floodPayload / 8 {
		payloads = append(payloads, load.Compose(noisyTenant, 0, size))
	}
	for i := range flooders {
		keepConnected(fmt.Sprint("sensor-", i+1), true, func(c *load.Conn) { b.flood(ctx, c, payloads) })
	}
	keepConnected(stalledID, false, func(c *load.Conn) {
		for err := c.Write(load.SubscribeBytes(5, 1, "stalled/#", 1)); err == nil; {
			_, err = c.Await(ctx)
		}
	})
}

// flood publishes at a limited rate until the connection or ctx ends.
func (b *neighbor) flood(ctx context.Context, c *load.Conn, payloads []string) {
	ticker := time.NewTicker(time.Second * flooders * floodPayload / time.Duration(*floodRate<<10))
	defer ticker.Stop()
	for ; ctx.Err() == nil; <-ticker.C {
		topic, retain := fmt.Sprintf("t/%d/flood", b.random.IntN(plants)), false
		switch b.random.IntN(20) {
		case 0:
			topic, retain = fmt.Sprint("r/flood/", b.random.IntN(50)), true
		case 1, 2:
			topic = "stalled/flood"
		}
		payload := payloads[b.random.IntN(len(payloads))]
		switch err := c.Publish(topic, payload, retain); {
		case err == nil:
			b.acked.Add(1)
			b.ackedBytes.Add(int64(len(payload)))
		case load.IsOverQuota(err):
			b.refused.Add(1)
		default:
			return
		}
	}
}

// forgetSessions leaves a further persistent session behind, and at least one for each plant. The cluster may refuse them.
func (b *neighbor) forgetSessions() {
	limited, cancel := context.WithTimeout(b.loaded, load.Timeout)
	defer cancel()
	for range max(1, plants-len(b.forgotten)) {
		id := fmt.Sprint("forgotten-", b.sessions)
		c, _, err := b.connect(id, 4, false)
		if err == nil {
			b.forgotten = append(b.forgotten, id)
			b.sessions++
			if err = c.Write(load.SubscribeBytes(4, 1, fmt.Sprintf("t/%d/#", b.sessions%plants), 1)); err == nil {
				_, err = c.Await(limited) // the SUBACK, or already a message
			}
			_ = c.Close() // a forgotten client does not say goodbye
		}
		if err != nil {
			b.logf("%s: %v", id, err)
		}
	}
}

// deleteSessions deletes the sessions that have long queues.
func (b *neighbor) deleteSessions() {
	for _, id := range append(b.forgotten, stalledID) {
		testkit.Must(b.t, testkit.Poll(b.t.Context(), recoveryTimeout, func() error { // the session may be moving
			return b.nodes[0].ctl("sessions", "delete", noisyTenant+":"+id)
		}))
	}
	b.forgotten = nil
}

// spaceWatch has what the nodes' metrics have shown. Only watchSpace changes its counts.
type spaceWatch struct {
	raised atomic.Bool // the noisy tenant no longer has its first quota

	samples, atQuota, nearlyFull, refusing int
	peakTenant, peakStore                  float64         // bytes on one node: of the noisy tenant under its first quota, and of all live data
	blamed                                 map[string]bool // the modest tenants that a node has reported as limited
}

func (w *spaceWatch) String() string {
	return fmt.Sprintf("of %d node samples, %d at the quota (peak %.0f of %d MiB), %d nearly full (peak %.0f of %d MiB) and %d full",
		w.samples, w.atQuota, w.peakTenant/(1<<20), firstQuota>>20, w.nearlyFull, w.peakStore/(1<<20), storeSize>>20, w.refusing)
}

// watchSpace samples the nodes that are up.
func (r *run) watchSpace() {
	w := &r.space
	for _, n := range r.nodes {
		values, err := n.metrics()
		if err != nil {
			continue // pollAPI reports a failure that no fault explains
		}
		w.samples++
		if !w.raised.Load() {
			used := values[`lacewing_tenant_storage_bytes{tenant="`+noisyTenant+`"}`]
			w.peakTenant = max(w.peakTenant, used)
			if hasAlarm(values, "tenant_quota") && used >= firstQuota*7/8 {
				w.atQuota++
			}
		}
		w.peakStore = max(w.peakStore, values["lacewing_store_live_bytes"])
		if hasAlarm(values, "store_nearly_full") {
			w.nearlyFull++
		}
		if values["lacewing_store_refusing"] > 0 {
			w.refusing++
		}
		for _, tenant := range modestTenants {
			if count := values[`lacewing_tenant_rejected_total{tenant="`+tenant+`"}`]; count > 0 && !w.blamed[tenant] {
				w.blamed[tenant] = true
				r.operator.Broken("%s has rejected %.0f requests of tenant %s", n.Name, count, tenant)
			}
		}
	}
}

// checkSpace checks that the run has caused the shortages that it is meant to test.
func (r *run) checkSpace() {
	if r.space.atQuota == 0 {
		r.t.Error("the noisy tenant never reached its quota; raise -flood or -duration")
	}
	if r.space.nearlyFull == 0 {
		r.t.Error("no store became nearly full; raise -flood or -duration")
	}
}
