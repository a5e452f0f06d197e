package engine

import (
	"context"
	"errors"
	"hash/maphash"
	"runtime"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/fold"
)

// userIndex finds the client sessions of a username. It links the sessions of all spellings of a name into a ring, and
// maps a hash of the folded name to one of them, so it stores no names. It is guarded by sessions.mu.
type userIndex map[uint64]*Session

// userRing links a session into its ring of the userIndex. It is zero while the session is not indexed.
type userRing struct{ next, prev *Session }

func userKey(username string) uint64 {
	var buffer [64]byte
	return maphash.Bytes(topicSeed, fold.Append(buffer[:0], username))
}

// add indexes s by its username, unless it has none or is already indexed.
func (x userIndex) add(s *Session) {
	isAnonymous := !s.hasUsername && s.username == ""
	if isAnonymous || s.sameUser.next != nil || !s.kind.has(isClient) {
		return
	}
	key := userKey(s.username)
	first := x[key]
	if first == nil {
		x[key], s.sameUser = s, userRing{s, s}
		return
	}
	last := first.sameUser.prev
	s.sameUser = userRing{next: first, prev: last}
	last.sameUser.next, first.sameUser.prev = s, s
}

// remove removes s if it is indexed. Call it before the username changes.
func (x userIndex) remove(s *Session) {
	ring := s.sameUser
	if ring.next == nil {
		return
	}
	if key := userKey(s.username); ring.next == s {
		delete(x, key)
	} else {
		x[key] = ring.next
		ring.prev.sameUser.next, ring.next.sameUser.prev = ring.next, ring.prev
	}
	s.sameUser = userRing{}
}

// setUsername gives s the username of a new connection. sessions.mu is held.
func (r *sessionTable) setUsername(s *Session, username string, hasUsername bool) {
	if s.username != username || s.hasUsername != hasUsername {
		r.byUser.remove(s)
		s.username, s.hasUsername = username, hasUsername
	}
	r.byUser.add(s)
}

// sessionsOfUsers returns the sessions that have any spelling of the given usernames, in no particular order, and very
// rarely some others. It returns false if a name has more than searchStep sessions. The caller then scans the table,
// which releases the lock between its steps.
func (e *Engine) sessionsOfUsers(usernames []string) (found []*Session, ok bool) {
	seen := map[uint64]bool{}
	for _, name := range usernames {
		if key := userKey(name); !seen[key] {
			seen[key] = true
			if found, ok = e.sessions.appendRing(found, key); !ok {
				return nil, false
			}
		}
	}
	return found, true
}

func (r *sessionTable) appendRing(to []*Session, key uint64) (_ []*Session, ok bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	first := r.byUser[key]
	if first == nil {
		return to, true
	}
	for s, n := first, 0; n < searchStep; n++ {
		to = append(to, s)
		if s = s.sameUser.next; s == first {
			return to, true
		}
	}
	return to, false
}

// The code below finds the connections and sessions of stored accounts. A name is a username or a client ID, as its Account says.

// RecheckAccounts is RecheckLogins for the clients that have one of the names. Unless many clients share a name, its cost does not
// depend on the number of clients.
func (e *Engine) RecheckAccounts(ctx context.Context, account Account, names []string) error {
	e.revocation.logins.Add(1)
	e.eachSelectedSession(ctx, SessionSelection{Account: account, Names: names}, func(s *Session) {
		if c := s.conn.Load(); c != nil {
			b := e.borrowBatch()
			defer b.release()
			c.recheckLogin(b)
		}
	})
	return ctx.Err()
}

// SessionCount is a number of persistent sessions, and of the messages that are queued or in flight for them.
type SessionCount struct{ Sessions, Messages int }

func (n *SessionCount) add(s SessionInfo) {
	if s.Persistent {
		n.Sessions, n.Messages = n.Sessions+1, n.Messages+s.QueueLen+s.Inflight
	}
}

// A SessionSelection says which sessions [Engine.EndSessionsOf] ends.
type SessionSelection struct {
	// Account is the kind of the names. It selects only the sessions whose last login may have used such an account. NoAccount selects
	// the sessions with those usernames, whatever has checked them.
	Account Account
	Names   []string
	Before  time.Time // unless it is zero, later sessions are spared
}

// CountSessionsOf returns what [Engine.EndSessionsOf] would end. The error is that of ctx.
func (e *Engine) CountSessionsOf(ctx context.Context, x SessionSelection) (n SessionCount, _ error) {
	e.eachSelectedSession(ctx, x, func(s *Session) {
		if !s.isUncommitted() {
			n.add(s.describe())
		}
	})
	return n, ctx.Err()
}

// errSessionMoving means that a session is arriving from another node, where it may have escaped too.
var errSessionMoving = errors.New("a session is moving between nodes")

// EndSessionsOf ends the selected sessions, and discards their wills. Delete the accounts first, if there are any: their clients are told
// that they are not authorized. After an error, some sessions may remain.
func (e *Engine) EndSessionsOf(ctx context.Context, x SessionSelection) (n SessionCount, err error) {
	e.eachSelectedSession(ctx, x, func(s *Session) {
		if s.isUncommitted() {
			err = errSessionMoving
			return
		}
		info := s.describe()
		if e.endWithoutWill(s, x.Account) {
			n.add(info)
		}
	})
	if e.halted.Load() {
		err = errSessionMoving
	}
	return n, errors.Join(err, ctx.Err())
}

// endWithoutWill ends s, and reports whether it has ended. It gives up if another login resumes s, or if s moves away.
func (e *Engine) endWithoutWill(s *Session, account Account) bool {
	b := e.borrowBatch()
	defer b.release()
	const why = "the client's user was deleted"
	how := ending{reason: ReasonRevoked, code: packet.NotAuthorized, text: why, detail: why, noWill: true, endSession: true}
	if account == NoAccount { // the client is meant to return
		how = ending{reason: ReasonSessionEnded, code: packet.AdministrativeAction, noWill: true, endSession: true}
	}
	// The loop repeats while another goroutine is ending the connection.
	for ; !e.halted.Load() && !s.isStub() && s.e.sessions.mayBelongTo(s, account); runtime.Gosched() {
		if c := s.conn.Load(); c != nil {
			c.end(b, how)
		}
		isKilled := e.sessions.killIf(b, s, func(r recordEdit) bool {
			// A will that is due has a place in the line of its client ID, which only its own path may release. The WillCheck drops it.
			if isOffline(r) && !r.status().willWaits {
				r.dropWill()
			}
			return isOffline(r)
		})
		if isKilled {
			s.terminate(b, ReasonSessionEnded)
		}
		if s.status().dead {
			return true
		}
	}
	return false
}

// eachSelectedSession calls visit for the sessions of this node that x selects.
func (e *Engine) eachSelectedSession(ctx context.Context, x SessionSelection, visit func(*Session)) {
	check := func(s *Session) {
		if s == nil || !x.Before.IsZero() && time.Unix(0, s.createdAt).After(x.Before) {
			return
		}
		if s.kind.has(isClient) && !s.isStub() && s.e.sessions.mayBelongTo(s, x.Account) {
			visit(s)
		}
	}
	if x.Account == ClientIDAccount {
		for i := 0; i < len(x.Names) && ctx.Err() == nil; i++ {
			check(e.sessionOf(x.Names[i]))
		}
		return
	}
	if len(x.Names) == 0 { // eachSessionOfUsers would visit all sessions
		return
	}
	sorted := slices.Sorted(slices.Values(x.Names))
	e.eachSessionOfUsers(ctx, x.Names, func(s *Session) {
		if _, isNamed := slices.BinarySearch(sorted, s.names().Username); isNamed {
			check(s)
		}
	})
}

// mayBelongTo reports whether the last login of s may have used that kind of account. A restored session knows only whether its login
// has verified the username, and whether it has used a UsernameAccount for that.
func (r *sessionTable) mayBelongTo(s *Session, account Account) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	verified, used, isKnown := s.knownLogin()
	// A login by client ID also verifies a username that equals the ID.
	mayHideClientID := account == ClientIDAccount && used == NoAccount && verified&NameUsername != 0 && s.username == s.clientID
	return account == NoAccount || !isKnown || used == account || mayHideClientID
}
