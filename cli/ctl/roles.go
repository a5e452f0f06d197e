package ctl

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

const roleUsage = "`ROLE` that limits access: viewer, publisher, provisioner, operator or admin (default admin)"

// roleValue is a flag that takes a role. It rejects the empty string, so that an unset shell variable cannot create an
// admin.
type roleValue lacewing.Role

func (v *roleValue) Type() string   { return "role" }
func (v *roleValue) String() string { return string(*v) }

func (v *roleValue) Set(text string) error {
	if !lacewing.Role(text).Valid() {
		return errors.New("must be viewer, publisher, provisioner, operator or admin")
	}
	*v = roleValue(text)
	return nil
}

// roleCommand returns the command that changes the role of an admin user or API key.
func (s *session) roleCommand(kind, arg string, set func(context.Context, string, lacewing.RoleChange) (*http.Response, error)) *cobra.Command {
	return leaf("role "+arg+" <viewer|publisher|provisioner|operator|admin>", "Change the role of an "+kind, func(cmd *cobra.Command, args []string) error {
		var role roleValue
		if err := role.Set(args[1]); err != nil {
			return fmt.Errorf("invalid role %q: %w", args[1], err)
		}
		if err := apiclient.Do(set(cmd.Context(), args[0], lacewing.RoleChange{Role: lacewing.Role(role)})); err != nil {
			return err
		}
		return s.report(cmd, "changed the role of %s %s to %s", kind, args[0], role)
	})
}

// userRoles returns a function that gives the role of an admin user.
func (s *session) userRoles(ctx context.Context) (func(string) lacewing.Role, error) {
	a, err := apiclient.Fetch[lacewing.AdminUsers](s.Lacewing.ListAdmins(ctx))
	return rolesByName(a.Value.Items, err, func(u lacewing.AdminUser) (string, lacewing.Role) { return u.Username, u.Role })
}

// keyRoles returns a function that gives the role of an API key.
func (s *session) keyRoles(ctx context.Context) (func(string) lacewing.Role, error) {
	a, err := apiclient.Fetch[lacewing.ApiKeys](s.Lacewing.ListApiKeys(ctx))
	return rolesByName(a.Value.Items, err, func(k lacewing.ApiKey) (string, lacewing.Role) { return k.Id, k.Role })
}

// rolesByName indexes a list of accounts.
func rolesByName[T any](rows []T, err error, split func(T) (string, lacewing.Role)) (func(string) lacewing.Role, error) {
	if err != nil {
		return nil, err
	}
	roles := map[string]lacewing.Role{}
	for _, row := range rows {
		name, role := split(row)
		roles[name] = role
	}
	return func(name string) lacewing.Role { return roles[name] }, nil
}
