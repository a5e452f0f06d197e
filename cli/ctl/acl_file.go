package ctl

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/accesslist"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// This file has acl user import and acl user export. Their file is a JSON array of lists and groups.

const (
	maxListsFile = 256 << 20
	// Limits on what one request of an import stores.
	listsPerRequest, listBytesPerRequest, membersPerChange = 1000, 1 << 20, 5000
	maxImportWarnings                                      = 10
)

// groupEntry is a group in the file.
type groupEntry struct {
	Group   string                 `json:"group"`
	Rules   lacewing.ListRules     `json:"rules"`
	Members []lacewing.GroupMember `json:"members"`
}

// parseListsFile parses the file. An unknown field is an error, because it may restrict a rule.
func parseListsFile(file []byte) (lists []lacewing.UserAccess, groups []groupEntry, err error) {
	text, err := config.Text(file)
	if err != nil {
		return nil, nil, err
	}
	var entries []struct {
		Username string                 `json:"username"`
		Group    string                 `json:"group"`
		Rules    lacewing.ListRules     `json:"rules"`
		Members  []lacewing.GroupMember `json:"members"`
		Confined bool                   `json:"confined"`
		Etag     string                 `json:"etag"`
	}
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.DisallowUnknownFields()
	if err = decoder.Decode(&entries); err == nil && strings.TrimSpace(text[decoder.InputOffset():]) != "" {
		err = errors.New("there is text after the array")
	}
	if err != nil {
		return nil, nil, fmt.Errorf(`expected a JSON array of {"username": NAME, "rules": [...]}: %w`, locateListsError(text, err))
	}
	seen := map[string]bool{}
	for i, e := range entries {
		// Spaces around a name are a mistake, unless a node has written them. Trimming those would give the rules to another user.
		if isExported := e.Etag != "" || e.Confined; !isExported {
			e.Username = strings.TrimSpace(e.Username)
		}
		e.Group = strings.TrimSpace(e.Group)
		isList := e.Username != "" && e.Group == "" && e.Members == nil
		isGroup := e.Username == "" && e.Group != "" && e.Members != nil
		var name string
		switch {
		case e.Rules == nil || !isList && !isGroup:
			return nil, nil, fmt.Errorf("element %d needs a username and rules, or a group, rules and members", i+1)
		case isList:
			name, lists = fmt.Sprintf("user %q", e.Username), append(lists, lacewing.UserAccess{Username: e.Username, Rules: e.Rules, Confined: e.Confined})
		default:
			name, groups = fmt.Sprintf("group %q", e.Group), append(groups, groupEntry{e.Group, e.Rules, e.Members})
		}
		if seen[name] {
			return nil, nil, fmt.Errorf("%.200s appears twice", name)
		}
		seen[name] = true
	}
	return lists, groups, nil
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
	lists, groups, err := parseListsFile(file)
	if err != nil {
		return fmt.Errorf("%s: %w", args[0], err)
	}
	var present storedGroups
	if len(groups) > 0 {
		if present, err = s.fetchStoredGroups(cmd); err != nil {
			return err
		}
	}
	if err := checkImport(lists, groups, present); err != nil {
		return fmt.Errorf("%s: %w; nothing was changed", args[0], err)
	}
	var applied lacewing.UserAccessApplied
	// A node that has finished a later request may not have finished an earlier one.
	collect := func(a lacewing.UserAccessApplied) {
		applied.PendingNodes = slices.Compact(slices.Sorted(slices.Values(append(applied.PendingNodes, a.PendingNodes...))))
		applied.Warnings = append(applied.Warnings, slices.DeleteFunc(a.Warnings, func(w string) bool { return slices.Contains(applied.Warnings, w) })...)
	}
	for stored := 0; stored < len(lists); {
		batch := takeBatch(lists[stored:], func(l lacewing.UserAccess) string { return l.Username })
		a, err := apiclient.Fetch[lacewing.UserAccessApplied](s.Lacewing.PutUserAccess(cmd.Context(), lacewing.UserAccessChange{Items: batch}))
		if err != nil {
			return fmt.Errorf("%s: %w; the rules of %d of %s were stored, and the import can be repeated", args[0], err, stored, count(len(lists), "user"))
		}
		collect(a.Value)
		stored += len(batch)
	}
	for changes := planGroupImport(groups, present); len(changes) > 0; {
		batch := takeBatch(changes, func(c lacewing.GroupChange) string { return c.Name })
		a, err := s.changeGroups(cmd, batch)
		if err != nil {
			return fmt.Errorf("%s: %w; the lists and the groups before %q were stored, and the import can be repeated", args[0], err, batch[0].Name)
		}
		collect(a)
		changes = changes[len(batch):]
	}
	applied.Warnings = append(applied.Warnings, describeSharedRules(groups, present)...)
	return s.reportLists(cmd, applied, nil, "stored the rules of "+countEntries(len(lists), len(groups)))
}

func countEntries(lists, groups int) string {
	if groups == 0 {
		return count(lists, "user")
	}
	return count(lists, "user") + " and " + count(groups, "group")
}

// takeBatch returns the first items that fit into one request, in which no name may appear twice.
func takeBatch[T any](items []T, nameOf func(T) string) []T {
	size := 0
	for i, item := range items {
		if i == listsPerRequest || size >= listBytesPerRequest || i > 0 && nameOf(item) == nameOf(items[i-1]) {
			return items[:i]
		}
		text, _ := json.Marshal(item) // it was decoded from JSON
		size += len(text)
	}
	return items
}

// checkImport returns the first error for which a node would refuse a part of the file, so that the parts before it are not stored.
func checkImport(lists []lacewing.UserAccess, groups []groupEntry, present storedGroups) error {
	for _, l := range lists {
		if err := accesslist.CheckList(&raftstore.AccessList{Username: l.Username, Rules: toAccessRules(l.Rules)}); err != nil {
			return fmt.Errorf("%s: %w", accesslist.Describe(l.Username), err)
		}
	}
	members := map[string][]lacewing.GroupMember{} // after the import
	maps.Copy(members, present.members)
	for _, g := range groups {
		change := raftstore.GroupChange{Name: g.Group, Rules: toAccessRules(g.Rules)}
		for _, m := range g.Members {
			if _, err := json.Marshal(m); err != nil { // the decoder accepts more time zones than the encoder
				return fmt.Errorf("group %.256q: the membership of %.100q has an invalid time", g.Group, m.Username)
			}
			change.AddMembers = append(change.AddMembers, raftstore.Membership{Username: m.Username})
		}
		if err := accesslist.CheckGroupChange(change); err != nil {
			return fmt.Errorf("group %.256q: %w", g.Group, err)
		}
		members[g.Group] = g.unexpiredMembers()
	}
	groupsOf := map[string]int{}
	for _, ofGroup := range members {
		for _, m := range ofGroup {
			if groupsOf[m.Username]++; groupsOf[m.Username] > raftstore.MaxGroupsOfUser {
				return fmt.Errorf("user %.100q would be a member of more than %d groups", m.Username, raftstore.MaxGroupsOfUser)
			}
		}
	}
	return nil
}

// toAccessRules converts rules. The result is not nil.
func toAccessRules(rules lacewing.ListRules) []raftstore.AccessRule {
	out := make([]raftstore.AccessRule, len(rules))
	for i, r := range rules {
		out[i] = accesslist.NewRule(r.Permission, r.Action, r.Topic)
	}
	return out
}

func (g groupEntry) unexpiredMembers() []lacewing.GroupMember {
	now := time.Now().Unix()
	return slices.DeleteFunc(slices.Clone(g.Members), func(m lacewing.GroupMember) bool { return m.Until != nil && m.Until.Unix() <= now })
}

// planGroupImport returns the changes that give groups exactly the rules and members in the file. A group changes in one step unless it has
// too many members. The members that must go are then removed first, so that they never get the new rules.
func planGroupImport(groups []groupEntry, present storedGroups) (changes []lacewing.GroupChange) {
	for _, g := range groups {
		members, isSurplus := g.unexpiredMembers(), map[string]bool{}
		for _, m := range present.members[g.Group] {
			isSurplus[m.Username] = true
		}
		for _, m := range members {
			delete(isSurplus, m.Username)
		}
		surplus := slices.Sorted(maps.Keys(isSurplus))
		for ; len(surplus) > membersPerChange; surplus = surplus[membersPerChange:] {
			changes = append(changes, lacewing.GroupChange{Name: g.Group, RemoveMembers: surplus[:membersPerChange]})
		}
		first := min(len(members), membersPerChange)
		changes = append(changes, lacewing.GroupChange{Name: g.Group, Rules: &g.Rules, RemoveMembers: surplus, AddMembers: members[:first]})
		for more := range slices.Chunk(members[first:], membersPerChange) {
			changes = append(changes, lacewing.GroupChange{Name: g.Group, AddMembers: more})
		}
	}
	return changes
}

// describeSharedRules warns of the groups that gain a rule from the file while a group outside it has the same rule. That is what an
// export from before a sale does if the buyer's group is newer than the export.
func describeSharedRules(groups []groupEntry, present storedGroups) (warnings []string) {
	isInFile := map[string]bool{}
	for _, g := range groups {
		isInFile[g.Group] = true
	}
	had, keptBy := map[string]lacewing.ListRules{}, map[lacewing.ListRule]string{}
	for _, g := range present.groups {
		if isInFile[g.Name] {
			had[g.Name] = g.Rules
			continue
		}
		for _, r := range g.Rules {
			keptBy[r] = g.Name
		}
	}
	for _, g := range groups {
		if i := slices.IndexFunc(g.Rules, func(r lacewing.ListRule) bool { return keptBy[r] != "" && !slices.Contains(had[g.Group], r) }); i >= 0 {
			warnings = append(warnings, fmt.Sprintf("group %q gains a rule for %.100q, and group %q, which is not in the file, keeps the same rule; "+
				"if only one of them should have it, use acl group remove-rules", g.Group, g.Rules[i].Topic, keptBy[g.Rules[i]]))
		}
	}
	if more := len(warnings) - maxImportWarnings; more > 0 {
		warnings = append(warnings[:maxImportWarnings], "the same applies to "+count(more, "more group"))
	}
	return warnings
}

// storedGroups are the groups of the cluster.
type storedGroups struct {
	groups  []lacewing.AccessGroup
	members map[string][]lacewing.GroupMember // by group
}

func (s *session) fetchStoredGroups(cmd *cobra.Command) (storedGroups, error) {
	groups, err := fetchPages(s.groupPages(cmd, ""))
	if err != nil {
		return storedGroups{}, err
	}
	memberships, err := fetchPages(s.membershipPages(cmd, "", ""))
	members := map[string][]lacewing.GroupMember{}
	for _, m := range memberships {
		members[m.Group] = append(members[m.Group], lacewing.GroupMember{Username: m.Username, Until: m.Until})
	}
	return storedGroups{groups, members}, err
}

// fetchPages returns the rows of all pages of a function for printCursorPages.
func fetchPages[Row any](get func(cursor *string, size int) ([]Row, *string, error)) (all []Row, _ error) {
	for cursor := (*string)(nil); ; {
		rows, next, err := get(cursor, searchPage)
		if all = append(all, rows...); err != nil || next == nil {
			return all, err
		}
		cursor = next
	}
}

func (s *session) aclUserExport(cmd *cobra.Command, args []string) error {
	lists, err := fetchPages(s.listPages(cmd, ""))
	if err != nil {
		return err
	}
	stored, err := s.fetchStoredGroups(cmd)
	if err != nil {
		return err
	}
	var lines [][]byte
	add := func(entry any) {
		line, _ := json.Marshal(entry) // it was decoded from JSON
		lines = append(lines, append([]byte("\n"), line...))
	}
	for _, l := range lists {
		add(l)
	}
	for _, g := range stored.groups {
		add(groupEntry{g.Name, g.Rules, append([]lacewing.GroupMember{}, stored.members[g.Name]...)})
	}
	text := fmt.Appendf(nil, "[%s\n]\n", bytes.Join(lines, []byte(",")))
	if toStandardOutput(args) {
		_, err := cmd.OutOrStdout().Write(text)
		return err
	}
	if err := saveFile(args[0], 0o644, io.NopCloser(bytes.NewReader(text))); err != nil {
		return err
	}
	return s.report(cmd, "exported the rules of %s to %s", countEntries(len(lists), len(stored.groups)), args[0])
}

func (s *session) changeGroups(cmd *cobra.Command, changes []lacewing.GroupChange) (lacewing.UserAccessApplied, error) {
	a, err := apiclient.Fetch[lacewing.GroupsApplied](s.Lacewing.ChangeAccessGroups(cmd.Context(), lacewing.GroupChanges{Items: changes}))
	return lacewing.UserAccessApplied{PendingNodes: a.Value.PendingNodes, Warnings: a.Value.Warnings}, err
}
