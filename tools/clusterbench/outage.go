//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// This file measures the messages of a fleet behind HAProxy, and takes it through the loss of a node and a restart of all nodes.

const (
	fleetRate   = 300 // messages per second of all devices together
	readingSize = 200
	backEnds    = 3 // each receives a third of the readings
	steadyTime  = 15 * time.Second
)

const backEndRule = `{allow, {user, "%d"}, subscribe, ["dev/#"]}.
`

const deviceRules = `{allow, all, pubsub, ["dev/${username}/#"]}.
{deny, all}.
`

const haproxyConfig = `defaults
    mode tcp
    timeout connect 3s
    timeout client 1h
    timeout server 1h
    retries 3
    option redispatch
listen mqtt
    bind %s
    balance leastconn
    option httpchk GET /readyz
    default-server inter 3s fastinter 500ms downinter 1s fall 2 rise 2 on-marked-down shutdown-sessions
`

// outage is a fleet and its back ends, which are the clients after the last device.
type outage struct {
	*fleet
	address                             string // of the load balancer
	online, ended, failed, lostSessions atomic.Int64

	mu                     sync.Mutex
	acknowledged, received map[string]bool // by payload
	ackTimes               []time.Duration
}

func (f *fleet) measureOutage() (err error) {
	f.Devices = f.storm.devices
	o := &outage{fleet: f, acknowledged: map[string]bool{}, received: map[string]bool{}}
	defer func() { err = f.discard(err) }()
	balancer, err := o.startSite()
	if err != nil {
		return err
	}
	defer kill(balancer)
	all, stopAll := context.WithCancel(f.ctx)
	devices, stopDevices := context.WithCancel(all)
	var backEnd, running sync.WaitGroup
	defer backEnd.Wait()
	defer running.Wait()
	defer stopAll()
	defer stopDevices()
	for k := range backEnds { // one at a time, so that the load balancer spreads them over the nodes
		backEnd.Go(func() { o.stayConnected(all, f.Devices+k, fmt.Sprint("dev/+/state/", k), o.consume) })
		if _, err := f.wait("the back end is online", f.storm.limit, time.Now(), func() bool { return o.online.Load() > int64(k) }); err != nil {
			return err
		}
	}
	for i := range f.Devices {
		running.Go(func() {
			periodic.Sleep(devices, time.Duration(i)*time.Second/stormRate)
			o.stayConnected(devices, i, commandTopic(i), func(c *mqtt) { o.publish(c, i) })
		})
	}
	if err := o.runFaults(); err != nil {
		return err
	}
	stopDevices()
	running.Wait()
	if _, err := f.wait("all messages have arrived", f.storm.limit, time.Now(), func() bool { return o.countMissing() == 0 }); err != nil {
		return fmt.Errorf("%d acknowledged messages are lost: %w", o.countMissing(), err)
	}
	if lost := o.lostSessions.Load(); lost > 0 {
		return fmt.Errorf("%d sessions are lost", lost)
	}
	f.record("Outage: messages acknowledged and delivered", float64(len(o.acknowledged)))
	return nil
}

// startSite starts three nodes with the settings of the production checklist, and returns their load balancer.
func (o *outage) startSite() (balancer *node, err error) {
	if !o.traits.hasUsers() {
		return nil, errors.New("this part needs -login password or bcrypt")
	}
	if o.nodes, err = o.newNodes(3); err != nil {
		return nil, err
	}
	spare, err := o.prepare(1, 0)
	if err != nil {
		return nil, err
	}
	balancer = spare[0]
	o.address = balancer.MQTT
	config := fmt.Sprintf(haproxyConfig, o.address)
	for i, n := range o.nodes {
		n.niceness = o.storm.niceness
		maps.Copy(n.Settings, map[string]string{
			"listener.tcp.external": "off", "auth.user.anonymous": "", "mqtt.allow_anonymous": "false",
			"mqtt.acl_file": filepath.Join(balancer.Dir, "acl.conf"), "zone.external.use_username_as_clientid": "on",
		})
		n.Settings[o.traits.listenerKey()], n.Settings[o.traits.listenerKey()+".proxy_protocol"] = n.devices, "on"
		maps.Copy(n.Settings, o.storm.settings)
		config += fmt.Sprintf("    server n%d %s send-proxy-v2 check addr 127.0.0.1 port %s\n", i+1, n.devices, portOf(n.HTTP))
	}
	rules := deviceRules
	for k := range backEnds {
		rules = fmt.Sprintf(backEndRule, o.Devices+k) + rules
	}
	if err := writeFiles(balancer.Dir, map[string]string{"haproxy.cfg": config, "acl.conf": rules}); err != nil {
		return nil, err
	}
	if err := o.startAll(0); err != nil {
		return nil, err
	}
	if err := o.addUsers(o.Devices + backEnds); err != nil {
		return nil, err
	}
	return balancer, balancer.launch(exec.CommandContext(o.ctx, "haproxy", "-db", "-f", filepath.Join(balancer.Dir, "haproxy.cfg")))
}

func (o *outage) runFaults() error {
	if err := o.awaitOnline("the first connection", 0); err != nil {
		return err
	}
	if err := o.measureMessages(); err != nil {
		return err
	}
	ended := o.ended.Load()
	kill(o.nodes[0])
	if err := o.awaitOnline("the loss of a node", ended+1); err != nil {
		return err
	}
	if err := o.start(o.nodes[0]); err != nil {
		return err
	}
	if err := o.awaitCopies(o.nodes); err != nil {
		return err
	}
	ended = o.ended.Load()
	if err := o.stop(o.nodes...); err != nil {
		return err
	}
	if err := o.start(o.nodes...); err != nil {
		return err
	}
	return o.awaitOnline("a restart of all nodes", ended+int64(o.Devices))
}

// measureMessages records the cost of the readings while nothing fails. The CPU time includes the nodes' idle work.
func (o *outage) measureMessages() error {
	takeTimes := func() []time.Duration {
		o.mu.Lock()
		defer o.mu.Unlock()
		taken := o.ackTimes
		o.ackTimes = nil
		return taken
	}
	takeTimes()
	cpu, err := cpuDuring(o.nodes, func() error {
		periodic.Sleep(o.ctx, steadyTime)
		return o.ctx.Err()
	})
	if err != nil {
		return err
	}
	acks := takeTimes()
	if len(acks) == 0 {
		return errors.New("no reading was acknowledged")
	}
	slices.Sort(acks)
	o.record("Single messages: rate (messages/s)", float64(len(acks))/steadyTime.Seconds())
	o.record("Single messages: CPU time of all nodes for each (µs)", cpu*1e6/float64(len(acks)))
	o.record("Single messages: PUBACK p50 (ms)", acks[len(acks)/2].Seconds()*1000)
	o.record("Single messages: PUBACK p99 (ms)", acks[len(acks)*99/100].Seconds()*1000)
	return nil
}

// awaitOnline records the time until all clients are online, after at least the given number of connections have ended.
// It then lets the nodes settle.
func (o *outage) awaitOnline(after string, ended int64) error {
	o.failed.Store(0)
	o.traits.handshakes.Store(0)
	took, err := o.wait("all devices are online after "+after, o.storm.limit, time.Now(), func() bool {
		return o.ended.Load() >= ended && o.online.Load() == int64(o.Devices+backEnds)
	})
	if err != nil {
		return fmt.Errorf("%w: %d are online after %d failed attempts", err, o.online.Load(), o.failed.Load())
	}
	o.record("Outage: all are online after "+after+" (s)", took.Seconds())
	o.record("Outage: failed attempts after "+after, float64(o.failed.Load()))
	o.record("Outage: handshakes answered after "+after, float64(o.traits.handshakes.Load()))
	periodic.Sleep(o.ctx, 3*time.Second)
	return nil
}

// stayConnected connects client i whenever it is offline, and calls work for each connection.
func (o *outage) stayConnected(ctx context.Context, i int, filter string, work func(*mqtt)) {
	subscribed := false
	attempt := func() error {
		c, present, err := o.traits.connect(o.address, i)
		if err != nil {
			return err
		}
		defer c.Close()
		defer context.AfterFunc(ctx, func() { c.Close() })()
		if subscribed && !present {
			o.lostSessions.Add(1)
		}
		if !subscribed {
			if err := o.traits.subscribe(c, filter); err != nil {
				return err
			}
			subscribed = true
		}
		o.online.Add(1)
		work(c)
		o.online.Add(-1)
		o.ended.Add(1)
		return nil
	}
	for failures := 1; ctx.Err() == nil; failures++ {
		if attempt() == nil {
			failures = 1
		} else {
			o.failed.Add(1)
		}
		periodic.Sleep(ctx, o.traits.pause(failures))
	}
}

// publish sends the readings of device i until its connection ends.
func (o *outage) publish(c *mqtt, i int) {
	publishInterval := time.Duration(o.Devices) * time.Second / fleetRate
	topic := fmt.Appendf(nil, "%s/%d", stateTopic(i), i%backEnds)
	for pause := rand.N(publishInterval); ; pause = publishInterval {
		c.SetReadDeadline(time.Now().Add(pause))
		if _, err := c.r.Peek(1); !os.IsTimeout(err) {
			return
		}
		payload := fmt.Sprintf("%*d", readingSize, rand.Uint64())
		reading := packet.Publish{Topic: topic, Payload: []byte(payload), QoS: 1, PacketID: 2}
		sent := time.Now()
		if _, err := c.request(reading.Append(nil, packet.V311), packet.TypePuback); err != nil {
			return
		}
		o.mu.Lock()
		o.acknowledged[payload] = true
		o.ackTimes = append(o.ackTimes, time.Since(sent))
		o.mu.Unlock()
	}
}

// consume receives readings until the back end's connection ends.
func (o *outage) consume(c *mqtt) {
	for {
		body, err := c.read(packet.TypePublish)
		if err != nil {
			return
		}
		_, rest := splitTopic(body)
		o.mu.Lock()
		o.received[string(rest[2:])] = true
		o.mu.Unlock()
		if _, err := c.Write([]byte{byte(packet.TypePuback) << 4, 2, rest[0], rest[1]}); err != nil {
			return
		}
	}
}

func (o *outage) countMissing() (missing int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for payload := range o.acknowledged {
		if !o.received[payload] {
			missing++
		}
	}
	return missing
}
