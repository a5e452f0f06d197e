package backend

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestServer(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		var away atomic.Bool
		var asked atomic.Int32
		away.Store(true)
		s := Watch("the server", func(context.Context) error {
			asked.Add(1)
			if away.Load() {
				return errors.New("refused")
			}
			return nil
		})
		defer s.Stop()
		synctest.Wait()
		if h := s.Health(); len(h) != 1 || h[0].Title() != "the server cannot be used" || h[0].Why == nil {
			t.Fatalf("got %v", h)
		}
		away.Store(false)
		time.Sleep(retryInterval + 1)
		synctest.Wait()
		if h := s.Health(); len(h) != 0 {
			t.Fatalf("it is back: got %v", h)
		}
		away.Store(true)
		before := asked.Load()
		s.Recheck()
		synctest.Wait()
		if h := s.Health(); len(h) != 1 || asked.Load() != before+1 {
			t.Fatalf("after a doubt: got %v, asked %d times", h, asked.Load()-before)
		}
	})
}
