//go:build linux

package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// This file has the MQTT clients of the fleet parts. Device i enrolls on node i modulo the number of nodes.

const (
	stateSize        = 100 // bytes of a device's retained message
	commandSize      = 64  // bytes of the message that is queued when a device is enrolled
	laterCommandSize = 16  // bytes of the message with which a check tests a subscription
	sampleSize       = 1000
)

func fleetID(i int) string      { return "dev-" + strconv.Itoa(i) }
func commandTopic(i int) string { return "dev/" + strconv.Itoa(i) + "/cmd" }
func stateTopic(i int) string   { return "dev/" + strconv.Itoa(i) + "/state" }
func willTopic(i int) string    { return "dev/" + strconv.Itoa(i) + "/status" }
func stateOf(i int) []byte      { return fmt.Appendf(nil, "%0*d", stateSize, i) }

// visit connects as device i, calls f, and disconnects. A refused or broken connection is an errRetry.
func (t *traits) visit(address string, i int, f func(c *mqtt, present bool) error) error {
	c, present, err := t.connect(address, i)
	if err != nil {
		return err
	}
	defer c.Close()
	c.SetReadDeadline(time.Now().Add(30 * time.Second))
	if err := f(c, present); err != nil {
		return err
	}
	// The reset must not overtake DISCONNECT, so the broker closes the connection first.
	_, err = c.Write([]byte{byte(packet.TypeDisconnect) << 4, 0})
	for err == nil {
		_, _, err = c.receive()
	}
	return nil
}

// enrollDevice leaves an offline session with one subscription, and a retained message.
func (t *traits) enrollDevice(address string, i int) error {
	return t.visit(address, i, func(c *mqtt, _ bool) error {
		subscribe := packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: commandTopic(i), QoS: 1}}}
		state := packet.Publish{PacketID: 2, Topic: []byte(stateTopic(i)), Payload: stateOf(i), QoS: 1, Retain: true}
		_, err := c.Write(state.Append(subscribe.Append(make([]byte, 0, 256), packet.V311), packet.V311))
		for subscribed, published := false, false; err == nil && !(subscribed && published); {
			var kind packet.Type
			var body []byte
			if kind, body, err = c.receive(); kind == packet.TypeSuback && body[len(body)-1] != 1 {
				err = fmt.Errorf("SUBACK % x", body)
			}
			subscribed, published = subscribed || kind == packet.TypeSuback, published || kind == packet.TypePuback
		}
		if err != nil {
			return fmt.Errorf("%w: %w", errRetry, err)
		}
		return nil
	})
}

// sendCommands publishes one message for each of count devices. After a broken connection, it repeats the unacknowledged ones.
func (b *bench) sendCommands(through *node, size, count int, device func(k int) int) error {
	done := 0
	return b.await("all commands are acknowledged", []*node{through}, func() error {
		from := done
		n, err := fillQueues(through.MQTT, size, func(k int) (string, bool) {
			if from+k >= count {
				return "", false
			}
			return commandTopic(device(from + k)), true
		})
		done += n
		return err
	})
}

// checkDevice fails unless device i has its session, and a queued message of each size. It acknowledges none of them.
func (t *traits) checkDevice(address string, i int, sizes ...int) error {
	return t.visit(address, i, func(c *mqtt, present bool) error {
		if !present {
			return errors.New("the session is lost")
		}
		for missing := slices.Clone(sizes); len(missing) > 0; {
			body, err := c.read(packet.TypePublish)
			if timeout, is := errors.AsType[net.Error](err); is && timeout.Timeout() {
				return fmt.Errorf("the queued message of %d bytes is lost: %w", missing[0], err)
			} else if err != nil {
				return fmt.Errorf("%w: %w", errRetry, err)
			}
			topic, rest := splitTopic(body)
			if topic != commandTopic(i) {
				return fmt.Errorf("got a message on %s", topic)
			}
			missing = slices.DeleteFunc(missing, func(size int) bool { return size == len(rest)-2 })
		}
		return nil
	})
}

// splitTopic divides the body of a PUBLISH after its topic.
func splitTopic(body []byte) (topic string, rest []byte) {
	end := 2 + int(binary.BigEndian.Uint16(body))
	return string(body[2:end]), body[end:]
}

// checkRetained fails unless a node has the retained messages of the devices.
func checkRetained(n *node, devices []int) error {
	c, err := dial(n.MQTT, "reader-"+n.Name)
	if c != nil {
		defer c.Close()
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errRetry, err)
	}
	for batch := range slices.Chunk(devices, 100) {
		missing := map[string]string{}
		subscribe := packet.Subscribe{PacketID: 1}
		for _, i := range batch {
			missing[stateTopic(i)] = string(stateOf(i))
			subscribe.Filters = append(subscribe.Filters, packet.Subscription{Filter: stateTopic(i)})
		}
		_, err := c.request(subscribe.Append(nil, packet.V311), packet.TypeSuback)
		for err == nil && len(missing) > 0 {
			var body []byte
			if body, err = c.read(packet.TypePublish); err == nil {
				if topic, payload := splitTopic(body); missing[topic] == string(payload) {
					delete(missing, topic)
				}
			}
		}
		if err != nil {
			return fmt.Errorf("%s lacks %d of %d retained messages: %w", n.Name, len(missing), len(batch), err)
		}
	}
	return nil
}

// sample returns the devices that are checked. They are the same in every run.
func (f *fleet) sample() []int {
	return slices.Clone(rand.New(rand.NewPCG(1, 1)).Perm(f.Devices)[:min(f.Devices, sampleSize)])
}

// checkSample checks the sessions and messages of the sample, and its retained messages on every node.
func (f *fleet) checkSample(nodes []*node, sizes ...int) error {
	sample := f.sample()
	if err := f.each(len(sample), fleetTimeout, func(k int) error {
		i := sample[k]
		return wrapDevice(fleetID(i), f.traits.checkDevice(nodes[i%len(nodes)].devices, i, sizes...))
	}); err != nil {
		return err
	}
	return f.each(len(nodes), fleetTimeout, func(k int) error { return checkRetained(nodes[k], sample) })
}

// check is checkSample after a situation. It also tests the subscriptions, with new messages through the first node.
func (f *fleet) check(nodes ...*node) error {
	sample := f.sample()
	if err := f.sendCommands(nodes[0], laterCommandSize, len(sample), func(k int) int { return sample[k] }); err != nil {
		return err
	}
	return f.checkSample(nodes, commandSize, laterCommandSize)
}

// probe has some devices of the first node try the given nodes in turn. It returns when the first and the last of them
// were served, counted from begin. They are few, so that their attempts take little CPU time from the nodes.
func (f *fleet) probe(begin time.Time, nodes []*node) (first, last time.Duration, err error) {
	devices := slices.DeleteFunc(f.sample(), func(i int) bool { return i%len(f.Links) != 0 })
	devices = devices[:min(len(devices), 16)]
	attempts, served := make([]int, len(devices)), make([]time.Duration, len(devices))
	err = f.each(len(devices), slowStepTimeout, func(k int) error {
		attempts[k]++
		err := f.traits.checkDevice(nodes[(k+attempts[k])%len(nodes)].devices, devices[k], commandSize)
		served[k] = time.Since(begin)
		return wrapDevice(fleetID(devices[k]), err)
	})
	return slices.Min(served), slices.Max(served), err
}
