package engine_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// litteredStore is a store in memory whose garbage the test controls.
type litteredStore struct {
	*store.Memory
	full, congested atomic.Bool
	bytes, read     atomic.Int64 // its size, and what has been read from page files
}

func (s *litteredStore) Congested() bool { return s.congested.Load() }

func (s *litteredStore) Stats() engine.StoreStats { return engine.StoreStats{Bytes: s.bytes.Load()} }

func (s *litteredStore) Err() error {
	if s.full.Load() {
		return engine.ErrStoreFull
	}
	return s.Memory.Err()
}

func (s *litteredStore) ReadPageFile(ctx context.Context, file uint64, parts []engine.FilePart) error {
	for _, p := range parts {
		s.read.Add(int64(len(p.Data)))
	}
	return s.Memory.ReadPageFile(ctx, file, parts)
}

// restoreScene is one node with a litteredStore. It runs in a synctest bubble.
type restoreScene struct {
	*streamScene
	store *litteredStore
}

func inRestoreScene(t *testing.T, test func(t *testing.T, c *restoreScene)) {
	forcePaging(t, 1<<20)
	testkit.Bubble(t, func(t *testing.T) {
		c := &restoreScene{}
		c.streamScene = &streamScene{t: t, moveScene: newScene(t, 1, func(m *testCluster) {
			m.nodes[0].wrap = func(m *store.Memory) engine.Store {
				c.store = &litteredStore{Memory: m}
				return c.store
			}
			m.nodes[0].crash(0)
		})}
		test(t, c)
	})
}

func (c *restoreScene) begin() *engine.Restore {
	r := c.holdAll(c.t)[0].Restore(c.nodes[0].e.NextStamp())
	c.t.Cleanup(r.Close)
	return r
}

// add calls r.Add, and calls tick once per step meanwhile. It returns how long that took.
func (c *restoreScene) add(r *engine.Restore, tick func(elapsed time.Duration), items ...engine.BackupItem) (time.Duration, error) {
	began, done := time.Now(), make(chan error, 1)
	go func() { done <- r.Add(c.t.Context(), items) }()
	for c.step(); len(done) == 0; c.step() {
		if tick != nil {
			tick(time.Since(began))
		}
	}
	return time.Since(began), <-done
}

func restoredSession(id string) engine.BackupItem {
	return engine.BackupItem{Kind: engine.BackupSession, Session: &engine.StoredSession{ClientID: id, Expiry: 3600}}
}

func numberedMessage(payload string) engine.BackupItem {
	return engine.BackupItem{Kind: engine.BackupMessage, Message: &engine.Message{Topic: "t", QoS: 1, Payload: []byte(payload), At: time.Now()}}
}

func numberedDelivery(n uint64) engine.BackupItem {
	return engine.BackupItem{Kind: engine.BackupDelivery, Delivery: engine.StoredDelivery{QoS: 1, Message: n}}
}

func TestRestoreWaitsWhileTheCleanerMakesProgress(t *testing.T) {
	inRestoreScene(t, func(t *testing.T, c *restoreScene) {
		const cleaning = 17 * time.Second
		r, s := c.begin(), c.store
		for name, state := range map[string]*atomic.Bool{"congested": &s.congested, "full": &s.full} {
			state.Store(true)
			s.bytes.Store(int64(cleaning))
			took, err := c.add(r, func(elapsed time.Duration) {
				s.bytes.Store(int64(cleaning - elapsed))
				state.Store(elapsed < cleaning)
			}, restoredSession(name))
			if err != nil || took < cleaning {
				t.Errorf("%s: got %v after %v", name, err, took)
			}
		}
		s.congested.Store(true)
		_, first := c.add(r, nil, restoredSession("a"))
		if took, err := c.add(r, nil, restoredSession("b")); first != nil || err != nil || took > time.Second {
			t.Errorf("with lasting congestion: got %v, and %v after %v", first, err, took)
		}
		s.full.Store(true)
		if _, err := c.add(r, nil, restoredSession("c")); !errors.Is(err, engine.ErrStoreFull) {
			t.Errorf("with a store that stays full: got %v", err)
		}
	})
}

func TestRestoreDoesNotBlockTheCleanerOfAFullStore(t *testing.T) {
	inRestoreScene(t, func(t *testing.T, c *restoreScene) {
		r := c.begin()
		_, err := c.add(r, nil, restoredSession("a"), numberedMessage("shared"), numberedDelivery(1))
		testkit.Must(t, err)
		c.store.full.Store(true)
		go func() { c.store.full.Store(!c.store.Clean()) }()
		_, err = c.add(r, nil, restoredSession("b"), numberedDelivery(1), engine.BackupItem{Kind: engine.BackupRoundEnd})
		testkit.Must(t, err)
		c.crash(0, 0)
		c.back(0)
		for _, id := range []string{"a", "b"} {
			c.want(c.replayer(id, 0), "shared")
		}
	})
}

func TestBackupReadsBroadcastsOnce(t *testing.T) {
	inRestoreScene(t, func(t *testing.T, c *restoreScene) {
		const clients, messages, size = 30, 10, 10_000
		var items []engine.BackupItem
		for n := range messages {
			items = append(items, numberedMessage(strings.Repeat(fmt.Sprint(n), size)))
		}
		for i := range clients {
			items = append(items, restoredSession(fmt.Sprint("device", i)))
			for n := range uint64(messages) {
				items = append(items, numberedDelivery(n+1))
			}
		}
		h := c.holdAll(t)[0]
		_, err := c.add(h.Restore(c.nodes[0].e.NextStamp()), nil, append(items, engine.BackupItem{Kind: engine.BackupRoundEnd})...)
		testkit.Must(t, err)
		c.store.read.Store(0)
		items = snapshots(t, h)
		if read := c.store.read.Load(); read < messages*size || read > 3*messages*size {
			t.Errorf("read %d bytes for %d", read, messages*size)
		}
		if bodies, deliveries := countKind(items, engine.BackupMessage), countKind(items, engine.BackupDelivery); bodies != messages || deliveries != clients*messages {
			t.Errorf("got %d messages and %d deliveries", bodies, deliveries)
		}
	})
}
