package host

import (
	"math"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/internal/membudget"
)

// MemoryLimit is one node's claim on the soft memory limit of the Go runtime, which the whole process shares.
type MemoryLimit struct {
	Configured int64 // in bytes; 0 for none

	others atomic.Uint64 // see shareOf; 0 before the first reading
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
// until Release is called, unless GOMEMLIMIT sets that limit or only the machine's memory is known. If nobody has assigned
// memory to the process, what other programs use is subtracted from the machine's.
func (l *MemoryLimit) Apply() uint64 {
	limit := l.find()
	if limit > 0 {
		membudget.SetLimit(l, int64(limit))
	}
	return limit
}

func (l *MemoryLimit) find() uint64 {
	explicit := lowest(uint64(l.Configured), processMemoryLimit())
	if os.Getenv("GOMEMLIMIT") == "" {
		l.claim(explicit)
	} else if soft := debug.SetMemoryLimit(-1); soft != math.MaxInt64 {
		explicit = lowest(explicit, uint64(soft))
	}
	total := machineMemory()
	if l.Configured > 0 || (explicit > 0 && explicit <= total) {
		return lowest(explicit, total)
	}
	return lowest(explicit, l.shareOf(total, availableMemory()))
}

// shareOf returns the machine's memory without the least that other programs have used since the start. Their peaks must not
// make the node reject messages. It is at least a quarter, because some caches, such as that of ZFS, count as used.
func (l *MemoryLimit) shareOf(total, available uint64) uint64 {
	if available == 0 || available >= total {
		return total
	}
	used := min(total-available, total-total/4)
	if least := l.others.Load(); least == 0 || used+total/16 < least { // small changes are not worth a new limit
		l.others.Store(used)
	}
	return total - l.others.Load()
}

// Release undoes the effect of Apply on the process.
func (l *MemoryLimit) Release() {
	l.claim(0)
	membudget.SetLimit(l, 0)
}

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
		s.applied = min(s.applied, runtimeLimit(claim))
	}
	debug.SetMemoryLimit(s.applied)
}
