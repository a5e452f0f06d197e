//go:build linux

package main

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// This file measures the cost of persisted acknowledgments.

// ackSample is the result of one round. cpu (in microseconds) and bytes are per message.
type ackSample struct {
	rate, cpu, bytes float64
	p50, p99         time.Duration
}

// durable compares QoS 1 publishers that send to a persistent session with a bare append-and-sync loop on the same
// disk, the engine without sockets, and a clean session.
func (b *bench) durable() error {
	fmt.Printf("\n%d-byte payloads, QoS 1, one message in flight per publisher, rounds of %v\n\n", b.payload, b.seconds)
	fmt.Println("| publishers | variant | messages/s | ratio to bare loop | PUBACK p50 | PUBACK p99 | CPU us/message | bytes written/message |")
	fmt.Println("|--:|---|--:|--:|--:|--:|--:|--:|")
	for _, n := range b.publishers {
		if err := b.compareAcks(n); err != nil {
			return err
		}
	}
	return nil
}

// compareAcks measures all variants with n publishers, in alternating rounds.
func (b *bench) compareAcks(n int) error {
	variants := []struct {
		name string
		run  func(int) (ackSample, error)
	}{
		{"bare append and sync", b.bare},
		{"engine and store in process", b.inProcess},
		{"persistent session", func(n int) (ackSample, error) { return b.publishToSession(n, false) }},
		{"clean session", func(n int) (ackSample, error) { return b.publishToSession(n, true) }},
	}
	all := make([][]ackSample, len(variants))
	for range b.rounds {
		for i, v := range variants {
			s, err := v.run(n)
			if err != nil {
				return fmt.Errorf("%s, %d publishers: %w", v.name, n, err)
			}
			all[i] = append(all[i], s)
		}
	}
	rate := func(s ackSample) float64 { return s.rate }
	for i, v := range variants {
		duration := func(f func(ackSample) time.Duration) time.Duration {
			return time.Duration(medianOf(all[i], func(s ackSample) float64 { return float64(f(s)) })).Round(time.Microsecond)
		}
		fmt.Printf("| %d | %s | %.0f | %.2f | %v | %v | %.2f | %.0f |\n", n, v.name, medianOf(all[i], rate), medianOf(all[i], rate)/medianOf(all[0], rate),
			duration(func(s ackSample) time.Duration { return s.p50 }), duration(func(s ackSample) time.Duration { return s.p99 }),
			medianOf(all[i], func(s ackSample) float64 { return s.cpu }), medianOf(all[i], func(s ackSample) float64 { return s.bytes }))
	}
	return nil
}

// publishToSession measures n publishers that send to one subscriber, which acknowledges every message.
func (b *bench) publishToSession(n int, clean bool) (s ackSample, err error) {
	nodes, remove, err := b.startEmpty(1)
	defer remove()
	if err != nil {
		return s, err
	}
	subscriber, err := dialAs(nodes[0].MQTT, packet.Connect{ClientID: "sub", CleanStart: clean})
	if err != nil {
		return s, err
	}
	defer subscriber.Close()
	subscribe := packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: "t/#", QoS: 1}}}
	if _, err := subscriber.request(subscribe.Append(nil, packet.V311), packet.TypeSuback); err != nil {
		return s, err
	}
	go subscriber.acknowledgeAll()
	publishers, messages := make([]*mqtt, n), make([][]byte, n)
	for i := range n {
		if publishers[i], err = dial(nodes[0].MQTT, fmt.Sprint("pub", i)); err != nil {
			return s, err
		}
		defer publishers[i].Close()
		messages[i] = (&packet.Publish{Topic: fmt.Append(nil, "t/", i), QoS: 1, PacketID: 1, Payload: make([]byte, b.payload)}).Append(nil, packet.V311)
	}
	_, cpu, err := usage(nodes)
	if err != nil {
		return s, err
	}
	written := nodes[0].procValue("io", "write_bytes:")
	s, count, err := b.timeCalls(n, func(i int) error {
		_, err := publishers[i].request(messages[i], packet.TypePuback)
		return err
	})
	_, cpuAfter, usageErr := usage(nodes)
	if err := cmp.Or(err, usageErr); err != nil {
		return s, err
	}
	s.cpu = 1e6 * (cpuAfter[0] - cpu[0]) / float64(count)
	s.bytes = (nodes[0].procValue("io", "write_bytes:") - written) / float64(count)
	return s, nil
}

// acknowledgeAll acknowledges every QoS 1 message until the connection ends.
func (c *mqtt) acknowledgeAll() {
	c.SetReadDeadline(time.Time{})
	var acks []byte
	for {
		body, err := c.read(packet.TypePublish)
		if err != nil {
			return
		}
		id := body[2+binary.BigEndian.Uint16(body):]
		if acks = append(acks, byte(packet.TypePuback)<<4, 2, id[0], id[1]); c.r.Buffered() == 0 {
			if _, err := c.Write(acks); err != nil {
				return
			}
			acks = acks[:0]
		}
	}
}

// timeCalls has n goroutines repeat a call for one round. It returns their rate and latency, and the number of calls.
func (b *bench) timeCalls(n int, call func(i int) error) (s ackSample, count int, err error) {
	latencies, errs := make([][]time.Duration, n), make([]error, n)
	var callers sync.WaitGroup
	begin := time.Now()
	for i := range n {
		callers.Go(func() {
			for errs[i] == nil && b.ctx.Err() == nil && time.Since(begin) < b.seconds {
				start := time.Now()
				errs[i] = call(i)
				latencies[i] = append(latencies[i], time.Since(start))
			}
		})
	}
	callers.Wait()
	took, all := time.Since(begin), slices.Concat(latencies...)
	s.rate = float64(len(all)) / took.Seconds()
	s.p50, s.p99 = percentiles(all)
	return s, len(all), errors.Join(errs...)
}

// percentiles sorts the latencies, and returns their median and 99th percentile.
func percentiles(all []time.Duration) (p50, p99 time.Duration) {
	if len(all) == 0 {
		return 0, 0
	}
	slices.Sort(all)
	return all[len(all)/2], all[len(all)*99/100]
}
