package turns

import (
	"runtime"
	"strconv"
	"sync"
	"testing"
)

func TestKeysExcludeOnlyThemselves(t *testing.T) {
	var table Table
	defer table.Take("held").Release()
	var counts [500]int
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for i := range counts {
				turn := table.Take(strconv.Itoa(i))
				n := counts[i]
				runtime.Gosched()
				counts[i] = n + 1
				turn.Release()
			}
		})
	}
	wg.Wait()
	for key, n := range counts {
		if n != 8 {
			t.Errorf("key %d: got %d increments, want 8", key, n)
		}
	}
}
