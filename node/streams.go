package node

import (
	"errors"

	"github.com/lacewing-mqtt/lacewing/impl"
)

// prepareForStreams returns an error while a stream that this node creates could be a second one of its name in the cluster.
func (n *Node) prepareForStreams() error {
	if n.cluster == nil {
		return nil
	}
	if err := n.cluster.CheckMembership(); err != nil || len(n.meta.Members()) == 1 {
		return err
	}
	if !n.cluster.HasLiveness() {
		return errors.New("the cluster has not marked its nodes as up yet")
	}
	n.engine.SetHomes(n.registry) // followRegistry may not have noticed yet
	return nil
}

// streamMetrics returns the sizes of the streams whose home is this node, and this node's readers and queries.
func (n *Node) streamMetrics() (out []impl.Metric) {
	add := func(metric, help, stream string, counter bool, v int64) {
		out = append(out, impl.Metric{Name: metric, Help: help, Counter: counter, Labels: map[string]string{"stream": stream}, Value: float64(v)})
	}
	streams := n.engine.Streams()
	for _, s := range streams.Local() {
		add("lacewing_stream_messages", "Messages in the stream. Only its home node reports them.", s.Name, false, s.Messages)
		add("lacewing_stream_bytes", "Size of the stream's topics, payloads and properties. Only its home node reports it.", s.Name, false, s.Bytes)
	}
	readers := streams.Readers()
	names := sortedKeys(readers)
	for _, d := range streams.Definitions() {
		if _, listed := readers[d.Name]; !listed {
			names = append(names, d.Name)
		}
	}
	for _, name := range names {
		add("lacewing_stream_readers", "Replay subscriptions to the stream on this node.", name, false, readers[name].Readers)
		add("lacewing_stream_gaps_total", "Times that the stream may have missed messages while it was on this node, or removed messages before a reader on this node had reached them.", name, true, readers[name].Gaps)
	}
	running, refused := n.mgmt.services.Streams.QueryStats()
	return append(out,
		impl.Metric{Name: "lacewing_streams", Help: "Streams that are defined on this node.", Value: float64(len(streams.Definitions()))},
		impl.Metric{Name: "lacewing_stream_queries", Help: "Queries and exports of streams that this node is running.", Value: float64(running)},
		impl.Metric{Name: "lacewing_stream_queries_refused_total", Help: "Queries of streams that were refused because too many were running.", Counter: true, Value: float64(refused)})
}
