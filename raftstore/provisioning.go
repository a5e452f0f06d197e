package raftstore

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// ErrSuperuser means that a write under [WithoutSuperusers] concerns a superuser. Nothing has changed.
var ErrSuperuser = errors.New("the device user is a superuser")

// provisionerRole is the role that manages only device users.
const provisionerRole = "provisioner"

// deleteDeviceUsers is the body of cmdDeleteDeviceUsers.
type deleteDeviceUsers struct {
	Kind         string   `json:"kind"`
	IDs          []string `json:"ids"`
	Lists        bool     `json:"lists"` // the access lists with those names are deleted too
	Time         int64    `json:"time"`
	NoSuperusers bool     `json:"no_superusers,omitempty"`
	DefersLists  bool     `json:"defers_lists,omitempty"` // false only in the stored logs of earlier releases
	DropsWills   bool     `json:"drops_wills,omitempty"`
	OnlyOrphans  bool     `json:"only_orphans,omitempty"` // see DeleteOrphanedLists
}

// Deletion has the options of [Store.DeleteDeviceUsers].
type Deletion struct {
	Lists      bool // the access lists with the users' names are deleted too, but stay in effect until [Store.DeleteOrphanedLists]
	DropsWills bool // see [View.IsRetired]
}

type noSuperusersKey struct{}

// WithoutSuperusers returns a context whose writes cannot create, change or delete a superuser. They fail with [ErrSuperuser]. The
// check is part of the command, so a simultaneous promotion cannot defeat it.
func WithoutSuperusers(ctx context.Context) context.Context {
	return context.WithValue(ctx, noSuperusersKey{}, true)
}

// ExcludesSuperusers reports whether ctx is from [WithoutSuperusers].
func ExcludesSuperusers(ctx context.Context) bool { return ctx.Value(noSuperusersKey{}) != nil }

// DeleteDeviceUsers deletes the credentials of one kind that exist, in one step. Errors: [ErrInvalid], [ErrSuperuser].
func (s *Store) DeleteDeviceUsers(ctx context.Context, kind string, ids []string, how Deletion) error {
	for _, id := range ids {
		if err := CheckCredentialID(id); err != nil {
			return err
		}
	}
	return s.do(ctx, cmdDeleteDeviceUsers, deleteDeviceUsers{
		Kind: kind, IDs: ids, Time: time.Now().UnixNano(), NoSuperusers: ExcludesSuperusers(ctx),
		Lists: how.Lists, DefersLists: true, DropsWills: how.DropsWills,
	})
}

// DeleteOrphanedLists deletes the lists that [Store.DeleteDeviceUsers] has deferred for the users, unless they were replaced since. A will
// of such a user that is still waiting is dropped, because its rules are gone.
func (s *Store) DeleteOrphanedLists(ctx context.Context, kind string, ids []string) error {
	view := s.View()
	ids = slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return !view.AccessList(id).isOrphaned() })
	if len(ids) == 0 {
		return nil
	}
	return s.do(ctx, cmdDeleteDeviceUsers, deleteDeviceUsers{Kind: kind, IDs: ids, Time: time.Now().UnixNano(), OnlyOrphans: true})
}

func (s *state) deleteOrphanedLists(c *deleteDeviceUsers) (ch changes) {
	for _, id := range c.IDs {
		l, _ := tree.Get(s.lists.byName, id)
		if !l.isOrphaned() {
			continue
		}
		s.lists.drop(id)
		s.lists.Changed = max(s.lists.Changed, c.Time)
		s.retired.put(retiredUser{c.Kind, id, c.Time})
		ch = changed(AccessLists)
	}
	return ch
}

func (s *state) deleteDeviceUsers(c *deleteDeviceUsers) (outcome, changes) {
	s.provisioning = true
	if c.OnlyOrphans {
		return done, s.deleteOrphanedLists(c)
	}
	next, ch := *s, changes(0)
	for _, id := range c.IDs {
		old, there := next.credential(c.Kind, id)
		if !there {
			continue
		}
		if old.Superuser && c.NoSuperusers {
			return isSuperuser, 0
		}
		_, deleted := next.deleteCredential(c.Kind, id)
		ch |= deleted
		if c.DropsWills {
			next.retired.put(retiredUser{c.Kind, id, c.Time})
		}
		switch l, hasList := tree.Get(next.lists.byName, id); {
		case !hasList || !c.Lists:
		case c.DefersLists:
			next.lists.put(&AccessList{Username: id, Rules: l.Rules, Confined: l.Confined, Orphaned: true})
		default:
			next.lists.drop(id)
			next.lists.Changed = max(next.lists.Changed, c.Time)
			ch |= changed(AccessLists)
		}
	}
	*s = next
	return done, ch
}

// noteRole records that an account gets a role.
func (s *state) noteRole(role string) { s.provisioning = s.provisioning || role == provisionerRole }
