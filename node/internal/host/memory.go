package host

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"runtime"
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// Shares of the memory limit that live data may take. The rest is needed for garbage between two collections, for the
// program's code and the kernel's socket buffers, and for loading the same data at the next start.
const (
	highShare     = 0.60
	criticalShare = 0.75
	hysteresis    = 0.05
	// garbageShare is how much may be allocated above the live data, or above highShare, before a collection is forced. Live data
	// can pass highShare by as much, which must leave room for small clients below criticalShare.
	garbageShare = 0.06
	// The soft limit of the Go runtime lies between these shares, and leaves room for programMemory if it can.
	minRuntimeShare, maxRuntimeShare = 0.80, 0.90
)

// programMemory is the resident size of the program's code and constants, which the Go runtime does not count.
const programMemory = 64 << 20

// runtimeLimit returns the soft limit of the Go runtime for a memory limit.
func runtimeLimit(limit uint64) int64 {
	total := float64(limit)
	return int64(min(max(total-programMemory, minRuntimeShare*total), maxRuntimeShare*total))
}

const (
	// fillRate is more than clients can make the heap grow, in bytes per second. It decides how often memory is sampled.
	fillRate    = 2 << 30
	minInterval = 20 * time.Millisecond
	maxInterval = time.Second
	// recheckInterval is the minimum time between collections that only look for memory that has been freed.
	recheckInterval = 2 * time.Second
)

// Paging turns messages into garbage all the time, and the runtime would let that grow as large as the live data. While queues
// move to or from disk, the garbage is therefore collected at a share of the live data, or at a minimum in bytes.
const (
	pagingGarbageShare = 1.0 / 6
	minPagingGarbage   = 16 << 20
	pagingInterval     = 100 * time.Millisecond
	// pagingPause is how long paging may pause before it counts as finished.
	pagingPause = 10 * time.Second
)

// lowest returns the lower of two limits, where 0 means none.
func lowest(a, b uint64) uint64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// LiveMemory returns the memory that was in use after the last garbage collection, in bytes.
func LiveMemory() uint64 {
	live, _ := readMemory()
	return live
}

// runtimeMetrics has the buffers for the Go runtime's metrics, so that reading them makes no garbage.
var runtimeMetrics = struct {
	sync.Mutex
	memory            []metrics.Sample
	collections, goal []metrics.Sample
}{
	memory: []metrics.Sample{
		{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}, {Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/unused:bytes"}, {Name: "/memory/classes/heap/objects:bytes"}, {Name: "/gc/heap/live:bytes"},
	},
	collections: []metrics.Sample{{Name: "/gc/cycles/total:gc-cycles"}},
	goal:        []metrics.Sample{{Name: "/gc/heap/goal:bytes"}},
}

// readMemory returns the memory that the Go runtime uses, without and with what was allocated since the last collection.
// Unlike the resident size, the first figure falls as soon as a queue has been delivered.
func readMemory() (live, allocated uint64) {
	runtimeMetrics.Lock()
	defer runtimeMetrics.Unlock()
	s := runtimeMetrics.memory
	metrics.Read(s)
	allocated = s[0].Value.Uint64() - s[1].Value.Uint64() - s[2].Value.Uint64() - s[3].Value.Uint64()
	objects := s[4].Value.Uint64()
	return allocated - objects + min(objects, s[5].Value.Uint64()), allocated
}

// countCollections returns the number of garbage collections that have finished.
func countCollections() uint64 { return readMetric(runtimeMetrics.collections) }

// readHeapGoal returns the size of the heap by which the runtime finishes its next collection.
func readHeapGoal() uint64 { return readMetric(runtimeMetrics.goal) }

func readMetric(s []metrics.Sample) uint64 {
	runtimeMetrics.Lock()
	defer runtimeMetrics.Unlock()
	metrics.Read(s)
	return s[0].Value.Uint64()
}

// afterCollection returns a channel that is closed after the next garbage collection.
func afterCollection() <-chan struct{} {
	done := make(chan struct{})
	runtime.AddCleanup(new(*byte), func(done chan struct{}) { close(done) }, done)
	return done
}

// A MemoryGuard tells an engine to restrict its clients before the process runs out of memory.
type MemoryGuard struct {
	// MayRest lets the guard rest with its node. Set it before Run, and only if the node is all that the process runs.
	MayRest bool

	engine      *engine.Engine
	limit       atomic.Uint64
	readLimit   func() uint64
	resized     chan struct{} // capacity 1
	read        func() (live, allocated uint64)
	collect     func()
	collections func() uint64
	heapGoal    func() uint64
	collected   func() <-chan struct{}
	paged       func() int64 // see engine.Backlog.Turnover
	listFiles   func() []string

	files       limitFiles
	filesReadAt time.Time
	limitReadAt time.Time
	pressure    engine.MemoryPressure
	recheck     time.Time // when to collect again under pressure
	reported    uint64    // the value of collections at the last call of SetMemoryUse
	lastPaged   int64
	pagedAt     time.Time // when lastPaged changed
}

// NewMemoryGuard returns a guard that follows a limit in bytes, which can change at any time. A limit of 0 at the start disables it.
func NewMemoryGuard(e *engine.Engine, readLimit func() uint64) *MemoryGuard {
	g := &MemoryGuard{
		engine: e, readLimit: readLimit, resized: make(chan struct{}, 1),
		read: readMemory, collect: runtime.GC, collections: countCollections, paged: e.Backlog().Turnover,
		heapGoal: readHeapGoal, collected: afterCollection, listFiles: listLimitFiles,
	}
	g.limit.Store(readLimit())
	return g
}

// Limit returns the limit in bytes.
func (g *MemoryGuard) Limit() uint64 { return g.limit.Load() }

// Resized returns a channel that receives a value after the limit has changed.
func (g *MemoryGuard) Resized() <-chan struct{} { return g.resized }

// followLimit reads the limit again if it may have changed, because a container can be resized while it runs. What the files do not
// show, such as the memory that other programs leave, is read once a minute, and whenever the limit restricts clients.
func (g *MemoryGuard) followLimit() {
	if time.Since(g.filesReadAt) < maxInterval/2 {
		return
	}
	g.filesReadAt = time.Now()
	isOld := time.Since(g.limitReadAt) > periodic.RestPeriod-maxInterval
	if g.files.hasChanged(g.listFiles) || isOld || g.pressure != engine.MemoryNormal {
		g.updateLimit()
	}
}

func (g *MemoryGuard) updateLimit() {
	g.limitReadAt = time.Now()
	if limit := g.readLimit(); limit > 0 && g.limit.Swap(limit) != limit { // 0 means that the files could not be read
		select {
		case g.resized <- struct{}{}:
		default: // a change is already pending
		}
	}
}

// Live returns the memory that the process needs without its garbage, in bytes.
func (g *MemoryGuard) Live() uint64 {
	live, _ := g.read()
	return live
}

// IdleMemory is about the most live data that a node has without sessions and messages.
const IdleMemory = 16 << 20

// RoomWhenEmpty returns how much data the node could take without memory pressure if it had none, or 0 if it has no limit.
func (g *MemoryGuard) RoomWhenEmpty() int64 {
	if g.Limit() == 0 {
		return 0
	}
	return max(int64(highShare*float64(g.Limit()))-int64(min(g.Live(), IdleMemory)), 1)
}

// Room returns how many more bytes of live data would reach the critical level. It is negative above that level.
func (g *MemoryGuard) Room() int64 {
	if g.Limit() == 0 {
		return math.MaxInt64
	}
	return int64(criticalShare*float64(g.Limit())) - int64(g.Live())
}

// Run samples memory until ctx ends.
func (g *MemoryGuard) Run(ctx context.Context) {
	if g.Limit() == 0 {
		return
	}
	defer g.files.close()
	timer := time.NewTimer(0)
	defer timer.Stop()
	var woken, collected <-chan struct{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-woken:
		case <-collected:
			collected = nil
		}
		if collected == nil && g.MayRest && g.engine.Scheduler().IsResting() {
			collected = g.collected() // before the sample, so that no collection is missed
		}
		wait := min(g.limitPagingGarbage(), g.sample())
		if woken = nil; collected != nil && g.canRest() {
			woken = g.engine.Scheduler().Next(minInterval)
			timer.Stop()
		} else if wait == maxInterval {
			timer.Reset(periodic.Until(wait))
		} else {
			timer.Reset(wait)
		}
	}
}

// canRest reports whether the guard may wait for the end of the node's rest, or for the next collection. Input that does not wake the node
// can still use memory, so that collection has to come well before the memory is short.
func (g *MemoryGuard) canRest() bool {
	isPaging := time.Since(g.pagedAt) <= pagingPause
	if !g.engine.Scheduler().IsResting() || isPaging || g.pressure != engine.MemoryNormal {
		return false
	}
	return float64(g.Live())+float64(g.heapGoal()) < highShare*float64(g.Limit())
}

// sample updates the engine's memory pressure and returns the time until the next sample.
func (g *MemoryGuard) sample() time.Duration {
	g.followLimit()
	live, allocated := g.shares()
	// Only a collection tells queued messages from garbage, and the runtime's next one may come too late. Under pressure
	// little is allocated, so it may also be minutes until the runtime notices that memory was freed.
	if allocated > max(live, highShare)+garbageShare || g.pressure != engine.MemoryNormal && time.Now().After(g.recheck) {
		began := time.Now()
		g.collect()
		g.recheck = time.Now().Add(max(recheckInterval, 20*time.Since(began)))
		live, allocated = g.shares()
	}
	if live > highShare && g.pressure == engine.MemoryNormal { // the limit may have been raised
		g.updateLimit()
		live, allocated = g.shares()
	}
	g.reportUse()
	g.setPressure(live)
	headroom := (max(live, highShare) + garbageShare - allocated) * float64(g.Limit())
	return min(max(time.Duration(headroom/fillRate*float64(time.Second)), minInterval), maxInterval)
}

// reportUse passes the result of each collection to the engine, once. The engine would otherwise free the same bytes again.
func (g *MemoryGuard) reportUse() {
	if n := g.collections(); n != g.reported {
		g.reported = n
		g.engine.SetMemoryUse(engine.MemoryUse{Live: int64(g.Live()), High: int64(highShare * float64(g.Limit())), Limit: int64(g.Limit())})
	}
}

// limitPagingGarbage collects the garbage of paging if there is enough, and returns the time until its next call.
func (g *MemoryGuard) limitPagingGarbage() time.Duration {
	if paged := g.paged(); paged != g.lastPaged {
		g.lastPaged, g.pagedAt = paged, time.Now()
	}
	if time.Since(g.pagedAt) > pagingPause {
		return maxInterval
	}
	if live, allocated := g.read(); float64(allocated-live) > max(pagingGarbageShare*float64(live), minPagingGarbage) {
		g.collect()
	}
	return pagingInterval
}

func (g *MemoryGuard) shares() (live, allocated float64) {
	l, a := g.read()
	return float64(l) / float64(g.Limit()), float64(a) / float64(g.Limit())
}

func (g *MemoryGuard) setPressure(live float64) {
	above := func(level engine.MemoryPressure, share float64) bool {
		return live > share || g.pressure >= level && live > share-hysteresis
	}
	next := engine.MemoryNormal
	if above(engine.MemoryCritical, criticalShare) {
		next = engine.MemoryCritical
	} else if above(engine.MemoryHigh, highShare) {
		next = engine.MemoryHigh
	}
	if next == g.pressure {
		return
	}
	g.pressure = next
	g.engine.SetMemoryPressure(next)
	if next == engine.MemoryNormal {
		g.engine.Alarms().Clear(alarm.MemoryLimit.ID())
		return
	}
	g.engine.Alarms().Update(alarm.MemoryLimit.New(fmt.Sprintf("Live data takes %.0f%% of the limit of %d MB. Until it is below %.0f%%, the largest users of memory cannot grow; %s. "+
		"Let clients receive their queued messages, delete unused sessions or retained messages, or give the node more memory.",
		live*100, g.Limit()>>20, (highShare-hysteresis)*100, cmp.Or(g.engine.Usage().Memory.Summary(), "no session or message takes any"))))
}
