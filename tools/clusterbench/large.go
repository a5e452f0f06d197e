//go:build linux

package main

import (
	"fmt"
	"time"
)

const largeClusterSize = 15

// large measures retained writes and the loss of a node in a cluster of many nodes.
func (b *bench) large() error {
	few := *b
	few.sessions /= 100
	return few.withFleet(largeClusterSize, deviceTopic, func(nodes []*node) error {
		if err := few.writeRetained(nodes); err != nil {
			return err
		}
		r, err := few.loseFleet(nodes)
		if err != nil {
			return err
		}
		fmt.Printf("%d nodes: node with %d persistent sessions lost: first client served after %v, all after %v, %.0f µs of CPU per client\n",
			len(nodes), few.sessions, r.first.Round(10*time.Millisecond), r.all.Round(10*time.Millisecond), r.cpu)
		return nil
	})
}

// writeRetained publishes a retained message for each device on the first node, and waits until every node has them all.
func (b *bench) writeRetained(nodes []*node) error {
	const metric = "emqx_messages_retained"
	var wanted []float64
	for _, n := range nodes {
		count, err := n.metric(metric)
		if err != nil {
			return err
		}
		wanted = append(wanted, count+float64(b.sessions))
	}
	var acknowledged, everywhere time.Duration
	cpu, err := cpuDuring(nodes, func() (err error) {
		begin := time.Now()
		if err := b.publishForEach(nodes[0], func(i int) string { return fmt.Sprintf("devices/%d/state", i) }, true); err != nil {
			return err
		}
		acknowledged = time.Since(begin)
		for i, n := range nodes {
			if everywhere, err = b.wait(n.Name+" has the retained messages", time.Minute, begin, func() bool {
				count, err := n.metric(metric)
				return err == nil && count >= wanted[i]
			}); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	fmt.Printf("%d nodes: %d retained messages acknowledged after %v, on all nodes after %v, %.0f µs of CPU per message and node\n", len(nodes),
		b.sessions, acknowledged.Round(10*time.Millisecond), everywhere.Round(10*time.Millisecond), cpu*1e6/float64(b.sessions*len(nodes)))
	return nil
}
