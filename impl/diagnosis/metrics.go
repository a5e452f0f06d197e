package diagnosis

import (
	"math"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/history"
)

// Machine is the resource usage of this process on its machine or in its container.
type Machine struct {
	Processor float64 // CPU usage since the previous call, 0 to 1; NaN if unknown
	Memory    int64   // resident size in bytes; 0 if unknown
}

// reading is a snapshot of all metrics of the node.
type reading struct {
	at      time.Time
	counts  engine.Metrics
	gauges  engine.Stats
	times   [engine.NumReceivers]engine.DeliveryTimes
	store   engine.StoreStats
	links   []engine.LinkInfo
	machine Machine
	waiting float64 // messages in the queues of all sessions; NaN if unknown
}

func (m *Monitor) read() *reading {
	r := &reading{
		at: m.o.Now(), counts: m.o.Engine.Metrics(), gauges: m.o.Engine.Stats(), links: m.o.Engine.Links(),
		machine: Machine{Processor: math.NaN()}, waiting: m.waiting(), times: m.o.Engine.DeliveryTimes(),
	}
	r.store, _ = m.o.Engine.StoreStats() // a store error is reported as an alert, not as a metric
	if m.o.Machine != nil {
		r.machine = m.o.Machine()
	}
	return r
}

// metric is one series of the history. Its index in metrics is its column in the file, so append new metrics and never
// reuse an index.
type metric struct {
	name string
	unit api.FigureUnit
	peak bool // downsample with the maximum instead of the mean
	text string
	read func(now, before *reading) float64 // NaN if unknown; before is nil for the first reading
}

var metrics = []metric{
	{"connections", api.FigureUnitCount, false, "Connected clients.", func(r, _ *reading) float64 { return float64(r.gauges.Connections.Count) }},
	{"sessions", api.FigureUnitCount, false, "Sessions of connected and offline clients.", func(r, _ *reading) float64 { return float64(r.gauges.Sessions.Count) }},
	{"subscriptions", api.FigureUnitCount, false, "Client subscriptions.", func(r, _ *reading) float64 { return float64(r.gauges.Subscriptions.Count) }},
	{"retained", api.FigureUnitCount, false, "Retained messages.", func(r, _ *reading) float64 { return float64(r.gauges.Retained.Count) }},
	{"messages_in", api.FigureUnitPerSecond, false, "Messages published by clients.", rate(engine.MessagesReceived)},
	{"messages_out", api.FigureUnitPerSecond, false, "Messages sent to clients.", rate(engine.MessagesSent)},
	{"bytes_in", api.FigureUnitPerSecond, false, "Bytes received from clients.", rate(engine.BytesReceived)},
	{"bytes_out", api.FigureUnitPerSecond, false, "Bytes sent to clients.", rate(engine.BytesSent)},
	{"dropped", api.FigureUnitPerSecond, false, "Messages dropped because a queue or send buffer was full, the message was too large, or there was no subscriber.", rate(engine.MessagesDropped, engine.OutputTooLarge)},
	{"expired", api.FigureUnitPerSecond, false, "Messages that expired before delivery.", rate(engine.MessagesExpired)},
	{"queued", api.FigureUnitCount, true, "Messages queued for clients.", func(r, _ *reading) float64 { return r.waiting }},
	{"connects", api.FigureUnitPerSecond, false, "Connection attempts.", rate(engine.PacketsConnect)},
	{"refused_logins", api.FigureUnitPerSecond, false, "Rejected connection attempts.", rate(engine.ConnackError)},
	{"refused_topics", api.FigureUnitPerSecond, false, "Publishes and subscriptions denied by access rules.", rate(engine.PublishAuthError, engine.SubscribeAuthError)},
	{"processor", api.FigureUnitShare, false, "CPU usage of the machine or container.", func(r, _ *reading) float64 { return r.machine.Processor }},
	{"memory", api.FigureUnitBytes, true, "Memory used by the process.", func(r, _ *reading) float64 { return known(float64(r.machine.Memory), r.machine.Memory > 0) }},
	{"store_size", api.FigureUnitBytes, true, "Size of the session and message store.", func(r, _ *reading) float64 { return float64(r.store.Bytes) }},
	{"sync_time", api.FigureUnitMilliseconds, true, "Duration of a disk sync.", syncTime},
	{"links_queue", api.FigureUnitCount, true, "Messages queued for other nodes.", linksQueue},
	{"forwarded", api.FigureUnitPerSecond, false, "Messages forwarded to other nodes.", rate(engine.MessagesForward)},
	{"held", api.FigureUnitPerSecond, false, "Times that reading from a client was paused by a rate limit or because the client was not reading.", rate(engine.RateHolds, engine.OutputHolds)},
	{"delivery_time", api.FigureUnitMilliseconds, true, "Average time from the arrival of a message to its acknowledgment by a client, without the time that the client was offline.", deliveryTime(engine.ReceiverClient)},
	{"connector_time", api.FigureUnitMilliseconds, true, "Average time from the arrival of a message to its acknowledgment, for the slowest kind of connector: bridges, sinks or web hooks.",
		deliveryTime(engine.ReceiverBridge, engine.ReceiverSink, engine.ReceiverWebHook)},
}

// waiting returns the number of queued messages in the last sampling round, or NaN before the first one.
func (m *Monitor) waiting() (n float64) {
	last := m.latest.Load()
	for i := range last.samples {
		n += float64(last.samples[i].queue)
	}
	return known(n, last.samples != nil)
}

func known(v float64, is bool) float64 {
	if is {
		return v
	}
	return math.NaN()
}

// rate returns a function that computes the combined per-second rate of the counters.
func rate(counters ...engine.Metric) func(now, before *reading) float64 {
	return func(now, before *reading) float64 {
		if before == nil {
			return math.NaN()
		}
		n := int64(0)
		for _, c := range counters {
			n += now.counts[c] - before.counts[c]
		}
		seconds := now.at.Sub(before.at).Seconds() // monotonic
		return known(float64(n)/seconds, seconds > 0)
	}
}

func syncTime(now, before *reading) float64 {
	if before == nil || now.store.Syncs <= before.store.Syncs {
		return math.NaN()
	}
	return (now.store.SyncTime - before.store.SyncTime).Seconds() * 1000 / float64(now.store.Syncs-before.store.Syncs)
}

// deliveryTime returns a function that computes the highest of the average delivery times of the receivers.
func deliveryTime(receivers ...engine.Receiver) func(now, before *reading) float64 {
	return func(now, before *reading) float64 {
		highest := -1.0
		for _, r := range receivers {
			if before != nil && now.times[r].Count > before.times[r].Count {
				highest = max(highest, (now.times[r].Seconds-before.times[r].Seconds)*1000/float64(now.times[r].Count-before.times[r].Count))
			}
		}
		return known(highest, highest >= 0)
	}
}

func linksQueue(r, _ *reading) float64 {
	n := 0
	for _, l := range r.links {
		n += l.Queue
	}
	return float64(n)
}

// record computes the history record for a reading.
func record(now, before *reading) (out [history.Width]float32) {
	for i := range out {
		out[i] = float32(math.NaN())
		if i < len(metrics) {
			out[i] = float32(metrics[i].read(now, before))
		}
	}
	return out
}
