package engine

import (
	"hash/maphash"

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
