package longlock

import (
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// Two readers share the first second. Each writer then has a second alone, and so has a reader that comes after them.
func TestClockAdvancesWhileOthersWait(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		var m Mutex
		var holders sync.WaitGroup
		began := time.Now()
		for _, kind := range "rrwwr" {
			lock, unlock := m.RLock, m.RUnlock
			if kind == 'w' {
				lock, unlock = m.Lock, m.Unlock
			}
			holders.Go(func() {
				lock()
				defer unlock()
				time.Sleep(time.Second)
			})
			time.Sleep(time.Nanosecond) // fixes the order
		}
		holders.Wait()
		if got := time.Since(began).Round(time.Second); got != 4*time.Second {
			t.Errorf("took %v, want 4s", got)
		}
	})
}
