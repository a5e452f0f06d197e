package raftstore

import (
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// indexedState is a state and the index of the last entry applied to it.
type indexedState struct {
	state *state
	index uint64
}

// fsm connects raft to the command processor. Raft calls it from one goroutine; any goroutine may read the view.
type fsm struct {
	current atomic.Pointer[indexedState]
	// shown is the state that readers see. It equals current, or is ahead of it if later entries are known to be
	// committed before raft has applied them.
	shown atomic.Pointer[indexedState]
	// restored is the index of the last snapshot that raft has restored, or 0. The log may lack any entry up to it.
	restored atomic.Uint64
	// replay is the work of showCommitted that raft has yet to reach. While it has skipped entries, the state of current lacks them.
	replay replay

	// beforeRemoval is the last state that had the rows of the node self, if it has since seen their deletion.
	beforeRemoval atomic.Pointer[indexedState]
	self          string

	logBytes atomic.Int64  // of the commands since the last snapshot
	grown    chan struct{} // asks for Store.compactLog; a signal is dropped if one is waiting

	mu    sync.Mutex
	watch [tableCount]chan struct{} // guarded by mu
	moved chan struct{}             // guarded by mu; closed at the next entry, nil while nobody waits
}

func newFSM() *fsm {
	f := &fsm{grown: make(chan struct{}, 1)}
	for i := range f.watch {
		f.watch[i] = make(chan struct{})
	}
	f.reset(true)
	return f
}

// view returns the state that readers see.
func (f *fsm) view() *state { return f.shown.Load().state }

// showAhead shows a state until raft has applied the log up to its index.
func (f *fsm) showAhead(s *state, index uint64) {
	f.show(&indexedState{s, index}, ^changes(0))
}

// show makes a state readable unless a later one already is.
func (f *fsm) show(next *indexedState, ch changes) {
	for {
		shown := f.shown.Load()
		if shown.index > next.index {
			return
		}
		if !next.state.hasMember(f.self) && shown.state.hasMember(f.self) {
			f.beforeRemoval.Store(shown)
		}
		if f.shown.CompareAndSwap(shown, next) {
			f.wake(ch)
			return
		}
	}
}

// reset prepares for a new raft instance, which applies the snapshot and the log again. Unless forget is set, readers
// keep seeing the previous state until raft has caught up.
func (f *fsm) reset(forget bool) {
	f.current.Store(&indexedState{state: &state{}})
	f.restored.Store(0)
	f.logBytes.Store(0)
	f.replay = replay{}
	if forget {
		f.beforeRemoval.Store(nil)
		f.shown.Store(f.current.Load())
		f.wake(^changes(0))
	}
}

// advance makes a state the current one. [fsm.index] never runs ahead of what readers see.
func (f *fsm) advance(s *state, index uint64, ch changes) {
	now := &indexedState{s, index}
	f.show(now, ch)
	f.current.Store(now) // last, so that whoever sees the index also sees the state and the closed watch channels
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.moved != nil {
		close(f.moved)
		f.moved = nil
	}
}

// index returns the index of the last applied entry.
func (f *fsm) index() uint64 { return f.current.Load().index }

// next returns a channel that is closed when the next entry has been applied.
func (f *fsm) next() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.moved == nil {
		f.moved = make(chan struct{})
	}
	return f.moved
}

// Apply applies one entry and returns its outcome.
func (f *fsm) Apply(l *raft.Log) any {
	if f.skipReplayed(l) {
		return done // the entry is from before the start, so nobody waits for its outcome
	}
	f.abandonReplay()
	next, out, ch := apply(f.current.Load().state, l.Data)
	f.advance(next, l.Index, ch)
	f.countBytes(int64(len(l.Data)))
	return out
}

// Snapshot captures the current state, which is immutable.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	f.abandonReplay()
	f.logBytes.Store(0)
	return &snapshot{f.current.Load().state}, nil
}

// Restore replaces the state with a snapshot from [snapshotStore]. It rejects a snapshot that is older than the
// state, because raft installs any snapshot that arrives, even a delayed copy of one that the leader has sent again.
func (f *fsm) Restore(r io.ReadCloser) error {
	defer r.Close() // read-only, so the error does not matter
	index := indexOf(r)
	if at := f.index(); index < at {
		return fmt.Errorf("restore metadata: the snapshot ends at log index %d, but this node has already applied index %d", index, at)
	}
	s := f.replay.snapshot.state
	if s == nil || f.replay.snapshot.index != index {
		var err error
		if s, _, err = readStream(r); err != nil {
			return fmt.Errorf("restore metadata: the snapshot %w", err)
		}
		f.replay = replay{}
	}
	f.replay.snapshot = indexedState{}
	f.logBytes.Store(0)
	f.advance(s, index, ^changes(0))
	f.restored.Store(index)
	return nil
}

// wake notifies the watchers of the changed tables. The new state must already be visible.
func (f *fsm) wake(ch changes) {
	if ch == 0 {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for t := range tableCount {
		if ch&changed(t) != 0 {
			close(f.watch[t])
			f.watch[t] = make(chan struct{})
		}
	}
}

func (f *fsm) watcher(t Table) <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.watch[t]
}

type snapshot struct{ s *state }

// Persist writes the state to sink, and cancels the snapshot if that fails.
func (s *snapshot) Persist(sink raft.SnapshotSink) error {
	w := newStreamWriter(sink)
	s.s.write(w)
	err := w.end()
	if err == nil {
		err = sink.Close()
	}
	if err != nil {
		sink.Cancel() // the write error matters more
		return fmt.Errorf("write a metadata snapshot: %w", err)
	}
	return nil
}

// Release does nothing.
func (s *snapshot) Release() {}

var (
	_ raft.FSM         = (*fsm)(nil)
	_ raft.FSMSnapshot = (*snapshot)(nil)
)
