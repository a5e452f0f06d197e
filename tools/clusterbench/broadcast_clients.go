//go:build linux

package main

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

const broadcastTopic = "devices/firmware"

// This file has the clients of broadcast_fleet.go.

// publishBroadcast sends numbered messages with payloads of the given sizes in one write, and waits for their acknowledgments.
func publishBroadcast(address string, sizes []int) error {
	c, err := dial(address, "broadcaster")
	if err != nil {
		return err
	}
	defer c.Close()
	var out []byte
	for i, size := range sizes {
		p := packet.Publish{Topic: []byte(broadcastTopic), Payload: make([]byte, size), QoS: 1, PacketID: uint16(i + 1)}
		binary.BigEndian.PutUint32(p.Payload, uint32(i))
		out = p.Append(out, packet.V311)
	}
	c.SetDeadline(time.Now().Add(slowStepTimeout))
	_, err = c.Write(out)
	for i := 0; i < len(sizes) && err == nil; i++ {
		_, err = c.read(packet.TypePuback)
	}
	return wrapDevice("broadcaster", err)
}

// fetchBroadcast resumes the session of a device, calls receiveBroadcast and disconnects.
func fetchBroadcast(address string, device int, sizes []int, commands int) error {
	c, present, err := connectDevice(address, device)
	if err != nil {
		return err
	}
	defer c.Close()
	if !present {
		return fmt.Errorf("%s: the session is lost", deviceID(device))
	}
	if err := c.receiveBroadcast(device, sizes, commands); err != nil {
		return err
	}
	return c.disconnect()
}

// duplicates counts the repeated messages of a broadcast. QoS 1 allows them, for example after a link has closed.
var duplicates atomic.Int64

// receiveBroadcast receives and acknowledges the messages of publishBroadcast in order, and a number of commands for the device.
func (c *mqtt) receiveBroadcast(device int, sizes []int, commands int) error {
	c.r = bufio.NewReader(c.r) // a larger buffer
	c.SetDeadline(time.Now().Add(fleetTimeout))
	var acks []byte
	for next := 0; next < len(sizes) || commands > 0; {
		if c.r.Buffered() == 0 && len(acks) > 0 {
			if _, err := c.Write(acks); err != nil {
				return wrapDevice(deviceID(device), err)
			}
			acks = acks[:0]
		}
		body, err := c.read(packet.TypePublish)
		if err != nil {
			return fmt.Errorf("%s lacks %d messages and %d commands: %w", deviceID(device), len(sizes)-next, commands, err)
		}
		topic, rest := splitTopic(body)
		payload := rest[2:]
		isNext := next < len(sizes) && len(payload) == sizes[next] && binary.BigEndian.Uint32(payload) == uint32(next)
		switch {
		case topic == broadcastTopic && isNext:
			next++
		case topic == broadcastTopic && int(binary.BigEndian.Uint32(payload)) < next:
			duplicates.Add(1)
		case topic == deviceTopic(device) && commands > 0:
			commands--
		default:
			return fmt.Errorf("%s: got %.4x on %s, want message %d", deviceID(device), payload, topic, next)
		}
		acks = append(acks, byte(packet.TypePuback)<<4, 2, rest[0], rest[1])
	}
	_, err := c.Write(acks)
	return wrapDevice(deviceID(device), err)
}

func closeClients(clients []*mqtt) {
	for _, c := range clients {
		if c != nil {
			c.Close()
		}
	}
}

// probeInterval is the pause between two requests of a bystander.
const probeInterval = 25 * time.Millisecond

// watchBystanders returns the longest waits of unrelated clients during run: for a PINGRESP from the node from, and for the delivery
// and acknowledgment of a QoS 1 message from there to a persistent session on the node to.
func watchBystanders(from, to *node, run func() error) (ping, message time.Duration, err error) {
	const topic = "bystander"
	if err := subscribeOffline(to.MQTT, topic, topic); err != nil {
		return 0, 0, err
	}
	subscriber, err := dialAs(to.MQTT, packet.Connect{ClientID: topic})
	if err != nil {
		return 0, 0, err
	}
	defer subscriber.Close()
	subscriber.SetDeadline(time.Now().Add(slowStepTimeout))

	// The first client publishes. The others ping, and are enough to have one on each event loop.
	clients := make([]*mqtt, 1+2*runtime.GOMAXPROCS(0))
	defer closeClients(clients)
	for i := range clients {
		if clients[i], err = dial(from.MQTT, fmt.Sprint(topic, i)); err != nil {
			return 0, 0, err
		}
		clients[i].SetDeadline(time.Now().Add(slowStepTimeout))
	}
	longest := make([]time.Duration, len(clients))
	errs := make([]error, len(clients))
	var finished atomic.Bool
	var probes sync.WaitGroup
	for i, c := range clients {
		probe := c.awaitPong
		if i == 0 {
			probe = func() error { return c.sendTo(subscriber, topic) }
		}
		probes.Go(func() {
			for errs[i] == nil && !finished.Load() {
				begin := time.Now()
				errs[i] = probe()
				longest[i] = max(longest[i], time.Since(begin))
				time.Sleep(probeInterval)
			}
		})
	}
	err = run()
	finished.Store(true)
	probes.Wait()
	return slices.Max(longest[1:]), longest[0], errors.Join(err, wrapDevice(topic, errors.Join(errs...)))
}

// awaitPong sends a PINGREQ and waits for the response.
func (c *mqtt) awaitPong() error {
	if _, err := c.Write([]byte{byte(packet.TypePingreq) << 4, 0}); err != nil {
		return err
	}
	_, err := c.read(packet.TypePingresp)
	return err
}

// sendTo publishes a QoS 1 message, and waits until it is acknowledged and the subscriber has it.
func (c *mqtt) sendTo(subscriber *mqtt, topic string) error {
	p := packet.Publish{Topic: []byte(topic), QoS: 1, PacketID: 1}
	if _, err := c.Write(p.Append(nil, packet.V311)); err != nil {
		return err
	}
	if _, err := c.read(packet.TypePuback); err != nil {
		return err
	}
	body, err := subscriber.read(packet.TypePublish)
	if err != nil {
		return err
	}
	_, id := splitTopic(body)
	_, err = subscriber.Write([]byte{byte(packet.TypePuback) << 4, 2, id[0], id[1]})
	return err
}
