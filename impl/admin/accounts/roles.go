package accounts

import (
	"cmp"
	"slices"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
)

// roleOf returns the role of a stored account. Accounts from before roles existed have none, and are admins.
func roleOf(stored string) caller.Role { return cmp.Or(caller.Role(stored), caller.Admin) }

// storedRole is the inverse of roleOf. Errors: BadParam.
func storedRole(r caller.Role) (string, error) {
	switch {
	case !r.Valid():
		return "", errInvalidRole(r)
	case r == caller.Backend:
		return "", admin.FailOn(admin.BadParam, string(r), "the role backend is only for an API key that has topics")
	case r == caller.Admin:
		return "", nil
	}
	return string(r), nil
}

func errInvalidRole(r caller.Role) error {
	return admin.FailOn(admin.BadParam, string(r), "the role must be viewer, publisher, backend, provisioner, operator or admin")
}

// SupportsRoles reports whether restricted roles can be assigned, which needs a cluster to store them.
func (s *Service) SupportsRoles() bool { return s.cluster.Store.IsMember() }

// UserActor returns an admin user with the current role. The role is empty if the user does not exist.
func (s *Service) UserActor(name string) caller.Actor {
	a := caller.Actor{Kind: caller.User, Name: name}
	if u, found := s.cluster.Store.View().User(name); found {
		a.Role = roleOf(u.Role)
	}
	return a
}

// AppActor returns an API key with its current roles and topics. The role is empty if the key does not exist.
func (s *Service) AppActor(id string) caller.Actor {
	a := caller.Actor{Kind: caller.APIKey, Name: id}
	if key, found := s.cluster.Store.View().Application(id); found {
		a.Role, a.Scope = scopeOf(key)
	}
	return a
}

// groupRoles are the roles that the groups of a single sign-on can give, in the order of their precedence.
var groupRoles = []caller.Role{caller.Admin, caller.Operator, caller.Viewer, caller.Publisher}

// TokenActor returns the owner of a verified token. The role is not part of the token, so that a change applies to
// existing logins.
func (s *Service) TokenActor(t Token) caller.Actor {
	if t.Subject == "" {
		return s.UserActor(t.User)
	}
	a := caller.Actor{Kind: caller.OIDC, Name: t.User}
	cfg := s.cluster.Config()
	for _, role := range groupRoles {
		if slices.ContainsFunc(cfg.List(oidcKey+"groups."+string(role)), func(g string) bool { return slices.Contains(t.Groups, g) }) {
			a.Role = role
			break
		}
	}
	return a
}
