package ctl

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/shell"
)

const (
	maxListsFile = 256 << 20
	// Limits on the lists that one request of an import stores.
	listsPerRequest, listBytesPerRequest = 1000, 1 << 20
)

// listCommands returns the subcommands of acl that manage the lists of users, and the list for all clients.
func (s *session) listCommands() []*cobra.Command {
	return []*cobra.Command{
		group("user", "Manage the access rules of single users",
			s.aclUserList(),
			leaf("show <username>", "Show the rules of a user", func(cmd *cobra.Command, args []string) error {
				a, err := apiclient.Fetch[lacewing.UserAccess](s.Lacewing.GetUserAccess(cmd.Context(), &lacewing.GetUserAccessParams{Username: args[0]}))
				return s.show(cmd, a.Raw, err, func() error {
					if a.Value.Confined {
						note(cmd, "%s", describeConfinement(args[0]))
					}
					return s.printList(cmd, a.Value.Rules)
				})
			}),
			s.aclUserSet(),
			s.aclUserDelete(),
			leaf("import <file>", "Create or replace the rules of the users in a JSON file", s.aclUserImport),
			leaf("export [file]", "Write the rules of all users as JSON", s.aclUserExport),
		),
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

// parseListRules parses arguments such as "allow publish dev/${username}/#". The node checks the topics.
func parseListRules(args []string) (lacewing.ListRules, error) {
	rules := lacewing.ListRules{}
	for _, arg := range args {
		var r lacewing.ListRule
		var rest string
		r.Permission, rest, _ = strings.Cut(strings.TrimLeft(arg, " "), " ")
		r.Action, r.Topic, _ = strings.Cut(strings.TrimLeft(rest, " "), " ")
		r.Topic = strings.TrimLeft(r.Topic, " ")
		if r.Permission != "allow" && r.Permission != "deny" || !slices.Contains([]string{"publish", "subscribe", "all"}, r.Action) || r.Topic == "" {
			return nil, fmt.Errorf("%q is not a rule; write each rule in quotes as 'allow|deny publish|subscribe|all TOPIC'", arg)
		}
		rules = append(rules, r)
	}
	return rules, nil
}

func (s *session) printList(cmd *cobra.Command, rules lacewing.ListRules) error {
	p := s.table(cmd, "the list has no rules", "RULE", "PERMISSION", "ACTION", "TOPIC")
	for i, r := range rules {
		if err := p.row(r, i+1, r.Permission, r.Action, r.Topic); err != nil {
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

// parseListsFile parses a JSON array of lists. An unknown field is an error, because it may restrict a rule.
func parseListsFile(file []byte) (lists []lacewing.UserAccess, err error) {
	text, err := config.Text(file)
	if err != nil {
		return nil, err
	}
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.DisallowUnknownFields()
	if err = decoder.Decode(&lists); err == nil && strings.TrimSpace(text[decoder.InputOffset():]) != "" {
		err = errors.New("there is text after the array")
	}
	if err != nil {
		return nil, fmt.Errorf(`expected a JSON array of {"username": NAME, "rules": [...]}: %w`, locateListsError(text, err))
	}
	seen := map[string]bool{}
	for i, l := range lists {
		switch {
		case l.Username == "" || l.Rules == nil:
			return nil, fmt.Errorf("element %d needs a username and rules", i+1)
		case seen[l.Username]:
			return nil, fmt.Errorf("user %.100q appears twice", l.Username)
		}
		seen[l.Username] = true
	}
	return lists, nil
}

// locateListsError adds the line to an error of the JSON decoder, and removes the names of Go types.
func locateListsError(text string, err error) error {
	line := func(offset int64) int { return 1 + strings.Count(text[:min(int(offset), len(text))], "\n") }
	if e, ok := errors.AsType[*json.SyntaxError](err); ok {
		return fmt.Errorf("line %d: %w", line(max(e.Offset-1, 0)), err)
	}
	switch e, wrongType := errors.AsType[*json.UnmarshalTypeError](err); {
	case strings.TrimSpace(text) == "":
		return errors.New("the file is empty")
	case wrongType && strings.TrimSpace(text)[0] == '{':
		return errors.New(`the file has an object; if it is a response of EMQX's API, import its field "data"`)
	case wrongType:
		field := strings.TrimLeft(e.Field, "0123456789.") // the line identifies the list better than its index
		return fmt.Errorf("line %d: unexpected %s in %s", line(e.Offset), e.Value, cmp.Or(field, "the file"))
	}
	return err
}

func (s *session) aclUserImport(cmd *cobra.Command, args []string) error {
	file, err := readInput(cmd, args[0], maxListsFile)
	if err != nil {
		return err
	}
	lists, err := parseListsFile(file)
	if err != nil {
		return fmt.Errorf("%s: %w", args[0], err)
	}
	var applied lacewing.UserAccessApplied
	for stored := 0; stored < len(lists); {
		end := stored
		for size := 0; end < len(lists) && end-stored < listsPerRequest && size < listBytesPerRequest; end++ {
			text, _ := json.Marshal(lists[end]) // strings always encode
			size += len(text)
		}
		a, err := apiclient.Fetch[lacewing.UserAccessApplied](s.Lacewing.PutUserAccess(cmd.Context(), lacewing.UserAccessChange{Items: lists[stored:end]}))
		if err != nil {
			return fmt.Errorf("%s: %w; the rules of %d of %s were stored, and the import can be repeated", args[0], err, stored, count(len(lists), "user"))
		}
		// A node that has finished a later request may not have finished an earlier one.
		a.Value.PendingNodes = append(a.Value.PendingNodes, applied.PendingNodes...)
		slices.Sort(a.Value.PendingNodes)
		a.Value.PendingNodes = slices.Compact(a.Value.PendingNodes)
		applied, stored = a.Value, end
	}
	return s.reportLists(cmd, applied, nil, "stored the rules of "+count(len(lists), "user"))
}

func (s *session) aclUserExport(cmd *cobra.Command, args []string) error {
	var lines [][]byte
	var cursor *string
	for get := s.listPages(cmd, ""); ; {
		lists, next, err := get(cursor, searchPage)
		if err != nil {
			return err
		}
		for _, l := range lists {
			line, _ := json.Marshal(l) // strings always encode
			lines = append(lines, append([]byte("\n"), line...))
		}
		cursor = next
		if next == nil {
			break
		}
	}
	text := fmt.Appendf(nil, "[%s\n]\n", bytes.Join(lines, []byte(",")))
	if toStandardOutput(args) {
		_, err := cmd.OutOrStdout().Write(text)
		return err
	}
	if err := saveFile(args[0], 0o644, io.NopCloser(bytes.NewReader(text))); err != nil {
		return err
	}
	return s.report(cmd, "exported the rules of %s to %s", count(len(lines), "user"), args[0])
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
