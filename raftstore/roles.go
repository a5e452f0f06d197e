package raftstore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// ErrLastAdmin means that nothing has changed. It also matches [ErrInvalid].
var ErrLastAdmin = fmt.Errorf("%w: the last admin cannot be deleted or demoted", ErrInvalid)

// Accounts with a role have their own commands.
type (
	createRestricted struct {
		User *createUser        `json:"user,omitempty"`
		App  *createApplication `json:"app,omitempty"`
	}
	setRole struct {
		App  bool   `json:"app"` // Name is the ID of an API key
		Name string `json:"name"`
		Role string `json:"role"`
	}
)

// CreateUserWithRole creates an admin user. The empty role is admin. Errors: [ErrExists], [ErrLimit],
// [ErrInvalid] (an empty name or password).
func (s *Store) CreateUserWithRole(ctx context.Context, name, password, tags, role string) error {
	if err := firstOf(checkName("username", name, maxName), checkName("password", password, maxText)); err != nil {
		return err
	}
	h, err := HashPassword(password)
	if err != nil {
		return err
	}
	return s.ImportUserWithRole(ctx, User{Name: name, Hash: h, Tags: tags, Role: role})
}

// ImportUserWithRole creates an admin user from an existing hash. It returns the same errors as
// [Store.CreateUserWithRole].
func (s *Store) ImportUserWithRole(ctx context.Context, u User) error {
	if err := firstOf(checkName("username", u.Name, maxName), checkText("tags", u.Tags, maxText)); err != nil {
		return err
	}
	u.Created = time.Now().Unix()
	c := createUser{u, s.limits.Users}
	if u.Role == "" {
		return s.do(ctx, cmdCreateUser, c)
	}
	return s.do(ctx, cmdCreateRestricted, createRestricted{User: &c})
}

// ImportApplication creates an API key of which only the hash of the secret is known. [View.Secret] returns "" for it.
// Errors: [ErrExists], [ErrLimit], [ErrInvalid].
func (s *Store) ImportApplication(ctx context.Context, a Application, hash Hash) error {
	if err := firstOf(checkName("API key ID", a.ID, maxName), checkApplication(a), checkName("hash", string(hash), maxText)); err != nil {
		return err
	}
	seal, err := s.awaitSealer(ctx)
	if err != nil {
		return err
	}
	a.Created, a.Hash, a.Sealed = time.Now().Unix(), hash, seal.seal(nil, a.ID)
	return s.addApplication(ctx, a)
}

// addApplication proposes a new API key with the command that its role and hash need.
func (s *Store) addApplication(ctx context.Context, a Application) error {
	c := createApplication{a, s.limits.Applications}
	if a.IsScoped() {
		return s.putScope(ctx, putScope{createApplication: c, Create: true})
	}
	if a.Role == "" && a.Hash == "" {
		return s.do(ctx, cmdCreateApplication, c)
	}
	return s.do(ctx, cmdCreateRestricted, createRestricted{App: &c})
}

// SetUserRole changes the role of an admin user, and then the tags unless they are nil. The empty role is admin.
// Errors: [ErrNotFound], [ErrLastAdmin], [ErrInvalid].
func (s *Store) SetUserRole(ctx context.Context, name, role string, tags *string) error {
	if tags == nil {
		return s.setRole(ctx, setRole{Name: name, Role: role})
	}
	if err := checkText("tags", *tags, maxText); err != nil {
		return err
	}
	return Update(ctx, s, Row(View.User, name), func(ctx context.Context, old *User) error {
		if old == nil || old.Role != role {
			return s.setRoleFirst(ctx, setRole{Name: name, Role: role})
		}
		return s.UpdateUserTags(ctx, name, *tags)
	})
}

// SetApplicationRole replaces the roles of an API key with one, and then applies update as [Store.UpdateApplication] does, unless
// it is nil. The empty role is admin. Errors: [ErrNotFound], [ErrInvalid] (also if the key has topics, which it would lose).
func (s *Store) SetApplicationRole(ctx context.Context, id, role string, update *Application) error {
	return s.EditApplication(ctx, id, func(a *Application) error {
		if len(a.Topics) > 0 {
			return invalid("the API key %q is limited to topics; remove them first", id)
		}
		if update != nil {
			*a = *update
		}
		a.Role, a.Roles = role, nil
		return nil
	})
}

// EditApplication lets edit change Name, Desc, Status, Expired, Role, Roles and Topics of an API key. edit may be called several
// times. Errors: [ErrNotFound], [ErrInvalid], [ErrOlderNode], and that of edit.
func (s *Store) EditApplication(ctx context.Context, id string, edit func(*Application) error) error {
	return Update(ctx, s, Row(View.Application, id), func(ctx context.Context, old *Application) error {
		if old == nil {
			return ErrNotFound
		}
		a := *old
		if err := edit(&a); err != nil {
			return err
		}
		if err := checkApplication(a); err != nil {
			return err
		}
		switch hasSameScope := slices.Equal(a.Roles, old.Roles) && slices.Equal(a.Topics, old.Topics); {
		case a.IsScoped() && !hasSameScope:
			scope := Application{ID: id, Roles: a.Roles, Topics: a.Topics}
			return cmp.Or(s.putScope(ctx, putScope{App: scope}), errReadAgain) // as in setRoleFirst
		case !a.IsScoped() && a.Role != old.Role:
			return s.setRoleFirst(ctx, setRole{App: true, Name: id, Role: a.Role})
		}
		return s.UpdateApplication(ctx, Application{ID: id, Name: a.Name, Desc: a.Desc, Status: a.Status, Expired: a.Expired})
	})
}

// setRoleFirst stores a role, and makes Update repeat. The other fields need a second command, which is then applied only while the
// account has that role. The role of one request therefore never remains with the fields of another.
func (s *Store) setRoleFirst(ctx context.Context, c setRole) error {
	return cmp.Or(s.setRole(ctx, c), errReadAgain)
}

func (s *Store) setRole(ctx context.Context, c setRole) error {
	return s.doTo(ctx, c.Name, cmdSetRole, c)
}

// IsLastAdmin reports whether a user is the only one with the role admin.
func (v View) IsLastAdmin(name string) bool { return v.s.isLastAdmin(name) }

func (s *state) isLastAdmin(name string) bool {
	u, last := tree.Get(s.users, name)
	last = last && u.Role == ""
	tree.Walk(s.users, 0, func(other string, u User) bool {
		last = last && (other == name || u.Role != "")
		return last
	})
	return last
}

// usesRoles reports whether the log has had a command for roles or the audit log.
func (s *state) usesRoles() bool { return s.roles || s.audit.seq > 0 }

func (s *state) createRestricted(c *createRestricted) (out outcome, ch changes) {
	s.roles = true
	switch {
	case c.User != nil:
		s.noteRole(c.User.User.Role)
		return s.createUser(c.User)
	case c.App != nil:
		s.noteRole(c.App.App.Role)
		return s.createApplication(c.App)
	}
	return notFound, 0
}

func (s *state) setRole(c *setRole) (outcome, changes) {
	s.roles = true
	s.noteRole(c.Role)
	if c.App {
		a, found := tree.Get(s.apps, c.Name)
		if !found {
			return notFound, 0
		}
		a.Role, a.Roles, a.Topics = c.Role, nil, nil
		s.apps = tree.Put(s.apps, a.ID, a)
		return done, changed(Applications)
	}
	if c.Role != "" && s.isLastAdmin(c.Name) {
		return lastAdmin, 0
	}
	return s.changeUser(c.Name, func(u *User) { u.Role = c.Role })
}

// deleteUser protects the last admin only once roles are in use, because an old log must replay to the same state.
func (s *state) deleteUser(name string) (outcome, changes) {
	if s.usesRoles() && s.isLastAdmin(name) {
		return lastAdmin, 0
	}
	return dropFrom(&s.users, name, Users)
}
