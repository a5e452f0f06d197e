//go:build linux

package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
)

const (
	fleetConcurrency = 512 // clients that connect at the same time
	fleetRetry       = 250 * time.Millisecond
	fleetTimeout     = 5 * time.Minute
)

// errRetry is a failed connection attempt that a client would repeat.
var errRetry = errors.New("not accepted")

// resume measures how long the clients of a lost node wait for their persistent sessions.
func (b *bench) resume() error {
	var first, all, again, restored times
	var cpu, cpuAgain []float64
	for range b.rounds {
		if err := b.withFleet(3, deviceTopic, func(nodes []*node) error {
			r, err := b.loseFleet(nodes)
			first, all, again, restored = append(first, r.first), append(all, r.all), append(again, r.again), append(restored, r.restored)
			cpu, cpuAgain = append(cpu, r.cpu), append(cpuAgain, r.cpuAgain)
			return err
		}); err != nil {
			return err
		}
	}
	fmt.Printf("node with %d persistent sessions lost: first client served after %v, all after %v, copies restored after %v, %s µs of CPU per client\n",
		b.sessions, first, all, restored, spread(cpu, "%.0f"))
	fmt.Printf("the same clients reconnect to the nodes that have their sessions: all after %v, %s µs of CPU per client\n", again, spread(cpuAgain, "%.0f"))
	return nil
}

// resumeCosts are the results of one round.
type resumeCosts struct {
	first, all, restored time.Duration // from the loss of the node
	again                time.Duration // for all clients to reconnect without a move
	cpu, cpuAgain        float64       // of the nodes, in microseconds per client
}

// connectAll calls f for every session, and returns the CPU time that the nodes spend meanwhile, in microseconds per session.
func (b *bench) connectAll(nodes []*node, f func(i int) error) (float64, error) {
	cpu, err := cpuDuring(nodes, func() error { return b.eachClient(fleetTimeout, f) })
	return cpu * 1e6 / float64(b.sessions), err
}

// withFleet starts size replicated nodes, creates an offline session for each device on the first of them, and calls f.
// topicOf returns the topic that a device subscribes to.
func (b *bench) withFleet(size int, topicOf func(int) string, f func(nodes []*node) error) (err error) {
	nodes, err := b.prepare(size, 3)
	if err != nil {
		return err
	}
	for _, n := range nodes {
		n.copies = 3
	}
	defer func() {
		kill(nodes...)
		for _, n := range nodes {
			if err != nil {
				err = fmt.Errorf("%w\n--- %s\n%s", err, n.Name, n.Log.Tail(3000))
			}
			err = errors.Join(err, os.RemoveAll(n.Dir))
		}
	}()
	if err := b.start(nodes...); err != nil {
		return err
	}
	if err := b.awaitCopies(nodes); err != nil {
		return err
	}
	if err := b.eachClient(fleetTimeout, func(i int) error { return createSession(nodes[0].MQTT, i, topicOf(i)) }); err != nil {
		return fmt.Errorf("create sessions: %w", err)
	}
	return f(nodes)
}

// loseFleet queues a message for each device, destroys their node, and resumes the sessions on the others.
func (b *bench) loseFleet(nodes []*node) (r resumeCosts, err error) {
	lost, left := nodes[0], nodes[1:]
	if err := errors.Join(b.publishForEach(lost, deviceTopic, false), b.settled(nodes), b.awaitCopies(nodes)); err != nil {
		return r, err
	}

	begin := time.Now()
	kill(lost)
	if err := os.RemoveAll(lost.Dir); err != nil {
		return r, err
	}
	var served sync.Once
	if r.cpu, err = b.connectAll(left, func(i int) error {
		err := resumeSession(left[i%len(left)].MQTT, i, deviceTopic(i))
		if err == nil {
			served.Do(func() { r.first = time.Since(begin) })
		}
		return err
	}); err != nil {
		return r, fmt.Errorf("resume sessions (the first after %v): %w", r.first, err)
	}
	r.all = time.Since(begin)
	if err := b.start(lost); err != nil {
		return r, err
	}
	if err := b.awaitCopies(nodes); err != nil {
		return r, err
	}
	r.restored, begin = time.Since(begin), time.Now()
	r.cpuAgain, err = b.connectAll(nodes, func(i int) error {
		c, _, err := connectDevice(left[i%len(left)].MQTT, i)
		if err != nil {
			return err
		}
		return c.disconnect()
	})
	r.again = time.Since(begin)
	return r, err
}

// awaitCopies waits until each node has one home, and every home has all its copies.
func (b *bench) awaitCopies(nodes []*node) error {
	if err := b.awaitCluster(nodes...); err != nil {
		return err
	}
	_, err := b.wait("all homes are replicated", fleetTimeout, time.Now(), func() bool {
		for _, n := range nodes {
			s, err := n.status()
			if err != nil || s.Replication == nil || !s.Replication.SafeToStop || len(s.Replication.Homes) != len(nodes) ||
				slices.ContainsFunc(s.Replication.Homes, func(h api.Home) bool { return h.UnderReplicated || len(h.Copies) != n.copies }) {
				return false
			}
		}
		return true
	})
	return err
}

// eachClient is each for every session.
func (b *bench) eachClient(timeout time.Duration, f func(i int) error) error {
	return b.each(b.sessions, timeout, func(i int) error { return wrapDevice(deviceID(i), f(i)) })
}

// wrapDevice adds a client ID to an error that is not nil.
func wrapDevice(id string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", id, err)
}

// each calls f for the numbers below count, and repeats a call that returns errRetry until the timeout. It stops at the
// first other error.
func (b *bench) each(count int, timeout time.Duration, f func(i int) error) error {
	ctx, cancel := context.WithCancelCause(b.ctx)
	defer cancel(nil)
	deadline := time.Now().Add(timeout)
	var next atomic.Int64
	var clients sync.WaitGroup
	for range min(count, fleetConcurrency) {
		clients.Go(func() {
			for i := int(next.Add(1)) - 1; i < count && ctx.Err() == nil; i = int(next.Add(1)) - 1 {
				err := f(i)
				for errors.Is(err, errRetry) && ctx.Err() == nil && time.Now().Before(deadline) {
					time.Sleep(fleetRetry)
					err = f(i)
				}
				if err != nil {
					cancel(err)
				}
			}
		})
	}
	clients.Wait()
	return context.Cause(ctx)
}

func deviceID(i int) string    { return fmt.Sprint("device-", i) }
func deviceTopic(i int) string { return fmt.Sprintf("devices/%d/commands", i) }

// connectDevice connects with a persistent session, and reports whether the broker had one.
func connectDevice(address string, i int) (c *mqtt, present bool, err error) {
	// The connections are spread over several source addresses, because closed ones keep their ports for a minute.
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 1, byte(1+i%250))}}
	conn, err := d.Dial("tcp", address)
	if err != nil {
		return nil, false, err
	}
	c = &mqtt{conn, bufio.NewReaderSize(conn, 256)}
	body, err := c.request((&packet.Connect{Version: packet.V311, ClientID: deviceID(i)}).Append(nil, packet.V311), packet.TypeConnack)
	if err != nil || len(body) != 2 || body[1] != 0 {
		conn.Close()
		return nil, false, fmt.Errorf("%w: CONNACK % x, %v", errRetry, body, err)
	}
	return c, body[0] == 1, nil
}

// disconnect sends DISCONNECT after the packets in last, and closes the connection.
func (c *mqtt) disconnect(last ...byte) error {
	_, err := c.Write(append(last, byte(packet.TypeDisconnect)<<4, 0))
	return errors.Join(err, c.Close())
}

// createSession leaves an offline session with QoS 1 subscriptions.
func createSession(address string, i int, filters ...string) error {
	c, _, err := connectDevice(address, i)
	if err != nil {
		return err
	}
	subscribe := packet.Subscribe{PacketID: 1}
	for _, filter := range filters {
		subscribe.Filters = append(subscribe.Filters, packet.Subscription{Filter: filter, QoS: 1})
	}
	_, err = c.request(subscribe.Append(nil, packet.V311), packet.TypeSuback)
	return errors.Join(err, c.disconnect())
}

// publishForEach publishes one QoS 1 message for each device.
func (b *bench) publishForEach(n *node, topicOf func(int) string, retain bool) error {
	const window = 500
	c, err := dial(n.MQTT, "commander")
	if err != nil {
		return err
	}
	defer c.Close()
	for from := 0; from < b.sessions; from += window {
		count := min(window, b.sessions-from)
		var out []byte
		for k := range count {
			p := packet.Publish{Topic: []byte(topicOf(from + k)), Payload: make([]byte, 64), QoS: 1, Retain: retain, PacketID: uint16(k + 1)}
			out = p.Append(out, packet.V311)
		}
		_, err := c.request(out, packet.TypePuback)
		for k := 1; k < count && err == nil; k++ {
			_, err = c.read(packet.TypePuback)
		}
		if err != nil {
			return fmt.Errorf("publish: %w", err)
		}
	}
	return nil
}

// resumeSession connects, and receives and acknowledges the queued message.
func resumeSession(address string, i int, topic string) error {
	c, present, err := connectDevice(address, i)
	if err != nil {
		return err
	}
	defer c.Close()
	if !present {
		return errors.New("the session is lost")
	}
	body, err := c.read(packet.TypePublish)
	id := 2 + len(topic) // offset of the packet identifier
	if err != nil || len(body) < id+2 || string(body[2:id]) != topic {
		return fmt.Errorf("the queued message is lost: got %.100q, %v", body, err)
	}
	return c.disconnect(byte(packet.TypePuback)<<4, 2, body[id], body[id+1])
}
