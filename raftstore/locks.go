package raftstore

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"time"
)

// lockKind is a pseudo-kind of credentials. The ID of a row is the name of
// a lock, and its salt is the Lock as JSON.
const lockKind = "$lock"

// MaxLocks is the number of locks that a cluster can have.
const MaxLocks = 100

// Lock is an advisory lock with a lease. Its row stays after the lease has expired, until the name or the room is needed.
type Lock struct {
	Name    string    `json:"-"`
	ID      string    `json:"id"` // differs each time the lock is taken
	Holder  string    `json:"holder"`
	By      string    `json:"by"`
	Since   time.Time `json:"since"`
	Expires time.Time `json:"expires"`
}

// Lock returns a lock, which may have expired. It is zero if there is none.
func (v View) Lock(name string) (l Lock) {
	if c, found := v.Credential(lockKind, name); found && json.Unmarshal(c.Salt, &l) == nil {
		l.Name = name
	}
	return l
}

// Locks returns all locks sorted by name, including expired ones.
func (v View) Locks() (all []Lock) {
	v.EachCredential(lockKind, "", func(c Credential) bool {
		all = append(all, v.Lock(c.ID))
		return true
	})
	return all
}

// TakeLock stores l, unless a lock of that name is valid at l.Since. Errors: [ErrExists] with that lock, [ErrLimit],
// [ErrInvalid].
func (s *Store) TakeLock(ctx context.Context, l Lock) (holder Lock, err error) {
	if err := checkName("name", l.Name, maxName); err != nil {
		return holder, err
	}
	if err := s.makeRoomForLock(ctx, l.Since); err != nil {
		return holder, err
	}
	err = s.putLock(ctx, l, func(v View) error {
		switch holder = v.Lock(l.Name); {
		case holder.Expires.After(l.Since):
			return ErrExists
		case holder.ID == "" && v.s.countCredentials(lockKind) >= MaxLocks:
			return ErrLimit
		}
		return nil
	})
	return holder, err
}

// makeRoomForLock deletes an expired lock if the table is full.
func (s *Store) makeRoomForLock(ctx context.Context, now time.Time) error {
	all := s.View().Locks()
	for _, l := range all {
		if len(all) < MaxLocks || l.Expires.After(now) {
			continue
		}
		err := s.DeleteCredential(WithCondition(ctx, func(v View) error {
			if !v.Lock(l.Name).Expires.Equal(l.Expires) {
				return ErrNotFound
			}
			return nil
		}), lockKind, l.Name)
		if !errors.Is(err, ErrNotFound) {
			return err
		}
	}
	return nil
}

// RenewLock replaces the lock that has the name and ID of l. Errors: [ErrNotFound].
func (s *Store) RenewLock(ctx context.Context, l Lock) error {
	return s.putLock(ctx, l, holds(l.Name, l.ID))
}

// ReleaseLock deletes the lock that has a name and an ID. Errors: [ErrNotFound].
func (s *Store) ReleaseLock(ctx context.Context, name, id string) error {
	return s.DeleteCredential(WithCondition(ctx, holds(name, id)), lockKind, name)
}

func holds(name, id string) func(View) error {
	return func(v View) error {
		if id == "" || v.Lock(name).ID != id {
			return ErrNotFound
		}
		return nil
	}
}

func (s *Store) putLock(ctx context.Context, l Lock, check func(View) error) error {
	text, err := json.Marshal(l)
	if err != nil {
		return err
	}
	c := Credential{Kind: lockKind, ID: l.Name, Salt: text}
	return s.do(WithCondition(ctx, check), cmdPutCredential, putCredential{Cred: c, Max: math.MaxInt32}) // a full table must not prevent it
}
