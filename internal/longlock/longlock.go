// Package longlock provides a lock that may be held while its holder waits for the network, a disk or a timer.
//
// A goroutine that waits for a [sync.Mutex] stops the clock of a synctest bubble, so a holder that needs time to pass would
// never finish. This lock waits on a [sync.Cond], which lets the clock advance. It is slower, and not meant for hot paths.
package longlock

import "sync"

// Mutex is like [sync.RWMutex]: a waiting writer blocks new readers. The zero value is unlocked.
type Mutex struct {
	mu      sync.Mutex
	changed sync.Cond
	writer  bool // a writer holds the lock, or waits for the readers
	readers int
}

// Lock takes the lock exclusively.
func (m *Mutex) Lock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for m.writer {
		m.wait()
	}
	m.writer = true
	for m.readers > 0 {
		m.wait()
	}
}

// TryLock takes the lock exclusively if that needs no wait, and reports whether it has.
func (m *Mutex) TryLock() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	free := !m.writer && m.readers == 0
	m.writer = m.writer || free
	return free
}

// Unlock undoes Lock.
func (m *Mutex) Unlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.writer = false
	m.changed.Broadcast()
}

// RLock takes the lock for reading.
func (m *Mutex) RLock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for m.writer {
		m.wait()
	}
	m.readers++
}

// RUnlock undoes RLock.
func (m *Mutex) RUnlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.readers--; m.readers == 0 {
		m.changed.Broadcast()
	}
}

func (m *Mutex) wait() {
	if m.changed.L == nil {
		m.changed.L = &m.mu
	}
	m.changed.Wait()
}
