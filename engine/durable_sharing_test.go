package engine_test

import (
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/store"
)

// wantLog is a store that notes the most urgent way in which a commit has been wanted.
type wantLog struct {
	*store.Memory
	wanted string
}

func (s *wantLog) Want(p engine.Position) {
	if p > s.Committed() {
		s.wanted = "at once"
	}
}

func (s *wantLog) WantShared(_ engine.Position, _ time.Duration, isAwaited bool) {
	if s.wanted == "" {
		s.wanted = map[bool]string{true: "shared", false: "shared, not awaited"}[isAwaited]
	}
}

func TestOnlyPatientAcknowledgmentsShareCommits(t *testing.T) {
	reading := pub("t", "x", 1, 1)
	then := func(p packet.Packet) func(*world, *wire) {
		return func(_ *world, device *wire) {
			device.say(reading)
			device.say(p)
		}
	}
	for name, tc := range map[string]struct {
		act  func(w *world, device *wire)
		want string
	}{
		"idle device":      {func(_ *world, d *wire) { d.say(reading) }, "shared"},
		"retained message": {func(_ *world, d *wire) { d.say(retained("other", "x", 1, 1)) }, "shared"},
		"QoS 0, upgraded":  {func(_ *world, d *wire) { d.say(pub("upgraded/1", "x", 0, 0)) }, "shared, not awaited"},
		"after a CONNACK": {func(w *world, _ *wire) {
			d := w.connect(packet.V5, "new", clean)
			w.pass(499 * time.Millisecond)
			d.say(reading)
		}, "at once"},
		"after a PUBACK": {func(w *world, d *wire) {
			d.say(reading)
			w.commit()
			w.pass(499 * time.Millisecond)
			d.say(reading)
		}, "at once"},
		"two in one read":  {func(_ *world, d *wire) { d.say(reading, pub("t", "x", 1, 2)) }, "at once"},
		"a second message": {then(pub("t", "x", 1, 2)), "at once"},
		"an unstored one":  {then(pub("nobody", "x", 1, 2)), "at once"},
		"PINGREQ":          {then(&packet.Pingreq{}), "at once"},
		"SUBSCRIBE":        {then(sub("a", 0)), "at once"},
		"DISCONNECT":       {then(&packet.Disconnect{}), "at once"},
		"QoS 2":            {func(_ *world, d *wire) { d.say(pub("t", "x", 2, 1)) }, "at once"},
		"a QoS 2 delivery": {func(_ *world, d *wire) { d.say(pub("upgraded/2", "x", 1, 1)) }, "at once"},
		"a takeover": {func(w *world, d *wire) {
			d.say(reading)
			w.connect(packet.V5, "device", clean)
		}, "at once"},
		"no delay": {func(w *world, d *wire) {
			setAckDelay(w, 0)
			d.say(reading)
		}, "at once"},
	} {
		t.Run(name, func(t *testing.T) {
			w, log := newWorld(t), &wantLog{}
			z := engine.DefaultZone()
			z.UpgradeQoS = true
			w.zones = map[string]engine.Zone{engine.DefaultZoneName: z}
			w.wrap = func(m *store.Memory) engine.Store {
				log.Memory = m
				return log
			}
			w.crash(0)
			setAckDelay(w, 20*time.Millisecond)
			backEnd, device := w.connect(packet.V5, "back end"), w.connect(packet.V5, "device", clean)
			backEnd.say(sub("t", 1), sub("upgraded/1", 1), sub("upgraded/2", 2))
			w.commit()
			w.pass(500 * time.Millisecond)
			device.all()
			backEnd.all()
			log.wanted = ""
			tc.act(w, device)
			if log.wanted != tc.want {
				t.Errorf("the commit is wanted %q, want %q", log.wanted, tc.want)
			}
			if name == "idle device" {
				backEnd.want("PUBLISH t=x q1 #1")
				device.want()
				w.commit()
				device.want("PUBACK #1")
			}
		})
	}
}

func setAckDelay(w *world, delay time.Duration) {
	s := w.e.Settings()
	s.AckDelay = delay
	if err := w.e.Configure(s); err != nil {
		w.t.Fatal(err)
	}
}
