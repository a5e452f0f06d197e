package engine_test

import (
	"testing"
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

// inOldSessionScene has offline sessions, each with a queue of the given size. "oldest" and "old" are open-ended, and have been offline
// for more than seven days. "asked" has been offline longest but has stated its expiry, and "recent" has just left.
func inOldSessionScene(t *testing.T, queued int, test func(t *testing.T, c *spaceScene)) {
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
		c.flood(0, "oldest", queued)
		wait(oneDay)
		leave(packet.V311, "old")
		c.flood(0, "old", queued)
		wait(8 * oneDay)
		leave(packet.V311, "recent")
		test(t, c)
	})
}

func TestOldSessionsEndOnlyIfThatHelps(t *testing.T) {
	const tenth = storeCapacity / 10
	grow := func(bytes int) func(*spaceScene) { return func(c *spaceScene) { c.flood(0, "recent", bytes) } }
	// Each session takes about 2 KB of memory.
	useMemory := func(limit int64, percents ...int64) func(*spaceScene) {
		return func(c *spaceScene) {
			for _, percent := range percents {
				c.nodes[0].e.SetMemoryUse(engine.MemoryUse{Live: limit * percent / 100, High: limit * 60 / 100, Limit: limit})
				c.settle()
			}
		}
	}
	for _, x := range []struct {
		name   string
		queued int
		load   func(*spaceScene)
		ended  int
	}{
		{"small sessions in a full store", 2000, grow(storeCapacity), 0},
		{"large sessions in a store with room", 2 * tenth, grow(2 * tenth), 0},
		{"until the store has room", 2 * tenth, grow(4 * tenth), 1},
		{"until they hold an eighth of the store", tenth, grow(storeCapacity), 1},
		{"all of them", 2 * tenth, grow(storeCapacity), 2},
		{"before a queue rejects messages", tenth, func(c *spaceScene) {
			c.subscriber("slow", refusingZone, 0, "slow")
			c.flood(0, "slow", 4*tenth+tenth/2)
		}, 1},
		{"beside a clean queue on disk", 2 * tenth, func(c *spaceScene) {
			c.nodes[0].connect(packet.V5, "viewer", clean).say(sub("viewer", 1))
			useMemory(1<<20, 52)(c)
			c.flood(0, "viewer", storeCapacity)
			if c.alarm(0, "store_large_queues") == "" {
				c.t.Error("the clean queue has not filled the store")
			}
		}, 0},
		{"small sessions in full memory", 0, useMemory(1<<20, 70, 70, 70), 0},
		{"large sessions in memory with room", 0, useMemory(8<<10, 50, 50, 50), 0},
		{"one high measurement of memory", 0, useMemory(8<<10, 50, 55, 50), 0},
		{"until the memory has room", 0, useMemory(8<<10, 55, 55, 55), 1},
		{"until they hold an eighth of the memory", 0, useMemory(24<<10, 70, 70, 70, 70, 70, 70, 70, 70, 70), 1},
	} {
		t.Run(x.name, func(t *testing.T) {
			inOldSessionScene(t, x.queued, func(t *testing.T, c *spaceScene) {
				x.load(c)
				c.settle()
				wantSessions(t, c.nodes[0], map[string]bool{"asked": true, "oldest": x.ended < 1, "old": x.ended < 2, "recent": true})
				if alarm := c.alarm(0, "sessions_reclaimed"); (alarm != "") != (x.ended > 0) {
					t.Errorf("got the alarm %q after %d sessions should have ended", alarm, x.ended)
				}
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
