package engine

import "time"

// The wait for a correction begins when kept messages first cost their client an allowed message, and only their end resets it.
// access_suspend.go finds both events. This file has the deadline.

// BacklogWait is how long denied messages may block an allowed one before they are dropped. New denials can double it.
const BacklogWait = 15 * time.Second

// blockedAt returns the instant that precedes the deadline by BacklogWait, or 0 if s has no wait.
func (s *Session) blockedAt() int64 {
	if access := s.access.Load(); access != nil {
		return access.blockedAt.Load()
	}
	return 0
}

// setBlockedAt begins the wait at the given instant, or ends it for 0.
func (s *Session) setBlockedAt(r recordEdit, at int64) {
	if at != s.blockedAt() {
		access := s.ensureAccess()
		access.blockedAt.Store(at)
		access.extension.Store(0)
		r.save()
	}
}

// endWait forgets what the kept messages have blocked so far. Session.subMu is held.
func (s *Session) endWait(b *Batch) {
	s.changeStall(s.stall(), notStalled)
	if s.blockedAt() != 0 {
		s.update(b, func(r recordEdit) { s.setBlockedAt(r, 0) })
	}
}

// extendWait gives a new denial its own BacklogWait, as far as the whole wait then lasts at most twice as long. A client that returns after
// that time gets it in full, but only once. The caller has yet to replace the permissions. Session.subMu is held.
func (s *Session) extendWait(b *Batch, isReturn bool) {
	s.changeStall(s.stall(), notStalled)
	if s.blockedAt() == 0 {
		return
	}
	s.update(b, func(r recordEdit) {
		access, wait := s.ensureAccess(), int64(BacklogWait)
		at, extension := access.blockedAt.Load(), access.extension.Load()
		began := at - extension
		if p := s.permissions.Load(); !isReturn && !p.IsWaiting() { // the earlier backlog may have ended since the last poll
			if x := r.surveyBacklog(p, b.now); x.isComplete && x.kept == 0 {
				s.setBlockedAt(r, 0)
				return
			}
		}
		next := min(b.now, began+wait)
		if isReturn && b.now >= began+2*wait {
			next = b.now
		}
		if at != 0 && extension <= wait && next > at {
			access.blockedAt.Store(next)
			access.extension.Store(next - began)
			r.save()
		}
	})
}

// The wait is stored and moves as one number of nanoseconds, which is an instant or an age. Its digits below a millisecond are the
// extension in milliseconds. A device that keeps changing nodes would otherwise get a new extension on each.
const (
	waitUnit           = int64(time.Millisecond)
	maxPackedExtension = int64(BacklogWait)/waitUnit + 1 // it stands for the extension of a client that has returned late
)

// packWait adds the extension of the wait of s to t, unless that is 0.
func (s *Session) packWait(t int64) int64 {
	if t == 0 {
		return 0
	}
	extension := (s.ensureAccess().extension.Load() + waitUnit - 1) / waitUnit
	return t - t%waitUnit + min(extension, maxPackedExtension)
}

// unpackWait is the inverse of packWait. Other digits count as no extension.
func unpackWait(packed int64) (t, extension int64) {
	digits := packed % waitUnit
	if digits > maxPackedExtension {
		return packed, 0
	}
	return packed - digits, digits * waitUnit
}

// restoreWait continues the wait of StoredSession.BlockedAt. s is not yet shared.
func (s *Session) restoreWait(packed int64) {
	wall, extension := unpackWait(packed)
	access := s.ensureAccess()
	access.blockedAt.Store(s.e.timeline.Past(wall, s.e.time()))
	access.extension.Store(extension)
}

// blockedAtOf converts MoveState.BlockedFor to StoredSession.BlockedAt.
func (e *Engine) blockedAtOf(blockedFor, now int64) int64 {
	age, extension := unpackWait(blockedFor)
	wall := e.timeline.Wall(now - age)
	return wall - wall%waitUnit + extension/waitUnit
}
