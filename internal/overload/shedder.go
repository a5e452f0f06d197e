package overload

import "time"

const (
	// minClientTimeout distinguishes a client that gives up from one that sends its packets and leaves without an answer.
	minClientTimeout = time.Second
	// shedMemory is how long a Shedder remembers a client's timeout after it has last rejected a request.
	shedMemory = 10 * time.Second
)

// A Shedder finds the requests whose clients will probably give up. While no client does, everybody may wait. Afterward,
// it rejects the requests that have used up a third of that client's timeout.
type Shedder struct {
	maxWait time.Duration
	until   int64
}

// NoteLeft records that a client has closed its connection after waiting for the given time.
func (s *Shedder) NoteLeft(now int64, waited time.Duration) {
	if waited >= minClientTimeout {
		s.maxWait, s.until = waited/3, now+int64(shedMemory)
	}
}

// IsActive reports whether clients have been giving up.
func (s *Shedder) IsActive(now int64) bool { return now < s.until }

// Reject reports whether to drop a request that has waited for the given time.
func (s *Shedder) Reject(now int64, waited time.Duration) bool {
	if !s.IsActive(now) || waited <= s.maxWait {
		return false
	}
	s.until = now + int64(shedMemory)
	return true
}
