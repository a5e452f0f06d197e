package ctl

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// clusterRuleCommands returns the subcommands of acl that manage the cluster's rules.
func (s *session) clusterRuleCommands() []*cobra.Command {
	return []*cobra.Command{
		leaf("list", "List the access rules in effect", s.aclList),
		leaf("status", "Show which access rules each node uses", s.aclStatus),
		s.aclImport(), s.aclExport(),
		leaf("history", "List the versions of the cluster's access rules", s.aclHistory),
		s.aclRollback(),
	}
}

// note prints a remark to standard error, where it does not disturb a script that reads the result.
func note(cmd *cobra.Command, format string, args ...any) {
	fmt.Fprintln(cmd.ErrOrStderr(), Visible(fmt.Sprintf(format, args...))) // there is nowhere to report an error
}

func noteWarnings(cmd *cobra.Command, warnings []string) {
	for _, w := range warnings {
		note(cmd, "warning: %s", w)
	}
}

// notePending names the nodes that have not confirmed a change.
func notePending(cmd *cobra.Command, nodes []string) {
	if len(nodes) > 0 {
		note(cmd, "warning: not confirmed by %s; a node applies the change as soon as it receives it from the cluster", strings.Join(nodes, ", "))
	}
}

// readInput reads a file, or standard input if name is "-".
func readInput(cmd *cobra.Command, name string, limit int) ([]byte, error) {
	in := cmd.InOrStdin()
	var data []byte
	var err error
	if name != "-" {
		var f *os.File
		if f, err = os.Open(name); err == nil {
			defer f.Close() // opened for reading only
			in = f
		}
	}
	if err == nil {
		data, err = io.ReadAll(io.LimitReader(in, int64(limit)+1))
	}
	if path, ok := errors.AsType[*fs.PathError](err); ok {
		err = path.Err
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("cannot read %s: %w", name, err)
	case len(data) > limit:
		return nil, fmt.Errorf("%s is larger than %d MB", name, limit>>20)
	}
	return data, nil
}

// toStandardOutput reports whether the optional file argument is absent or "-".
func toStandardOutput(args []string) bool { return len(args) == 0 || args[0] == "-" }

func describeRuleSource(n lacewing.NodeAccessRules) string {
	switch n.Source {
	case lacewing.RulesFromCluster:
		return fmt.Sprintf("cluster, version %d", n.Version)
	case lacewing.RulesFromFile:
		return "file " + n.File
	}
	return "built-in rules"
}

// noteRuleWarnings prints the warnings about the access rules in effect.
func (s *session) noteRuleWarnings(cmd *cobra.Command) {
	a, _ := apiclient.Fetch[lacewing.AccessRules](s.Lacewing.GetAccessRules(cmd.Context())) // the node's log has the warnings too
	noteWarnings(cmd, a.Value.Warnings)
}

func noteDifferentRules(cmd *cobra.Command, a lacewing.AccessRules) {
	if !a.Consistent {
		note(cmd, "warning: the nodes have different rules; see lacewing ctl acl status")
	}
}

func (s *session) aclList(cmd *cobra.Command, _ []string) error {
	a, err := apiclient.Fetch[lacewing.AccessRules](s.Lacewing.GetAccessRules(cmd.Context()))
	if err != nil {
		return err
	}
	switch a.Value.Source {
	case lacewing.RulesFromCluster:
		note(cmd, "version %d of the cluster's rules", a.Value.Version)
	case lacewing.RulesFromFile:
		note(cmd, "the ACL file of this node; the cluster has no rules in use")
	default:
		note(cmd, "the built-in rules; this node has no ACL file, and the cluster has no rules in use")
	}
	noteDifferentRules(cmd, a.Value)
	noteWarnings(cmd, a.Value.Warnings)
	p := s.printer(cmd) // without a heading, long rules are not truncated
	for _, r := range a.Value.Rules {
		if err := p.row(r, r.Line, r.Text); err != nil {
			return err
		}
	}
	return p.end()
}

func (s *session) aclStatus(cmd *cobra.Command, _ []string) error {
	a, err := apiclient.Fetch[lacewing.AccessRules](s.Lacewing.GetAccessRules(cmd.Context()))
	if err != nil {
		return err
	}
	p := s.table(cmd, "", "NODE", "SOURCE", "RULES", "CHECKSUM")
	for _, n := range a.Value.Nodes {
		if err := p.row(n, n.Node, describeRuleSource(n), n.Rules, n.Digest); err != nil {
			return err
		}
	}
	return p.end()
}

// ruleChange holds the flags of the commands that change the rules.
type ruleChange struct {
	dryRun  bool
	comment string
	limit   int
}

func (r *ruleChange) addFlags(c *cobra.Command) *cobra.Command {
	c.Flags().StringVar(&r.comment, "comment", "", "`TEXT` to show in the history")
	return r.addDryRunFlags(c)
}

func (r *ruleChange) addDryRunFlags(c *cobra.Command) *cobra.Command {
	c.Flags().BoolVar(&r.dryRun, "dry-run", false, "only show which clients would lose access")
	c.Flags().IntVar(&r.limit, "limit", 100, "list at most `N` rows in a dry run")
	return c
}

func (s *session) aclImport() *cobra.Command {
	var flags ruleChange
	var isConfirmed bool
	c := flags.addFlags(leaf("import <file>", "Replace the access rules of all nodes with those in a file", func(cmd *cobra.Command, args []string) error {
		file, err := readInput(cmd, args[0], raftstore.MaxAccessRules)
		if err != nil {
			return err
		}
		text, err := config.Text(file)
		for i, line := range strings.Split(text, "\n") {
			if err == nil && !utf8.ValidString(line) {
				err = fmt.Errorf("line %d is not valid UTF-8; save the file with that encoding", i+1)
			}
		}
		if _, isTerminal := terminalOf(cmd.InOrStdin()); err == nil && isTerminal && !isConfirmed && !flags.dryRun {
			err = s.confirmQueuedLoss(cmd, text)
		}
		switch {
		case err != nil:
		case flags.dryRun:
			err = s.aclDryRun(cmd, lacewing.AccessDryRunRequest{Text: &text, Limit: &flags.limit})
		default:
			var a apiclient.Response[lacewing.AccessRulesApplied]
			if a, err = apiclient.Fetch[lacewing.AccessRulesApplied](s.Lacewing.PutAccessRules(cmd.Context(), lacewing.AccessRulesChange{Text: text, Comment: flags.comment})); err == nil {
				return s.reportRules(cmd, a)
			}
		}
		if err != nil {
			return fmt.Errorf("%s: %w", args[0], err)
		}
		return nil
	}))
	c.Flags().BoolVar(&isConfirmed, "yes", false, "do not ask if queued messages are at risk")
	return c
}

// confirmQueuedLoss asks before rules are stored that take a subscription or its topics from a client with queued messages.
func (s *session) confirmQueuedLoss(cmd *cobra.Command, text string) error {
	a, err := apiclient.Fetch[lacewing.AccessDryRun](s.Lacewing.DryRunAccessRules(cmd.Context(), lacewing.AccessDryRunRequest{Text: &text}))
	if err != nil || a.Value.Queued == 0 {
		return err
	}
	question := fmt.Sprintf("These rules may drop up to %s. Continue? [y/N] ", count(a.Value.Queued, "queued message"))
	if answer := askLine(cmd, question); answer != "y" && answer != "yes" {
		return errors.New("nothing was changed; --dry-run lists the clients that would lose access")
	}
	return nil
}

func (s *session) aclRollback() *cobra.Command {
	var flags ruleChange
	return flags.addFlags(leaf("rollback [version]", "Return to an earlier version of the access rules", func(cmd *cobra.Command, args []string) error {
		r := lacewing.AccessRulesRollback{Comment: flags.comment}
		if len(args) > 0 {
			var err error
			if r.Version, err = strconv.Atoi(args[0]); err != nil || r.Version < 0 {
				return fmt.Errorf("%q is not a version number; see lacewing ctl acl history", args[0])
			}
		} else {
			all, err := apiclient.Fetch[lacewing.AccessRuleVersions](s.Lacewing.ListAccessRuleVersions(cmd.Context()))
			if err != nil {
				return err
			}
			if len(all.Value.Items) == 0 {
				return errors.New("the cluster has no stored access rules, so there is nothing to roll back")
			}
			r.BaseVersion = &all.Value.Items[0].Version
			r.Version = *r.BaseVersion - 1
		}
		if flags.dryRun {
			return s.aclDryRun(cmd, lacewing.AccessDryRunRequest{Version: &r.Version, Limit: &flags.limit})
		}
		a, err := apiclient.Fetch[lacewing.AccessRulesApplied](s.Lacewing.RollBackAccessRules(cmd.Context(), r))
		if err != nil {
			return err
		}
		return s.reportRules(cmd, a)
	}))
}

func (s *session) reportRules(cmd *cobra.Command, a apiclient.Response[lacewing.AccessRulesApplied]) error {
	v := a.Value
	noteWarnings(cmd, v.Warnings)
	notePending(cmd, v.PendingNodes)
	for _, n := range v.Nodes {
		if n.Source == lacewing.RulesBuiltIn {
			note(cmd, "warning: %s has no ACL file and uses the built-in rules, which allow nearly everything", n.Node)
		}
	}
	state := count(v.Rules, "rule") + " in effect on " + count(len(v.Nodes), "node")
	if v.Rules == 0 {
		state = "each node uses its own ACL file"
	}
	switch {
	case s.json:
		return printJSON(cmd.OutOrStdout(), a.Raw)
	case !v.Changed:
		return s.report(cmd, "no change from version %d: %s", v.Version, state)
	}
	return s.report(cmd, "stored version %d: %s", v.Version, state)
}

func (s *session) aclDryRun(cmd *cobra.Command, r lacewing.AccessDryRunRequest) error {
	a, err := apiclient.Fetch[lacewing.AccessDryRun](s.Lacewing.DryRunAccessRules(cmd.Context(), r))
	if err != nil {
		return err
	}
	v := a.Value
	noteWarnings(cmd, v.Warnings)
	if s.json {
		err = printJSON(cmd.OutOrStdout(), a.Raw)
	} else {
		err = s.printLosses(cmd, v)
	}
	if err == nil && len(v.UncheckedNodes) > 0 {
		err = fmt.Errorf("the dry run is incomplete: no response from %s", strings.Join(v.UncheckedNodes, ", "))
	}
	return err
}

func (s *session) printLosses(cmd *cobra.Command, v lacewing.AccessDryRun) error {
	p := s.table(cmd, "", "CLIENT", "USER", "STATE", "LOSES", "TOPIC", "RULE", "QUEUED", "NODE")
	uncertain := false
	for _, l := range v.Items {
		state, action, rule := "offline", string(l.Action), l.Rule
		if l.Connected {
			state = "connected"
		}
		if !l.Certain {
			action, uncertain = action+"?", true
		}
		if rule == "" {
			rule = "acl_nomatch"
		}
		lost := l.Topic
		if len(l.Withheld) > 0 {
			lost = strings.Join(l.Withheld, ", ") + " of " + l.Topic
		}
		if err := p.row(l, l.ClientId, orDash(&l.Username), state, action, lost, rule, l.Queued, l.Node); err != nil {
			return err
		}
	}
	if err := p.end(); err != nil {
		return err
	}
	if uncertain {
		note(cmd, "? marks what depends on an external backend or on the client's next login")
	}
	if v.Subscriptions > 0 {
		note(cmd, "the subscriptions would be suspended until the rules allow them again")
	}
	if v.Queued > 0 {
		note(cmd, "warning: up to %s would not be delivered, and may be dropped", count(v.Queued, "queued message"))
	}
	if more := v.Subscriptions + v.Narrowed + v.Topics - len(v.Items); more > 0 && len(v.Items) > 0 { // a provisioner gets no rows
		note(cmd, "%s not shown; use --limit", count(more, "row"))
	}
	noteCleanup(cmd, v)
	return s.report(cmd, "dry run: %d of %s would lose access, to %s and %s for publishing; nothing was changed",
		v.Clients, count(v.Sessions, "client"), count(v.Subscriptions+v.Narrowed, "subscription"), count(v.Topics, "topic"))
}

func (s *session) aclExport() *cobra.Command {
	var version int
	c := leaf("export [file]", "Write the access rules to a file or to standard output", func(cmd *cobra.Command, args []string) error {
		var text string
		if cmd.Flags().Changed("version") {
			a, err := apiclient.Fetch[lacewing.AccessRuleVersion](s.Lacewing.GetAccessRuleVersion(cmd.Context(), version))
			if err != nil {
				return err
			}
			text = a.Value.Text
			if a.Value.Files {
				return fmt.Errorf("version %d has no rules: it returned the nodes to their ACL files", version)
			}
		} else {
			a, err := apiclient.Fetch[lacewing.AccessRules](s.Lacewing.GetAccessRules(cmd.Context()))
			if err != nil {
				return err
			}
			text = a.Value.Text
			noteDifferentRules(cmd, a.Value)
		}
		if toStandardOutput(args) {
			_, err := io.WriteString(cmd.OutOrStdout(), text)
			return err
		}
		if err := saveFile(args[0], 0o644, io.NopCloser(strings.NewReader(text))); err != nil {
			return err
		}
		return s.report(cmd, "exported the access rules to %s", args[0])
	})
	c.Flags().IntVar(&version, "version", 0, "export the version with this `NUMBER` instead of the rules in effect")
	return c
}

func (s *session) aclHistory(cmd *cobra.Command, _ []string) error {
	a, err := apiclient.Fetch[lacewing.AccessRuleVersions](s.Lacewing.ListAccessRuleVersions(cmd.Context()))
	if err != nil {
		return err
	}
	p := s.table(cmd, "the cluster has no stored access rules", "VERSION", "TIME", "BY", "RULES", "COMMENT")
	for _, v := range a.Value.Items {
		rules := strconv.Itoa(v.Rules)
		if v.Files {
			rules = "files"
		}
		if err := p.row(v, v.Version, v.Time.Local().Format(time.DateTime), v.By, rules, v.Comment); err != nil {
			return err
		}
	}
	return p.end()
}
