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
)

const askPackets = "packets"

const (
	maxWatches     = 32               // clients at a time: each costs something for every packet of the node
	watchedPackets = 200              // that a node keeps of one
	watchedTopic   = 1024             // bytes that are kept of a topic
	watchTime      = 30 * time.Second // after the last question
)

// watches are the clients whose packets somebody looks at.
type watches struct {
	mu sync.Mutex
	of map[string]*packetWatch // by client id
}

// packetWatch has the latest packets of one client.
type packetWatch struct {
	idle *time.Timer // ends it

	mu   sync.Mutex
	ring [watchedPackets]engine.TraceEvent
	seen int64
}

// Packets has all nodes watch a client, so that it is followed from one to another, and gives what they have seen,
// the oldest first. ConfigRefused.
func (m *Monitor) Packets(ctx context.Context, client string) (api.Packets, error) {
	all, err := admin.Ask[api.Packets](ctx, m.admin, "", askPackets, client)
	out := api.Packets{Items: []api.Packet{}}
	for _, of := range all {
		out.Items = append(out.Items, of.Value.Items...)
		out.Total += of.Value.Total
	}
	slices.SortStableFunc(out.Items, func(a, b api.Packet) int { return a.At.Compare(b.At) })
	return out, err
}

// packets answers for this node.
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
			PacketId: some(int(e.PacketID)), Topic: some(e.Topic), Code: some(int(e.Code)),
		}
		if e.Type == packet.TypePublish {
			p.Qos, p.Size = new(int(e.QoS)), &e.Size
		}
		out.Items = append(out.Items, p)
	}
	return out, nil
}

// renew begins to watch a client, or goes on for watchTime.
func (t *watches) renew(e *engine.Engine, client string) (*packetWatch, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if w := t.of[client]; w != nil && w.idle.Stop() {
		w.idle.Reset(watchTime)
		return w, nil
	}
	if len(t.of) >= maxWatches {
		return nil, &admin.Error{Kind: admin.ConfigRefused, Message: fmt.Sprintf("%d clients are watched already", maxWatches)}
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
