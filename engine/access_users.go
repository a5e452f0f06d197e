package engine

import (
	"context"
	"hash/maphash"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/fold"
)

// Rules that belong to single users change often, so such a change must not disturb the other clients. Usernames are
// hashed into slots, each with a counter. A change increments its slot's counter and then Engine.aclChanges. The next
// check of each connection notices the latter, and empties its cache only if its own slot has changed.

// userSlots holds the counters. With 100,000 clients, a change clears about 25 caches.
type userSlots [4096]atomic.Uint32

// of returns the counter of all spellings of a username.
func (u *userSlots) of(username string) *atomic.Uint32 {
	return &u[maphash.String(topicSeed, fold.Name(username))%uint64(len(u))]
}

// CleanACLOfUser clears the cached decisions of the clients that have the given username or another spelling of it. It
// takes constant time, and may also clear those of a few other clients.
func (e *Engine) CleanACLOfUser(username string) {
	e.userEpochs.of(username).Add(1)
	e.aclChanges.Add(1)
}

// catchUp empties the cache of c if a change up to the given value of Engine.aclChanges concerns it. a.mu is held.
func (a *aclCache) catchUp(e *Engine, c *Conn, changes uint64) {
	a.changes = changes
	if epoch := uint32(e.aclEpoch.Load()) + e.userEpochs.of(c.username).Load(); a.epoch != epoch {
		a.epoch, a.byOptions = epoch, a.ownOptions || e.dependsOnOptions()
		a.empty()
	}
}

// ReviseUsers is like ReviseAccess followed by RecheckSubscriptions, for a change of rules that concerns only the
// usernames for which changed returns true. Unless among is nil, each of them is a spelling of one of its names, and the
// other sessions cost no time. It does not clear cached decisions. changed must not block.
func (e *Engine) ReviseUsers(ctx context.Context, rules Authorizer, among []string, changed func(username string) bool) error {
	v := &e.revocation
	for {
		// The number stays, so sessions that comply with it are not checked again. The later time covers the sessions
		// that cannot be checked now, and those that arrive from other nodes.
		old, r := v.revision.Load(), &revision{rules: rules, at: time.Now().UnixNano()}
		if old != nil {
			r.number = old.number
		} else {
			r.number = v.revisions.Add(1)
		}
		if v.revision.CompareAndSwap(old, r) {
			return e.recheck(ctx, r, among, func(s *Session) bool {
				concerned := changed(s.names().Username)
				if concerned {
					s.revised.Store(0)
				}
				return concerned
			})
		}
	}
}

// eachSessionOfUsers is like eachClientSession. Unless usernames is nil, it may skip the sessions of other users.
func (e *Engine) eachSessionOfUsers(ctx context.Context, usernames []string, visit func(*Session)) {
	some, isIndexed := e.sessionsOfUsers(usernames)
	if usernames == nil || !isIndexed {
		e.eachClientSession(ctx, visit)
		return
	}
	for _, s := range some {
		if ctx.Err() != nil {
			return
		}
		visit(s)
	}
}
