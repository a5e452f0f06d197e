package diagnosis

import (
	"math"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/history"
)

// Machine is what this process has of its machine or container.
type Machine struct {
	Processor float64 // share of the processors in use since the call before, 0 to 1; NaN where unknown
	Memory    int64   // bytes of the process; 0 where unknown
}

// reading is all figures of the node at one moment.
type reading struct {
	at      time.Time
	counts  engine.Metrics
	gauges  engine.Stats
	store   engine.StoreStats
	links   []engine.LinkInfo
	machine Machine
	waiting int64 // messages in the queues of all sessions
}

func (m *Monitor) read() *reading {
	r := &reading{
		at: m.o.Now(), counts: m.o.Engine.Metrics(), gauges: m.o.Engine.Stats(), links: m.o.Engine.Links(),
		machine: Machine{Processor: math.NaN()}, waiting: m.waiting(),
	}
	r.store, _ = m.o.Engine.StoreStats() // its fault is a trouble, and no figure
	if m.o.Machine != nil {
		r.machine = m.o.Machine()
	}
	return r
}

// figure is one of the history. Its place in figures is that in the file: new ones go to the end, and a place is never used again.
type figure struct {
	name string
	unit api.FigureUnit
	peak bool // of several values the highest counts, and not the mean
	text string
	read func(now, before *reading) float64 // NaN where it is unknown; before is nil at the first one
}

var figures = []figure{
	{"connections", api.FigureUnitCount, false, "Clients connected.", func(r, _ *reading) float64 { return float64(r.gauges.Connections.Count) }},
	{"sessions", api.FigureUnitCount, false, "Sessions, connected or not.", func(r, _ *reading) float64 { return float64(r.gauges.Sessions.Count) }},
	{"subscriptions", api.FigureUnitCount, false, "Subscriptions of clients.", func(r, _ *reading) float64 { return float64(r.gauges.Subscriptions.Count) }},
	{"retained", api.FigureUnitCount, false, "Retained messages.", func(r, _ *reading) float64 { return float64(r.gauges.Retained.Count) }},
	{"messages_in", api.FigureUnitPerSecond, false, "Messages that clients publish.", rate(engine.MessagesReceived)},
	{"messages_out", api.FigureUnitPerSecond, false, "Messages that go to clients.", rate(engine.MessagesSent)},
	{"bytes_in", api.FigureUnitPerSecond, false, "Bytes from clients.", rate(engine.BytesReceived)},
	{"bytes_out", api.FigureUnitPerSecond, false, "Bytes to clients.", rate(engine.BytesSent)},
	{"dropped", api.FigureUnitPerSecond, false, "Messages dropped: a queue or connection was full, the message too large, or nobody had subscribed.", rate(engine.MessagesDropped, engine.OutputTooLarge)},
	{"expired", api.FigureUnitPerSecond, false, "Messages whose time was over before they were delivered.", rate(engine.MessagesExpired)},
	{"queued", api.FigureUnitCount, true, "Messages that wait for clients.", func(r, _ *reading) float64 { return float64(r.waiting) }},
	{"connects", api.FigureUnitPerSecond, false, "Clients that want to connect.", rate(engine.PacketsConnect)},
	{"refused_logins", api.FigureUnitPerSecond, false, "Clients that were refused.", rate(engine.ConnackError)},
	{"refused_topics", api.FigureUnitPerSecond, false, "Publications and subscriptions that access rules refused.", rate(engine.PublishAuthError, engine.SubscribeAuthError)},
	{"processor", api.FigureUnitShare, false, "Processors in use, of the machine or the container.", func(r, _ *reading) float64 { return r.machine.Processor }},
	{"memory", api.FigureUnitBytes, true, "Memory of the process.", func(r, _ *reading) float64 { return known(float64(r.machine.Memory), r.machine.Memory > 0) }},
	{"store_size", api.FigureUnitBytes, true, "Files of sessions and messages.", func(r, _ *reading) float64 { return float64(r.store.Bytes) }},
	{"sync_time", api.FigureUnitMilliseconds, true, "Time for a sync of the disk.", syncTime},
	{"links_queue", api.FigureUnitCount, true, "Messages that wait for other nodes.", linksQueue},
	{"forwarded", api.FigureUnitPerSecond, false, "Messages that go to other nodes.", rate(engine.MessagesForward)},
	{"held", api.FigureUnitPerSecond, false, "Times that a client was not read, because of a limit or because it does not read itself.", rate(engine.RateHolds, engine.OutputHolds)},
}

// waiting is how many messages waited for clients at the last look at them all.
func (m *Monitor) waiting() (n int64) {
	samples := m.latest.Load().samples
	for i := range samples {
		n += int64(samples[i].queue)
	}
	return n
}

func known(v float64, is bool) float64 {
	if is {
		return v
	}
	return math.NaN()
}

// rate is by how much counters rise in a second.
func rate(counters ...engine.Metric) func(now, before *reading) float64 {
	return func(now, before *reading) float64 {
		if before == nil {
			return math.NaN()
		}
		n := int64(0)
		for _, c := range counters {
			n += now.counts[c] - before.counts[c]
		}
		seconds := now.at.Sub(before.at).Seconds() // by the clock that does not jump
		return known(float64(n)/seconds, seconds > 0)
	}
}

func syncTime(now, before *reading) float64 {
	if before == nil || now.store.Syncs <= before.store.Syncs {
		return math.NaN()
	}
	return (now.store.SyncTime - before.store.SyncTime).Seconds() * 1000 / float64(now.store.Syncs-before.store.Syncs)
}

func linksQueue(r, _ *reading) float64 {
	n := 0
	for _, l := range r.links {
		n += l.Queue
	}
	return float64(n)
}

// record is what the history keeps of a reading.
func record(now, before *reading) (out [history.Width]float32) {
	for i := range out {
		if out[i] = float32(math.NaN()); i < len(figures) {
			out[i] = float32(figures[i].read(now, before))
		}
	}
	return out
}
