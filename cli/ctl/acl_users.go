package ctl

import (
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/accesslist"
	"github.com/lacewing-mqtt/lacewing/internal/shell"
)

// listCommands returns the subcommands of acl that manage the lists of users, their groups, and the list for all clients.
func (s *session) listCommands() []*cobra.Command {
	return []*cobra.Command{
		group("user", "Manage the access rules of single users",
			s.aclUserList(),
			leaf("show <username>", "Show the rules of a user", func(cmd *cobra.Command, args []string) error {
				a, err := apiclient.Fetch[lacewing.UserAccess](s.Lacewing.GetUserAccess(cmd.Context(), &lacewing.GetUserAccessParams{Username: args[0]}))
				return s.show(cmd, a.Raw, err, func() error {
					if isMember := s.noteGroupsOf(cmd, args[0]); a.Value.Confined && !isMember {
						note(cmd, "%s", describeConfinement(args[0]))
					}
					return s.printList(cmd, a.Value.Rules)
				})
			}),
			s.aclUserSet(),
			s.aclUserDelete(),
			leaf("import <file>", "Create or replace the lists and groups in a JSON file", s.aclUserImport),
			leaf("export [file]", "Write the lists of all users, and all groups, as JSON", s.aclUserExport),
		),
		s.groupCommand(), s.aclWho(),
		group("all-clients", "Manage the list of rules that is checked after a user's own",
			leaf("show", "Show the rules for all clients", func(cmd *cobra.Command, _ []string) error {
				a, err := apiclient.Fetch[lacewing.CommonAccess](s.Lacewing.GetCommonAccess(cmd.Context()))
				if a.Value.Confined {
					note(cmd, "every client stays confined; to end that, run: lacewing ctl acl all-clients delete --unconfine")
				}
				return s.show(cmd, a.Raw, err, func() error { return s.printList(cmd, a.Value.Rules) })
			}),
			s.aclCommonChange("set <rule>...", "Replace the rules for all clients", 1),
			s.aclCommonChange("delete", "Delete the rules for all clients", 0),
		),
	}
}

// noRetain is the word before the topic of a rule that excludes retained messages.
const noRetain = "no-retain"

// isNoRetain reports whether a word is noRetain in any spelling. Another spelling must not become a part of the topic.
func isNoRetain(word string) bool {
	return slices.Contains([]string{noRetain, "no_retain", "noretain"}, strings.ToLower(word))
}

// parseListRules parses arguments such as "allow publish dev/${username}/#". The node checks the topics.
func parseListRules(args []string) (lacewing.ListRules, error) {
	rules := lacewing.ListRules{}
	for _, arg := range args {
		if strings.ContainsFunc(arg, unicode.IsControl) {
			return nil, fmt.Errorf("%q is not a rule: it has a control character", arg)
		}
		var r lacewing.ListRule
		var rest string
		var excludesRetained bool
		r.Permission, rest, _ = strings.Cut(strings.TrimLeft(arg, " "), " ")
		r.Action, r.Topic, _ = strings.Cut(strings.TrimLeft(rest, " "), " ")
		r.Action, excludesRetained = strings.CutSuffix(r.Action, accesslist.NoRetain)
		r.Topic = strings.TrimLeft(r.Topic, " ")
		if word, rest, _ := strings.Cut(r.Topic, " "); isNoRetain(word) {
			r.Topic, excludesRetained = strings.TrimLeft(rest, " "), true
		}
		words := strings.Fields(r.Topic)
		isTopic := len(words) == 1 || len(words) > 1 && !isNoRetain(words[len(words)-1])
		isAction := slices.Contains([]string{"publish", "subscribe", "all"}, r.Action)
		switch {
		case r.Permission != "allow" && r.Permission != "deny" || !isAction || !isTopic:
			return nil, fmt.Errorf("%q is not a rule; write each rule in quotes as 'allow|deny publish|subscribe|all [no-retain] TOPIC'", arg)
		case excludesRetained && (r.Permission == "deny" || r.Action == "subscribe"):
			return nil, fmt.Errorf("%q is not a rule: only a rule that allows publishing can have %s", arg, noRetain)
		case excludesRetained:
			r.Action += accesslist.NoRetain
		}
		rules = append(rules, r)
	}
	return rules, nil
}

func (s *session) printList(cmd *cobra.Command, rules lacewing.ListRules) error {
	p := s.table(cmd, "the list has no rules", "RULE", "PERMISSION", "ACTION", "TOPIC")
	for i, r := range rules {
		action := strings.Replace(r.Action, accesslist.NoRetain, " "+noRetain, 1)
		if err := p.row(r, i+1, r.Permission, action, r.Topic); err != nil {
			return err
		}
	}
	return p.end()
}

func (s *session) reportLists(cmd *cobra.Command, a lacewing.UserAccessApplied, err error, done string) error {
	if err != nil {
		return err
	}
	noteWarnings(cmd, a.Warnings)
	notePending(cmd, a.PendingNodes)
	return s.report(cmd, "%s", done)
}

// listPages returns a function for printCursorPages that gets the lists whose username contains search.
func (s *session) listPages(cmd *cobra.Command, search string) func(*string, int) ([]lacewing.UserAccess, *string, error) {
	return func(cursor *string, size int) ([]lacewing.UserAccess, *string, error) {
		a, err := apiclient.Fetch[lacewing.UserAccessPage](s.Lacewing.ListUserAccess(cmd.Context(), &lacewing.ListUserAccessParams{Q: optional[string](search), Cursor: cursor, Limit: &size}))
		if err == nil && cursor == nil && !a.Value.Enabled {
			note(cmd, "warning: mqtt.user_acl is off, so these rules do not apply")
		}
		return a.Value.Items, optional[string](a.Value.Next), err
	}
}

func (s *session) aclUserList() *cobra.Command {
	var limit int
	return limitFlag(leaf("list [text]", "List the users that have rules", func(cmd *cobra.Command, args []string) error {
		p := s.table(cmd, "no user has access rules", "USER", "RULES")
		if len(args) > 0 {
			p = s.table(cmd, "no users match", "USER", "RULES")
		}
		if some, _, _ := s.membershipPages(cmd, "", "")(nil, 1); len(some) > 0 { // it is only a hint
			note(cmd, "a member also has the rules of its groups; to list them, run: lacewing ctl acl group members")
		}
		return printCursorPages(p, limit, s.listPages(cmd, strings.Join(args, "")), func(l lacewing.UserAccess) error { return p.row(l, l.Username, len(l.Rules)) })
	}), &limit)
}

func describeConfinement(username string) string {
	return fmt.Sprintf("user %s stays confined, so it is denied what no other rule allows; to end that, run: lacewing ctl acl user delete --unconfine %s",
		username, shell.Quote(username))
}

func (s *session) aclUserDelete() *cobra.Command {
	var unconfine bool
	c := leaf("delete <username>", "Delete the rules of a user", func(cmd *cobra.Command, args []string) error {
		params := &lacewing.DeleteUserAccessParams{Username: args[0], Unconfine: &unconfine}
		a, err := apiclient.Fetch[lacewing.UserAccessApplied](s.Lacewing.DeleteUserAccess(cmd.Context(), params))
		left, _ := apiclient.Fetch[lacewing.UserAccess](s.Lacewing.GetUserAccess(cmd.Context(), &lacewing.GetUserAccessParams{Username: args[0]})) // it is only a hint
		if left.Value.Confined {
			note(cmd, "%s", describeConfinement(args[0]))
		}
		return s.reportLists(cmd, a.Value, err, "deleted the rules of user "+args[0])
	})
	c.Flags().BoolVar(&unconfine, "unconfine", false, "also let the user use every topic that no other rule denies")
	return c
}

func (s *session) aclUserSet() *cobra.Command {
	var flags ruleChange
	c := withSettings(leaf("set <username> <rule>...", "Create or replace the rules of a user", func(cmd *cobra.Command, args []string) error {
		rules, err := parseListRules(args[1:])
		if err != nil {
			return err
		}
		l := lacewing.UserAccess{Username: args[0], Rules: rules}
		if flags.dryRun {
			return s.aclDryRun(cmd, lacewing.AccessDryRunRequest{User: &l, Limit: &flags.limit})
		}
		a, err := apiclient.Fetch[lacewing.UserAccessApplied](s.Lacewing.PutUserAccess(cmd.Context(), lacewing.UserAccessChange{Items: []lacewing.UserAccess{l}}))
		return s.reportLists(cmd, a.Value, err, fmt.Sprintf("stored %s for user %s", count(len(rules), "rule"), l.Username))
	}), 2)
	return flags.addDryRunFlags(c)
}

// aclCommonChange returns a command that replaces the list for all clients with its arguments, of which it needs least.
func (s *session) aclCommonChange(use, short string, least int) *cobra.Command {
	var flags ruleChange
	var unconfine bool
	c := leaf(use, short, func(cmd *cobra.Command, args []string) error {
		rules, err := parseListRules(args)
		switch {
		case err != nil:
			return err
		case flags.dryRun:
			return s.aclDryRun(cmd, lacewing.AccessDryRunRequest{AllClients: &lacewing.CommonAccess{Rules: rules}, Limit: &flags.limit})
		}
		a, err := apiclient.Fetch[lacewing.UserAccessApplied](s.Lacewing.PutCommonAccess(cmd.Context(), lacewing.CommonAccess{Rules: rules, Unconfine: unconfine}))
		return s.reportLists(cmd, a.Value, err, "the list for all clients now has "+count(len(rules), "rule"))
	})
	c.Flags().BoolVar(&unconfine, "unconfine", false, "if no allow rule is left, let clients use every topic that no other rule denies")
	if least > 0 {
		withSettings(c, least)
	}
	return flags.addDryRunFlags(c)
}

// superuserCommands returns the subcommands of users or clientid that concern the superuser flag.
func (s *session) superuserCommands(kind lacewing.DeviceUserKind, noun string) []*cobra.Command {
	return []*cobra.Command{
		s.setSuperuser(kind, noun),
		leaf("superusers", "List the "+noun+"s that bypass all access rules", func(cmd *cobra.Command, _ []string) error {
			p := s.table(cmd, "no superusers", "NAME")
			// The limit -1 is never reached, even by a page without superusers.
			return printCursorPages(p, -1, func(cursor *string, size int) ([]lacewing.DeviceUser, *string, error) {
				a, err := apiclient.Fetch[lacewing.DeviceUsers](s.Lacewing.ListDeviceUsers(cmd.Context(), &lacewing.ListDeviceUsersParams{Kind: &kind, Cursor: cursor, Limit: &size}))
				return slices.DeleteFunc(a.Value.Items, func(u lacewing.DeviceUser) bool { return !u.Superuser }), optional[string](a.Value.Next), err
			}, func(u lacewing.DeviceUser) error { return p.row(u, u.Name) })
		}),
	}
}
