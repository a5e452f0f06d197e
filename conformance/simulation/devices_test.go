package simulation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// The subscriptions and retained messages of the fleet take more than ten seconds to cross a slow link.
const (
	fleetSize     = 100
	nameSize      = 400 // bytes in a device's topic
	slowBandwidth = 8 << 10
)

const (
	stateTopics   = 12 // for each prefix
	catalogTopics = 40 // more than any device's window
	archiveTopics = 24 // that await their last change
)

var devicesHost = simcluster.ClientHost

// devices are the MQTT clients of a world. They connect through the load balancer.
type devices struct {
	mix
	w          *world
	count      uint64
	random     []*device // those that publish
	consumers  []*device // those that have no sanctions, and keep their sessions
	crowd      []*device
	bystanders []*device // those that may be asked to publish; guarded by history.mu
	witnesses  []*device // each stays on one node, and watches the wills
	all        []*device // those that reconnect by themselves

	prefixes int // see newPrefix
	archived int // see replaceOnce

	active        context.Context // when it ends, the devices only stay connected
	deactivate    context.CancelFunc
	away          context.Context // when it ends, all absences end
	recall        context.CancelFunc
	administrator sync.WaitGroup
}

// startDevices connects the consumers, and then starts the random devices.
func (w *world) startDevices(x mix) {
	ds := &devices{mix: x, w: w}
	w.devices = ds
	ds.active, ds.deactivate = context.WithCancel(w.ctx)
	ds.away, ds.recall = context.WithCancel(w.ctx)
	ds.addConsumer("fleet", nil, func(d *device) {
		for i := range ds.fleet {
			d.subscribe("", commandPrefix(i), 1, nil)
		}
	})
	ds.visit(w.servers()[0], 0, func(d *device) {
		for i := range ds.fleet {
			d.publish(message{topic: "settings/" + commandPrefix(i), qos: 1, retain: true})
		}
	}, func(d *device) {
		for i := range 2 * stateTopics {
			d.publish(message{topic: fmt.Sprintf("state/%d/%d", i%2, i/2), qos: 1, retain: true})
		}
		for i := range archiveTopics {
			d.prepareArchive(i)
		}
	}, func(d *device) {
		for i := range catalogTopics {
			d.publish(message{topic: catalogTopic(i), qos: d.pickReliableQoS(), retain: true})
		}
	})
	ds.addConsumer("monitor", x.roaming, func(d *device) {
		d.subscribe("", "status/", 2, nil)
		d.subscribe("", "data/", 2, nil)
	})
	for i := range 2 {
		ds.addConsumer(fmt.Sprint("member", i), x.roaming, func(d *device) { d.subscribe("$share/g/", "jobs/", 2, nil) })
	}
	for i := range x.devices {
		ds.random = append(ds.random, ds.newRandomDevice(i))
	}
	if x.crowdSize > 0 {
		ds.addCrowd()
	}
	if len(x.sanctions) > 0 {
		ds.startAdministrator()
	}
	for _, d := range ds.random {
		ds.run(d, x.pace)
	}
	for _, d := range ds.crowd {
		ds.run(d, time.Minute)
	}
	time.Sleep(2 * spreadTime)
}

func commandPrefix(device int) string {
	return fmt.Sprintf("cmd/%d%s/", device, strings.Repeat("x", nameSize))
}

func (ds *devices) newRandom() *rand.Rand {
	ds.count++
	return rand.New(rand.NewPCG(ds.w.seed, ds.count))
}

func (ds *devices) newDevice(id string, expiry uint32) *device {
	hello := packet.Connect{Version: packet.V5, ClientID: id, KeepAlive: uint16(keepAlive.Seconds()), SessionExpiry: expiry, CleanStart: expiry == 0}
	return &device{w: ds.w, random: ds.newRandom(), hello: hello, orders: make(chan action, 4), wake: make(chan struct{})}
}

// newRandomDevice returns, in turn, a device that keeps all that it has, one with a clean session, and one that gives things up.
func (ds *devices) newRandomDevice(i int) *device {
	d := ds.newDevice(fmt.Sprint("device", i), []uint32{longExpiry, 0, longExpiry}[i%3])
	d.actions = slices.Concat(ds.publishing, ds.roaming)
	d.forgets = i%3 == 2
	if i%3 > 0 {
		d.actions = append(d.actions, ds.forgetting...)
	}
	if d.random.IntN(4) > 0 { // with QoS 2, a duplicate is a violation
		d.will = &message{topic: "status/" + d.hello.ClientID, qos: 2, retain: d.random.IntN(3) > 0}
	}
	if !d.forgets && d.random.IntN(3) == 0 {
		d.hello.Version = packet.V311
		return d
	}
	d.noLocal, d.hello.ReceiveMaximum = d.random.IntN(4) == 0, pick(d.random, []uint16{0, 8})
	if d.forgets && !ds.w.history.unreplicated { // an expiry leads to a clean start; see startClean
		d.hello.SessionExpiry = pick(d.random, []uint32{5, 20, longExpiry, longExpiry})
	}
	if d.will != nil && i%3 != 1 {
		d.will.delay = pick(d.random, []uint32{0, 0, 3, 10})
	}
	return d
}

// addConsumer adds a persistent device that subscribes once.
func (ds *devices) addConsumer(id string, actions []action, subscribe action) {
	d := ds.newDevice(id, longExpiry)
	d.actions = actions
	ds.w.await(id+" subscribes", func() error {
		d.connect(pick(d.random, ds.w.servers()))
		return d.complete(subscribe)
	})
	ds.consumers = append(ds.consumers, d)
	ds.run(d, 6*ds.pace)
}

// act calls an action if the device is connected, and reports whether it was. It locks the history.
func (d *device) act(a action) (connected bool) {
	d.w.history.update(func() {
		connected = d.isConnected()
		if connected {
			a(d)
		}
	})
	return connected
}

// complete is act, but also waits until all requests are answered.
func (d *device) complete(a action) error {
	d.act(a)
	for pause, done := 10*time.Millisecond, false; !done; pause += pause / 4 {
		time.Sleep(pause)
		if !d.act(func(d *device) { done = len(d.exchanges) == 0 }) || pause > stepTimeout/4 {
			var events string
			d.w.history.update(func() { events = d.w.history.excerpt(d.hello.ClientID, now(), nil) })
			return errors.New("the client was refused, disconnected or not answered:" + events)
		}
	}
	return nil
}

// order asks a device to do something at once, or when it is connected again. A device that has too many orders ignores it.
func (d *device) order(a action) {
	select {
	case d.orders <- a:
	default:
	}
}

// run keeps a device connected until the scenario ends. pace is the mean time between its actions.
func (ds *devices) run(d *device, pace time.Duration) {
	w, random := ds.w, ds.newRandom()
	ds.all = append(ds.all, d)
	w.background.Go(func() {
		for w.ctx.Err() == nil {
			if !d.act(func(*device) {}) {
				ds.reconnect(d, random)
				continue
			}
			if ds.active.Err() != nil || len(d.actions) == 0 {
				<-d.link.over
				continue
			}
			select {
			case <-time.After(between(random, 0, 2*pace) * w.slowdown()):
				d.act(pick(random, d.actions))
			case a := <-d.orders:
				d.act(a)
			case <-d.link.over:
			case <-ds.active.Done():
			}
		}
	})
}

// reconnect makes attempts to connect, with growing pauses. The device then announces itself.
func (ds *devices) reconnect(d *device, random *rand.Rand) {
	w := ds.w
	var absence time.Duration
	w.history.update(func() {
		absence, d.absence = d.absence, 0
		// A node without a quorum accepts a clean session, and ends it at its first message.
		if l := d.link; l != nil && l.ending == lost && l.left-l.opened.from < maxLag {
			absence = max(absence, between(random, 0, 2*answerTime))
		}
	})
	wake := d.wake
	if absence == never {
		wake = nil
	}
	select {
	case <-time.After(absence):
	case <-wake:
	case <-ds.away.Done():
	}
	greet := func(d *device) {
		if d.lastMail != nil {
			d.publish(*d.lastMail)
			d.lastMail = nil
		}
		d.announce()
		if d.pinnedTo != nil {
			d.subscribe("", "status/", 2, nil)
		}
		isMailbox := func(x *subscription) bool { return x.prefix == d.mailbox && x.made.to < never }
		if d.mailbox != "" && !slices.ContainsFunc(d.session.subscriptions, isMailbox) {
			d.subscribe("", d.mailbox, 2, nil)
			if !d.link.isClean() {
				d.renewCancelable()
			}
		}
		d.joinBroadcasts()
		if !slices.Contains(ds.random, d) || ds.active.Err() != nil {
			return
		}
		if !d.link.present {
			d.addSubscription()
		}
		pick(random, ds.publishing)(d)
		if random.IntN(3) == 0 {
			pick(random, d.actions)(d)
		}
	}
	for pause := time.Millisecond; !d.act(greet) && periodic.Sleep(w.ctx, pause); pause = min(2*pause+between(random, 0, rushTime), answerTime) {
		var m *machine
		w.history.update(func() { m, d.nextNode = cmp.Or(d.nextNode, d.pinnedTo), nil })
		if m == nil || !m.listed.Load() {
			m = w.balance(random, ds.ignoreHealth)
		}
		if m != nil {
			d.connect(m)
		}
	}
}

// stir has all devices act within a few milliseconds, so that commits and moves are in progress.
func (ds *devices) stir() {
	random := ds.w.random
	ds.stirCrowd()
	for _, d := range ds.all {
		if d.mailbox != "" || len(d.actions) == 0 {
			continue
		}
		if slices.Contains(ds.random, d) {
			first, second := pick(random, ds.publishing), pick(random, d.actions)
			d.order(first)
			d.order(pick(random, ds.publishing))
			time.AfterFunc(between(random, 0, moveTime), func() { d.order(second) })
		}
		if random.IntN(3) == 0 {
			d.order((*device).reconnect)
		}
	}
}

// visit completes actions on a node, with a new client that has the given session expiry. It reports whether the node has answered all.
func (ds *devices) visit(m *machine, expiry uint32, actions ...action) (served bool) {
	d := ds.newDevice(fmt.Sprint("visitor", ds.count), expiry)
	d.connect(m)
	for _, a := range actions {
		served = d.complete(a) == nil
	}
	time.AfterFunc(spreadTime/4, func() { d.act(func(d *device) { d.link.end(disconnected) }) })
	return served
}

// checkServes returns an error unless a node accepts a new persistent session and a message for the fleet.
func (ds *devices) checkServes(m *machine) error {
	var sent *request
	served := ds.visit(m, longExpiry, func(d *device) {
		d.publish(message{topic: commandPrefix(0), qos: 1})
		sent = d.exchanges[0].request
	})
	if !served || sent.code >= packet.UnspecifiedError {
		return fmt.Errorf("%s has refused the client or its message", m)
	}
	return nil
}

// probe uses a node that reports that it is ready: it sends commands to the fleet, and reads the retained messages.
func (ds *devices) probe(m *machine) {
	if m.isTiebreaker.Load() {
		return
	}
	ds.visit(m, 0, func(d *device) {
		d.session.isProbe = true
		for i := 0; i < ds.fleet; i += 10 {
			d.publish(message{topic: commandPrefix(i), qos: 1})
		}
		for _, prefix := range []string{"settings/", "state/", "status/", inboxPrefix, "archive/"} {
			d.subscribe("", prefix, 0, nil)
		}
	})
}

// finish ends the traffic, and gives the cluster the calm time in which it must deliver all that it owes.
func (ds *devices) finish() {
	w := ds.w
	ds.deactivate()
	ds.administrator.Wait()
	w.awaitCalm()
	if len(ds.crowd) > 0 {
		time.Sleep(timerSlack + spreadTime) // the delayed wills of absent devices become due
	}
	ds.recall()
	for _, d := range ds.all {
		w.await(d.hello.ClientID+" is served", func() error { return d.complete(func(d *device) { d.link.dropAfter = 0 }) })
	}
	for _, d := range ds.crowd {
		d.act((*device).crossRetained)
		d.act((*device).audit)
		d.act(pick(w.random, ds.errands)) // the model allows the least now
	}
	if w.recordedSince < never {
		ds.addConsumer("replay", nil, func(d *device) {
			d.subscribe("$replay/all/", "data/", 2, func(x *subscription) { x.made = span{0, w.recordedSince} })
		})
	}
	time.Sleep(timerSlack + spreadTime)
	for _, m := range w.members {
		ds.probe(m)
	}
	time.Sleep(deliveryTime)
}
