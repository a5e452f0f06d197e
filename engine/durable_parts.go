package engine

import "iter"

// PartsStore is a Store that an engine loads by LoadParts instead of Load, so that the queues are never in memory
// twice.
type PartsStore interface {
	Store
	// LoadParts is Load for who takes over what is stored one by one.
	LoadParts() (*StoredParts, error)
}

// StoredParts is everything that a store has kept, most of it still to be fetched. What a sequence yields is good until
// the next one is asked for.
type StoredParts struct {
	Stored // Sessions are without Deliveries; Retained and Delayed are empty

	// Queue gives the deliveries of Sessions[i], by ascending Seq, and how many there are at most. It is called once
	// for each session: the store lets go of them. They can be gone through more than once.
	Queue func(i int) (n int, each iter.Seq[*StoredDelivery])
	// EachRetained and EachDelayed give what their namesakes in Stored would hold, once.
	EachRetained iter.Seq[*StoredMessage]
	EachDelayed  iter.Seq[StoredDelayed]
}

// Whole fetches everything.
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

// loadParts loads store by parts, whether it can or not.
func loadParts(store Store) (*StoredParts, error) {
	if s, ok := store.(PartsStore); ok {
		return s.LoadParts()
	}
	kept, err := store.Load()
	if err != nil {
		return nil, err
	}
	p := &StoredParts{Stored: *kept}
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
		for _, m := range kept.Retained {
			if !yield(m) {
				return
			}
		}
	}
	p.EachDelayed = func(yield func(StoredDelayed) bool) {
		for _, d := range kept.Delayed {
			if !yield(d) {
				return
			}
		}
	}
	return p, nil
}
