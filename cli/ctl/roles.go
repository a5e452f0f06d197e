package ctl

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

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
	if role := lacewing.Role(text); !role.Valid() || role == lacewing.RoleBackend {
		return errors.New("must be viewer, publisher, provisioner, operator or admin")
	}
	*v = roleValue(text)
	return nil
}

// roleList is a flag that takes the roles of an API key, separated by commas. It may be repeated.
type roleList []lacewing.Role

func (v *roleList) Type() string   { return "role" }
func (v *roleList) String() string { return joinRoles(*v) }

func (v *roleList) Set(text string) error {
	for name := range strings.SplitSeq(text, ",") {
		if !lacewing.Role(name).Valid() {
			return errors.New("must be viewer, publisher, backend, provisioner, operator or admin")
		}
		*v = append(*v, lacewing.Role(name))
	}
	return nil
}

func joinRoles(roles []lacewing.Role) string {
	names := make([]string, len(roles))
	for i, r := range roles {
		names[i] = string(r)
	}
	return strings.Join(names, ",")
}

const topicUsage = "limit the key to the topic `FILTER`; may be repeated"

func (s *session) adminRoleCommand() *cobra.Command {
	return leaf("role <username> <viewer|publisher|provisioner|operator|admin>", "Change the role of an admin user", func(cmd *cobra.Command, args []string) error {
		var role roleValue
		if err := role.Set(args[1]); err != nil {
			return fmt.Errorf("invalid role %q: %w", args[1], err)
		}
		if err := apiclient.Do(s.Lacewing.SetAdminRole(cmd.Context(), apiclient.Segment(args[0]), lacewing.RoleChange{Role: lacewing.Role(role)})); err != nil {
			return err
		}
		return s.report(cmd, "changed the role of admin user %s to %s", args[0], role)
	})
}

func (s *session) keyRoleCommand() *cobra.Command {
	var topics []string
	var allTopics bool
	c := leaf("role <id> <roles>", "Change the roles and topics of an API key", func(cmd *cobra.Command, args []string) error {
		var roles roleList
		if err := roles.Set(args[1]); err != nil {
			return fmt.Errorf("invalid role %q: %w", args[1], err)
		}
		change := lacewing.ApiKeyChange{Roles: (*[]lacewing.Role)(&roles)}
		if allTopics || len(topics) > 0 {
			change.Topics = new(append([]string{}, topics...))
		}
		if err := apiclient.Do(s.Lacewing.UpdateApiKey(cmd.Context(), apiclient.Segment(args[0]), change)); err != nil {
			return err
		}
		return s.report(cmd, "changed the role of API key %s to %s", args[0], args[1])
	})
	c.Flags().StringArrayVar(&topics, "topic", nil, topicUsage)
	c.Flags().BoolVar(&allTopics, "all-topics", false, "remove the key's limit to topics")
	c.MarkFlagsMutuallyExclusive("topic", "all-topics")
	return c
}

// userRoles returns a function that gives the role of an admin user.
func (s *session) userRoles(ctx context.Context) (func(string) lacewing.Role, error) {
	a, err := apiclient.Fetch[lacewing.AdminUsers](s.Lacewing.ListAdmins(ctx))
	roles := map[string]lacewing.Role{}
	for _, u := range a.Value.Items {
		roles[u.Username] = u.Role
	}
	return func(name string) lacewing.Role { return roles[name] }, err
}

// describeTopics lists the topics of a key, and names a role that they do not limit.
func describeTopics(key lacewing.ApiKey) string {
	text := strings.Join(key.Topics, " ")
	if text != "" && slices.Contains(key.Roles, lacewing.RoleProvisioner) {
		text += " (not as a provisioner)"
	}
	return text
}

// keysByID returns the API keys with their roles and topics.
func (s *session) keysByID(ctx context.Context) (map[string]lacewing.ApiKey, error) {
	a, err := apiclient.Fetch[lacewing.ApiKeys](s.Lacewing.ListApiKeys(ctx))
	keys := map[string]lacewing.ApiKey{}
	for _, k := range a.Value.Items {
		keys[k.Id] = k
	}
	return keys, err
}
