package host

import (
	"math"
	"os"
	"runtime/debug"
	"sync"
)

// MemoryLimit is one node's claim on the soft memory limit of the Go runtime, which the whole process shares.
type MemoryLimit struct {
	Configured int64 // in bytes; 0 for none
}

// softLimit keeps the runtime's limit at the lowest of the program's own limit and the claims of the running nodes.
var softLimit = struct {
	mu      sync.Mutex
	claims  map[*MemoryLimit]uint64
	own     int64 // what the program has set
	applied int64 // what this package has set last
}{claims: map[*MemoryLimit]uint64{}, applied: -1}

// Apply returns the memory that the process may use: the lowest of the configured limit, GOMEMLIMIT, the cgroup's limit, the
// address space and the machine's memory. It returns 0 if none is known. It also lowers the soft limit of the Go runtime
// until Release is called, unless GOMEMLIMIT sets that limit or only the machine's memory is known.
func (l *MemoryLimit) Apply() uint64 {
	explicit := lowest(uint64(l.Configured), processMemoryLimit())
	if os.Getenv("GOMEMLIMIT") == "" {
		l.claim(explicit)
	} else if soft := debug.SetMemoryLimit(-1); soft != math.MaxInt64 {
		explicit = lowest(explicit, uint64(soft))
	}
	return lowest(explicit, machineMemory())
}

// Release undoes the effect of Apply on the Go runtime.
func (l *MemoryLimit) Release() { l.claim(0) }

func (l *MemoryLimit) claim(bytes uint64) {
	s := &softLimit
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.claims[l] == bytes { // setting the limit stops the world
		return
	}
	if bytes == 0 {
		delete(s.claims, l)
	} else {
		s.claims[l] = bytes
	}
	if current := debug.SetMemoryLimit(-1); current != s.applied {
		s.own = current
	}
	s.applied = s.own
	for _, claim := range s.claims {
		s.applied = min(s.applied, int64(float64(claim)*runtimeShare))
	}
	debug.SetMemoryLimit(s.applied)
}
