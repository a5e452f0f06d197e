package host

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestMemoryGuardFollowsLiveData(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		e, err := engine.New(engine.Options{})
		testkit.Must(t, err)
		// Like the runtime, this heap knows what is live only after a collection.
		var held, garbage, measured uint64
		g := NewMemoryGuard(e, func() uint64 { return 100 })
		g.read = func() (uint64, uint64) { return measured, max(held, measured) + garbage }
		g.collect = func() { measured, garbage = held, 0 }
		for _, step := range []struct {
			held, garbage uint64
			want          engine.MemoryPressure
		}{
			{20, 70, engine.MemoryNormal},
			{71, 0, engine.MemoryHigh},
			{76, 0, engine.MemoryCritical},
			{72, 0, engine.MemoryCritical},
			{57, 0, engine.MemoryHigh},
			{54, 0, engine.MemoryNormal},
		} {
			held, garbage = step.held, step.garbage
			time.Sleep(recheckInterval + time.Second)
			g.sample()
			alarms := e.Alarms().List()
			if g.pressure != step.want || (len(alarms) > 0) != (step.want != engine.MemoryNormal) {
				t.Errorf("%d%% held: pressure %d with alarms %v, want %d", held, g.pressure, alarms, step.want)
			}
		}
	})
}

func TestGarbageIsCollectedEarlyOnlyWhilePaging(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		g := &MemoryGuard{}
		for _, step := range []struct {
			name          string
			pause         time.Duration
			paged         int64
			live, garbage uint64 // in MiB
			want          bool
		}{
			{"before any paging", 0, 0, 600, 300, false},
			{"a small heap", 0, 1, 20, 10, false},
			{"little garbage", 0, 2, 600, 50, false},
			{"between two rounds", time.Second, 2, 600, 300, true},
			{"after paging", time.Minute, 2, 600, 300, false},
		} {
			collected := false
			g.read = func() (uint64, uint64) { return step.live << 20, (step.live + step.garbage) << 20 }
			g.paged, g.collect = func() int64 { return step.paged }, func() { collected = true }
			time.Sleep(step.pause)
			g.limitPagingGarbage()
			if collected != step.want {
				t.Errorf("%s: collected is %t, want %t", step.name, collected, step.want)
			}
		}
	})
}

func TestMemoryGuardFollowsAResize(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		e, err := engine.New(engine.Options{})
		testkit.Must(t, err)
		limit := uint64(2000)
		g := NewMemoryGuard(e, func() uint64 { return limit })
		g.read, g.collect = func() (uint64, uint64) { return 200, 200 }, func() {}
		file := filepath.Join(t.TempDir(), "memory.max")
		g.listFiles = func() []string { return []string{file} }
		defer g.files.close()
		for _, step := range []struct {
			limit uint64
			want  engine.MemoryPressure
		}{{256, engine.MemoryCritical}, {2000, engine.MemoryNormal}} {
			limit = step.limit
			testkit.Must(t, os.WriteFile(file, fmt.Append(nil, limit), 0o600))
			time.Sleep(maxInterval)
			g.sample()
			if g.Limit() != limit || g.pressure != step.want || len(g.Resized()) != 1 {
				t.Fatalf("got the limit %d, pressure %d and %d notices, want %d, %d and 1", g.Limit(), g.pressure, len(g.Resized()), limit, step.want)
			}
			<-g.Resized()
		}
	})
}

func TestSampleMakesNoGarbage(t *testing.T) {
	e, err := engine.New(engine.Options{})
	testkit.Must(t, err)
	reads := 0
	g := NewMemoryGuard(e, func() uint64 { reads++; return 1 << 40 })
	defer g.files.close()
	g.sample()
	reads = 0
	if n := testing.AllocsPerRun(100, func() { g.filesReadAt = time.Time{}; g.sample() }); n > 0 || reads > 0 {
		t.Errorf("a sample makes %v allocations, and the limit was read %d times", n, reads)
	}
}

func TestMemoryGuardRests(t *testing.T) {
	type scene struct {
		*MemoryGuard
		collection  chan struct{}
		goal, pages atomic.Int64
	}
	for name, c := range map[string]struct {
		prepare, event func(s *scene)
		rests          bool
	}{
		"woken":             {event: func(s *scene) { s.engine.Wake() }, rests: true},
		"a collection":      {event: func(s *scene) { s.collection <- struct{}{} }, rests: true},
		"embedded":          {prepare: func(s *scene) { s.MayRest = false }},
		"a late collection": {prepare: func(s *scene) { s.goal.Store(150 << 20) }},
		"paging":            {prepare: func(s *scene) { s.paged = func() int64 { return s.pages.Add(1) } }},
	} {
		testkit.RunBubble(t, name, func(t *testing.T) {
			e, err := engine.New(engine.Options{MayRest: func() bool { return true }})
			testkit.Must(t, err)
			go e.Run(t.Context())
			var samples, live atomic.Uint64
			live.Store(10 << 20)
			s := &scene{MemoryGuard: NewMemoryGuard(e, func() uint64 { return 256 << 20 }), collection: make(chan struct{})}
			s.MayRest, s.collect, s.collected = true, func() {}, func() <-chan struct{} { return s.collection }
			s.heapGoal = func() uint64 { return uint64(s.goal.Load()) }
			s.read = func() (uint64, uint64) { return live.Load(), live.Load() }
			s.collections = func() uint64 { samples.Add(1); return 0 }
			if c.prepare != nil {
				c.prepare(s)
			}
			go s.Run(t.Context())
			synctest.Sleep(periodic.Until(time.Minute) + time.Minute + time.Second)
			samples.Store(0)
			if synctest.Sleep(10 * time.Minute); (samples.Load() == 10) != c.rests {
				t.Errorf("got %d samples in ten minutes", samples.Load())
			}
			if live.Store(200 << 20); c.event != nil {
				c.event(s)
			}
			if synctest.Sleep(100 * time.Millisecond); len(e.Alarms().List()) == 0 {
				t.Error("the guard has not noticed the flood")
			}
		})
	}
}

func TestCollectionIsReported(t *testing.T) {
	collected := afterCollection()
	runtime.GC()
	select {
	case <-collected:
	case <-time.After(testkit.Timeout):
		t.Error("the channel is still open")
	}
}
