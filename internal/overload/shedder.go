package overload

import "time"

const (
	// minClientTimeout distinguishes a client that gives up from one that sends its packets and leaves without an answer.
	minClientTimeout = time.Second
	// shedMemory is how long a Shedder remembers a client's timeout after it has last rejected a request.
	shedMemory = 10 * time.Second
)

// A Shedder keeps a queue useful that can only be served in order, such as the kernel's accept queue. While no client gives
// up, everybody waits. Afterward, it rejects the requests that have used up a third of that client's timeout.
type Shedder struct {
	maxWait time.Duration
	until   int64
}

// Reject reports whether to drop the oldest request, which has waited for the given time. leftAfter is how long its client
// waited before it closed the connection, or 0 if the client is still waiting.
func (s *Shedder) Reject(now int64, waited, leftAfter time.Duration) bool {
	if leftAfter >= minClientTimeout {
		s.maxWait = leftAfter / 3
	} else if now >= s.until || waited <= s.maxWait {
		return false
	}
	s.until = now + int64(shedMemory)
	return true
}
