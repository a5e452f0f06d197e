package access

import (
	"context"
	"fmt"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// watchUnconfinedUsers maintains the alarm for users that may use every topic while lists confine others, until ctx is done.
func (s *Service) watchUnconfinedUsers(ctx context.Context) {
	var found, previous string
	var credentials, lists <-chan struct{} // closed when found is out of date
	s.cluster.Engine.Scheduler().Run(ctx, compareInterval, func() periodic.Pace {
		began := time.Now()
		if !s.confinesOnlyByLists() {
			found, credentials = "", nil
		} else if credentials == nil || isClosed(credentials) || isClosed(lists) {
			credentials, lists = s.cluster.Store.Watch(raftstore.Credentials), s.cluster.Store.Watch(raftstore.AccessLists)
			found = findUnconfinedUser(s.cluster.Store.View())
		}
		// A program adds a user and its list in two requests, so only a user that is found twice counts.
		if found == "" {
			s.cluster.Engine.Alarms().Clear(alarm.UsersUnconfined.ID())
		} else if found == previous {
			admin.SetAlarm(s.cluster.Engine.Alarms(), alarm.UsersUnconfined.New(fmt.Sprintf(
				"Lists confine some users, but the user %.100q has no allow rule and may use every topic. "+
					"To deny what no rule allows, run: lacewing ctl config set %s deny", found, config.NoMatchKey)))
		}
		previous = found
		if pause := 100 * time.Since(began); pause > compareInterval { // millions of users must not keep a CPU busy
			periodic.Sleep(ctx, pause)
		}
		return periodic.SteadyIf(found != "", periodic.Relaxed)
	})
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// confinesOnlyByLists reports whether a user without a list may use the topics that no rule matches, although the operator has not said so.
func (s *Service) confinesOnlyByLists() bool {
	cfg := s.cluster.Config()
	usesLists := cfg.IsAuto(config.NoMatchKey) && cfg.Bool(ListsKey) && s.cluster.Store.View().HasAccessLists()
	return usesLists && !DeniesUnmatched(s) && !s.enforcer.RulesInEffect().DecidesEverything()
}

// findUnconfinedUser returns the first user that is neither confined by a list nor a superuser, provided that some list confines.
func findUnconfinedUser(view raftstore.View) (name string) {
	anyConfines := false
	view.EachAccessList(0, func(l *raftstore.AccessList) bool {
		anyConfines = l.Confines()
		return !anyConfines
	})
	if !anyConfines {
		return ""
	}
	view.EachCredential(string(ByUsername), "", func(c raftstore.Credential) bool {
		if !c.Superuser && !view.AccessList(c.ID).Confines() {
			name = c.ID
		}
		return name == ""
	})
	return name
}
