package simulation

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// A fault costs much more CPU time than a client does, so each fault should meet many clients, each at another step. The devices of
// the crowd act around faults, and mostly on topics of their own. They rest otherwise, so no later action hides a mistake.

const inboxPrefix = "inbox/"

var (
	errands = []action{
		(*device).askForReplies, (*device).cancelReplies, (*device).changeReplies, (*device).joinNeighbor, (*device).crossRetained,
		(*device).replaceOnce, (*device).replaceOnce, (*device).announce, (*device).expectMail, (*device).sendMail, (*device).publishJob,
		(*device).retractRetained, (*device).askForReading,
	}
	departures = []action{(*device).reconnect, (*device).reconnect, (*device).loseAnswer, (*device).loseAcks, (*device).nap, (*device).loseRetained}
)

// addCrowd creates the crowd, and starts a witness on each node.
func (ds *devices) addCrowd() {
	for i := range ds.crowdSize {
		d := ds.newRandomDevice(ds.devices + i)
		d.actions, d.mailbox = ds.errands, inboxPrefix+d.hello.ClientID+"/"
		if d.forgets {
			d.actions = slices.Concat(d.actions, []action{(*device).startClean, (*device).changeExpiry, (*device).switchUser})
		}
		if d.random.IntN(4) == 0 { // a move waits for nothing that such a device has left behind
			d.will = nil
		}
		ds.crowd = append(ds.crowd, d)
	}
	for i, m := range ds.w.servers() {
		d := ds.newDevice(fmt.Sprint("witness", i), 0)
		d.pinnedTo = m
		ds.witnesses = append(ds.witnesses, d)
		ds.run(d, 0)
	}
}

// addBystanders connects clean sessions that change nodes once, and leave their old connections open. They ask for nothing, so a node
// without a quorum keeps them.
func (ds *devices) addBystanders() {
	w := ds.w
	for _, m := range w.servers() {
		d := ds.newDevice(fmt.Sprint("bystander", ds.count), 0)
		d.nextNode = pick(w.random, without(w.servers(), m))
		if w.random.IntN(2) == 0 {
			w.history.update(func() { ds.bystanders = append(ds.bystanders, d) })
		}
		ds.run(d, 0)
		d.after(between(w.random, 0, 8*time.Second), func(d *device) {
			if d.isConnected() {
				d.nextNode = m
				d.link.end(abandoned)
			}
		})
	}
}

// stirCrowd has a third of the crowd change its connection, with errands just before and after.
func (ds *devices) stirCrowd() {
	ds.broadcast()
	random := ds.w.random
	for _, d := range ds.crowd {
		if random.IntN(3) > 0 {
			continue
		}
		script := []action{pick(random, d.actions), pick(random, ds.departures), (*device).arrive}[random.IntN(2):]
		time.AfterFunc(between(random, 0, rushTime), func() {
			if trySend(d.wake) {
				script = script[len(script)-1:]
			}
			for _, a := range script {
				d.order(a)
			}
			trySend(d.sanction)
		})
		if random.IntN(2) == 0 {
			for range 3 {
				d.after(between(random, 0, 2*rushTime), (*device).expectMail)
			}
		}
	}
}

// stirNode has the crowd on one node act without leaving it.
func (ds *devices) stirNode(m *machine) {
	ds.broadcast()
	random := ds.newRandom()
	if len(ds.crowd) > 0 {
		ds.publishByAPI(m, message{topic: pick(random, ds.crowd).mailbox + "order", qos: 1})
		ds.publishByAPI(m, message{topic: fmt.Sprint("settings/", ds.count), qos: 1, retain: true})
	}
	for _, d := range ds.crowd {
		d.after(between(random, 0, 2*moveTime), func(d *device) {
			if d.link != nil && d.link.node == m.String() {
				d.order(pick(d.random, d.actions))
				d.order(pick(d.random, d.actions))
				d.order(pick(d.random, []action{(*device).announce, (*device).announce, (*device).sendMail, (*device).changeReplies}))
				if d.forgets && d.random.IntN(3) == 0 {
					d.startClean()
				}
				trySend(d.sanction)
			}
		})
	}
}

// publishByAPI has a node publish a message in the background. Each call counts as a client of its own.
func (ds *devices) publishByAPI(node *machine, pattern message) {
	h := ds.w.history
	var m *message
	h.update(func() {
		hello := packet.Connect{ClientID: fmt.Sprint("call", len(h.messages))}
		m = h.addMessage(&connection{Connect: hello, node: node.String()}, pattern)
	})
	ds.w.background.Go(func() {
		if _, err := node.ctl("publish", m.topic, string(m.payload()), "--qos=1", fmt.Sprint("--retain=", m.retain)); err == nil {
			h.update(func() { m.sent.to = now() })
		}
	})
}

// attract has some of the crowd move to a node at once. A device that was absent has left nothing for which its move must wait.
func (ds *devices) attract(m *machine) {
	for _, d := range ds.crowd {
		d.after(between(ds.w.random, 0, 2*moveTime), func(d *device) {
			if d.hello.SessionExpiry == 0 {
				return
			}
			if d.isConnected() && d.random.IntN(4) == 0 {
				d.nextNode = m
				d.order((*device).reconnect)
				d.order((*device).arrive)
			} else if d.random.IntN(2) == 0 && trySend(d.wake) {
				d.nextNode = m
			}
		})
	}
}

func trySend(c chan<- struct{}) bool {
	select {
	case c <- struct{}{}:
		return true
	default:
		return false
	}
}

// after calls an action later, even if the device is offline then.
func (d *device) after(wait time.Duration, a action) {
	time.AfterFunc(wait, func() { d.w.history.update(func() { a(d) }) })
}

// publishEverywhere has one device on each node publish to a topic at once. It prefers devices that are not waiting for an answer.
func (d *device) publishEverywhere(topic string) {
	ds := d.w.devices
	senders := map[string]*device{}
	for _, other := range slices.Concat(ds.witnesses, ds.bystanders, ds.random, ds.crowd) {
		if !other.isConnected() {
			continue
		}
		if best := senders[other.link.node]; best == nil || len(other.exchanges) < len(best.exchanges) {
			senders[other.link.node] = other
		}
	}
	for _, other := range senders {
		other.publish(message{topic: topic, qos: d.pickReliableQoS()})
	}
}

func (d *device) newMail(to *device) message {
	m := message{topic: to.mailbox + "mail", qos: pick(d.random, []packet.QoS{1, 2, 2}), padding: d.w.devices.padding}
	switch d.random.IntN(10) {
	case 0:
		m.delay = pick(d.random, []uint32{1, 6, 20})
	case 1, 2:
		m.expiry = pick(d.random, []uint32{2, longExpiry})
	}
	return m
}

// expectMail has the witnesses write to the device. Each stays on its node, so its messages must stay in order.
func (d *device) expectMail() {
	for _, witness := range d.w.devices.witnesses {
		if witness.isConnected() {
			witness.publish(d.newMail(d))
		}
	}
}

// sendMail publishes to one topic on this connection, after the actions that are waiting, and on the next connection.
func (d *device) sendMail() {
	m := d.newMail(pick(d.random, d.w.devices.crowd))
	d.publish(m)
	d.lastMail = &m
	d.order(func(d *device) { d.publish(m) })
}

// arrive is the first action on a new connection. It often changes a subscription while the move is still in progress.
func (d *device) arrive() {
	pick(d.random, []action{(*device).cancelReplies, (*device).joinNeighbor, pick(d.random, d.actions), pick(d.random, d.actions)})(d)
}

// announce publishes to the topic of the will, which must not overtake that message.
func (d *device) announce() {
	if d.will != nil {
		d.publish(message{topic: d.will.topic, qos: 1, retain: d.will.retain})
	}
}

// changeReplies changes the QoS of a subscription for good.
func (d *device) changeReplies() {
	if d.cancelable != "" {
		d.subscribe("", d.cancelable, 1, func(x *subscription) { d.orderReplies(x.prefix) })
	}
	d.renewCancelable()
}

// joinNeighbor subscribes to a filter for which the node already has a route, so the SUBACK does not wait for one.
func (d *device) joinNeighbor() {
	crowd := d.w.devices.crowd
	for _, i := range d.random.Perm(len(crowd)) {
		if other := crowd[i]; other != d && other.isConnected() && other.link.node == d.link.node && other.cancelable != "" {
			d.subscribe("", other.cancelable, 2, func(x *subscription) { d.orderReplies(x.prefix) })
			return
		}
	}
}

// changeExpiry gives the session another expiry interval with its next connection.
func (d *device) changeExpiry() {
	if !d.w.history.unreplicated { // see startClean
		d.hello.SessionExpiry = pick(d.random, []uint32{5, 20, longExpiry})
	}
}

// loseAnswer breaks the connection in a QoS 2 exchange, which may stay unfinished through the next connections too.
func (d *device) loseAnswer() {
	d.publish(message{topic: "data/2/x", qos: 2})
	d.link.dropAfter = len(d.exchanges) + d.random.IntN(3)/2
	d.muteLinks = d.random.IntN(3)
}

// loseAcks receives messages, but the node gets only the first few answers.
func (d *device) loseAcks() {
	d.expectMail()
	d.muteAfter(d.random.IntN(5))
	d.muteLinks = d.random.IntN(2)
}

// loseRetained leaves while a new subscription is receiving more retained messages than fit its window.
func (d *device) loseRetained() {
	prefix := pick(d.random, []string{"archive/", catalogPrefix, catalogPrefix})
	if slices.ContainsFunc(d.session.subscriptions, func(x *subscription) bool { return x.prefix == prefix }) {
		d.reconnect()
		return
	}
	d.subscribe("", prefix, d.pickReliableQoS(), nil)
	d.muteAfter(1 + d.random.IntN(2)*d.random.IntN(catalogTopics))
	if prefix == catalogPrefix { // these must not overtake the retained messages
		for _, within := range []time.Duration{rushTime, answerTime} {
			d.askWitness(between(d.random, 0, within), message{topic: catalogTopic(d.random.IntN(catalogTopics)), qos: 1})
		}
	}
}

func catalogTopic(i int) string { return fmt.Sprint(catalogPrefix, i) }

// retractRetained retains a message on a new topic, which a witness deletes before every node may have it.
func (d *device) retractRetained() {
	m := message{topic: below(d.newPrefix(), "draft"), qos: 1, retain: true}
	d.publish(m)
	m.deletes = true
	d.askWitness(between(d.random, moveTime, rushTime), m)
}

// askForReading has a witness retain a QoS 0 message for the others. If its live copy is lost, only the nodes' comparison delivers it.
func (d *device) askForReading() {
	m := message{topic: fmt.Sprint("status/reading", len(d.w.history.messages)), retain: true}
	d.askWitness(between(d.random, 0, answerTime), m)
}

// askWitness has one of the witnesses publish a message later.
func (d *device) askWitness(wait time.Duration, m message) {
	pick(d.random, d.w.devices.witnesses).after(wait, func(witness *device) {
		if witness.isConnected() && d.w.devices.active.Err() == nil {
			witness.publish(m)
		}
	})
}

// muteAfter loses all output after some packets, and soon drops the connection.
func (d *device) muteAfter(packets int) {
	l := d.link
	l.credit = min(l.credit, packets)
	d.after(between(d.random, moveTime, rushTime), func(d *device) {
		if l.ending == "" {
			d.absence = pick(d.random, []time.Duration{0, 2 * time.Second, 8 * time.Second})
			l.end(dropped)
		}
	})
}

// nap leaves until the device is stirred. A few devices return only after the last fault, when all their timers have run out.
func (d *device) nap() {
	d.absence = pick(d.random, []time.Duration{10 * time.Second, 20 * time.Second, 30 * time.Second, time.Minute, time.Minute, never})
	d.link.end(pick(d.random, []ending{dropped, disconnected}))
	d.after(moveTime, (*device).expectMail)
}

// audit publishes to every inbox that the session has ever subscribed to. That shows which subscriptions exist, and their options.
func (d *device) audit() {
	audited := map[string]bool{}
	for _, x := range d.session.subscriptions {
		if strings.HasPrefix(x.prefix, inboxPrefix) && !audited[x.prefix] {
			audited[x.prefix] = true
			pick(d.random, d.w.devices.crowd).publish(message{topic: below(x.prefix, "audit"), qos: 2, retain: x.RetainAsPublished})
		}
	}
	for range 3 { // a packet identifier that the node has not forgotten swallows one
		d.publish(message{topic: d.mailbox + "echo", qos: 2})
	}
}
