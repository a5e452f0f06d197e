package engine

import (
	"math"
	"runtime"
	"sync"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
)

var pagerWork sync.Map // by engine: its work at the last call of AwaitPager

// WatchCommits lets AwaitPager notice that a call from another pager is waiting for a commit of e.
func WatchCommits(e *Engine) { pagerWork.LoadOrStore(e, int64(0)) }

// AwaitPager pages out whatever can be, and waits until the pager is idle or may be waiting for a commit. It reports whether
// any messages have moved since the last call.
func AwaitPager(e *Engine) bool {
	p := &e.pager
	WatchCommits(e)
	p.grow(p.budget.Load())
	for ; ; runtime.Gosched() {
		p.mu.Lock()
		other := p.loaders > 0 || p.tidying.isRunning() || p.lending.isRunning()
		writing := p.pagingOut.isRunning() // last, because the others can start it without p.mu
		work := p.stats.PagedIn + p.stats.PagedOut
		p.mu.Unlock()
		if !writing && (!other || isCommitAwaited()) {
			before, _ := pagerWork.Swap(e, work)
			return before != work
		}
	}
}

func isCommitAwaited() (awaited bool) {
	for key := range pagerWork.Range {
		du := &key.(*Engine).durable
		du.mu.Lock()
		awaited = awaited || len(du.callers) > 0
		du.mu.Unlock()
	}
	return awaited
}

// DelayPaging keeps a round of paging out from beginning while f runs.
func DelayPaging(e *Engine, f func()) {
	t := &e.pager.pagingOut
	t.mu.Lock()
	wasPausing := t.pausing
	t.pausing = true
	t.mu.Unlock()
	f()
	t.mu.Lock()
	t.pausing = wasPausing
	isWanted := t.again
	t.mu.Unlock()
	if isWanted {
		t.start()
	}
}

// StopPager ends the background work of an engine that a test has abandoned.
func StopPager(e *Engine) {
	e.cancel()
	pagerWork.Delete(e)
}

// StopCopying keeps borrowed pages on their lender, as a nearly full store does if the lender is a guest.
func StopCopying(e *Engine) {
	e.space.nearlyFull.Store(true)
	for _, s := range e.links.sessions() {
		s.link.guest.Store(true)
	}
}

// PageOutAll pages out whatever can be, however little memory it takes.
func PageOutAll(e *Engine) {
	w := e.pager.newWriter()
	w.room = maxPageFile
	for _, s := range e.pager.tracked() {
		s.selectRuns(w)
	}
	if err := w.write(e.ctx); err != nil {
		panic(err)
	}
}

// FillMoveBudget uses up the budget for moves with a reservation on the link to peer.
func FillMoveBudget(e *Engine, peer string) {
	k := e.moves.budget()
	k.mu.Lock()
	defer k.mu.Unlock()
	k.accountOf(e.links.sessionOf(peer)).reserved += e.moves.budgetSize()
}

// DenyQueuedMessages does to the queue of a client what a revocation of all its access does.
func DenyQueuedMessages(e *Engine, id string) {
	b := e.borrowBatch()
	defer b.release()
	e.sessionOf(id).removeMessages(b, &screen{}, func(string) bool { return true })
}

// DropQueue does to the queue of a client what a full store can do.
func DropQueue(e *Engine, id string) { e.sessionOf(id).dropOldest(math.MaxInt64, true) }

// PageableBytes runs a round of paging out, and returns the memory that further rounds could free.
func PageableBytes(e *Engine) int64 {
	e.pager.isDue.Store(true)
	e.pager.pageOut()
	return e.pager.inMemory.Load()
}

// TendStreams applies the limits of the streams.
func TendStreams(e *Engine) { e.streams.tend() }

// HasLiveReaders reports whether a reader has reached the end of a stream.
func HasLiveReaders(e *Engine) bool {
	e.streams.mu.Lock()
	defer e.streams.mu.Unlock()
	return len(e.streams.tails) > 0
}

// ScanCacheSize returns the bytes that are cached for the scans of streams.
func ScanCacheSize(e *Engine) int64 {
	return e.streams.scans.Size()
}

// AddReplays has the engine count n replay subscriptions for a client.
func AddReplays(e *Engine, clientID string, n int64) {
	e.space.replays.add(owner{clientID: clientID}, "", amount{n: n})
}

// RewriteJournal stages again what depends on the records up to the given position.
func RewriteJournal(e *Engine, before Position) { storeClient{e}.Rewrite(before) }

// LoadedBytes returns the size of the messages that are remembered for further loads.
func LoadedBytes(e *Engine) (bytes int) {
	t := &e.pager.loaded
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, x := range t.entries {
		bytes += x.m.Size()
	}
	return bytes
}

func FuzzPageRecord(f *testing.F) {
	e, err := New(Options{})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(e.describePage(nil, &page{Count: 1}, pagefile.LoanRef{Lender: "a", Origin: "b", LenderLoan: 1, OriginLoan: 2}))
	f.Fuzz(func(t *testing.T, data []byte) {
		c := pagefile.Fields{Rest: data}
		if p, _ := e.NewBatch().readPageRecord(&c, 1); !c.Bad && p.Count <= 0 {
			t.Errorf("accepted a page of %d messages", p.Count)
		}
	})
}
