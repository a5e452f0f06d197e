package accesslist

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/fold"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const (
	// settleTime is how long a list must be unchanged before its user's subscriptions are checked. Programs update a list
	// by deleting it and creating it again, which must not cost a device the messages that are published meanwhile.
	settleTime = 5 * time.Second
	// maxDelay bounds that wait for a list that changes all the time.
	maxDelay = time.Minute
	// passInterval is the least time between two checks.
	passInterval = time.Second
)

// A Follower applies changed lists to the clients of one node. It is safe for concurrent use.
type Follower struct {
	cache Cache
	view  func() raftstore.View
	wake  chan struct{}

	mu      sync.Mutex
	seen    raftstore.View     // guarded by mu
	pending map[string]*change // guarded by mu; by folded username
}

// Cache holds the cached access decisions of a node's clients. *engine.Engine implements it.
type Cache interface {
	CleanACLOfUser(username string)
	CleanACLAll()
}

// change is the wait for one list to settle.
type change struct {
	username    string
	first, last time.Time
}

func (c *change) isDue(now time.Time) bool {
	return now.Sub(c.last) >= settleTime || now.Sub(c.first) >= maxDelay
}

// NewFollower returns a Follower for the changes that view shows from now on.
func NewFollower(cache Cache, view func() raftstore.View) *Follower {
	return &Follower{cache: cache, view: view, wake: make(chan struct{}, 1), seen: view()}
}

// Apply clears the cached decisions that the latest changes affect, and schedules the check of subscriptions.
func (f *Follower) Apply() {
	f.mu.Lock()
	defer f.mu.Unlock()
	view, now := f.view(), time.Now()
	view.ChangedAccessLists(f.seen, func(username string) {
		if username == raftstore.AllClients {
			f.cache.CleanACLAll()
		} else {
			f.cache.CleanACLOfUser(username)
		}
		if f.pending == nil {
			f.pending = map[string]*change{}
		}
		key := keyOf(username)
		if f.pending[key] == nil {
			f.pending[key] = &change{username: username, first: now}
		}
		f.pending[key].last = now
	})
	f.seen = view
	if len(f.pending) > 0 {
		select {
		case f.wake <- struct{}{}:
		default:
		}
	}
}

// keyOf returns the same key for all spellings of a username. Only AllClients has the empty key.
func keyOf(username string) string {
	if key := fold.Name(username); key != "" || username == "" {
		return key
	}
	return " "
}

// Concerned returns a function that reports whether one of the named lists applies to a username. Each such username is a spelling of a
// name in among, which is nil if any client may be concerned.
func Concerned(lists []string) (among []string, isConcerned func(username string) bool) {
	if slices.Contains(lists, raftstore.AllClients) {
		return nil, func(string) bool { return true }
	}
	keys := make(map[string]bool, len(lists))
	for _, name := range lists {
		keys[keyOf(name)] = true
	}
	return lists, func(username string) bool { return keys[keyOf(username)] }
}

// Run calls revise whenever lists have settled, until ctx is done. revise must check the subscriptions of the usernames for
// which changed returns true. Each of them is a spelling of a name in among, which is nil if any client may be concerned.
// No timer runs while nothing is pending.
func (f *Follower) Run(ctx context.Context, revise func(among []string, changed func(username string) bool)) {
	for {
		select {
		case <-f.wake:
		case <-ctx.Done():
			return
		}
		for more := true; more; {
			select {
			case <-time.After(passInterval):
			case <-ctx.Done():
				return
			}
			var due map[string]string
			if due, more = f.takeDue(); len(due) > 0 {
				among, isConcerned := Concerned(slices.Collect(maps.Values(due)))
				revise(among, func(username string) bool { return isConcerned(username) && !f.postpone(keyOf(username)) })
			}
		}
	}
}

// takeDue removes and returns the usernames of the lists that have settled, by key, and reports whether others have not.
func (f *Follower) takeDue() (due map[string]string, more bool) {
	f.Apply()
	f.mu.Lock()
	defer f.mu.Unlock()
	due, now := map[string]string{}, time.Now()
	for key, c := range f.pending {
		if c.isDue(now) {
			due[key] = c.username
			delete(f.pending, key)
		}
	}
	if len(f.pending) == 0 {
		f.pending = nil // frees what an import has needed
	}
	return due, f.pending != nil
}

// postpone reports whether a list that applies to a user is still changing. The user is checked when that list settles.
func (f *Follower) postpone(key string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.pending[key] != nil || f.pending[raftstore.AllClients] != nil
}
