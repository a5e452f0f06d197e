package simulation

import (
	"fmt"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// An action is something that a connected device does. The history is locked meanwhile.
type action func(*device)

var (
	publishing = []action{
		(*device).publishData, (*device).publishBurst, (*device).publishJob, (*device).publishExpiring, (*device).publishDelayed,
		(*device).retain, (*device).retainExpiring, (*device).deleteRetained, (*device).contestRetained,
		(*device).askForReplies, (*device).crossRetained, (*device).addSubscription, (*device).replaceOnce, (*device).cancelReplies,
	}
	roaming = []action{(*device).reconnect, (*device).interrupt, (*device).stayAway}
	// forgetting are the actions that end what a device is owed. Only some devices use them.
	forgetting = []action{(*device).changeSubscription, (*device).removeSubscription, (*device).startClean, (*device).switchUser}
)

const (
	jobTopic      = "jobs/next" // for the share group and the outbox
	guardedPrefix = "data/0/"   // access rules deny it to guestUser, and at times to other users
	guestUser     = "guest"
	liveOnly      = "/live/"   // ends the prefixes whose subscribers decline retained messages
	catalogPrefix = "catalog/" // its retained messages never change
)

var commonPrefixes = []string{guardedPrefix, "data/1/", "data/2/", "state/0/", "state/1/"}

func (d *device) pickQoS() packet.QoS { return pick(d.random, []packet.QoS{0, 1, 1, 2, 2}) }

func (d *device) pickReliableQoS() packet.QoS { return pick(d.random, []packet.QoS{1, 2}) }

func (d *device) newData() message {
	return message{topic: fmt.Sprintf("data/%d/x", d.random.IntN(3)), qos: d.pickQoS()}
}

// newState returns a retained message. Some topics change often, and others rarely.
func (d *device) newState() message {
	return message{topic: fmt.Sprintf("state/%d/%d", d.random.IntN(2), d.random.IntN(1+d.random.IntN(stateTopics))), qos: d.pickQoS(), retain: true}
}

func (d *device) publishData() { d.publish(d.newData()) }
func (d *device) publishJob()  { d.publish(message{topic: jobTopic, qos: d.pickReliableQoS()}) }
func (d *device) retain()      { d.publish(d.newState()) }

func (d *device) publishBurst() {
	m := d.newData()
	m.padding = d.w.devices.padding
	for range 2 + d.random.IntN(1+d.random.IntN(60)) {
		m.qos = d.pickQoS()
		d.publish(m)
	}
}

func (d *device) publishExpiring() {
	m := d.newData()
	m.expiry = pick(d.random, []uint32{2, 10, longExpiry})
	d.publish(m)
}

func (d *device) publishDelayed() {
	m := d.newData()
	m.delay, m.qos = pick(d.random, []uint32{1, 6, 20}), d.pickReliableQoS()
	d.publish(m)
}

func (d *device) retainExpiring() {
	m := d.newState()
	m.expiry = pick(d.random, []uint32{1, 2, 10, longExpiry})
	d.publish(m)
}

func (d *device) deleteRetained() {
	m := d.newState()
	m.deletes = true
	d.publish(m)
}

// replaceOnce retains a message on a new topic, and makes the last change of an earlier one. No later message hides a mistake.
func (d *device) replaceOnce() {
	ds := d.w.devices
	m := message{topic: fmt.Sprint("archive/", ds.archived), qos: d.pickReliableQoS(), retain: true}
	switch d.random.IntN(5) {
	case 0, 1:
		m.deletes = true
	case 2:
		m.expiry = 1
	}
	d.publish(m)
	d.prepareArchive(ds.archived + archiveTopics)
	ds.archived++
}

// prepareArchive leaves a retained message or a tombstone for replaceOnce.
func (d *device) prepareArchive(i int) {
	m := message{topic: fmt.Sprint("archive/", i), qos: 1, retain: true}
	d.publish(m)
	if i%4 == 0 {
		m.deletes = true
		d.publish(m)
	}
}

// orderPublish has any device publish a message at once.
func (d *device) orderPublish(m message) {
	pick(d.random, d.w.devices.random).order(func(other *device) { other.publish(m) })
}

func (d *device) contestRetained() {
	m := d.newState()
	d.publish(m)
	m.deletes = d.random.IntN(4) == 0
	d.orderPublish(m)
}

// newPrefix returns a prefix for which no node has a route.
func (d *device) newPrefix() string {
	ds := d.w.devices
	ds.prefixes++
	return fmt.Sprint(inboxPrefix, ds.prefixes, pick(d.random, []string{"/", "/", "/exact", "/exact", liveOnly}))
}

// askForReplies has other devices publish to a new subscription as soon as it is acknowledged.
func (d *device) askForReplies() {
	d.subscribe("", d.newPrefix(), 2, func(x *subscription) { d.orderReplies(x.prefix) })
}

func (d *device) orderReplies(prefix string) { d.publishEverywhere(below(prefix, "reply")) }

// cancelReplies replaces a subscription that only this action uses. Other devices publish to the old one after the UNSUBACK, and later again.
func (d *device) cancelReplies() {
	if old := d.cancelable; old != "" && len(d.session.subscriptions) > 0 {
		d.unsubscribe(old, func() { d.orderReplies(old) })
		d.orderPublish(message{topic: below(pick(d.random, d.session.subscriptions).prefix, "reply"), qos: 1})
	}
	d.renewCancelable()
}

func (d *device) renewCancelable() {
	d.cancelable = d.newPrefix()
	d.subscribe("", d.cancelable, 2, nil)
}

// crossRetained subscribes to a topic at the moment at which another device retains a message on it.
func (d *device) crossRetained() {
	prefix := d.newPrefix()
	d.subscribe("", prefix, 2, nil)
	pick(d.random, d.w.devices.random).publish(message{topic: below(prefix, "config"), qos: d.pickReliableQoS(), retain: true})
}

// addSubscription makes or repeats a subscription, with the QoS that the device always uses for it.
func (d *device) addSubscription() {
	i := d.random.IntN(len(commonPrefixes))
	d.subscribe("", commonPrefixes[i], packet.QoS(2-i%2), nil)
}

func (d *device) changeSubscription() {
	d.subscribe("", pick(d.random, commonPrefixes), d.pickQoS(), nil)
}
func (d *device) removeSubscription() { d.unsubscribe(pick(d.random, commonPrefixes), func() {}) }

func (d *device) reconnect() { d.link.end(pick(d.random, []ending{dropped, disconnected, abandoned})) }

// interrupt breaks the connection in the middle of the next exchanges.
func (d *device) interrupt() {
	d.link.dropAfter = 1 + d.random.IntN(5)
	d.publishData()
	d.orderPublish(d.newData())
}

func (d *device) stayAway() {
	if d.random.IntN(2) == 0 {
		d.absence = between(d.random, time.Second, pick(d.random, []time.Duration{5 * time.Second, 20 * time.Second, 2 * time.Minute}))
		d.link.end(pick(d.random, []ending{dropped, disconnected, silenced}))
	}
}

// startClean makes the next connection a clean start, whatever ends this one.
func (d *device) startClean() {
	// Without replication, the old session can reappear.
	if d.hello.Version == packet.V5 && !d.w.history.unreplicated {
		d.hello.CleanStart = true
	}
}

// switchUser resumes the session as a user who has fewer rights, or returns to the device's own user.
func (d *device) switchUser() {
	if d.hello.HasUsername {
		d.hello.Username = pick(d.random, []string{d.hello.ClientID, guestUser})
		d.stayAway()
	}
}

// useGuarded tries everything that an access rule can deny, and has another device publish there too.
func (d *device) useGuarded() {
	m := message{topic: guardedPrefix + "x", qos: d.pickReliableQoS(), delay: pick(d.random, []uint32{0, 0, 1})}
	if m.delay == 0 && d.random.IntN(2) == 0 {
		m.topic, m.retain = guardedPrefix+"state", true
	}
	d.publish(m)
	d.orderPublish(m)
	if d.random.IntN(2) == 0 {
		d.subscribe("", guardedPrefix, 2, nil)
	}
}
