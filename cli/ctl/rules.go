package ctl

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/textfile"
)

func (s *session) rulesCommand() *cobra.Command {
	return group("rules", "Manage SQL rules that store, republish or log messages",
		leaf("list", "List rules with their counters", s.listRules),
		leaf("show <name>", "Show a rule with its latest errors", s.showRule),
		s.addRuleCommand(),
		s.updateRuleCommand(),
		s.switchRuleCommand("enable", "Enable a rule", true),
		s.switchRuleCommand("disable", "Disable a rule without deleting it", false),
		leaf("delete <name>", "Delete a rule", func(cmd *cobra.Command, args []string) error {
			if err := apiclient.Do(s.Lacewing.DeleteRule(cmd.Context(), args[0])); err != nil {
				return err
			}
			return s.report(cmd, "deleted rule %s", args[0])
		}),
		s.testRuleCommand(),
		s.tryRuleCommand(),
		s.backfillCommand(),
		s.deadLettersCommand(api.KindRule),
	)
}

func (s *session) listRules(cmd *cobra.Command, _ []string) error {
	a, err := apiclient.Fetch[api.RuleList](s.Lacewing.ListRules(cmd.Context()))
	if err != nil {
		return err
	}
	p := s.table(cmd, "no rules", "NAME", "STATE", "SOURCE", "FROM", "ACTIONS", "MATCHED", "ROWS", "FAILED", "REFUSED")
	for _, r := range a.Value.Items {
		c := r.Counters
		err := p.row(r, r.Name, ruleState(r), r.Source, strings.Join(r.Sources, ", "), describeActions(r.Actions), c.Matched, c.Rows, c.Failed+c.ActionsFailed, c.Refused)
		if err != nil {
			return err
		}
	}
	return p.end()
}

func ruleState(r api.Rule) string {
	switch {
	case !r.Enabled:
		return "disabled"
	case r.Problem != nil:
		return "faulty"
	}
	return "enabled"
}

func describeActions(actions []api.RuleAction) string {
	var names []string
	for _, a := range actions {
		name := string(a.Type)
		if target := cmp.Or(a.Sink, a.Topic); target != nil {
			name += " " + *target
		}
		names = append(names, name)
	}
	return cmp.Or(strings.Join(names, ", "), "-")
}

func (s *session) showRule(cmd *cobra.Command, args []string) error {
	a, err := apiclient.Fetch[api.Rule](s.Lacewing.GetRule(cmd.Context(), args[0]))
	return s.show(cmd, a.Raw, err, func() error {
		r, c := a.Value, a.Value.Counters
		lines := [][2]any{
			{"name", r.Name}, {"description", orDash(&r.Description)}, {"state", ruleState(r)}, {"problem", orDash(r.Problem)}, {"source", r.Source},
			{"created", localTime(r.CreatedAt)}, {"sql", strings.Join(strings.Split(strings.TrimSpace(r.Sql), "\n"), " ")}, {"dialect", r.Dialect}, {"actions", describeActions(r.Actions)},
			{"matched", c.Matched}, {"passed", c.Passed}, {"failed", c.Failed}, {"rows", c.Rows}, {"refused", c.Refused},
			{"actions succeeded", c.ActionsSucceeded}, {"actions failed", c.ActionsFailed},
			{"dead letters", describeDeadLetters(r)}, {"strings as JSON", orZero(r.StringsAsJson)},
		}
		for _, name := range r.MissingFields {
			lines = append(lines, [2]any{"warning", "the selected field " + name + " has been missing in all recent messages; check its spelling"})
		}
		for _, w := range r.Warnings {
			lines = append(lines, [2]any{"warning", w})
		}
		if r.Errors != nil {
			for _, e := range *r.Errors {
				lines = append(lines, [2]any{"error", fmt.Sprintf("%s on %s: %s", e.At.Local().Format(time.DateTime), e.Node, e.Error)}, [2]any{"  input", string(e.Input)})
			}
		}
		return s.printPairs(cmd, lines)
	})
}

// printPairs prints names and values in two columns.
func (s *session) printPairs(cmd *cobra.Command, lines [][2]any) error {
	p := s.printer(cmd)
	for _, line := range lines {
		if err := p.row(nil, line[0], line[1]); err != nil {
			return err
		}
	}
	return p.end()
}

// ruleFlags holds the flags that describe a rule.
type ruleFlags struct {
	dialect, deadLetterLimit    int
	sinks                       []string
	topic, payload, qos, retain string
	log                         bool
	deadLetters, stringsAsJSON  bool
}

func (r *ruleFlags) addDialect(c *cobra.Command) {
	c.Flags().IntVar(&r.dialect, "dialect", 5, "major `VERSION` of EMQX whose language the statement uses: 3, 4 or 5")
}

func (r *ruleFlags) addAll(c *cobra.Command) {
	r.addDialect(c)
	f := c.Flags()
	f.StringArrayVar(&r.sinks, "sink", nil, "write the rows to the sink `NAME` (can be repeated)")
	f.StringVar(&r.topic, "republish", "", "publish the rows to `TOPIC`, a template")
	f.StringVar(&r.payload, "republish-payload", "", "`TEMPLATE` of the republished payload (default: the row as JSON)")
	f.StringVar(&r.qos, "republish-qos", "", "`QoS` of the republished message (default: as received)")
	f.StringVar(&r.retain, "republish-retain", "", "retain `FLAG` of the republished message: true, false or as_received")
	f.BoolVar(&r.log, "log", false, "write the rows to the log")
}

// addOptions adds the flags for the options of a saved rule.
func (r *ruleFlags) addOptions(c *cobra.Command) {
	c.Flags().BoolVar(&r.deadLetters, "dead-letters", false, "store the inputs on which the rule fails (default: on with a limit for a new rule with a sink)")
	c.Flags().IntVar(&r.deadLetterLimit, "dead-letter-limit", 0, "keep only the latest `N` dead letters on each node; 0 means no limit")
	c.Flags().BoolVar(&r.stringsAsJSON, "strings-as-json", false, "let templates insert any string that is valid JSON as JSON")
}

// applyOptions copies the options whose flags were given.
func (r *ruleFlags) applyOptions(c *cobra.Command, spec *api.RuleSpec) {
	if c.Flags().Changed("dead-letters") {
		spec.DeadLetters = &r.deadLetters
	}
	if c.Flags().Changed("dead-letter-limit") {
		spec.DeadLetterLimit = &r.deadLetterLimit
	}
	if c.Flags().Changed("strings-as-json") {
		spec.StringsAsJson = &r.stringsAsJSON
	}
}

func printWarnings(cmd *cobra.Command, warnings []string) {
	for _, w := range warnings {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning:", clean(w))
	}
}

// actions returns nil if no flag names an action.
func (r *ruleFlags) actions() *[]api.RuleAction {
	var all []api.RuleAction
	for _, name := range r.sinks {
		all = append(all, api.RuleAction{Type: api.RuleActionSink, Sink: &name})
	}
	if r.topic+r.payload+r.qos+r.retain != "" {
		all = append(all, api.RuleAction{Type: api.RuleActionRepublish, Topic: &r.topic, Payload: &r.payload, Qos: &r.qos, Retain: &r.retain})
	}
	if r.log {
		all = append(all, api.RuleAction{Type: api.RuleActionLog})
	}
	if all == nil {
		return nil
	}
	return &all
}

// readStatement returns the argument, or the content of a file for @FILE, or standard input for "-".
func readStatement(cmd *cobra.Command, arg string) (string, error) {
	in := cmd.InOrStdin()
	if path, isFile := strings.CutPrefix(arg, "@"); isFile {
		f, err := os.Open(path)
		if err != nil {
			return "", err
		}
		defer f.Close()
		in = f
	} else if arg != "-" {
		return arg, nil
	}
	data, err := io.ReadAll(io.LimitReader(in, 512<<10)) // well above the limit of a statement, which the node reports
	return textfile.Decode(data), err
}

func (s *session) addRuleCommand() *cobra.Command {
	var flags ruleFlags
	var description string
	var disabled bool
	c := leaf("add <name> <sql>", "Create a rule", func(cmd *cobra.Command, args []string) error {
		sql, err := readStatement(cmd, args[1])
		if err != nil {
			return err
		}
		spec := api.RuleSpec{Name: &args[0], Sql: sql, Dialect: &flags.dialect, Description: &description, Enabled: new(!disabled), Actions: flags.actions()}
		flags.applyOptions(cmd, &spec)
		a, err := apiclient.Fetch[api.Rule](s.Lacewing.CreateRule(cmd.Context(), spec))
		if err != nil {
			return err
		}
		printWarnings(cmd, a.Value.Warnings)
		if spec.Actions == nil {
			return s.report(cmd, "created rule %s; it has no actions, so it only counts", args[0])
		}
		if limit := orZero(a.Value.DeadLetterLimit); orZero(a.Value.DeadLetters) && limit > 0 {
			return s.report(cmd, "created rule %s; each node keeps the latest %d inputs on which it fails as dead letters", args[0], limit)
		}
		return s.report(cmd, "created rule %s", args[0])
	})
	flags.addAll(c)
	flags.addOptions(c)
	c.Flags().StringVar(&description, "description", "", "description of the rule (`TEXT`)")
	c.Flags().BoolVar(&disabled, "disabled", false, "create the rule without running it")
	return c
}

// changeRule reads a rule, lets change edit it, and stores it.
func (s *session) changeRule(cmd *cobra.Command, name string, change func(*api.RuleSpec) error) error {
	read, err := s.Lacewing.GetRule(cmd.Context(), name)
	a, err := apiclient.Fetch[api.RuleSpec](read, err)
	if err == nil {
		err = change(&a.Value)
	}
	if err != nil {
		return err
	}
	saved, err := apiclient.Fetch[api.Rule](s.Lacewing.PutRule(cmd.Context(), name, a.Value, apiclient.IfMatch(read.Header.Get("ETag"))))
	printWarnings(cmd, saved.Value.Warnings)
	return err
}

func (s *session) updateRuleCommand() *cobra.Command {
	var flags ruleFlags
	var description string
	c := leaf("update <name> [sql]", "Change a rule's statement, actions or description", func(cmd *cobra.Command, args []string) error {
		err := s.changeRule(cmd, args[0], func(spec *api.RuleSpec) (err error) {
			flags.applyOptions(cmd, spec)
			if cmd.Flags().Changed("dialect") {
				spec.Dialect = &flags.dialect
			}
			if cmd.Flags().Changed("description") {
				spec.Description = &description
			}
			spec.Actions = cmp.Or(flags.actions(), spec.Actions)
			if len(args) > 1 {
				spec.Sql, err = readStatement(cmd, args[1])
			}
			return err
		})
		if err != nil {
			return err
		}
		return s.report(cmd, "updated rule %s", args[0])
	})
	flags.addAll(c)
	flags.addOptions(c)
	c.Flags().StringVar(&description, "description", "", "description of the rule (`TEXT`)")
	return withAliases(c, "set")
}

func (s *session) switchRuleCommand(verb, short string, enabled bool) *cobra.Command {
	return leaf(verb+" <name>", short, func(cmd *cobra.Command, args []string) error {
		err := s.changeRule(cmd, args[0], func(spec *api.RuleSpec) error {
			spec.Enabled = &enabled
			return nil
		})
		if err != nil {
			return err
		}
		return s.report(cmd, "%sd rule %s", verb, args[0])
	})
}

func (s *session) testRuleCommand() *cobra.Command {
	var flags ruleFlags
	var fields string
	c := leaf("test <sql>", "Run a statement on a sample message", func(cmd *cobra.Command, args []string) error {
		sql, err := readStatement(cmd, args[0])
		if err != nil {
			return err
		}
		var input map[string]json.RawMessage
		if json.Unmarshal([]byte(fields), &input) != nil || input == nil {
			return errors.New("--input must be a JSON object")
		}
		for _, name := range []string{"topic", "payload", "payload-hex", "clientid", "username", "qos"} {
			if f := cmd.Flags().Lookup(name); f.Changed && name == "qos" {
				input[name] = json.RawMessage(f.Value.String())
			} else if f.Changed {
				input[strings.ReplaceAll(name, "-", "_")], _ = json.Marshal(f.Value.String()) // a string always encodes
			}
		}
		text, _ := json.Marshal(input) // its parts are valid JSON
		a, err := apiclient.Fetch[api.RuleTestResult](s.Lacewing.TestRule(cmd.Context(), api.RuleTest{Sql: sql, Dialect: &flags.dialect, Input: new(api.RuleObject(text))}))
		if err != nil {
			return err
		}
		return s.showTest(cmd, a)
	})
	flags.addDialect(c)
	f := c.Flags()
	f.String("topic", "", "`TOPIC` of the message")
	f.String("payload", "", "payload of the message (`TEXT`)")
	f.String("payload-hex", "", "binary payload in hexadecimal `DIGITS`")
	c.MarkFlagsMutuallyExclusive("payload", "payload-hex")
	f.String("clientid", "", "client `ID` of the publisher")
	f.String("username", "", "`USERNAME` of the publisher")
	f.Int("qos", 0, "`QoS` of the message")
	f.StringVar(&fields, "input", "{}", "further fields of the message or event, as a `JSON` object")
	return c
}

func (s *session) showTest(cmd *cobra.Command, a apiclient.Response[api.RuleTestResult]) (err error) {
	if s.json {
		err = printJSON(cmd.OutOrStdout(), a.Raw)
	} else {
		for _, row := range a.Value.Rows {
			fmt.Fprintln(cmd.OutOrStdout(), clean(string(row)))
		}
		printWarnings(cmd, *cmp.Or(a.Value.Warnings, &[]string{}))
		if len(a.Value.Rows) == 0 && a.Value.Error == nil {
			fmt.Fprintln(cmd.ErrOrStderr(), "no rows")
		}
	}
	if a.Value.Error != nil {
		return errors.New("the statement failed: " + clean(*a.Value.Error))
	}
	return err
}

// The most that one request for a trial may ask for.
const maxTrialSeconds, maxTrialInputs = 10, 100

func (s *session) tryRuleCommand() *cobra.Command {
	var flags ruleFlags
	var seconds, limit int
	var when period
	c := leaf("try <sql>", "Try a rule on live or recorded messages without sending anything", func(cmd *cobra.Command, args []string) error {
		sql, err := readStatement(cmd, args[0])
		if err != nil {
			return err
		}
		if seconds < 1 || limit < 1 {
			return errors.New("--seconds and --limit must be at least 1")
		}
		since, until, err := when.parse()
		if err != nil {
			return err
		}
		if since != nil {
			if limit > maxTrialInputs {
				return fmt.Errorf("with --since, --limit must be at most %d", maxTrialInputs)
			}
			seconds = min(seconds, maxTrialSeconds) // another request would find the same messages
		}
		result := api.RuleTrialResult{Items: []api.RuleTrialItem{}}
		for left := seconds; left > 0 && len(result.Items) < limit; left -= maxTrialSeconds {
			a, err := apiclient.Fetch[api.RuleTrialResult](s.Lacewing.TryRule(cmd.Context(), api.RuleTrial{
				Sql: sql, Dialect: &flags.dialect, Actions: flags.actions(), Since: since, Until: until,
				Seconds: new(min(left, maxTrialSeconds)), Limit: new(min(limit-len(result.Items), maxTrialInputs)),
			}))
			if err == nil && !s.json {
				err = s.showTrial(cmd, a.Value.Items)
			}
			if err != nil {
				return err
			}
			result.Matched, result.Items = result.Matched+a.Value.Matched, append(result.Items, a.Value.Items...)
			result.Truncated = a.Value.Truncated
		}
		if orZero(result.Truncated) {
			printWarnings(cmd, []string{"the time ran out before the end of the period"})
		} else if since != nil && len(result.Items) == limit {
			printWarnings(cmd, []string{fmt.Sprintf("stopped after the first %s of the period; to see others, change --limit or --since", count(limit, "input"))})
		}
		if s.json {
			raw, _ := json.Marshal(result) // it was decoded from JSON
			return printJSON(cmd.OutOrStdout(), raw)
		}
		return s.report(cmd, "inputs that matched the FROM clause: %d; nothing was sent", result.Matched)
	})
	flags.addAll(c)
	when.addFlags(c)
	c.Flags().IntVar(&seconds, "seconds", 10, "stop after `N` seconds")
	c.Flags().IntVar(&limit, "limit", 20, "stop after `N` inputs")
	return c
}

func (s *session) showTrial(cmd *cobra.Command, items []api.RuleTrialItem) error {
	var lines [][2]any
	for _, item := range items {
		lines = append(lines, [2]any{"input", string(item.Input)})
		for _, row := range item.Rows {
			lines = append(lines, [2]any{"  row", string(row)})
		}
		if item.Error != nil {
			lines = append(lines, [2]any{"  error", *item.Error})
		} else if len(item.Rows) == 0 {
			lines = append(lines, [2]any{"  row", "none"})
		}
		for _, r := range item.Requests {
			lines = append(lines, [2]any{"  request", r.Action + ": " + strings.ReplaceAll(r.Text, "\n", " ")})
		}
		for _, w := range item.Warnings {
			lines = append(lines, [2]any{"  warning", w})
		}
	}
	return s.printPairs(cmd, lines)
}

func describeDeadLetters(r api.Rule) any {
	if limit := orZero(r.DeadLetterLimit); orZero(r.DeadLetters) && limit > 0 {
		return fmt.Sprintf("the latest %d on each node", limit)
	}
	return orZero(r.DeadLetters)
}
