package node

import "github.com/lacewing-mqtt/lacewing/impl"

// networkMetrics returns the Prometheus metrics of the network to each other member of the cluster.
func (n *Node) networkMetrics() (all []impl.Metric) {
	status, _ := (*members)(n).Status() // without a cluster, there are no members
	listed := map[string]bool{}         // a node that is being replaced appears twice, and a duplicate series would fail the scrape
	for _, m := range status.Members {
		k := m.Network
		if k == nil || listed[m.Name] {
			continue
		}
		listed[m.Name] = true
		add := func(name, help string, counter bool, value float64) {
			all = append(all, impl.Metric{Name: "lacewing_peer_" + name, Help: help, Labels: map[string]string{"peer": m.Name}, Counter: counter, Value: value})
		}
		add("sent_bytes_total", "Bytes sent to another node.", true, float64(k.SentBytes))
		add("received_bytes_total", "Bytes received from another node.", true, float64(k.ReceivedBytes))
		add("queue_age_seconds", "How long messages or journal entries have been waiting for another node's acknowledgment.", false, k.QueueAgeMs/1000)
		if k.RoundTripMs != nil {
			add("round_trip_seconds", "Duration of the last heartbeat to another node. Absent while heartbeats fail.", false, *k.RoundTripMs/1000)
		}
		if k.ClockOffsetMs != nil {
			add("clock_offset_seconds", "How far another node's clock is ahead.", false, *k.ClockOffsetMs/1000)
		}
	}
	return all
}
