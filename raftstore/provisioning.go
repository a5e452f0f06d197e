package raftstore

import (
	"context"
	"errors"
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
}

type noSuperusersKey struct{}

// WithoutSuperusers returns a context whose writes cannot create, change or delete a superuser. They fail with [ErrSuperuser]. The
// check is part of the command, so a simultaneous promotion cannot defeat it.
func WithoutSuperusers(ctx context.Context) context.Context {
	return context.WithValue(ctx, noSuperusersKey{}, true)
}

// ExcludesSuperusers reports whether ctx is from [WithoutSuperusers].
func ExcludesSuperusers(ctx context.Context) bool { return ctx.Value(noSuperusersKey{}) != nil }

// DeleteDeviceUsers deletes the credentials of one kind that exist, in one step. With lists, it also deletes their access lists.
// Errors: [ErrInvalid], [ErrSuperuser].
func (s *Store) DeleteDeviceUsers(ctx context.Context, kind string, ids []string, lists bool) error {
	for _, id := range ids {
		if err := CheckCredentialID(id); err != nil {
			return err
		}
	}
	return s.do(ctx, cmdDeleteDeviceUsers, deleteDeviceUsers{kind, ids, lists, time.Now().UnixNano(), ExcludesSuperusers(ctx)})
}

func (s *state) deleteDeviceUsers(c *deleteDeviceUsers) (outcome, changes) {
	s.provisioning = true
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
		if _, hasList := tree.Get(next.lists.byName, id); hasList && c.Lists {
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
