package sn

import (
	"hash/maphash"
	"slices"
	"time"
)

// history recognises late copies of requests that the device is done with: a PUBLISH of QoS 2 after its PUBREL, a
// SUBSCRIBE or UNSUBSCRIBE after the next one. A copy gets no answer. So if it was a new request that only looks the
// same, the device repeats it, and after copyTime it is taken.
type history []historyEntry

type historyEntry struct {
	sum     uint64
	id      uint16
	publish bool
	done    time.Time // zero while the device may repeat it
}

var seed = maphash.MakeSeed()

// admit notes a request, and reports whether it is to be carried out.
func (h *history) admit(m message) bool {
	m.dup = false
	sum, now := maphash.Comparable(seed, m), time.Now()
	*h = slices.DeleteFunc(*h, func(p historyEntry) bool { return !p.done.IsZero() && now.Sub(p.done) >= duplicateWindow })
	if i := slices.IndexFunc(*h, func(p historyEntry) bool { return p.sum == sum }); i >= 0 {
		return (*h)[i].done.IsZero()
	}
	if m.kind != publish { // one of them is open at a time [6.9]
		h.finish(func(p historyEntry) bool { return !p.publish })
	}
	if len(*h) == maxHistory {
		*h = slices.Delete(*h, 0, 1)
	}
	*h = append(*h, historyEntry{sum: sum, id: m.id, publish: m.kind == publish})
	return true
}

// released notes a PUBREL.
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
