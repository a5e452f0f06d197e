package access

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/internal/userfile"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// The operations in this file differ from those of credentials.go in that they do not need the plugin to be active. An
// operator can therefore add the users first, and then load the plugin without locking any device out.

func (k CredentialKind) fileKind() userfile.Kind {
	if k == ByClientID {
		return userfile.ClientIDs
	}
	return userfile.Usernames
}

// describe names one user in a message.
func (k CredentialKind) describe(name string) string {
	if k == ByClientID {
		return fmt.Sprintf("client ID %.100q", name)
	}
	return fmt.Sprintf("user %.100q", name)
}

// pageOfUsers returns the page after cursor of the users whose name contains search, ignoring case. Error: BadPage.
func (s *Service) pageOfUsers(ctx context.Context, kind CredentialKind, search, cursor string, limit int) (api.DeviceUsers, error) {
	after, err := base64.RawURLEncoding.DecodeString(cursor)
	if err != nil {
		return api.DeviceUsers{}, admin.Fail(admin.BadPage, "invalid cursor")
	}
	out := api.DeviceUsers{Items: []api.DeviceUser{}, PluginLoaded: s.RequirePlugin(ctx, kind) == nil}
	users, from := s.directoryOf(kind), ""
	search = strings.ToLower(search)
	if search == "" { // there is nothing to count
		from = string(after)
	}
	users.each(from, func(c raftstore.Credential) bool {
		if search != "" && !strings.Contains(strings.ToLower(c.ID), search) {
			return true
		}
		out.Total++
		switch {
		case c.ID <= string(after) || out.Next != "":
		case len(out.Items) < limit:
			out.Items = append(out.Items, users.describe(c))
		default:
			out.Next = base64.RawURLEncoding.EncodeToString([]byte(out.Items[limit-1].Name))
		}
		return search != "" || out.Next == ""
	})
	if search == "" {
		out.Total = users.count()
	}
	return out, nil
}

// DeviceUser returns one user. Error: *[MissingError].
func (s *Service) DeviceUser(kind CredentialKind, name string) (api.DeviceUser, error) {
	users := s.directoryOf(kind)
	c, exists := users.find(name)
	if !exists {
		return api.DeviceUser{}, deviceUserError(raftstore.ErrNotFound, kind, name)
	}
	return users.describe(c), nil
}

// DeviceUserPage returns a page of the users whose name contains like. If superuser is not nil, their flag must equal it.
// Error: BadPage.
func (s *Service) DeviceUserPage(kind CredentialKind, like string, superuser *bool, w admin.Window) (admin.Page[api.DeviceUser], error) {
	users := s.directoryOf(kind)
	return admin.PageOf(s.cluster, w, func(offset, limit int) (rows []api.DeviceUser, total int, _ error) {
		if like == "" && superuser == nil && len(users.file.Users) == 0 {
			all, total := users.view.Credentials(string(kind), offset, limit)
			return conv.Map(all, users.describe), total, nil
		}
		users.each("", func(c raftstore.Credential) bool {
			if strings.Contains(c.ID, like) && (superuser == nil || *superuser == c.Superuser) {
				total++
				if total > offset && len(rows) < limit {
					rows = append(rows, users.describe(c))
				}
			}
			return true
		})
		return rows, total, nil
	})
}

// PutDeviceUser adds a user, or changes the password of an existing one if update is set. It disconnects clients only if u asks for that.
// Errors: BadParam, Forbidden, CredentialExists, *[MissingError], Conflict.
func (s *Service) PutDeviceUser(ctx context.Context, kind CredentialKind, u api.DeviceUserPassword, update bool) error {
	c, err := s.prepareCredential(ctx, kind, u)
	switch {
	case err != nil:
	case update:
		err = s.changePassword(ctx, c, u)
	default:
		err = s.addCredential(ctx, c, u.Superuser)
	}
	return deviceUserError(err, kind, u.Name)
}

// EnsureDeviceUser adds a user or changes the existing one, as [Service.PutDeviceUser] does, and reports whether it has added the user.
// Errors: BadParam, Forbidden, Conflict.
func (s *Service) EnsureDeviceUser(ctx context.Context, kind CredentialKind, u api.DeviceUserPassword) (added bool, err error) {
	c, err := s.prepareCredential(ctx, kind, u)
	// An unconditional write could not know whether the password is new, and so whether to end the logins. Each of these writes fails
	// if another request has added or deleted the user first.
	for isOutdated := err == nil; isOutdated; {
		_, exists := s.cluster.Store.View().Credential(c.Kind, c.ID)
		if exists {
			err = s.changePassword(ctx, c, u)
		} else {
			err = s.addCredential(ctx, c, u.Superuser)
		}
		added = !exists && err == nil
		isOutdated = errors.Is(err, raftstore.ErrExists) || errors.Is(err, raftstore.ErrNotFound)
	}
	if added { // the entry's action is a change of the password
		audit.Change(ctx, nil, map[string]bool{"created": true, "superuser": conv.Deref(u.Superuser)})
	}
	return added, deviceUserError(err, kind, u.Name)
}

// prepareCredential names the user in the audit log, checks that it may be stored, and hashes its password.
func (s *Service) prepareCredential(ctx context.Context, kind CredentialKind, u api.DeviceUserPassword) (raftstore.Credential, error) {
	audit.Target(ctx, string(kind)+" "+u.Name)
	if err := cmp.Or(s.directoryOf(kind).file.refuse(u.Name), checkTenantPrefix(s.cluster.Store.View(), u.Name)); err != nil {
		return raftstore.Credential{}, err
	}
	return raftstore.NewCredential(string(kind), u.Name, s.cluster.Config().String(kind.hashKey()), u.Password)
}

func (s *Service) addCredential(ctx context.Context, c raftstore.Credential, superuser *bool) error {
	// A node that receives a deletion and this write together must still disconnect the clients of the deleted user.
	ctx = raftstore.WithRevocation(ctx, raftstore.RevokeLogins)
	ctx = s.withNewUsersConfined(ctx, CredentialKind(c.Kind))
	if err := s.storeCredential(ctx, c, superuser, raftstore.IfAbsent, ""); err != nil {
		return err
	}
	s.warnOfAnonymousAccess(ctx)
	l := s.cluster.Store.View().AccessList(c.ID)
	switch {
	case !s.cluster.Store.ConfinesNewUsers(ctx) || l == nil || !l.IsDeleted() || conv.Deref(superuser):
	case s.enforcer.Chain().IsMember(c.ID):
		admin.Warn(ctx, "user %.100q is already a member of a group, so it may use the topics of its groups at once", c.ID)
	default:
		admin.Warn(ctx, "user %.100q starts confined, because lists are in use: "+confinedAdvice, c.ID)
	}
	return nil
}

const confinedAdvice = `it may use only the topics that a rule allows; give it rules with "lacewing ctl acl user set", or free it with "lacewing ctl acl user delete --unconfine"`

// withNewUsersConfined returns the context for a write that may add users. Deleting a user and adding it again must not free it.
func (s *Service) withNewUsersConfined(ctx context.Context, kind CredentialKind) context.Context {
	if kind == ByUsername && s.cluster.Config().KeepsListsConfining() {
		return raftstore.WithConfinement(ctx)
	}
	return ctx
}

// changePassword stores c for an existing user. If u asks for it, it ends the user's logins, unless its rights stay as they are and all
// logins had this password.
func (s *Service) changePassword(ctx context.Context, c raftstore.Credential, u api.DeviceUserPassword) error {
	if !conv.Deref(u.Disconnect) {
		c.HasOlderLogins = true
		return s.storeCredential(ctx, c, u.Superuser, raftstore.IfPresent, "")
	}
	for {
		old, exists := s.cluster.Store.View().Credential(c.Kind, c.ID)
		revocation := raftstore.RevokeLogins
		if exists && !old.HasOlderLogins && old.Check(u.Password) {
			revocation = raftstore.RevokeIfDemoted
		}
		// The comparison is valid only for that hash, so the write depends on it. A rehash or another request makes it try again. So does
		// a user that this node has not seen yet, because no user has the newly salted hash of c.
		err := s.storeCredential(raftstore.WithRevocation(ctx, revocation), c, u.Superuser, raftstore.IfPresent, cmp.Or(old.Hash, c.Hash))
		current, exists := s.cluster.Store.View().Credential(c.Kind, c.ID)
		if isOutdated := errors.Is(err, raftstore.ErrNotFound) && exists && current.Hash != old.Hash; !isOutdated {
			return err
		}
	}
}

// warnOfAnonymousAccess tells whoever adds a user that this keeps no other client out.
func (s *Service) warnOfAnonymousAccess(ctx context.Context) {
	cfg := s.cluster.Config()
	if cfg.Zone("external").Anonymous != config.AllAnonymous || s.cluster.Plugins.Strict() {
		return
	}
	key := config.AnonymousKey
	if !cfg.Bool(key) {
		key = "zone.external.allow_anonymous"
	}
	admin.Warn(ctx, "%s is true, so an unknown username is admitted with any password; to end that, run: lacewing ctl config set %[1]s false", key)
}

// storeCredential stores a credential. If flag is not nil, it sets the superuser flag, and records a change of it in the audit log. If was is not
// empty, it must be the current hash.
func (s *Service) storeCredential(ctx context.Context, c raftstore.Credential, flag *bool, when raftstore.When, was raftstore.Hash) error {
	if flag == nil && was != "" {
		return s.cluster.Store.ReplaceCredential(ctx, c, was)
	} else if flag == nil {
		return s.cluster.Store.PutCredential(ctx, c, when)
	}
	superuser := *flag
	if old, _ := s.cluster.Store.View().Credential(c.Kind, c.ID); old.Superuser != superuser {
		audit.Change(ctx, map[string]bool{"superuser": old.Superuser}, map[string]bool{"superuser": superuser})
	}
	c.Superuser = superuser
	return s.cluster.Store.PutDeviceUser(ctx, c, when, was)
}

// SetSuperuser changes a user's superuser flag, which takes effect at its next login. With disconnect, a user that loses the flag loses its
// connections too. Errors: *[MissingError], Conflict.
func (s *Service) SetSuperuser(ctx context.Context, kind CredentialKind, name string, superuser, disconnect bool) error {
	audit.Target(ctx, string(kind)+" "+name)
	if err := s.directoryOf(kind).file.refuse(name); err != nil {
		return err
	}
	if !superuser && disconnect {
		ctx = raftstore.WithRevocation(ctx, raftstore.RevokeIfDemoted)
	}
	lookup := func(v raftstore.View, name string) (raftstore.Credential, bool) {
		return v.Credential(string(kind), name)
	}
	err := raftstore.Update(ctx, s.cluster.Store, raftstore.Row(lookup, name), func(ctx context.Context, c *raftstore.Credential) error {
		if c == nil {
			return raftstore.ErrNotFound
		}
		return s.storeCredential(ctx, *c, &superuser, raftstore.IfPresent, c.Hash)
	})
	return deviceUserError(err, kind, name)
}

func deviceUserError(err error, kind CredentialKind, name string) error {
	switch {
	case errors.Is(err, raftstore.ErrExists):
		return admin.Fail(admin.CredentialExists, kind.describe(name)+" already exists")
	case errors.Is(err, raftstore.ErrNotFound):
		return admin.NotFound("%s does not exist", kind.describe(name))
	}
	return admin.FeatureError(err)
}

// ExportDeviceUsers writes all users with their password hashes, as CSV or JSON.
func (s *Service) ExportDeviceUsers(w io.Writer, kind CredentialKind, asJSON bool) error {
	write, users := userfile.WriteCSV, s.directoryOf(kind)
	if asJSON {
		write = userfile.WriteJSON
	}
	return write(w, kind.fileKind(), func(yield func(userfile.User) bool) {
		users.each("", func(c raftstore.Credential) bool {
			return yield(userfile.User{Name: c.ID, Hash: c.HashText(), Superuser: c.Superuser})
		})
	})
}
