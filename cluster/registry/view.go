package registry

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"
	"unique"

	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// shardCount is the number of shards into which client IDs are hashed.
const shardCount = 1024

// ShardSet is a bit set of shards.
type ShardSet [shardCount / 8]byte

func (s *ShardSet) add(n int)      { s[n/8] |= 1 << (n % 8) }
func (s *ShardSet) has(n int) bool { return s[n/8]&(1<<(n%8)) != 0 }

// fnv continues an FNV-1a hash. All nodes must compute the same shards and owners, so fnv and mix must never change.
func fnv(h uint64, text string) uint64 {
	for i := range len(text) {
		h = (h ^ uint64(text[i])) * 1099511628211
	}
	return h
}

func mix(h uint64) uint64 {
	h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>27) * 0x94d049bb133111eb
	return h ^ h>>31
}

const fnvStart = 14695981039346656037

// Affinity returns the weight of a node for a key in rendezvous hashing. It is the same on all nodes and in all releases.
func Affinity(key, node string) uint64 { return mix(fnv(fnv(fnvStart, key), node)) }

func shardOf(clientID string) int { return int(mix(fnv(fnvStart, clientID)) % shardCount) }

// An incarnation is one period in which a node is marked up. It ends when the node restarts or is marked down. An entry
// from an earlier incarnation counts as being on a node that is down, until that node reports the session again.
type incarnation struct {
	node  string
	since uint64
	boot  string
}

// homeView is an immutable snapshot of the liveness table, with the shard assignment that follows from it.
type homeView struct {
	epoch        uint64
	up           map[string]raftstore.Incarnation
	tiebreaker   string                           // a home that has no sessions, or ""
	sources      map[string]raftstore.Incarnation // the homes in up that owners pull from
	incarnations map[string]unique.Handle[incarnation]
	top          [shardCount][2]string // each shard's owner and the next node in line, or ""
	claimsSince  [shardCount]uint64    // the epoch since which each shard's owner has known this node's claims
	downAt       map[string]time.Time  // when homes were marked down, if that was recently
	superseded   chan struct{}         // closed when a newer view replaces this one
}

func newHomeView(m raftstore.Liveness) *homeView {
	v := &homeView{epoch: m.Epoch, up: m.Up, sources: m.Up, tiebreaker: m.Tiebreaker, incarnations: make(map[string]unique.Handle[incarnation], len(m.Up)), superseded: make(chan struct{})}
	for id, l := range m.Up {
		v.incarnations[id] = unique.Make(incarnation{id, l.Since, l.Boot})
	}
	for n := range v.top {
		var best [2]uint64
		top := &v.top[n]
		for id, l := range m.Up {
			if l.Guest {
				continue
			}
			// With rendezvous hashing, losing a node moves only that node's shards, each to the next in line.
			w := mix(fnv(fnvStart, id) + uint64(n)*0x9e3779b97f4a7c15)
			if id == m.Tiebreaker { // it is the last in line for every shard
				w = 0
			}
			switch {
			case top[0] == "" || w > best[0] || w == best[0] && id > top[0]:
				best, *top = [2]uint64{w, best[0]}, [2]string{id, top[0]}
			case top[1] == "" || w > best[1] || w == best[1] && id > top[1]:
				best[1], top[1] = w, id
			}
		}
	}
	if m.Tiebreaker != "" && !slices.Contains(v.top[0][:], m.Tiebreaker) { // as a backup owner, it may have wills to publish
		v.sources = maps.Clone(m.Up)
		delete(v.sources, m.Tiebreaker)
	}
	return v
}

// isConsecutive reports whether the node self has gone from old to v without skipping an epoch or changing its incarnation.
func (v *homeView) isConsecutive(old *homeView, self string) bool {
	return v.epoch == old.epoch+1 && v.up[self] == old.up[self]
}

// follow sets claimsSince for the node self, whose previous view was old. An owner forgets a claim when it loses the shard,
// or when it or the claiming node begins a new incarnation. Either may have happened in an epoch that self has skipped.
func (v *homeView) follow(old *homeView, self string) {
	consecutive := v.isConsecutive(old, self)
	for n := range v.claimsSince {
		v.claimsSince[n] = v.epoch
		if owner := v.owner(n); consecutive && owner == old.owner(n) && v.up[owner] == old.up[owner] {
			v.claimsSince[n] = old.claimsSince[n]
		}
	}
}

func (v *homeView) owner(n int) string { return v.top[n][0] }

// Owner returns the ID of the node that owns a client's shard when exactly the given nodes are up.
func Owner(clientID string, nodes ...string) string {
	up := map[string]raftstore.Incarnation{}
	for _, id := range nodes {
		up[id] = raftstore.Incarnation{}
	}
	return newHomeView(raftstore.Liveness{Up: up}).owner(shardOf(clientID))
}

// backupOwner returns the node that owns shard n if home fails, and that must therefore know home's clients in it. This
// is the current owner, unless home is the owner itself.
func (v *homeView) backupOwner(n int, home string) string {
	if v.top[n][0] != home {
		return v.top[n][0]
	}
	return v.top[n][1]
}

func (v *homeView) isUp(h unique.Handle[incarnation]) bool {
	return v.incarnations[h.Value().node] == h
}

// awaitHome waits for the next view if a home is down in this one. Retrying sooner would only burden the shards' owners.
func (v *homeView) awaitHome(ctx context.Context, home string) {
	if _, up := v.up[home]; up {
		return
	}
	select {
	case <-v.superseded:
	case <-ctx.Done():
	case <-time.After(homeRecheck): // the owner may have learned more
	}
}

// checkCaller returns an error unless the calling node is marked up and has the same epoch as this view.
func (v *homeView) checkCaller(from string, epoch uint64) error {
	if _, up := v.up[from]; !up || v.epoch != epoch {
		return fmt.Errorf("%w: the caller is marked down or is not at liveness epoch %d", ErrUnavailable, v.epoch)
	}
	return nil
}
