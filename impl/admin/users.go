package admin

import (
	"context"
	"errors"
	"strings"

	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// The initial admin user, which cannot be deleted.
const (
	adminUser = "admin"
	// defaultPassword is well known, so it is only accepted from loopback addresses.
	defaultPassword = "public"
)

// User is an admin user. Passwords are never returned.
type User struct{ Name, Tags string }

// NewUser describes an admin user to create.
type NewUser struct{ Name, Password, Tags string }

// PasswordPair is a password change. The EMQ APIs accept two alternative pairs of field names. A nil field was not
// sent.
type PasswordPair struct{ OldPwd, NewPwd, OldPassword, Password *string }

// Users returns the admin users by name.
func (s *Service) Users(context.Context) ([]User, error) {
	rows, _ := s.store.View().Users(0, -1)
	return convert(rows, func(u raftstore.User) User { return User{u.Name, u.Tags} }), nil
}

// User returns one admin user. found is false if it does not exist.
func (s *Service) User(_ context.Context, name string) (u User, found bool, err error) {
	row, found := s.store.View().User(name)
	return User{row.Name, row.Tags}, found, nil
}

// CreateUser creates an admin user. Errors: EmptyCredential, UserExists.
func (s *Service) CreateUser(ctx context.Context, u NewUser) error {
	if u.Name == "" || u.Password == "" {
		return fail(EmptyCredential, "username and password must not be empty")
	}
	if _, found := s.store.View().User(u.Name); found { // avoids hashing the password; the store checks again
		return failOn(UserExists, u.Name, "user already exists")
	}
	err := s.store.CreateUser(ctx, u.Name, u.Password, u.Tags)
	if errors.Is(err, raftstore.ErrExists) {
		return failOn(UserExists, u.Name, "user already exists")
	}
	return storeError(err)
}

// UpdateUser replaces the tags of an admin user. Errors: UserUnknown.
func (s *Service) UpdateUser(ctx context.Context, name, tags string) error {
	return userError(s.store.UpdateUserTags(ctx, name, tags), name)
}

// DeleteUser deletes an admin user. Errors: UserProtected, UserUnknown.
func (s *Service) DeleteUser(ctx context.Context, name string) error {
	if name == adminUser {
		return failOn(UserProtected, name, "admin cannot be deleted")
	}
	return userError(s.store.DeleteUser(ctx, name), name)
}

// ChangePassword replaces an admin user's password after checking the old one. Errors: MissingParam, EmptyCredential,
// UserUnknown, OldPasswordWrong.
func (s *Service) ChangePassword(ctx context.Context, name string, p PasswordPair) error {
	before, after := p.OldPwd, p.NewPwd
	if before == nil || after == nil {
		before, after = p.OldPassword, p.Password
	}
	if before == nil || after == nil { // the two pairs cannot be mixed
		return Missing("old_pwd", "new_pwd")
	}
	if *after == "" {
		return fail(EmptyCredential, "the new password must not be empty")
	}
	u, found := s.store.View().User(name)
	if !found {
		return failOn(UserUnknown, name, "user not found")
	}
	right, err := s.logins.check(ctx, u, *before)
	if err != nil {
		return err
	}
	if !right {
		return failOn(OldPasswordWrong, name, "the old password is wrong")
	}
	return userError(s.store.SetUserPassword(ctx, name, *after), name)
}

func userError(err error, name string) error {
	if errors.Is(err, raftstore.ErrNotFound) {
		return failOn(UserUnknown, name, "user not found")
	}
	return storeError(err)
}

// Missing returns the error for missing required fields, worded as v3 specifies.
func Missing(names ...string) *Error {
	return fail(MissingParam, "missing mandatory params: ['"+strings.Join(names, "', '")+"']")
}

// storeError translates the errors that any write to the replicated store can return.
func storeError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raftstore.ErrDisk): // also matches ErrNoLeader, which would hide the cause
		return &Error{Kind: NoLeader, Message: err.Error()}
	case errors.Is(err, raftstore.ErrNoLeader), errors.Is(err, raftstore.ErrNotLeader), errors.Is(err, raftstore.ErrClosed), errors.Is(err, context.DeadlineExceeded):
		return failBy(NoLeader, NoLeaderMessage, err)
	case errors.Is(err, raftstore.ErrInvalid):
		return failBy(BadParam, strings.TrimPrefix(err.Error(), raftstore.ErrInvalid.Error()+": "), err)
	case errors.Is(err, raftstore.ErrLimit):
		return failBy(Quota, "the limit on the number of entries has been reached", err)
	}
	return err
}
