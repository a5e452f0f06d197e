package ctl

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/node"
)

func (s *session) configCommand() *cobra.Command {
	return withAliases(group("config", "Show and change the configuration",
		s.configList(),
		leaf("get <key>", "Print the current value of a key", s.configGet),
		s.withForce(s.configSet()),
		s.withForce(s.configUnset()),
		leaf("overrides", "List the keys that were changed at runtime or imported", s.configOverrides),
	), "configs")
}

func (s *session) configList() *cobra.Command {
	var all bool
	c := leaf("list [prefix]", "List keys with their current values and sources", func(cmd *cobra.Command, args []string) error {
		settings, err := s.fetchSettings(cmd)
		if err != nil {
			return err
		}
		empty := "every key has its default value; use --all to list them"
		if len(args) > 0 {
			empty = fmt.Sprintf("no key begins with %q", args[0])
		}
		p := s.table(cmd, empty, "KEY", "VALUE", "SOURCE", "RELOADABLE")
		keys := node.Table()
		for _, r := range settings {
			if len(args) > 0 && !strings.HasPrefix(r.Key, args[0]) || !all && len(args) == 0 && r.Origin == "default" && r.Pending == nil {
				continue
			}
			source := string(r.Origin)
			if r.Follows != "" && r.Origin != "default" {
				source = "follows " + r.Follows
			} else if r.Source != "" {
				source = r.Source
			}
			defer notePendingValue(cmd, r.EffectiveConfig)
			key, _, _ := keys.Lookup(r.Key)
			if err := p.row(r, r.Key, text(r.format(keys)), source, r.Hot || key.Plugin != ""); err != nil {
				return err
			}
		}
		defer s.noteConflicts(cmd, strings.Join(args, ""))
		return p.end()
	})
	c.Flags().BoolVarP(&all, "all", "a", false, "include keys that have their default value")
	return c
}

// setting is a key of this node, with what is stated and what results.
type setting struct {
	nodeapi.EffectiveConfig
	Stated  *string `json:"stated,omitempty"`
	Follows string  `json:"follows,omitempty"`
	Auto    bool    `json:"auto,omitempty"`
	Result  string  `json:"result,omitempty"`
}

// fetchSettings returns all keys of this node.
func (s *session) fetchSettings(cmd *cobra.Command) (all []setting, err error) {
	effective, err := apiclient.Fetch[[]nodeapi.EffectiveConfig](s.Control.EffectiveConfigs(cmd.Context()))
	if err != nil {
		return nil, err
	}
	byKey := map[string]lacewing.DescribedSetting{}
	err = s.withNodeName(cmd.Context(), func(name string) error {
		described, err := apiclient.Fetch[lacewing.DescribedSettings](s.Lacewing.DescribeSettings(cmd.Context(), name))
		for _, d := range described.Value.Items {
			byKey[d.Key] = d
		}
		return err
	})
	for _, r := range effective.Value {
		d := byKey[r.Key]
		all = append(all, setting{r, d.Stated, d.Follows, d.Auto, d.Result})
	}
	return all, err
}

// format returns the value as "config set" accepts it.
func (r setting) format(keys *config.Table) string {
	if r.Auto {
		return "auto"
	}
	return addUnit(keys, r.Key, r.Value)
}

// noteResult says if a key is not set, and what the node makes of it.
func (r setting) noteResult(cmd *cobra.Command) {
	switch {
	case r.Follows != "":
		note(cmd, "%s is not set, and follows %s", r.Key, r.Follows)
	case r.Origin == "default":
		note(cmd, "%s is not set, and has its default", r.Key)
	}
	explanations := map[string]string{
		"adaptive":      "the node starts with this value, and adapts it; a value that is set is fixed",
		"per_client":    "the node decides for each client; see lacewing config reference",
		"store_limited": "there is no limit until the store is nearly full",
	}
	if r.Result != "" {
		note(cmd, "result: %s", cmp.Or(explanations[r.Result], r.Result))
	}
}

func (s *session) configGet(cmd *cobra.Command, args []string) error {
	settings, err := s.fetchSettings(cmd)
	if err != nil {
		return err
	}
	// The node may be a newer release with more keys, so a name that this program does not know is tried as it is.
	name, keys := args[0], node.Table()
	_, canonical, known := keys.Lookup(name)
	if known {
		name = canonical
	}
	i := slices.IndexFunc(settings, func(r setting) bool { return r.Key == name })
	switch {
	case i < 0 && known:
		return fmt.Errorf("%s is not set", args[0])
	case i < 0:
		return unknownKey(args[0])
	case s.json:
		return json.NewEncoder(cmd.OutOrStdout()).Encode(settings[i])
	}
	defer notePendingValue(cmd, settings[i].EffectiveConfig)
	defer settings[i].noteResult(cmd)
	return s.report(cmd, "%s", settings[i].format(keys))
}

// addUnit gives a unit to the value of a duration key, which the API has in milliseconds. It returns other values unchanged.
func addUnit(keys *config.Table, name, value string) string {
	key, _, known := keys.Lookup(name)
	ms, err := strconv.ParseInt(value, 10, 64)
	if !known || key.Type != config.Duration || err != nil {
		return value
	}
	return formatDuration(time.Duration(ms) * time.Millisecond)
}

// notePendingValue says so if a restart would change a key.
func notePendingValue(cmd *cobra.Command, r nodeapi.EffectiveConfig) {
	if r.Pending != nil {
		keys := node.Table()
		note(cmd, "warning: %s changes from %q to %q when the node is restarted", r.Key, addUnit(keys, r.Key, r.Value), addUnit(keys, r.Key, *r.Pending))
	}
}

func (s *session) configSet() *cobra.Command {
	var nodeName string
	var dryRun bool
	c := leaf("set <key> [value]", "Change keys on all nodes, without a restart", func(cmd *cobra.Command, args []string) error {
		set, err := parseAssignments(cmd, args)
		if err != nil {
			return err
		}
		names := slices.Sorted(maps.Keys(set))
		send := s.changeSettings
		if dryRun {
			send = s.trySettings
		}
		if err := send(cmd, lacewing.OverridesChange{Node: nodeName, Set: set}); err != nil {
			subject := names[0]
			if len(names) > 1 {
				subject = "the keys"
			}
			return fmt.Errorf("cannot set %s: %w", subject, err)
		} else if dryRun {
			return nil
		}
		var done []string
		for _, name := range names {
			done = append(done, fmt.Sprintf("set %s to %s", name, showSetting(name, set[name])))
		}
		return s.report(cmd, "%s", strings.Join(done, "; "))
	})
	c.Use += " | <key>=<value>..."
	c.Args = cobra.ArbitraryArgs
	c.Flags().StringVar(&nodeName, "node", "", "change only the node with this `NAME`")
	c.Flags().BoolVar(&dryRun, "dry-run", false, "check the change on all nodes without making it")
	return c
}

// parseAssignments reads the arguments of "config set", which are a key and its value, or several of the form key=value.
// A secret may lack its value in both forms.
func parseAssignments(cmd *cobra.Command, args []string) (map[string]string, error) {
	isBare := func(arg string) bool { return !strings.Contains(arg, "=") }
	var assignments [][]string
	switch {
	case len(args) > 0 && len(args) <= 2 && isBare(args[0]):
		assignments = [][]string{args}
	case len(args) == 0 || slices.ContainsFunc(args, func(arg string) bool { return isBare(arg) && !isSecretKey(arg) }):
		return nil, fmt.Errorf("usage: %s", cmd.UseLine())
	default:
		for _, arg := range args {
			assignments = append(assignments, strings.SplitN(arg, "=", 2))
		}
	}
	set := map[string]string{}
	seen := map[string]bool{}
	for _, words := range assignments {
		name := strings.TrimSpace(words[0])
		key, canonical, known := node.Table().Lookup(name)
		switch {
		case !known:
			return nil, unknownKey(name)
		case seen[canonical]:
			return nil, fmt.Errorf("%s is given twice", canonical)
		case !key.Hot && key.Plugin == "":
			return nil, fmt.Errorf("%s cannot be changed while the node runs; set it in the configuration file and restart the node", name)
		}
		value, err := configValue(cmd, words, key)
		if err != nil {
			return nil, err
		}
		set[name] = value
		seen[canonical] = true
	}
	return set, nil
}

func isSecretKey(name string) bool {
	key, _, _ := node.Table().Lookup(name)
	return key.Type == config.SecretT
}

// showSetting returns the value of a key on one line, without secrets.
func showSetting(name, value string) string {
	if key, _, _ := node.Table().Lookup(name); key.Type == config.SecretT {
		return config.Stars
	}
	if strings.Contains(value, "@") { // a URL may have a password
		value = audit.MaskText(value)
	}
	if strings.ContainsAny(value, "\r\n") {
		return strconv.Quote(value)
	}
	return value
}

// changeSettings sets and unsets keys in one step.
func (s *session) changeSettings(cmd *cobra.Command, change lacewing.OverridesChange) error {
	change.Force = s.force
	a, err := apiclient.Fetch[lacewing.OverridesChanged](s.Lacewing.ChangeOverrides(cmd.Context(), change))
	notePending(cmd, a.Value.PendingNodes)
	return err
}

// trySettings reports what a change would do.
func (s *session) trySettings(cmd *cobra.Command, change lacewing.OverridesChange) error {
	change.Force = s.force
	result, err := s.TryOverrides(cmd.Context(), change)
	if err != nil {
		return err
	}
	if len(result.PendingNodes) > 0 {
		note(cmd, "warning: not checked on %s, which did not respond", strings.Join(result.PendingNodes, ", "))
	}
	for name := range change.Set {
		if k, _, _ := node.Table().Lookup(name); strings.HasSuffix(k.Name, ".allow_anonymous") && !k.IsPermissive(change.Set[name]) {
			note(cmd, "warning: %s also disconnects the clients that were admitted as anonymous, which are not counted here", name)
		}
	}
	if s.json {
		return json.NewEncoder(cmd.OutOrStdout()).Encode(result)
	}
	return s.report(cmd, "nothing was changed; the change is valid, and its listeners would disconnect %s", count(result.DisconnectedClients, "client"))
}

func (s *session) configUnset() *cobra.Command {
	var plugin, nodeName string
	c := leaf("unset [key...]", "Remove a runtime or imported value, so that the configuration file applies", func(cmd *cobra.Command, args []string) error {
		if (len(args) == 0) == (plugin == "") {
			return errors.New("give either a key or --plugin; to see the runtime changes, run: lacewing ctl config overrides")
		}
		key := strings.Join(args, ", ")
		if len(args) > 1 {
			if err := s.changeSettings(cmd, lacewing.OverridesChange{Node: nodeName, Unset: args}); err != nil {
				return err
			}
			return s.report(cmd, "unset %s", key)
		}
		params := &lacewing.UnsetOverrideParams{Key: optional[string](key), Plugin: optional[string](plugin), Node: optional[string](nodeName), Force: &s.force}
		a, err := apiclient.Fetch[lacewing.OverrideUnset](s.Lacewing.UnsetOverride(cmd.Context(), params))
		if err != nil {
			return err
		}
		notePending(cmd, a.Value.PendingNodes)
		switch {
		case s.json:
			return printJSON(cmd.OutOrStdout(), a.Raw)
		case plugin != "":
			return s.report(cmd, "removed the runtime configuration of plugin %s", plugin)
		}
		err = s.report(cmd, "unset %s", key)
		for _, v := range a.Value.Values {
			if key == config.ListenerOf(key) && v.Value == "" {
				err = errors.Join(err, s.report(cmd, "%s no longer has this listener", v.Node))
				continue
			}
			err = errors.Join(err, s.report(cmd, "%s now uses %q (%s)", v.Node, v.Value, cmp.Or(v.Source, "default")))
		}
		return err
	})
	c.Args = cobra.ArbitraryArgs
	c.Flags().StringVar(&plugin, "plugin", "", "undo all runtime changes of the plugin with this `NAME`")
	c.Flags().StringVar(&nodeName, "node", "", "undo only what was set for the node with this `NAME`")
	return c
}

func (s *session) configOverrides(cmd *cobra.Command, _ []string) error {
	a, err := apiclient.Fetch[lacewing.Overrides](s.Lacewing.ListOverrides(cmd.Context()))
	if err != nil {
		return err
	}
	p := s.table(cmd, "no key has been changed at runtime", "KEY", "NODE", "VALUE", "SCOPE", "OVERRIDES", "SOURCE")
	for _, o := range a.Value.Items {
		scope := o.Scope
		if o.Inherited {
			scope = "inherited"
		} else if o.Imported {
			scope = config.ImportedSource
		}
		if err := p.row(o, o.Key, o.Node, orDash(&o.Value), scope, orDash(&o.FileValue), cmp.Or(o.FileSource, "default")); err != nil {
			return err
		}
	}
	return p.end()
}

// noteConflicts names the keys with the given prefix whose value in this node's file is overridden by a runtime value.
func (s *session) noteConflicts(cmd *cobra.Command, prefix string) {
	a, _ := apiclient.Fetch[lacewing.Overrides](s.Lacewing.ListOverrides(cmd.Context())) // the warning is optional
	for _, o := range a.Value.Items {
		if !o.Conflict || !strings.HasPrefix(o.Key, prefix) {
			continue
		}
		if name, _ := s.Name(cmd.Context()); name == o.Node {
			note(cmd, "warning: the runtime value %q of %s overrides %q from %s; to undo it, run: lacewing ctl config unset %[2]s", o.Value, o.Key, o.FileValue, o.FileSource)
		}
	}
}

// configValue returns the value argument of "config set". Only a secret may be omitted, and is then read from
// standard input.
func configValue(cmd *cobra.Command, args []string, key config.Key) (string, error) {
	switch {
	case len(args) > 1:
		return args[1], nil
	case key.Type == config.SecretT:
		return readNewSecret(cmd, "value of "+args[0])
	}
	return "", fmt.Errorf("%s needs a value; usage: %s", args[0], cmd.UseLine())
}

func unknownKey(name string) error {
	if strings.HasPrefix(name, "listener.") {
		return fmt.Errorf("unknown key %s; the types of listeners are tcp, ssl (TLS), ws and wss; to see their keys, run: lacewing ctl config list listener", name)
	}
	return fmt.Errorf("unknown key %s; to see all keys, run: lacewing ctl config list --all", name)
}
