package sn

import (
	"hash/maphash"
	"slices"
	"time"
)

// history detects delayed duplicates of completed requests: a QoS 2 PUBLISH that arrives after its PUBREL, or a
// SUBSCRIBE or UNSUBSCRIBE that arrives after the next one. A duplicate is not answered. If it was really a new,
// identical request, the device retransmits it, and it is accepted after duplicateWindow.
type history []historyEntry

type historyEntry struct {
	sum     uint64
	id      uint16
	publish bool
	done    time.Time // when the request was completed; zero while the device may still retransmit it
}

var seed = maphash.MakeSeed()

// admit records a request, and reports whether it should be processed.
func (h *history) admit(m message) bool {
	m.dup = false
	sum, now := maphash.Comparable(seed, m), time.Now()
	*h = slices.DeleteFunc(*h, func(p historyEntry) bool { return !p.done.IsZero() && now.Sub(p.done) >= duplicateWindow })
	if i := slices.IndexFunc(*h, func(p historyEntry) bool { return p.sum == sum }); i >= 0 {
		return (*h)[i].done.IsZero()
	}
	if m.kind != publish { // a device has only one SUBSCRIBE or UNSUBSCRIBE open at a time [6.9]
		h.finish(func(p historyEntry) bool { return !p.publish })
	}
	if len(*h) == maxHistory {
		*h = slices.Delete(*h, 0, 1)
	}
	*h = append(*h, historyEntry{sum: sum, id: m.id, publish: m.kind == publish})
	return true
}

// released records a PUBREL.
func (h *history) released(id uint16) {
	h.finish(func(p historyEntry) bool { return p.publish && p.id == id })
}

func (h *history) finish(which func(historyEntry) bool) {
	for i, p := range *h {
		if p.done.IsZero() && which(p) {
			(*h)[i].done = time.Now()
		}
	}
}
