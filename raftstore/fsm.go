package raftstore

import (
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// reached is a state and the index of the last entry in it.
type reached struct {
	state *state
	index uint64
}

// fsm hands entries of the log to the processor. Raft calls it from one
// goroutine; views are read from any.
type fsm struct {
	current atomic.Pointer[reached]
	// shown is what can be read: current, or what current will have come to where
	// that is known before raft tells it.
	shown atomic.Pointer[reached]

	mu    sync.Mutex
	watch [tableCount]chan struct{} // guarded by mu
	moved chan struct{}             // guarded by mu; closed at the next entry, nil while nobody waits
}

func newFSM() *fsm {
	f := &fsm{}
	for i := range f.watch {
		f.watch[i] = make(chan struct{})
	}
	f.again(true)
	return f
}

// view is the state to show.
func (f *fsm) view() *state { return f.shown.Load().state }

// foresee shows a state until the log has come to it.
func (f *fsm) foresee(s *state, index uint64) {
	f.show(&reached{s, index}, ^changes(0))
}

// show makes a state readable unless a later one already is.
func (f *fsm) show(next *reached, ch changes) {
	for {
		shown := f.shown.Load()
		if shown.index > next.index {
			return
		}
		if f.shown.CompareAndSwap(shown, next) {
			f.wake(ch)
			return
		}
	}
}

// again begins anew for another run of raft, which applies what is on disk once
// more. Until it is through, what was known stays to be seen, unless it is to be
// forgotten.
func (f *fsm) again(forget bool) {
	f.current.Store(&reached{state: &state{}})
	if forget {
		f.shown.Store(f.current.Load())
		f.wake(^changes(0))
	}
}

// reach makes a state the current one. [fsm.index] follows what can be read, and never
// runs ahead of it.
func (f *fsm) reach(s *state, index uint64, ch changes) {
	now := &reached{s, index}
	f.show(now, ch)
	f.current.Store(now) // last: who has seen the index reads what is shown, and finds the watchers awake
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.moved != nil {
		close(f.moved)
		f.moved = nil
	}
}

// index is that of the last entry that was applied.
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
	next, out, ch := apply(f.current.Load().state, l.Data)
	f.reach(next, l.Index, ch)
	return out
}

// Snapshot captures the state, which never changes.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	return &snapshot{f.current.Load().state}, nil
}

// Restore replaces the state by that of a snapshot, which is one of [indexed]. It
// refuses one that is older than the state: raft installs whatever arrives, be it
// a snapshot that was sent long ago, given up and sent anew.
func (f *fsm) Restore(r io.ReadCloser) error {
	defer r.Close() // only read
	index := indexOf(r)
	if at := f.index(); index < at {
		return fmt.Errorf("restore metadata: the snapshot ends at entry %d of the log, and %d is here", index, at)
	}
	s, _, err := readStream(r)
	if err != nil {
		return fmt.Errorf("restore metadata: the snapshot %w", err)
	}
	f.reach(s, index, ^changes(0))
	return nil
}

// indexed is a store of snapshots that say where in the log they end: raft does
// not tell the state machine.
type indexed struct{ raft.SnapshotStore }

type indexedReader struct {
	io.ReadCloser
	index uint64
}

// Open implements [raft.SnapshotStore].
func (s indexed) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, r, err := s.SnapshotStore.Open(id)
	if err != nil {
		return nil, nil, err
	}
	return meta, indexedReader{r, meta.Index}, nil
}

// indexOf is where a snapshot ends that raft hands over.
func indexOf(r io.ReadCloser) uint64 {
	if w, is := r.(raft.ReadCloserWrapper); is {
		r = w.WrappedReadCloser()
	}
	s, _ := r.(indexedReader)
	return s.index
}

// wake wakes the watchers of the changed tables. It is called after the new
// state can be read.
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

// Persist streams the state; a snapshot that was not written whole is given
// up.
func (s *snapshot) Persist(sink raft.SnapshotSink) error {
	w := newStreamWriter(sink)
	s.s.write(w)
	err := w.end()
	if err == nil {
		err = sink.Close()
	}
	if err != nil {
		sink.Cancel() // the error that matters is the one before
		return fmt.Errorf("write snapshot of metadata: %w", err)
	}
	return nil
}

// Release has nothing to let go of.
func (s *snapshot) Release() {}

var (
	_ raft.FSM           = (*fsm)(nil)
	_ raft.FSMSnapshot   = (*snapshot)(nil)
	_ raft.SnapshotStore = indexed{}
)
