package nodes

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// defaultLease is the length of a lock's lease in seconds.
const defaultLease = 60

var validLockName = lazyregexp.New(`^[A-Za-z0-9_-]{1,64}$`)

// LockError reports that the caller does not hold a lock.
type LockError struct{ api.LockRefused }

func (e *LockError) Error() string { return e.Message }

// Locks returns the locks that have not expired, sorted by name.
func (s *Service) Locks() api.Locks {
	out := api.Locks{Items: []api.Lock{}}
	for _, l := range s.cluster.Store.View().Locks() {
		if l.Expires.After(s.cluster.Now()) {
			out.Items = append(out.Items, lockToAPI(l))
		}
	}
	return out
}

// TakeLock takes a lock for the account named by. Errors: *[LockError], Conflict, Retryable.
func (s *Service) TakeLock(ctx context.Context, in api.NewLock, by string) (api.Lock, error) {
	audit.Target(ctx, "lock "+in.Name)
	if !validLockName().MatchString(in.Name) {
		return api.Lock{}, admin.Fail(admin.BadParam, "a lock name has 1 to 64 letters, digits, underscores and hyphens")
	}
	l := raftstore.Lock{Name: in.Name, ID: rand.Text(), Holder: in.Holder, By: by, Since: s.cluster.Now().UTC(), Expires: s.leaseEnd(in.Seconds)}
	holder, err := s.cluster.Store.TakeLock(ctx, l)
	switch {
	case errors.Is(err, raftstore.ErrExists):
		return api.Lock{}, &LockError{api.LockRefused{Code: api.CodeLocked, Message: describeHolder(holder), Lock: new(lockToAPI(holder))}}
	case errors.Is(err, raftstore.ErrLimit):
		return api.Lock{}, admin.Refuse(admin.LimitReached, "a cluster may have at most %d locks: release another one first", raftstore.MaxLocks)
	}
	return lockToAPI(l), admin.FeatureError(err)
}

// RenewLock extends the lease of a lock. Errors: *[LockError], Retryable.
func (s *Service) RenewLock(ctx context.Context, name string, in api.LockRenewal) (api.Lock, error) {
	if !admin.CatchUp(ctx, s.cluster.Store.Sync) {
		return api.Lock{}, admin.StoreError(raftstore.ErrNoLeader)
	}
	l := s.cluster.Store.View().Lock(name)
	if l.ID != in.Id {
		return api.Lock{}, s.lockError(name, raftstore.ErrNotFound)
	}
	l.Expires = s.leaseEnd(in.Seconds)
	return lockToAPI(l), s.lockError(name, s.cluster.Store.RenewLock(ctx, l))
}

// ReleaseLock releases a lock. Errors: *[LockError], Retryable.
func (s *Service) ReleaseLock(ctx context.Context, name, id string) error {
	audit.Target(ctx, "lock "+name)
	return s.lockError(name, s.cluster.Store.ReleaseLock(ctx, name, id))
}

func (s *Service) leaseEnd(seconds *int) time.Time {
	return s.cluster.Now().UTC().Add(time.Duration(conv.Or(seconds, defaultLease)) * time.Second)
}

// lockError translates the error of a write that needs the lock to be held.
func (s *Service) lockError(name string, err error) error {
	if !errors.Is(err, raftstore.ErrNotFound) {
		return admin.FeatureError(err)
	}
	lost := api.LockRefused{Code: api.CodeLockLost, Message: fmt.Sprintf("lock %.64q is not held with this ID", name)}
	if l := s.cluster.Store.View().Lock(name); l.Expires.After(s.cluster.Now()) {
		lost.Message, lost.Lock = lost.Message+"; "+describeHolder(l), new(lockToAPI(l))
	}
	return &LockError{lost}
}

func describeHolder(l raftstore.Lock) string {
	who := fmt.Sprintf("%q", l.By)
	if l.Holder != "" {
		who = fmt.Sprintf("%q (account %s)", l.Holder, who)
	}
	return fmt.Sprintf("lock %q has been held by %s since %s, and expires at %s unless it is renewed", l.Name, who, l.Since.Format(time.RFC3339), l.Expires.Format(time.RFC3339))
}

func lockToAPI(l raftstore.Lock) api.Lock {
	return api.Lock{Name: l.Name, Id: l.ID, Holder: l.Holder, By: l.By, Since: l.Since, Expires: l.Expires}
}
