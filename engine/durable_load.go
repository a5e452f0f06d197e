package engine

import (
	"fmt"
	"iter"
)

// PartsStore is a [Store] that can be loaded incrementally. The engine prefers LoadParts to Load, so that the queues
// are never in memory twice.
type PartsStore interface {
	Store
	// LoadParts is like Load, but returns iterators over the deliveries and messages.
	LoadParts() (*StoredParts, error)
}

// LoadOptions let a [PartsStore] do less while it loads, and report how far it is. The engine passes them to a store that has the
// method PrepareLoad(LoadOptions), before it calls LoadParts. The store may ignore any of them.
type LoadOptions struct {
	// UsesReader asks for StoredParts.Reader in place of Sessions and Queue.
	UsesReader bool
	// Progress, if set, is called with the bytes that have been read, and about how many there are.
	Progress func(read, size int64)
	// OmitsSubscriptions, if set, reports whether the subscriptions of a session are not needed, unless they are shared.
	OmitsSubscriptions func(clientID []byte) bool
}

// A SessionReader hands over the stored sessions one at a time, so that they are never all in memory twice. Their indexes are in the
// order of their numbers.
type SessionReader interface {
	// Len returns the number of sessions.
	Len() int
	// Identify returns the number and the client ID of a session that has not been taken. The ID is valid until the next call.
	Identify(i int) (number uint64, clientID []byte)
	// Peek returns a session that has not been taken, which may lack its Subscriptions and Deliveries.
	Peek(i int) *StoredSession
	// Take returns a session with its Subscriptions, and what StoredParts.Queue would return for it. The results are valid until the
	// next call. It is called once per session.
	Take(i int) (x *StoredSession, n int, each iter.Seq[*StoredDelivery])
}

// StoredParts is the content of a store, most of it still to be read through iterators. A value that an iterator yields
// is valid only until the next one.
type StoredParts struct {
	Stored // Sessions have no Deliveries; Retained and Delayed are empty

	// Queue returns an iterator over the deliveries of Sessions[i] in ascending Seq order, and an upper bound on their
	// number. It is called once per session, after which the store may release them. The iterator may be run
	// repeatedly.
	Queue func(i int) (n int, each iter.Seq[*StoredDelivery])
	// EachRetained and EachDelayed yield what Stored.Retained and Stored.Delayed would hold. Each may be run once.
	EachRetained iter.Seq[*StoredMessage]
	EachDelayed  iter.Seq[StoredDelayed]

	// Reader replaces Sessions and Queue if it is not nil; see LoadOptions.
	Reader SessionReader
	// Items is the number of sessions, subscriptions, deliveries, and retained and delayed messages, or 0 if it is unknown.
	Items int64
}

// listedSessions is the SessionReader of a store that has none.
type listedSessions struct{ *StoredParts }

func (l listedSessions) Len() int                  { return len(l.Sessions) }
func (l listedSessions) Peek(i int) *StoredSession { return l.Sessions[i] }

func (l listedSessions) Identify(i int) (uint64, []byte) {
	return l.Sessions[i].Number, []byte(l.Sessions[i].ClientID)
}

func (l listedSessions) Take(i int) (*StoredSession, int, iter.Seq[*StoredDelivery]) {
	x := l.Sessions[i]
	n, each := l.Queue(i)
	l.Sessions[i] = nil
	return x, n, each
}

// Whole runs all iterators and returns the complete content.
func (p *StoredParts) Whole() *Stored {
	out := p.Stored
	whole := func(m *StoredMessage) *StoredMessage {
		if m == nil {
			return nil
		}
		if m.Held == nil {
			own := *m
			m.Held = &own
		}
		return m.Held.(*StoredMessage)
	}
	for i, s := range out.Sessions {
		_, queue := p.Queue(i)
		for d := range queue {
			own := *d
			own.Body = whole(d.Body)
			s.Deliveries = append(s.Deliveries, own)
		}
	}
	for m := range p.EachRetained {
		own := whole(m)
		own.Stamp = m.Stamp
		out.Retained = append(out.Retained, own)
	}
	for d := range p.EachDelayed {
		out.Delayed = append(out.Delayed, StoredDelayed{whole(d.StoredMessage), d.Due})
	}
	return &out
}

// loadParts loads a store incrementally, adapting Load if the store is not a PartsStore.
func loadParts(store Store, o LoadOptions) (*StoredParts, error) {
	if s, ok := store.(PartsStore); ok {
		if s, ok := s.(interface{ PrepareLoad(LoadOptions) }); ok {
			s.PrepareLoad(o)
		}
		return s.LoadParts()
	}
	stored, err := store.Load()
	if err != nil {
		return nil, err
	}
	p := &StoredParts{Stored: *stored}
	p.Retained, p.Delayed = nil, nil
	for _, s := range p.Sessions {
		if n := len(s.Deliveries); n > 0 {
			s.Seq = max(s.Seq, s.Deliveries[n-1].Seq)
		}
	}
	p.Queue = func(i int) (int, iter.Seq[*StoredDelivery]) {
		s := p.Sessions[i]
		list := s.Deliveries
		s.Deliveries = nil
		return len(list), func(yield func(*StoredDelivery) bool) {
			for i := range list {
				if !yield(&list[i]) {
					return
				}
			}
		}
	}
	p.EachRetained = func(yield func(*StoredMessage) bool) {
		for _, m := range stored.Retained {
			if !yield(m) {
				return
			}
		}
	}
	p.EachDelayed = func(yield func(StoredDelayed) bool) {
		for _, d := range stored.Delayed {
			if !yield(d) {
				return
			}
		}
	}
	return p, nil
}

// LoadProgress says how far an engine is with loading its store. It first reads the store's files, and then restores their content.
type LoadProgress struct {
	Done      int64 // bytes while reading, and then sessions, subscriptions and messages
	Restoring bool
	Total     int64 // what Done will reach, or 0 if that is unknown
}

// String describes p for people.
func (p LoadProgress) String() string {
	if p.Restoring {
		return fmt.Sprintf("restoring sessions, subscriptions and messages (%d of %d records)", p.Done, max(p.Done, p.Total))
	}
	return fmt.Sprintf("reading the store (%d of %d MB)", p.Done>>20, p.Total>>20)
}

// A LoadWatcher follows the loading of a store. The engine calls it on the loading goroutine, when restoring begins and after every
// few milliseconds of work.
type LoadWatcher interface {
	NoteLoad(LoadProgress)
}

// The work between two calls of a LoadWatcher.
const bytesPerNote, itemsPerNote = 64 << 10, 4 << 10

// loadMeter counts the work of a restore for a watcher, which may be nil.
type loadMeter struct {
	watcher LoadWatcher
	LoadProgress
}

func (m *loadMeter) noteRead(read, size int64) {
	if read/bytesPerNote != m.Done/bytesPerNote {
		m.Done, m.Total = read, size
		m.note()
	}
}

func (m *loadMeter) beginRestore(items int64) {
	m.LoadProgress = LoadProgress{Restoring: true, Total: items}
	m.note()
}

// addItem counts a restored item.
func (m *loadMeter) addItem() {
	if m.Done++; m.Done%itemsPerNote == 0 {
		m.note()
	}
}

func (m *loadMeter) note() {
	if m.watcher != nil {
		m.watcher.NoteLoad(m.LoadProgress)
	}
}
