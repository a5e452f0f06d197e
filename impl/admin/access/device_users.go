package access

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"strings"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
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

// DeviceUsers returns the page after cursor of the users whose name contains search, ignoring case. Error: BadPage.
func (s *Service) DeviceUsers(ctx context.Context, kind CredentialKind, search, cursor string, limit int) (api.DeviceUsers, error) {
	after, err := base64.RawURLEncoding.DecodeString(cursor)
	if err != nil {
		return api.DeviceUsers{}, admin.Fail(admin.BadPage, "invalid cursor")
	}
	out := api.DeviceUsers{Items: []api.DeviceUser{}, PluginLoaded: s.requirePlugin(ctx, kind) == nil}
	view, from := s.cluster.Store.View(), ""
	if search = strings.ToLower(search); search == "" { // there is nothing to count
		from = string(after)
	}
	view.EachCredential(string(kind), from, func(c raftstore.Credential) bool {
		if search != "" && !strings.Contains(strings.ToLower(c.ID), search) {
			return true
		}
		out.Total++
		switch {
		case c.ID <= string(after) || out.Next != "":
		case len(out.Items) < limit:
			out.Items = append(out.Items, api.DeviceUser{Name: c.ID, Algorithm: c.Algorithm()})
		default:
			out.Next = base64.RawURLEncoding.EncodeToString([]byte(out.Items[limit-1].Name))
		}
		return search != "" || out.Next == ""
	})
	if search == "" {
		_, out.Total = view.Credentials(string(kind), 0, 0)
	}
	return out, nil
}

// PutDeviceUser adds a user, or changes the password of an existing one if update is set. Errors: BadParam,
// CredentialExists, *[MissingError].
func (s *Service) PutDeviceUser(ctx context.Context, kind CredentialKind, name, password string, update bool) error {
	audit.Target(ctx, string(kind)+" "+name)
	when := raftstore.IfAbsent
	if update {
		when = raftstore.IfPresent
	}
	c, err := raftstore.NewCredential(string(kind), name, s.cluster.Config().String(kind.hashKey()), password)
	if err == nil {
		err = s.cluster.Store.PutCredential(ctx, c, when)
	}
	return deviceUserError(err, kind, name)
}

// DeleteDeviceUser deletes a user. The nodes then disconnect its clients. Error: *[MissingError].
func (s *Service) DeleteDeviceUser(ctx context.Context, kind CredentialKind, name string) error {
	audit.Target(ctx, string(kind)+" "+name)
	return deviceUserError(s.cluster.Store.DeleteCredential(ctx, string(kind), name), kind, name)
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
	write, view := userfile.WriteCSV, s.cluster.Store.View()
	if asJSON {
		write = userfile.WriteJSON
	}
	return write(w, kind.fileKind(), func(yield func(name, hash string) bool) {
		view.EachCredential(string(kind), "", func(c raftstore.Credential) bool { return yield(c.ID, c.HashText()) })
	})
}
