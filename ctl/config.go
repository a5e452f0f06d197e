package ctl

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/ctl/apiclient"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	v3 "github.com/lacewing-mqtt/lacewing/gen/v3"
	"github.com/lacewing-mqtt/lacewing/node"
)

func (s *session) configCommand() *cobra.Command {
	return withAliases(group("config", "Show and change the configuration",
		s.configList(),
		leaf("get <key>", "Print the current value of a key", s.configGet),
		leaf("set <key> [value]", "Change a key on all nodes, without a restart", s.configSet),
	), "configs")
}

func (s *session) configList() *cobra.Command {
	var all bool
	c := leaf("list [prefix]", "List keys with their current values and sources", func(cmd *cobra.Command, args []string) error {
		a, err := apiclient.Fetch[[]nodeapi.EffectiveConfig](s.Control.EffectiveConfigs(cmd.Context()))
		if err != nil {
			return err
		}
		empty := "every key has its default value; use --all to list them"
		if len(args) > 0 {
			empty = fmt.Sprintf("no key begins with %q", args[0])
		}
		p := s.table(cmd, empty, "KEY", "VALUE", "SOURCE", "RELOADABLE")
		for _, r := range a.Value {
			if len(args) > 0 && !strings.HasPrefix(r.Key, args[0]) || !all && len(args) == 0 && r.Origin == "default" {
				continue
			}
			source := string(r.Origin)
			if r.Source != "" {
				source = r.Source
			}
			if err := p.row(r, r.Key, text(r.Value), source, r.Hot); err != nil {
				return err
			}
		}
		return p.end()
	})
	c.Flags().BoolVarP(&all, "all", "a", false, "include keys that have their default value")
	return c
}

func (s *session) configGet(cmd *cobra.Command, args []string) error {
	a, err := apiclient.Fetch[[]nodeapi.EffectiveConfig](s.Control.EffectiveConfigs(cmd.Context()))
	if err != nil {
		return err
	}
	// The node may be a newer release with more keys, so a name that this program does not know is tried as it is.
	name := args[0]
	_, canonical, known := node.Table().Lookup(name)
	if known {
		name = canonical
	}
	i := slices.IndexFunc(a.Value, func(r nodeapi.EffectiveConfig) bool { return r.Key == name })
	switch {
	case i < 0 && known:
		return fmt.Errorf("%s is not set", args[0])
	case i < 0:
		return unknownKey(args[0])
	case s.json:
		return json.NewEncoder(cmd.OutOrStdout()).Encode(a.Value[i])
	}
	return s.report(cmd, "%s", a.Value[i].Value)
}

func (s *session) configSet(cmd *cobra.Command, args []string) error {
	name := args[0]
	key, _, ok := node.Table().Lookup(name)
	switch {
	case !ok:
		return unknownKey(name)
	case key.Hot && key.App != "":
	case key.Plugin != "":
		setting := name + "=VALUE"
		if key.Type == config.SecretT {
			setting = name // prompts for the value
		}
		return fmt.Errorf("%s belongs to the plugin %s; change it on each node with: lacewing ctl plugins config %s %s", name, key.Plugin, key.Plugin, setting)
	case key.Hot:
		return fmt.Errorf("%s cannot be set with this command; set it in the configuration file, then run: lacewing ctl reload configuration", name)
	default:
		return fmt.Errorf("%s cannot be changed while the node runs; set it in the configuration file and restart the node", name)
	}
	value, err := configValue(cmd, args, key)
	if err != nil {
		return err
	}
	if err := apiclient.Do(s.V3.UpdateConfig(cmd.Context(), key.App, v3.ConfigChange{Key: name, Value: value})); err != nil {
		return fmt.Errorf("cannot set %s: %w", name, err)
	}
	if key.Type == config.SecretT {
		value = config.Stars
	}
	return s.report(cmd, "set %s to %s", name, value)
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
	return fmt.Errorf("unknown key %s; to see all keys, run: lacewing ctl config list --all", name)
}
