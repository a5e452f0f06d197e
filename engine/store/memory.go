package store

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// Memory is a store that keeps its journal in a byte slice. It is for tests, which control when it commits, fails and
// crashes. Only Clean shortens the journal.
type Memory struct {
	*journal
	committed, refused atomic.Uint64
	failed             atomic.Pointer[error]

	client  engine.StoreClient
	options engine.LoadOptions
	loaded  bool
	closing sync.Once
	closed  error
	wake    chan struct{} // signals a requested commit in automatic mode
	done    chan struct{} // closed when the commit goroutine has ended; nil if there is none

	auto bool

	mu    sync.Mutex
	ended bool            // wake is closed
	base  engine.Position // position of data[0]
	data  []byte          // the records taken from the journal
	stats engine.StoreStats

	files    map[uint64][]byte // page files
	lastFile uint64
	steps    map[engine.Position]engine.Position // where each ChangePages ends, by its start; guarded by journal.mu
}

var _ engine.PageStore = (*Memory)(nil)

// NewMemory returns an empty store. If auto is set, a goroutine commits whatever Want requests. Otherwise only Commit
// and CommitAll commit.
func NewMemory(auto bool) *Memory {
	m := &Memory{auto: auto, wake: make(chan struct{}, 1), files: map[uint64][]byte{}, steps: map[engine.Position]engine.Position{}}
	m.journal = &journal{now: func() int64 { return 0 }} // commit times are not measured
	m.joined = func(from, to engine.Position) { m.steps[from] = to }
	m.stats.Durability = "memory"
	return m
}

// Load returns the state that an earlier store has left; see [Memory.Crash].
func (m *Memory) Load() (*engine.Stored, error) {
	parts, err := m.LoadParts()
	if err != nil {
		return nil, err
	}
	return parts.Whole(), nil
}

// PrepareLoad sets the options of the following LoadParts.
func (m *Memory) PrepareLoad(o engine.LoadOptions) { m.options = o }

// LoadParts is like Load, but hands over the state piece by piece.
func (m *Memory) LoadParts() (*engine.StoredParts, error) {
	if m.loaded {
		panic("store: Load must be called only once")
	}
	m.loaded = true
	r := newReplay(m.options)
	for again := true; again; again = r.restart() {
		if err := r.all(m.data, m.base); err != nil {
			return nil, fmt.Errorf("load the store: %w", err)
		}
		r.rollBackOpen()
	}
	if lost := r.missing(); lost != (missing{}) {
		return nil, fmt.Errorf("load the store: lost: %v", lost)
	}
	s := r.result()
	s.Bytes = int64(len(m.data))
	used := map[uint64][]byte{}
	for i := range s.Pages {
		if p := &s.Pages[i]; p.File != 0 {
			if used[p.File] = m.files[p.File]; used[p.File] == nil {
				return nil, fmt.Errorf("load the store: lost: page file %d", p.File)
			}
			p.FileSize = int64(len(used[p.File]))
		}
	}
	m.files = used
	return s, nil
}

// Start commits a boot record and, in automatic mode, starts the commit goroutine.
func (m *Memory) Start(c engine.StoreClient) {
	m.client = c
	m.committed.Store(uint64(m.stageKind(kindBoot)))
	if m.auto {
		m.done = make(chan struct{})
		go m.run()
	}
}

func (m *Memory) run() {
	defer close(m.done)
	for range m.wake {
		_ = m.CommitAll() // reported by Err
	}
}

// Want requests a prompt commit of everything up to p.
func (m *Memory) Want(p engine.Position) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.auto && !m.ended && p != never && uint64(p) > m.committed.Load() {
		select {
		case m.wake <- struct{}{}:
		default:
		}
	}
}

// CommitAll commits all staged changes. It returns the error set by Fail, if any.
func (m *Memory) CommitAll() error { return m.Commit(m.Staged()) }

// Commit commits the changes up to p, which must be the position after a change. It returns the error set by Fail, if
// any.
func (m *Memory) Commit(p engine.Position) error {
	if err := m.Err(); err != nil {
		m.refused.Store(m.staged.Load())
		m.client.Progress()
		return err
	}
	m.commit(p)
	return nil
}

func (m *Memory) commit(p engine.Position) {
	m.mu.Lock()
	m.drain()
	if uint64(p) <= m.committed.Load() {
		m.mu.Unlock()
		return
	}
	m.committed.Store(uint64(p))
	m.stats.Commits++
	m.mu.Unlock()
	m.client.Progress()
}

// drain moves the staged records to m.data. The caller holds m.mu.
func (m *Memory) drain() {
	groups := m.take(nil)
	for _, g := range groups {
		m.data = append(m.data, g.payload()...)
		m.stats.Records += int64(g.records)
		m.stats.CommittedBytes += int64(len(g.payload()))
	}
	m.recycle(groups)
}

// Fail makes every commit fail with err. Fail(nil) ends the failure.
func (m *Memory) Fail(err error) {
	if err == nil {
		m.failed.Store(nil)
	} else {
		m.failed.Store(&err)
		m.refused.Store(m.staged.Load())
		m.mu.Lock()
		m.stats.Faults++
		m.mu.Unlock()
	}
	if m.client != nil {
		m.client.Progress()
	}
	if err == nil {
		m.Want(m.Staged())
	}
}

// Crash returns the store that a restart would find if m crashed now: the committed changes, and up to more uncommitted
// ones. ChangePages counts as one. Closing m afterwards does not affect the result.
func (m *Memory) Crash(more int) *Memory {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.drain()
	c := NewMemory(m.auto)
	c.base, c.files, c.lastFile = m.base, maps.Clone(m.files), m.lastFile
	m.journal.mu.Lock()
	defer m.journal.mu.Unlock()
	n := int(engine.Position(m.committed.Load()) - m.base)
	for r := (record{}); more > 0 && n < len(m.data); more-- {
		size, err := r.decode(m.data[n:])
		if err != nil {
			panic(fmt.Sprintf("store: cannot decode a staged record: %v", err))
		}
		if end, joined := m.steps[m.base+engine.Position(n)]; joined {
			size = int(end-m.base) - n
		}
		n += size
	}
	c.data = append(c.data, m.data[:n]...)
	end := uint64(c.base) + uint64(n)
	c.staged.Store(end)
	c.committed.Store(end)
	return c
}

// Clean has the engine stage its live data again, commits that, and drops all earlier records. It waits for open
// publications, and reports whether it succeeded.
func (m *Memory) Clean() bool {
	before := m.Staged()
	stop := make(chan struct{})
	if !m.awaitPublications(before, stop) || !m.client.Rewrite(before) || !m.awaitPublications(m.Staged(), stop) || m.CommitAll() != nil {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.data = append([]byte(nil), m.data[before-m.base:]...)
	m.base = before
	m.stats.Rewrites += int64(m.Staged() - before)
	return true
}

// WritePageFile implements [engine.PageStore]. It returns the error set by Fail, if any.
func (m *Memory) WritePageFile(_ context.Context, data []byte) (uint64, error) {
	if err := m.Err(); err != nil {
		return 0, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lastFile++
	m.files[m.lastFile] = bytes.Clone(data)
	return m.lastFile, nil
}

// ReadPageFile implements [engine.PageStore].
func (m *Memory) ReadPageFile(_ context.Context, file uint64, parts []engine.FilePart) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, part := range parts {
		data := m.files[file]
		if part.Offset > int64(len(data)) || copy(part.Data, data[part.Offset:]) < len(part.Data) {
			return fmt.Errorf("page file %d: %w", file, engine.ErrPageLost)
		}
	}
	return nil
}

// RemovePageFiles implements [engine.PageStore].
func (m *Memory) RemovePageFiles(_ context.Context, files []uint64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, file := range files {
		delete(m.files, file)
	}
	return nil
}

// PageSpace implements [engine.PageStore]. A Memory has no limits.
func (m *Memory) PageSpace() (capacity, fileSize int64) { return 0, 0 }

// Committed returns the position up to which all changes are committed.
func (m *Memory) Committed() engine.Position { return engine.Position(m.committed.Load()) }

// Refused returns the position up to which uncommitted changes must be reported as rejected.
func (m *Memory) Refused() engine.Position { return engine.Position(m.refused.Load()) }

// Err returns the error set by Fail.
func (m *Memory) Err() error {
	if err := m.failed.Load(); err != nil {
		return *err
	}
	return nil
}

// Stats returns the current counters.
func (m *Memory) Stats() engine.StoreStats {
	m.mu.Lock()
	s := m.stats
	s.Bytes = int64(len(m.data))
	m.mu.Unlock()
	s.Staged, s.Committed = m.Staged(), m.Committed()
	if m.client != nil {
		s.Live = m.client.Live()
	}
	return s
}

// Close commits all staged changes, unless the store is failing, and stops the commit goroutine.
func (m *Memory) Close() error {
	m.closing.Do(func() {
		if m.client == nil {
			return
		}
		m.mu.Lock()
		m.ended = true
		m.mu.Unlock()
		close(m.wake)
		if m.done != nil {
			<-m.done
		}
		m.stopStaging(true)
		if m.closed = m.Err(); m.closed == nil {
			m.commit(m.Staged())
		} else {
			m.closed = fmt.Errorf("close the store: %w", m.closed)
		}
		m.failed.Store(&errClosed)
	})
	return m.closed
}
