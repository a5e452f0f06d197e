package access

import (
	"context"
	"errors"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/fold"
	"github.com/lacewing-mqtt/lacewing/internal/tenantname"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// CredentialKind is the unprefixed name of a plugin that stores MQTT credentials.
type CredentialKind string

// The plugins that store MQTT credentials.
const (
	ByClientID CredentialKind = "auth_clientid"
	ByUsername CredentialKind = "auth_username"
)

// hashKey returns the configuration key that selects the password hash for this kind.
func (k CredentialKind) hashKey() string {
	if k == ByClientID {
		return "auth.client.password_hash"
	}
	return "auth.user.password_hash"
}

// Credentials returns the client IDs or usernames that have a password. Errors: UnknownPlugin if the plugin is not
// active.
func (s *Service) Credentials(ctx context.Context, kind CredentialKind) ([]string, error) {
	if err := s.RequirePlugin(ctx, kind); err != nil {
		return nil, err
	}
	names := []string{}
	s.directoryOf(kind).each("", func(c raftstore.Credential) bool {
		names = append(names, c.ID)
		return true
	})
	return names, nil
}

// Credential returns the stored hash of one password, without its salt. Errors: UnknownPlugin, CredentialUnknown.
func (s *Service) Credential(ctx context.Context, kind CredentialKind, id string) (hash string, err error) {
	if err := s.RequirePlugin(ctx, kind); err != nil {
		return "", err
	}
	c, found := s.directoryOf(kind).find(id)
	if !found {
		return "", admin.FailOn(admin.CredentialUnknown, id, "credential not found")
	}
	return string(c.Hash), nil
}

// PutCredential is [Service.PutDeviceUser] for v3, which requires the plugin and has its own errors: UnknownPlugin, EmptyCredential and
// CredentialUnknown.
func (s *Service) PutCredential(ctx context.Context, kind CredentialKind, id, password string, update bool) error {
	if err := s.RequirePlugin(ctx, kind); err != nil {
		return err
	}
	if id == "" || password == "" {
		return admin.Fail(admin.EmptyCredential, "name and password must not be empty")
	}
	return credentialError(s.PutDeviceUser(ctx, kind, api.DeviceUserPassword{Name: id, Password: password}, update), id)
}

// DeleteCredential is [Service.DeleteDeviceUser] for v3. Errors: UnknownPlugin, CredentialUnknown.
func (s *Service) DeleteCredential(ctx context.Context, kind CredentialKind, id string) error {
	if err := s.RequirePlugin(ctx, kind); err != nil {
		return err
	}
	return credentialError(s.DeleteDeviceUser(ctx, kind, id, true), id)
}

// checkTenantPrefix rejects a name that could never log in, because it misspells the prefix of a tenant, or its tenant is being deleted.
func checkTenantPrefix(view raftstore.View, name string) error {
	switch t, exists := view.Tenant(tenantname.Prefix(fold.Name(name))); {
	case !exists:
	case t.Deleting:
		return admin.Fail(admin.BadParam, "tenant "+t.Name+" is being deleted")
	case t.Name != tenantname.Prefix(name):
		return admin.Fail(admin.BadParam, "the name begins with another spelling of the tenant "+t.Name+", so it could never log in")
	}
	return nil
}

// RequirePlugin returns an error unless the plugin that stores this kind of credentials is active.
func (s *Service) RequirePlugin(ctx context.Context, kind CredentialKind) error {
	all, err := s.cluster.Local.Plugins(ctx)
	if err != nil {
		return err
	}
	for _, p := range all {
		if p.Name == string(kind) && p.Active {
			return nil
		}
	}
	return admin.FailOn(admin.UnknownPlugin, string(kind), "the plugin is not active")
}

func credentialError(err error, id string) error {
	if _, missing := errors.AsType[*admin.MissingError](err); missing {
		return admin.FailOn(admin.CredentialUnknown, id, "credential not found")
	}
	return err
}
