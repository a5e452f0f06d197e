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
		synctest.Sleep(retryInterval + 1)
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

func TestOtherRejectionIsRetriedEverySecond(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		var exists atomic.Bool
		s := WatchAccount("the server", func(context.Context) error {
			if exists.Load() {
				return nil
			}
			return LoginRejected(errors.New("the database does not exist"))
		})
		defer s.Stop()
		time.Sleep(65 * time.Second)
		if login := s.Login(); login.Rejection == nil {
			t.Errorf("got %+v, want a rejection", login)
		}
		exists.Store(true)
		time.Sleep(2 * time.Second)
		if err := s.Err(); err != nil {
			t.Errorf("two seconds after the database has returned: %v", err)
		}
	})
}

func TestRejectedLoginBacksOff(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		var isAccepted atomic.Bool
		var failed atomic.Int32
		s := WatchAccount("the server", func(context.Context) error {
			if isAccepted.Load() {
				return nil
			}
			failed.Add(1)
			return WrongCredentials(errors.New("wrong password"))
		})
		defer s.Stop()
		for range 3600 {
			s.Recheck()
			time.Sleep(time.Second)
		}
		if login := s.Login(); failed.Load() != 18 || login.Rejection == nil || login.HasWorked {
			t.Errorf("got %+v after %d failed logins in an hour, want a rejection after 18", login, failed.Load())
		}
		isAccepted.Store(true)
		time.Sleep(maxLoginPause)
		if login := s.Login(); !login.Works || login.Rejection != nil {
			t.Errorf("got %+v, want a working login", login)
		}
	})
}
