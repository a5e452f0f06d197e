package raftstore

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// logoutKind is a pseudo-kind of credentials. The ID of a row names a
// user and a login, and its salt is the Unix time after which no token of that login is valid.
const logoutKind = "$logout"

// maxLogouts limits the rows of one user, so that nobody can prevent the logouts of others.
const maxLogouts = 10_000

// logoutPrefix returns the beginning of the IDs of a user's logouts. All prefixes have the same length.
func logoutPrefix(user string) string { return fmt.Sprintf("%.8x", sha256.Sum256([]byte(user))) }

// PutLogout records that a login of an admin user has ended. The record is kept until the given time. Errors:
// [ErrLimit], [ErrInvalid].
func (s *Store) PutLogout(ctx context.Context, user, login string, until time.Time) error {
	if err := checkName("login", login, maxName); err != nil {
		return err
	}
	creds, first := s.fsm.view().creds, pairKey(logoutKind, logoutPrefix(user))
	if tree.Rank(creds, first+"\xff")-tree.Rank(creds, first) >= maxLogouts {
		return ErrLimit
	}
	c := Credential{Kind: logoutKind, ID: logoutPrefix(user) + login, Salt: strconv.AppendInt(nil, until.Unix(), 10)}
	return s.do(ctx, cmdPutCredential, putCredential{Cred: c, Max: tree.Len(creds) + maxLogouts}) // a full table must not prevent it
}

// LoggedOut reports whether [Store.PutLogout] has recorded a login.
func (v View) LoggedOut(user, login string) bool {
	_, found := v.Credential(logoutKind, logoutPrefix(user)+login)
	return found
}

// SweepLogouts deletes the logouts whose tokens have all expired by now.
func (s *Store) SweepLogouts(ctx context.Context, now time.Time) (err error) {
	s.View().EachCredential(logoutKind, "", func(c Credential) bool {
		if until, _ := strconv.ParseInt(string(c.Salt), 10, 64); until >= now.Unix() { // PutLogout has written a number
			return true
		}
		if err = s.DeleteCredential(ctx, logoutKind, c.ID); errors.Is(err, ErrNotFound) {
			err = nil
		}
		return err == nil
	})
	return err
}

func (s *state) countCredentials(kind string) int {
	_, n := View{s: s}.Credentials(kind, 0, 0)
	return n
}
