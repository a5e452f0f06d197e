package ctl

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// groupCommand returns the subcommand of acl that manages access groups.
func (s *session) groupCommand() *cobra.Command {
	return group("group", "Manage groups, which give many users the same rules",
		s.aclGroupList(),
		leaf("show <group>", "Show the rules of a group", func(cmd *cobra.Command, args []string) error {
			g, err := s.fetchGroup(cmd, args[0])
			if err != nil {
				return err
			}
			return s.printList(cmd, g.Rules)
		}),
		s.aclGroupMembers(),
		s.aclGroupRules("set <group> [rule]...", "Create a group, or replace its rules", 1, "stored %s for group %s",
			func(c *lacewing.GroupChange, rules lacewing.ListRules) { c.Rules = &rules }),
		s.aclGroupRules("add-rules <group> <rule>...", "Add rules to a group", 2, "added %s to group %s",
			func(c *lacewing.GroupChange, rules lacewing.ListRules) { c.AddRules = rules }),
		s.aclGroupRules("remove-rules <group> <rule>...", "Remove rules from a group", 2, "removed %s from group %s",
			func(c *lacewing.GroupChange, rules lacewing.ListRules) { c.RemoveRules = rules }),
		s.aclGroupMove(),
		s.aclGroupCleanup(),
		s.aclGroupJoin(),
		withSettings(s.groupChange("leave <username> <group>...", "Remove a user from groups", func(_ *cobra.Command, args []string) (groupPlan, error) {
			return planForEach(args[1:], lacewing.GroupChange{RemoveMembers: args[:1]}, "user %s is not a member of %s now", args[0], strings.Join(args[1:], ", ")), nil
		}), 2),
		s.groupChange("delete <group>", "Delete a group and its memberships", func(_ *cobra.Command, args []string) (groupPlan, error) {
			return planForEach(args, lacewing.GroupChange{Delete: true}, "deleted group %s; its members stay confined", args[0]), nil
		}),
	)
}

// A groupPlan is a request that changes groups, and the text that reports its success.
type groupPlan struct {
	changes []lacewing.GroupChange
	cleanup *lacewing.SaleCleanup
	done    string
}

// planForEach returns the plan that makes the same change in each of the named groups.
func planForEach(names []string, c lacewing.GroupChange, format string, args ...any) groupPlan {
	p := groupPlan{done: fmt.Sprintf(format, args...)}
	for _, c.Name = range names {
		p.changes = append(p.changes, c)
	}
	return p
}

// groupChange returns a command that sends the request that plan makes of its arguments, or tries it with --dry-run.
func (s *session) groupChange(use, short string, plan func(*cobra.Command, []string) (groupPlan, error)) *cobra.Command {
	var flags ruleChange
	return flags.addDryRunFlags(leaf(use, short, func(cmd *cobra.Command, args []string) error {
		p, err := plan(cmd, args)
		switch {
		case err != nil:
			return err
		case flags.dryRun:
			return s.aclDryRun(cmd, lacewing.AccessDryRunRequest{Groups: p.changes, Cleanup: p.cleanup, Limit: &flags.limit})
		}
		a, err := apiclient.Fetch[lacewing.GroupsApplied](s.Lacewing.ChangeAccessGroups(cmd.Context(), lacewing.GroupChanges{Items: p.changes, Cleanup: p.cleanup}))
		if err != nil {
			return err
		}
		return s.reportGroups(cmd, p, a.Value)
	}))
}

// aclGroupRules returns a command with at least least arguments: a group, and the rules that set puts into its change.
func (s *session) aclGroupRules(use, short string, least int, done string, set func(*lacewing.GroupChange, lacewing.ListRules)) *cobra.Command {
	return withSettings(s.groupChange(use, short, func(_ *cobra.Command, args []string) (groupPlan, error) {
		rules, err := parseListRules(args[1:])
		var c lacewing.GroupChange
		set(&c, rules)
		return planForEach(args[:1], c, done, count(len(rules), "rule"), args[0]), err
	}), least)
}

func (s *session) aclGroupJoin() *cobra.Command {
	var until string
	c := s.groupChange("join <username> <group>...", "Make a user a member of groups", func(cmd *cobra.Command, args []string) (groupPlan, error) {
		member, expiry := lacewing.GroupMember{Username: args[0]}, ""
		if cmd.Flags().Changed("until") { // an empty variable in a script must not make the membership permanent
			at, err := parseExpiry(until)
			if err != nil {
				return groupPlan{}, fmt.Errorf("--until: %w", err)
			}
			member.Until = new(time.Unix(at, 0).UTC())
			expiry = " until " + formatUntil(member.Until)
		}
		change := lacewing.GroupChange{AddMembers: []lacewing.GroupMember{member}}
		return planForEach(args[1:], change, "user %s is a member of %s%s", args[0], strings.Join(args[1:], ", "), expiry), nil
	})
	c.Flags().StringVar(&until, "until", "", "`TIME` at which the memberships expire: a duration such as 7d, a date, or Unix seconds")
	return withSettings(c, 2)
}

func formatUntil(until *time.Time) string {
	if until == nil {
		return "never"
	}
	return until.Local().Format(time.RFC3339)
}

func (s *session) fetchGroup(cmd *cobra.Command, name string) (lacewing.AccessGroup, error) {
	a, err := apiclient.Fetch[lacewing.AccessGroups](s.Lacewing.ListAccessGroups(cmd.Context(), &lacewing.ListAccessGroupsParams{Name: &name}))
	if err != nil || len(a.Value.Items) == 0 {
		return lacewing.AccessGroup{}, cmp.Or(err, fmt.Errorf("group %q does not exist", name))
	}
	return a.Value.Items[0], nil
}

// groupPages returns a function for printCursorPages that gets the groups whose name contains search.
func (s *session) groupPages(cmd *cobra.Command, search string) func(*string, int) ([]lacewing.AccessGroup, *string, error) {
	return func(cursor *string, size int) ([]lacewing.AccessGroup, *string, error) {
		a, err := apiclient.Fetch[lacewing.AccessGroups](s.Lacewing.ListAccessGroups(cmd.Context(), &lacewing.ListAccessGroupsParams{Q: optional[string](search), Cursor: cursor, Limit: &size}))
		if err == nil && cursor == nil && !a.Value.Enabled && a.Value.Total > 0 {
			note(cmd, "warning: mqtt.user_acl is off, so groups do not apply")
		}
		return a.Value.Items, optional[string](a.Value.Next), err
	}
}

// membershipPages is like groupPages for the memberships of a group and a user, each of which may be empty.
func (s *session) membershipPages(cmd *cobra.Command, name, username string) func(*string, int) ([]lacewing.GroupMembership, *string, error) {
	return func(cursor *string, size int) ([]lacewing.GroupMembership, *string, error) {
		params := &lacewing.ListGroupMembershipsParams{Group: optional[string](name), Username: optional[string](username), Cursor: cursor, Limit: &size}
		a, err := apiclient.Fetch[lacewing.GroupMemberships](s.Lacewing.ListGroupMemberships(cmd.Context(), params))
		return a.Value.Items, optional[string](a.Value.Next), err
	}
}

func (s *session) aclGroupList() *cobra.Command {
	var limit int
	return limitFlag(leaf("list [text]", "List the groups", func(cmd *cobra.Command, args []string) error {
		p := s.table(cmd, "no groups", "GROUP", "RULES", "MEMBERS")
		return printCursorPages(p, limit, s.groupPages(cmd, strings.Join(args, "")), func(g lacewing.AccessGroup) error { return p.row(g, g.Name, len(g.Rules), g.Members) })
	}), &limit)
}

func (s *session) aclGroupMembers() *cobra.Command {
	var limit int
	var username string
	c := limitFlag(leaf("members [group]", "List the members of a group, or the groups of a user", func(cmd *cobra.Command, args []string) error {
		p := s.table(cmd, "no memberships", "GROUP", "USER", "EXPIRES")
		return printCursorPages(p, limit, s.membershipPages(cmd, strings.Join(args, ""), username), func(m lacewing.GroupMembership) error {
			return p.row(m, m.Group, m.Username, formatUntil(m.Until))
		})
	}), &limit)
	c.Flags().StringVar(&username, "member", "", "list only the memberships of this `USERNAME`")
	return c
}

// noteGroupsOf names the groups of a user, whose list alone does not show what it may do.
func (s *session) noteGroupsOf(cmd *cobra.Command, username string) (isMember bool) {
	const most = 10
	all, next, _ := s.membershipPages(cmd, "", username)(nil, most) // it is only a hint
	var names []string
	for _, m := range all {
		names = append(names, m.Group)
	}
	if next != nil {
		names = append(names, "and more")
	}
	if len(names) > 0 {
		note(cmd, "user %s also has the rules of its groups: %s", username, strings.Join(names, ", "))
	}
	return len(names) > 0
}

func (s *session) aclWho() *cobra.Command {
	var limit int
	var action string
	c := limitFlag(leaf("who <topic>", "List the users, groups and common rules that allow a topic", func(cmd *cobra.Command, args []string) error {
		if !slices.Contains([]string{"", "publish", "subscribe"}, action) {
			return fmt.Errorf("--action must be publish or subscribe, not %q", action)
		}
		p := s.table(cmd, "no rule allows the topic", "ACTION", "USER", "SOURCE", "EXPIRES", "RULE")
		return printCursorPages(p, limit, func(cursor *string, size int) ([]lacewing.TopicGrant, *string, error) {
			params := &lacewing.ListTopicGrantsParams{Topic: args[0], Action: optional[string](action), Cursor: cursor, Limit: &size}
			a, err := apiclient.Fetch[lacewing.TopicGrants](s.Lacewing.ListTopicGrants(cmd.Context(), params))
			return a.Value.Items, optional[string](a.Value.Next), err
		}, func(g lacewing.TopicGrant) error {
			return p.row(g, g.Action, orDash(&g.Username), strings.TrimSpace(g.Source+" "+g.Group), formatUntil(g.Until), g.Rule)
		})
	}), &limit)
	c.Flags().StringVar(&action, "action", "", "list only the grants of this `ACTION`: publish or subscribe")
	return c
}
