package testkit

import (
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"time"
)

// memoryInterval is the pause between two readings of a process's memory.
const memoryInterval = 20 * time.Millisecond

// A MemoryWatch follows the anonymous resident memory of a process. That is the part that a container cannot reclaim. It works only
// on Linux.
type MemoryWatch struct {
	peak   atomic.Int64
	killed atomic.Bool
}

// WatchMemory follows the memory of the process until it exits. As a container does, it kills a process that exceeds the limit in
// bytes. A limit of 0 means none.
func (p *Process) WatchMemory(limit int64) *MemoryWatch {
	w := &MemoryWatch{}
	w.peak.Store(p.AnonymousMemory())
	go func() {
		tick := time.NewTicker(memoryInterval)
		defer tick.Stop()
		for {
			select {
			case <-p.done:
				return
			case <-tick.C:
			}
			bytes := p.AnonymousMemory()
			w.peak.Store(max(w.peak.Load(), bytes))
			if limit > 0 && bytes > limit {
				w.killed.Store(true)
				p.Kill()
			}
		}
	}()
	return w
}

// Peak returns the most bytes that the process has used since the watch began.
func (w *MemoryWatch) Peak() int64 { return w.peak.Load() }

// Killed reports whether the process was killed for exceeding its limit.
func (w *MemoryWatch) Killed() bool { return w.killed.Load() }

// AnonymousMemory returns the anonymous resident memory of the process in bytes, or 0 if it has exited.
func (p *Process) AnonymousMemory() int64 {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Cmd.Process.Pid)) // then the field is missing
	_, rest, _ := strings.Cut(string(status), "RssAnon:")
	var kilobytes int64
	_, _ = fmt.Sscan(rest, &kilobytes) // likewise
	return kilobytes << 10
}
