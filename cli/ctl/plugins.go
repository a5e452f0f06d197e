package ctl

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	v3 "github.com/lacewing-mqtt/lacewing/gen/v3"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

func (s *session) pluginsCommand() *cobra.Command {
	act := func(use, short, done string, call func(cmd *cobra.Command, nodeName, name string) error) *cobra.Command {
		return leaf(use, short, func(cmd *cobra.Command, args []string) error {
			err := s.withNodeName(cmd.Context(), func(nodeName string) error { return call(cmd, nodeName, args[0]) })
			if err != nil {
				return s.pluginError(cmd.Context(), args[0], err)
			}
			return s.report(cmd, "%s plugin %s", done, args[0])
		})
	}
	return group("plugins", "Manage the plugins of a node",
		leaf("list", "List plugins", func(cmd *cobra.Command, _ []string) error {
			st, err := apiclient.Fetch[nodeapi.PluginList](s.Control.ListPlugins(cmd.Context()))
			if err != nil {
				return err
			}
			p := s.table(cmd, "no plugins", "PLUGIN", "LOADED", "DESCRIPTION", "AUTH ORDER", "PROBLEMS")
			for _, r := range st.Value {
				order, problems := "", ""
				if r.AuthOrder != nil {
					order = strconv.Itoa(*r.AuthOrder)
				}
				if r.Away != nil {
					for _, a := range *r.Away {
						problems += fmt.Sprintf("; %s (since %s): %s", orZero(a.Title), a.Since.Local().Format(time.DateTime), a.Why)
					}
				}
				description := r.Description
				if r.Inherited != nil && *r.Inherited {
					description += " (inherited)"
				}
				if err := p.row(r, r.Name, r.Active, description, order, strings.TrimPrefix(problems, "; ")); err != nil {
					return err
				}
			}
			return p.end()
		}),
		s.withForce(s.withAllNodes(true, act("load <plugin>", "Load a plugin", "loaded", func(cmd *cobra.Command, nodeName, name string) error {
			if s.force {
				return apiclient.Do(s.Lacewing.SetPluginLoaded(cmd.Context(), name, lacewing.PluginLoaded{Loaded: true, Node: nodeName, Force: true}))
			}
			return apiclient.Do(s.V3.LoadPlugin(cmd.Context(), nodeName, name))
		}))),
		s.withAllNodes(false, act("unload <plugin>", "Unload a plugin", "unloaded", func(cmd *cobra.Command, nodeName, name string) error {
			return apiclient.Do(s.V3.UnloadPlugin(cmd.Context(), nodeName, name))
		})),
		act("reload <plugin>", "Restart a plugin", "reloaded", func(cmd *cobra.Command, _, name string) error {
			return apiclient.Do(s.Control.ReloadPlugin(cmd.Context(), name))
		}),
		s.withForce(s.pluginsConfig()),
		leaf("test <plugin> [key=value,...]", "Log in to a plugin's server from every node, and try its queries", s.testPlugin),
	)
}

const forceUsage = "skip the checks of a plugin's server and credentials"

// withForce adds the flag --force to a command that loads or configures plugins, and returns the command.
func (s *session) withForce(c *cobra.Command) *cobra.Command {
	c.Flags().BoolVar(&s.force, "force", false, forceUsage)
	return c
}

func (s *session) testPlugin(cmd *cobra.Command, args []string) (err error) {
	var change lacewing.PluginSettingsChange
	if len(args) > 1 {
		if change.Set, err = parsePluginSettings(cmd, args[0], args[1]); err != nil {
			return err
		}
	}
	a, err := apiclient.Fetch[lacewing.PluginTestResult](s.Lacewing.TestPlugin(cmd.Context(), args[0], change))
	if err != nil {
		return s.pluginError(cmd.Context(), args[0], err)
	}
	p := s.table(cmd, "nothing to test", "NODE", "CHECK", "RESULT", "DETAIL")
	for _, c := range a.Value.Items {
		if err := p.row(c, c.Node, c.Subject, string(c.Outcome), c.Detail); err != nil {
			return err
		}
	}
	if err := p.end(); err != nil || a.Value.Ok {
		return err
	}
	return fmt.Errorf("plugin %s did not pass every check", args[0])
}

func (s *session) pluginsConfig() *cobra.Command {
	var all bool
	c := leaf("config <plugin> [key=value,...]", "Show or change the configuration of a plugin", func(cmd *cobra.Command, args []string) error {
		return s.withNodeName(cmd.Context(), func(nodeName string) error {
			a, err := apiclient.Fetch[[]v3.PluginConfigEntry](s.V3.GetPluginConfigs(cmd.Context(), nodeName, args[0]))
			switch {
			case err != nil:
				return s.pluginError(cmd.Context(), args[0], err)
			case len(args) > 1 && all:
				return s.configurePlugin(cmd, "", args[0], args[1])
			case len(args) > 1:
				return s.configurePlugin(cmd, nodeName, args[0], args[1])
			}
			p := s.table(cmd, "the plugin has no configuration keys", "KEY", "VALUE")
			for _, r := range a.Value {
				if err := p.row(r, r.Key, text(r.Value)); err != nil {
					return err
				}
			}
			return p.end()
		})
	})
	c.Flags().BoolVar(&all, "all-nodes", false, allNodesUsage)
	return c
}

// parsePluginSettings reads a comma-separated list of settings.
func parsePluginSettings(cmd *cobra.Command, plugin, list string) (map[string]string, error) {
	set := map[string]string{}
	for _, setting := range splitSettings(list) {
		key, value, err := parsePluginSetting(cmd, setting)
		if err != nil {
			return nil, err
		}
		if k, _, known := node.Table().Lookup(key); known && k.Plugin != plugins.BareName(plugin) {
			return nil, fmt.Errorf("plugin %s: unknown key %s", plugin, key)
		}
		set[key] = value
	}
	return set, nil
}

// configurePlugin applies a comma-separated list of settings.
func (s *session) configurePlugin(cmd *cobra.Command, nodeName, plugin, list string) error {
	set, err := parsePluginSettings(cmd, plugin, list)
	if err != nil {
		return err
	}
	if err := s.changeSettings(cmd, lacewing.OverridesChange{Node: nodeName, Set: set}); err != nil {
		return namePlugin(plugin, err)
	}
	return s.report(cmd, "updated the configuration of plugin %s", plugin)
}

const allNodesUsage = "act on every node of the cluster, including those that are down or join later"

// withAllNodes adds the flag --all-nodes to the command that loads or unloads a plugin, and returns the command.
func (s *session) withAllNodes(load bool, c *cobra.Command) *cobra.Command {
	all, onOneNode := c.Flags().Bool("all-nodes", false, allNodesUsage), c.RunE
	c.RunE = func(cmd *cobra.Command, args []string) error {
		if !*all {
			return onOneNode(cmd, args)
		}
		a, err := apiclient.Fetch[lacewing.PluginLoadedApplied](s.Lacewing.SetPluginLoaded(cmd.Context(), args[0], lacewing.PluginLoaded{Loaded: load, Force: s.force}))
		if err != nil {
			return s.pluginError(cmd.Context(), args[0], err)
		}
		notePending(cmd, a.Value.PendingNodes)
		return s.report(cmd, "%sed plugin %s on %s", cmd.Name(), args[0], strings.Join(a.Value.Nodes, ", "))
	}
	return c
}

// parsePluginSetting splits "key=value". For a secret key without "=", it reads the value from standard input.
func parsePluginSetting(cmd *cobra.Command, setting string) (key, value string, err error) {
	key, value, ok := strings.Cut(setting, "=")
	key = strings.TrimSpace(key)
	if ok {
		return key, strings.TrimSpace(value), nil
	}
	if k, _, known := node.Table().Lookup(key); !known || k.Type != config.SecretT {
		return "", "", fmt.Errorf("%q is not of the form key=value", setting)
	}
	value, err = readNewSecret(cmd, "value of "+key)
	return key, value, err
}

// settingStart matches the beginning of a setting: a key followed by "=", or a dotted key alone, which asks for a prompt.
var settingStart = regexp.MustCompile(`^([\w.-]+=|[\w-]+(\.[\w-]+)+$)`)

// splitSettings splits a comma-separated list of settings. A comma that no key follows belongs to a value, such as a
// list of topics or a query.
func splitSettings(list string) (settings []string) {
	for part := range strings.SplitSeq(list, ",") {
		if len(settings) == 0 || settingStart.MatchString(part) {
			settings = append(settings, part)
		} else {
			settings[len(settings)-1] += "," + part
		}
	}
	return settings
}
