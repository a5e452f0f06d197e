package backend

import "github.com/lacewing-mqtt/lacewing/engine/internal/permission"

type decisionKey struct {
	topic   string
	hash    uint32 // of topic
	action  permission.Action
	options permission.Options
}

type decision struct {
	decisionKey
	allow bool
	until int64 // the instant at which it expires
}

// decisions is a bounded list, which is compact for the many clients that use few topics. It gains an index when it grows.
type decisions struct {
	list []decision
	// hashes has the hash of each entry while there is no index. A client that publishes to many topics scans all of them for every
	// message, so they are packed into two CPU cache lines (BenchmarkDecisions).
	hashes []uint32
	index  map[decisionKey]int32 // nil while the list has at most maxUnindexed entries
	next   int32                 // the index of the oldest entry, which is evicted next when the list is full
}

const maxUnindexed = 32

// find returns the entry for key, or nil.
func (a *decisions) find(key decisionKey) *decision {
	if a.index != nil {
		if i, ok := a.index[key]; ok {
			return &a.list[i]
		}
		return nil
	}
	for i, h := range a.hashes {
		if h == key.hash && a.list[i].decisionKey == key {
			return &a.list[i]
		}
	}
	return nil
}

// put adds or replaces an entry. If there are already size entries, it evicts the oldest.
func (a *decisions) put(d decision, size int) {
	if old := a.find(d.decisionKey); old != nil {
		*old = d
		return
	}
	i := len(a.list)
	if i < size {
		a.list = append(a.list, d)
	} else {
		i = int(a.next)
		a.next = int32((i + 1) % size)
		delete(a.index, a.list[i].decisionKey)
		a.list[i] = d
	}
	switch {
	case a.index != nil:
		a.index[d.decisionKey] = int32(i)
	case i < len(a.hashes):
		a.hashes[i] = d.hash
	case i < maxUnindexed:
		a.hashes = append(a.hashes, d.hash)
	default:
		a.hashes = nil
		a.index = make(map[decisionKey]int32, len(a.list))
		for i := range a.list {
			a.index[a.list[i].decisionKey] = int32(i)
		}
	}
}
