package sn_test

import (
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// sleeper is a device with a persistent session, a will and a subscription to "ab" that sleeps for two hours. The
// zone lets a session expire after that time, but the device has until the third hour.
func (w *world) sleeper() device {
	w.mqtt.Subscribe("will")
	return w.device("d", will).subscribe("ab", qos1).send(DISCONNECT, 7200).want(DISCONNECT)
}

func TestSleepSurvivesRestart(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		w.sleeper()
		w.say("ab", 1, "before")
		w.Restart()
		w.say("ab", 1, "after")
		time.Sleep(150 * time.Minute)
		d := w.stranger().send(PINGREQ, "d").want(DISCONNECT).send(CONNECT, lasting, version, 60, "d").want(CONNACK, ok)
		d.take(dup|short, "ab", "before").take(short, "ab", "after").send(DISCONNECT)
		time.Sleep(time.Hour)
		w.silent("the device was never lost")
	})
}

func TestWillOfSleeper(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*world, device)
		due    time.Duration
	}{
		"oversleeps": {func(*world, device) {}, 3 * time.Hour},
		"restart":    {func(w *world, _ device) { w.Restart() }, 3 * time.Hour},
		"wakes up and restart": {func(w *world, d device) {
			d.send(CONNECT, lasting, version, 60, "d").want(CONNACK, ok)
			w.Restart()
		}, 0},
		"kick": {func(w *world, _ device) { testkit.Must(w.t, w.Engine.Kick("d")) }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, w *world) {
				c.change(w, w.sleeper())
				if c.due > 0 {
					time.Sleep(c.due - time.Minute)
					w.silent("it may still wake up")
					time.Sleep(time.Minute)
				}
				w.mqtt.Want("will", "gone")
			})
		})
	}
}

func TestAddressOfSleeperIsReused(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		other := w.sleeper().send(CONNECT, clean, version, 60, "other").want(CONNACK, ok)
		w.say("ab", 0, "0")
		w.device("d", lasting).want(PUBLISH, short, "ab", 0, "0")
		other.quiet().send(PINGREQ).want(PINGRESP)
		w.silent("the sleeping device was not lost")
	})
}

func TestConnectFlagsOfSleeper(t *testing.T) {
	for _, flags := range []byte{clean, will, clean | will} {
		run(t, func(t *testing.T, w *world) {
			w.mqtt.Subscribe("new")
			d := w.device("d", clean).send(SUBSCRIBE, qos1, 1, "a/b").want(SUBACK, qos1, firstID, 1, ok).send(DISCONNECT, 60).want(DISCONNECT)
			w.say("a/b", 1, "old")
			d.send(CONNECT, flags, version, 10, "d")
			if flags&will != 0 {
				d.want(WILLTOPICREQ).send(WILLTOPIC, qos0, "new").want(WILLMSGREQ).send(WILLMSG, "gone")
			}
			d.want(CONNACK, ok)
			if flags&clean == 0 {
				d.learn(firstID, "a/b", ok).take(0, firstID, "old")
			}
			d.quiet()
			if flags&will != 0 {
				w.mqtt.Want("new", "gone")
			}
		})
	}
}

func TestExpiryWhileAsleep(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		d := w.sleeper()
		for _, m := range []engine.Message{{QoS: 1}, {QoS: 0}} {
			m.Topic, m.HasExpiry, m.Expiry = "ab", true, 10
			_, err := w.Engine.Publish(&m)
			testkit.Must(t, err)
		}
		w.say("ab", 1, "fresh")
		time.Sleep(11 * time.Second)
		d.send(PINGREQ, "d").take(short, "ab", "fresh").want(PINGRESP)
		w.wantDropped("expired", 2)
	})
}
