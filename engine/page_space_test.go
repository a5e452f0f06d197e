package engine_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// smallStore has room for a megabyte.
type smallStore struct{ *store.Memory }

func (smallStore) PageSpace() (capacity, fileSize int64) { return 1 << 20, 0 }

func TestLargestQueueGivesUpSpace(t *testing.T) {
	for _, refuse := range []bool{false, true} {
		testkit.Bubble(t, func(t *testing.T) {
			w := &world{t: t, m: store.NewMemory(false), clock: time.Now()}
			w.wrapped = smallStore{w.m}
			w.boot()
			w.e.Backlog().SetMemory(4 << 20)
			defer func() { testkit.Must(t, w.e.Close(t.Context())) }()
			z := engine.DefaultZone()
			z.RefuseWhenFull = refuse
			testkit.Must(t, w.e.SetZone("external", z))
			fill := func(id string, n uint16) {
				s, p := w.connect(packet.V5, id), w.connect(packet.V5, "to-"+id)
				s.say(sub(id, 1))
				w.commit()
				s.hangUp()
				for i := range n {
					p.say(pub(id, fmt.Sprintf("%10000d", i), 1, i+1))
					w.commit()
				}
				engine.PageOutAll(w.e)
			}
			fill("forgotten", 85)
			engine.SetCrowded(w.e, true)
			engine.CheckSpace(w.e)
			w.wantOnDisk("forgotten", 85)
			fill("other", 15)
			engine.CheckSpace(w.e)

			forgotten, _ := w.e.VitalsOf("forgotten")
			other, _ := w.e.VitalsOf("other")
			dropped := w.e.Metrics()[engine.MessagesDropped]
			if refuse && forgotten.Queue != 85 || !refuse && (other.Queue != 15 || dropped < 10 || dropped > 15 || int(dropped)+forgotten.Queue != 85) {
				t.Errorf("refuse is %t: got queues of %d and %d messages, and %d dropped", refuse, forgotten.Queue, other.Queue, dropped)
			}
		})
	}
}

func TestBackupHasPagedBroadcastOnce(t *testing.T) {
	paged(t, 1, 64<<20, "from/p", func(t *testing.T, m *fabric, _, p *roamer) {
		for i := range 10 {
			r := m.roamer(fmt.Sprint("r", i))
			r.enter(0)
			r.subscribe("from/p", 2)
			r.giveUp()
		}
		p.padding = 2000
		p.publishMany(5)
		engine.PageOutAll(m.nodes[0].e)
		queued, _ := m.nodes[0].e.VitalsOf("r3")
		items, bodies := snapshots(t, m.holdAll(t)...), 0
		for _, x := range items {
			if x.Message != nil {
				bodies++
			}
		}
		if bodies > 2*5 {
			t.Errorf("the backup has %d copies of 5 messages", bodies)
		}
		restored, _ := restoreOn(t, time.Minute, items)
		if v, _ := restored.nodes[0].e.VitalsOf("r3"); v.Oldest.Sub(queued.Oldest).Abs() > time.Second {
			t.Errorf("the oldest message is from %v, want %v", v.Oldest, queued.Oldest)
		}
		restored.resume("r3").all(p)
	})
}

func TestBackupNamesTheDamagedQueue(t *testing.T) {
	paged(t, 1, 1, "from/p", func(t *testing.T, m *fabric, _, p *roamer) {
		p.publishMany(30)
		testkit.Must(t, m.nodes[0].m.RemovePageFiles(t.Context(), []uint64{1}))
		snapshot, err := m.holdAll(t)[0].Snapshot()
		testkit.Must(t, err)
		defer snapshot.Close()
		for range snapshot.Items("n0") {
		}
		if err := snapshot.Err(); err == nil || !strings.Contains(err.Error(), `client "s"`) {
			t.Errorf("got %v", err)
		}
	})
}

func TestPagedOutboxDoesNotFloodItsLink(t *testing.T) {
	paged(t, 2, 1<<20, "unused", func(t *testing.T, m *fabric, _, _ *roamer) {
		const messages, size = 100, 64 << 10
		w := m.nodes[0]
		o := w.e.Outbox("o")
		o.AllowPaging()
		for i := range messages {
			testkit.Must(t, o.Put(&engine.Message{Topic: "t", QoS: 2, Payload: fmt.Appendf(nil, "%*d", size, i)}, nil))
			w.commit()
		}
		for range messages { // the other node acknowledges nothing meanwhile
			o.PassOn("n1")
			w.commit()
		}
		if passed := messages - o.Info().Len; passed == 0 || passed*size > 2<<20 {
			t.Errorf("the link has %d of %d messages", passed, messages)
		}
		m.until("the other messages", func() bool { o.PassOn("n1"); return m.nodes[1].e.Outbox("o").Info().Len == messages })
	})
}
