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

// describeRules returns a number that changes with the rules that concern c, and whether any depend on the options of a request.
func (c *Conn) describeRules() (epoch uint32, byOptions bool) {
	e := c.l.e
	policy := e.policy()
	return uint32(e.aclEpoch.Load()) + e.userEpochs.of(c.username).Load(), policy.DependsOnOptions()
}

// ReviseUsers is like ReviseAccess followed by RecheckSubscriptions, for a change of rules that concerns only the
// usernames for which changed returns true. Unless among is nil, each of them is a spelling of one of its names, and the
// other sessions cost no time. It does not clear cached decisions. changed must not block.
func (e *Engine) ReviseUsers(ctx context.Context, rules Authorizer, among []string, changed func(username string) bool) error {
	e.revocation.revision.Store(&revision{at: time.Now().UnixNano()}) // for the sessions that arrive from other nodes
	return e.recheckSessions(ctx, among, func(s *Session) bool {
		isConcerned := changed(s.names().Username)
		if isConcerned {
			s.markOutdated(byRules)
		}
		return isConcerned
	})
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
