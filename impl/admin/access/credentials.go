package access

import (
	"context"
	"errors"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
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
	rows, _ := s.cluster.Store.View().Credentials(string(kind), 0, -1)
	return conv.Map(rows, func(c raftstore.Credential) string { return c.ID }), nil
}

// Credential returns the stored hash of one password, without its salt. Errors: UnknownPlugin, CredentialUnknown.
func (s *Service) Credential(ctx context.Context, kind CredentialKind, id string) (hash string, err error) {
	if err := s.RequirePlugin(ctx, kind); err != nil {
		return "", err
	}
	c, found := s.cluster.Store.View().Credential(string(kind), id)
	if !found {
		return "", admin.FailOn(admin.CredentialUnknown, id, "credential not found")
	}
	return string(c.Hash), nil
}

// AddCredential adds a password. Errors: UnknownPlugin, EmptyCredential, BadParam, CredentialExists.
func (s *Service) AddCredential(ctx context.Context, kind CredentialKind, id, password string) error {
	return s.putCredential(ctx, kind, id, password, raftstore.IfAbsent)
}

// UpdateCredential replaces a password. Errors: UnknownPlugin, EmptyCredential, BadParam, CredentialUnknown.
func (s *Service) UpdateCredential(ctx context.Context, kind CredentialKind, id, password string) error {
	return s.putCredential(ctx, kind, id, password, raftstore.IfPresent)
}

// DeleteCredential deletes a password. Errors: UnknownPlugin, CredentialUnknown.
func (s *Service) DeleteCredential(ctx context.Context, kind CredentialKind, id string) error {
	if err := s.RequirePlugin(ctx, kind); err != nil {
		return err
	}
	err := s.cluster.Store.DeleteCredential(ctx, string(kind), id)
	if err == nil {
		s.cluster.ConfirmRevocation(ctx, admin.Credential{Kind: string(kind), Name: id})
	}
	return credentialError(err, id)
}

func (s *Service) putCredential(ctx context.Context, kind CredentialKind, id, password string, when raftstore.When) error {
	if err := s.RequirePlugin(ctx, kind); err != nil {
		return err
	}
	if id == "" || password == "" {
		return admin.Fail(admin.EmptyCredential, "name and password must not be empty")
	}
	if err := checkTenantPrefix(s.cluster.Store.View(), id); err != nil {
		return err
	}
	c, err := raftstore.NewCredential(string(kind), id, s.cluster.Config().String(kind.hashKey()), password)
	if err != nil {
		return admin.StoreError(err)
	}
	return credentialError(s.cluster.Store.PutCredential(ctx, c, when), id)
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
	switch {
	case errors.Is(err, raftstore.ErrExists):
		return admin.FailOn(admin.CredentialExists, id, "exists")
	case errors.Is(err, raftstore.ErrNotFound):
		return admin.FailOn(admin.CredentialUnknown, id, "credential not found")
	}
	return admin.StoreError(err)
}
