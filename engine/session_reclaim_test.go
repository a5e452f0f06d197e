package engine_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const oneDay = 24 * time.Hour

// extendSessions gives the default zone of w open-ended sessions, from its next start.
func extendSessions(w *world) {
	z := engine.DefaultZone()
	z.ExtendSessions, z.MaxQueueLen, z.MaxQueueBytes = true, engine.DefaultQueueLen, engine.DefaultQueueBytes
	w.zones = map[string]engine.Zone{engine.DefaultZoneName: z}
}

// leaveSession subscribes a persistent session, and disconnects its client.
func leaveSession(w *world, v packet.Version, id, filter string, change ...func(*packet.Connect)) {
	p := w.connect(v, id, change...)
	p.say(sub(filter, 1))
	w.commit()
	p.hangUp()
	w.commit()
}

// stayDown restarts the node after the given time.
func stayDown(w *world, d time.Duration) {
	w.commit()
	w.skip(d)
	w.crash(0)
	w.pass(time.Second)
}

func wantSessions(t *testing.T, w *world, want map[string]bool) {
	t.Helper()
	for id, exists := range want {
		if _, got := w.e.Session(id); got != exists {
			t.Errorf("the session %s exists: %v, want %v", id, got, exists)
		}
	}
}

func expiryOf(seconds uint32) func(*packet.Connect) {
	return func(p *packet.Connect) { p.SessionExpiry = seconds }
}

func TestMQTT3SessionLastsAsLongAsAnMQTT5SessionMay(t *testing.T) {
	w := newWorld(t)
	extendSessions(w)
	w.crash(0)
	leaveSession(w, packet.V311, "device", "t")
	leaveSession(w, packet.V5, "week", "t", expiryOf(7*24*3600))
	w.send("t")
	stayDown(w, 364*oneDay)
	wantSessions(t, w, map[string]bool{"device": true, "week": false})
	if s, _ := w.e.Session("device"); s.QueueLen != 1 || s.Expiry != 365*24*3600 {
		t.Errorf("got %d messages and an expiry of %d s, want 1 and a year", s.QueueLen, s.Expiry)
	}
	stayDown(w, 2*oneDay)
	wantSessions(t, w, map[string]bool{"device": false})
}

func TestShortageEndsOnlyOldOpenEndedSessions(t *testing.T) {
	for name, shortage := range map[string]func(*spaceScene){
		"disk":   func(c *spaceScene) { c.flood(0, "recent", storeCapacity/4) },
		"memory": func(c *spaceScene) { c.nodes[0].e.SetMemoryPressure(engine.MemoryHigh) },
	} {
		t.Run(name, func(t *testing.T) {
			inSpaceScene(t, 1, func(t *testing.T, c *spaceScene) {
				w := c.nodes[0]
				z := w.zones[engine.DefaultZoneName]
				z.ExtendSessions = true
				w.zones[engine.DefaultZoneName] = z
				c.restart(0)
				leave := func(v packet.Version, id string, change ...func(*packet.Connect)) {
					p := w.connect(v, id, change...)
					c.settle()
					p.say(sub(id, 1))
					c.settle()
					p.hangUp()
					c.settle()
				}
				wait := func(d time.Duration) {
					w.skip(d)
					c.restart(0)
					c.settle()
				}
				leave(packet.V5, "asked", expiryOf(365*24*3600+7))
				leave(packet.V311, "oldest")
				c.flood(0, "oldest", storeCapacity/3)
				wait(oneDay)
				leave(packet.V311, "old")
				wait(8 * oneDay)
				leave(packet.V311, "recent")
				wantSessions(t, w, map[string]bool{"oldest": true})

				shortage(c)
				synctest.Wait()
				wantSessions(t, w, map[string]bool{"asked": true, "oldest": false, "old": true, "recent": true})
				if c.alarm(0, "sessions_reclaimed") == "" {
					t.Error("no alarm was raised")
				}
				w.e.SetMemoryPressure(engine.MemoryCritical)
				for range 20 {
					c.settle()
				}
				wantSessions(t, w, map[string]bool{"asked": true, "old": false, "recent": true})
			})
		})
	}
}

func TestJobsOfAnOpenEndedSessionPassOnAfterSevenDays(t *testing.T) {
	w := newWorld(t)
	extendSessions(w)
	w.crash(0)
	worker := w.connect(packet.V311, "worker")
	worker.say(sub("$share/g/t", 1))
	w.commit()
	_, err := w.e.Publish(&engine.Message{Topic: "t", Payload: []byte("job"), QoS: 1})
	testkit.Must(t, err)
	worker.hangUp()
	leaveSession(w, packet.V5, "other", "$share/g/t", expiryOf(packet.SessionNeverExpires))
	for _, step := range []struct {
		after time.Duration
		jobs  int
	}{{6 * oneDay, 0}, {oneDay, 1}} {
		stayDown(w, step.after)
		if s, _ := w.e.Session("other"); s.QueueLen != step.jobs {
			t.Errorf("the other member has %d jobs after another %v, want %d", s.QueueLen, step.after, step.jobs)
		}
	}
	wantSessions(t, w, map[string]bool{"worker": true})
}
