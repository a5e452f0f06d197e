package node

import (
	"context"

	"github.com/lacewing-mqtt/lacewing/impl"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// This file sizes the queues on disk, and reports on them.

// followQueueMemory resizes the engine's budget for queues with the memory limit and the cluster.
func (n *Node) followQueueMemory(ctx context.Context) {
	for {
		changed := n.meta.Watch(raftstore.Members)
		n.engine.Backlog().SetMemory(n.queueMemory)
		select {
		case <-changed:
		case <-n.memory.Resized():
			n.log.Info("memory limit has changed", "memory", describeMemory(n.memory.Limit()))
		case <-ctx.Done():
			return
		}
		n.queueMemory = n.storeLimit.QueueMemory(n.memory.Limit())
	}
}

// backlogMetrics returns the Prometheus metrics of the queues on disk, and of the disk space besides the node's own data.
func (n *Node) backlogMetrics() []impl.Metric {
	s := n.engine.Backlog().Stats()
	st, _ := n.engine.StoreStats() // the statistics are valid even if the store is failing
	gauge := func(name, help string, v int64) impl.Metric {
		return impl.Metric{Name: "lacewing_store_" + name, Help: help, Value: float64(v)}
	}
	counter := func(name, help string, v int64) impl.Metric {
		m := gauge(name+"_total", help, v)
		m.Counter = true
		return m
	}
	return []impl.Metric{
		gauge("queue_memory_bytes", "Memory that queues may use before their messages move to disk, or 0 while they cannot.", s.Memory),
		gauge("pages", "Pages of queued messages.", int64(s.Pages)),
		gauge("pages_borrowed", "Pages of sessions that have moved here, which are still on their previous node.", int64(s.Borrowed)),
		gauge("pages_lent", "Pages of sessions that have moved away, which their new node has not copied yet.", int64(s.Lent)),
		gauge("page_file_bytes", "Size of this node's own page files.", st.PageBytes),
		gauge("page_live_bytes", "Bytes of those files that hold queued messages.", s.LiveBytes),
		gauge("reserved_bytes", "Disk space that the store has allocated for future writes, including its spare files.", st.Reserved),
		gauge("copies_bytes", "Disk space of the copies that this node stores for other nodes.", n.copiesBytes()),
		counter("messages_paged_out", "Queued messages that have moved from memory to disk.", s.PagedOut),
		counter("messages_paged_in", "Queued messages that have returned from disk.", s.PagedIn),
		counter("page_written_bytes", "Bytes written to page files, including merges and compactions.", s.WrittenBytes),
		counter("page_failures", "Failed attempts to read or write pages.", s.Failures),
	}
}

// copiesBytes returns the disk space of the copies that this node stores for other nodes.
func (n *Node) copiesBytes() int64 {
	if n.replicator == nil {
		return 0
	}
	return n.replicator.CopiesBytes()
}
