package diagnosis

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
)

const askPackets admin.Query[string, api.Packets] = "packets"

const (
	maxWatches     = 32               // clients watched at once; each adds work for every packet
	watchedPackets = 200              // packets kept per client on each node
	watchedTopic   = 1024             // bytes kept of each topic
	watchTime      = 30 * time.Second // a watch ends this long after the last request
)

// watches holds the clients whose packets are being watched.
type watches struct {
	mu sync.Mutex
	of map[string]*packetWatch // by client ID
}

// packetWatch holds the most recent packets of one client.
type packetWatch struct {
	idle *time.Timer // ends the watch

	mu   sync.Mutex
	ring [watchedPackets]engine.TraceEvent
	seen int64
}

// Packets starts or renews a watch on a client and returns the packets captured so far, oldest first. All nodes watch,
// so the client is followed when it reconnects elsewhere. Errors: Conflict.
func (m *Monitor) Packets(ctx context.Context, client string) (api.Packets, error) {
	all, err := askPackets.Ask(ctx, m.cluster, "", client)
	out := api.Packets{Items: []api.Packet{}}
	for _, of := range all {
		out.Items = append(out.Items, of.Value.Items...)
		out.Total += of.Value.Total
	}
	slices.SortStableFunc(out.Items, func(a, b api.Packet) int { return a.At.Compare(b.At) })
	return out, err
}

// packets handles askPackets on this node.
func (m *Monitor) packets(_ context.Context, client string) (api.Packets, error) {
	w, err := m.watches.renew(m.o.Engine, client)
	if err != nil {
		return api.Packets{}, err
	}
	w.mu.Lock()
	ring, seen := w.ring, w.seen
	w.mu.Unlock()
	out := api.Packets{Total: seen}
	for i := max(0, seen-watchedPackets); i < seen; i++ {
		e := ring[i%watchedPackets]
		p := api.Packet{
			Node: m.o.Node, Number: i + 1, At: e.At.UTC(), Sent: e.Sent, Type: e.Type.String(),
			PacketId: conv.NonZero(int(e.PacketID)), Topic: conv.NonZero(e.Topic), Code: conv.NonZero(int(e.Code)),
		}
		if e.Type == packet.TypePublish {
			p.Qos, p.Size = new(int(e.QoS)), &e.Size
		}
		out.Items = append(out.Items, p)
	}
	return out, nil
}

// renew starts watching a client, or extends its watch by watchTime.
func (t *watches) renew(e *engine.Engine, client string) (*packetWatch, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if w := t.of[client]; w != nil && w.idle.Stop() {
		w.idle.Reset(watchTime)
		return w, nil
	}
	if len(t.of) >= maxWatches {
		return nil, &admin.Error{Kind: admin.Conflict, Message: fmt.Sprintf("%d clients are already being watched, which is the limit", maxWatches)}
	}
	w := &packetWatch{}
	stop := e.Trace(engine.TraceFilter{ClientID: client}, w.note)
	w.idle = time.AfterFunc(watchTime, func() {
		stop()
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.of[client] == w {
			delete(t.of, client)
		}
	})
	if t.of == nil {
		t.of = map[string]*packetWatch{}
	}
	t.of[client] = w
	return w, nil
}

func (w *packetWatch) note(e engine.TraceEvent) {
	if len(e.Topic) > watchedTopic {
		e.Topic = strings.ToValidUTF8(e.Topic[:watchedTopic], "") + "…"
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ring[w.seen%watchedPackets] = e
	w.seen++
}
