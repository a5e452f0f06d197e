package engine

import "iter"

// PartsStore is a [Store] that can be loaded incrementally. The engine prefers LoadParts to Load, so that the queues
// are never in memory twice.
type PartsStore interface {
	Store
	// LoadParts is like Load, but returns iterators over the deliveries and messages.
	LoadParts() (*StoredParts, error)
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
func loadParts(store Store) (*StoredParts, error) {
	if s, ok := store.(PartsStore); ok {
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
