package simulation

import (
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// An administrator manages the access of one device, whose username is its client ID. It works during faults too.
type administrator struct {
	w      *world
	random *rand.Rand
	client string
	device *device
}

var sanctions = []func(administrator){
	administrator.ban, administrator.deleteUser, administrator.denyTopics, administrator.deleteSession, administrator.kick, administrator.tryWrongPassword,
	administrator.changePassword, administrator.denyTopics,
}

// startAdministrator gives some of the devices a user, and applies random sanctions to them.
func (ds *devices) startAdministrator() {
	w, m := ds.w, ds.w.members[0]
	w.command(m, "users", "add", guestUser, password)
	w.command(m, "acl", "user", "set", guestUser, "deny all "+guardedPrefix+"#")
	w.history.update(func() {
		w.history.denials = append(w.history.denials, &denial{user: guestUser, prefix: guardedPrefix, imposed: span{0, now()}, lifted: notYet})
	})
	for _, d := range slices.Concat(ds.random[1:3], ds.crowd[:len(ds.crowd)/3]) {
		d.sanction = make(chan struct{})
		a := administrator{w, ds.newRandom(), d.hello.ClientID, d}
		d.hello.HasUsername, d.hello.Username = true, a.client
		d.hello.HasPassword, d.hello.Password = true, []byte(password)
		if d.will != nil && a.random.IntN(3) == 0 {
			d.will.topic, d.will.retain = guardedPrefix+a.client, false
		}
		d.order(func(d *device) { d.subscribe("", guardedPrefix, 2, nil) })
		w.command(m, "users", "add", a.client, password)
		ds.administrator.Go(func() { a.run(ds.sanctions) })
	}
	// A denial keeps its administrator busy for long, so deletions have some of their own.
	for _, d := range ds.crowd[len(ds.crowd)/3 : len(ds.crowd)/2] {
		d.sanction = make(chan struct{})
		a := administrator{w, ds.newRandom(), d.hello.ClientID, d}
		ds.administrator.Go(func() { a.run([]func(administrator){administrator.deleteSession}) })
	}
}

// run applies sanctions, mostly when the device is stirred.
func (a administrator) run(sanctions []func(administrator)) {
	for {
		select {
		case <-a.w.devices.active.Done():
			return
		case <-a.device.sanction:
		case <-time.After(between(a.random, time.Second, time.Minute)):
		}
		if a.random.IntN(2) == 0 {
			time.Sleep(between(a.random, 0, moveTime)) // the device may be logging in by then
			pick(a.random, sanctions)(a)
		}
	}
}

// try runs a command on a healthy node.
func (a administrator) try(args ...string) error {
	for ; a.w.ctx.Err() == nil; time.Sleep(pollInterval) {
		if m := a.w.balance(a.random, false); m != nil {
			_, err := m.ctl(args...)
			a.w.record("%s: ctl %s: error %v", m, strings.Join(args, " "), err)
			return err
		}
	}
	return a.w.ctx.Err()
}

// deny imposes a denial, and lifts it after a while. A command that has failed can take effect until the cluster is calm.
func (a administrator) deny(d *denial, impose, lift []string) {
	w, h := a.w, a.w.history
	d.user, d.imposed, d.lifted = a.client, begin(), notYet
	h.update(func() { h.denials = append(h.denials, d) })
	if a.try(impose...) == nil {
		h.update(func() { d.imposed.to = now() })
	} else {
		w.awaitCalm()
	}
	for range 1 + a.random.IntN(3) {
		periodic.Sleep(w.devices.active, between(a.random, answerTime, recheckTime+answerTime))
		if d.prefix != "" {
			a.device.order((*device).useGuarded)
		} else if !d.disconnects {
			a.device.order((*device).reconnect)
		}
	}
	time.Sleep(2 * spreadTime)
	h.update(func() { d.lifted = begin() })
	if a.try(lift...) != nil {
		for range 3 {
			w.awaitCalm()
			if err := a.try(lift...); err == nil || isRepetition(err) {
				break
			}
		}
	}
	h.update(func() { d.lifted.to = now() })
}

func (a administrator) ban() {
	kind := pick(a.random, []string{"client_id", "username"})
	a.deny(&denial{disconnects: true}, []string{"banned", "add", kind, a.client, "--disconnect", "--until", "1h"}, []string{"banned", "delete", kind, a.client})
}

func (a administrator) deleteUser() {
	a.deny(&denial{disconnects: true}, []string{"users", "delete", a.client, "--keep-sessions"}, []string{"users", "add", a.client, password})
}

func (a administrator) changePassword() {
	a.deny(&denial{disconnects: true}, []string{"users", "update", a.client, "another"}, []string{"users", "update", a.client, password, "--keep-connections"})
}

func (a administrator) denyTopics() {
	a.device.order((*device).useGuarded) // the node caches its decision
	a.deny(&denial{prefix: guardedPrefix}, []string{"acl", "user", "set", a.client, "deny all " + guardedPrefix + "#"}, []string{"acl", "user", "delete", a.client})
}

func (a administrator) deleteSession() { a.remove(true, "sessions", "delete", a.client) }
func (a administrator) kick()          { a.remove(false, "clients", "kick", a.client) }

func (a administrator) remove(deletes bool, command ...string) {
	h, r := a.w.history, &removal{span: begin(), client: a.client, deletes: deletes}
	h.update(func() {
		h.removals = append(h.removals, r)
		a.device.absence = pick(a.random, []time.Duration{0, 6 * time.Second, 6 * time.Second}) // a crash can then come before the next connection
	})
	err := a.try(command...)
	h.update(func() { r.to, r.succeeded = now(), err == nil })
}

// tryWrongPassword is not in the history, because it must not affect the device.
func (a administrator) tryWrongPassword() {
	m := a.w.balance(a.random, true)
	hello := load.Hello{ID: a.client, Clean: true, Login: load.Login{User: a.client, Password: "wrong", Dial: a.w.dial}}
	if c, _, err := load.Connect(m.Address(mqttPort), 5, hello); err == nil {
		a.w.t.Errorf("%s has accepted a wrong password for %s at %s", m, a.client, formatMoment(now()))
		c.Close()
	}
}
