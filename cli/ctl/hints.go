package ctl

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// emqCommandHints has advice for emqx_ctl and emqttd_ctl commands that do not exist in ctl. Each key is the parent
// command followed by the unknown word.
var emqCommandHints = map[string]string{
	"ctl mnesia":   "Lacewing does not use Mnesia; use lacewing ctl store status, or lacewing ctl cluster status",
	"ctl recon":    "Lacewing does not run on Erlang; use lacewing ctl vm, lacewing ctl vm gc, or lacewing ctl vm profile heap",
	"ctl set":      "to change a key, run: lacewing ctl config set KEY VALUE",
	"ctl show":     "to show a key, run: lacewing ctl config get KEY",
	"ctl modules":  "the modules are part of the plugin emqx_modules; see lacewing ctl plugins list",
	"log handlers": "a node has a single log, on standard output; to change its level, run: lacewing ctl log level LEVEL",
}

// helpCommand returns "ctl help COMMAND". Cobra itself provides only "help ctl COMMAND".
func helpCommand(top *cobra.Command) *cobra.Command {
	return &cobra.Command{
		Use: "help [command]", Short: "Show help for a command",
		Annotations: map[string]string{helpOnly: "yes"},
		RunE: func(_ *cobra.Command, args []string) error {
			about, rest, err := top.Find(args)
			if err == nil && len(rest) > 0 && about.HasSubCommands() {
				err = rejectUnknownCommand(about, rest)
			}
			if err != nil {
				return err
			}
			return about.Help()
		},
	}
}

// explain turns the terse refusals of EMQ's API, such as "existed", into a sentence about the named object.
func explain(kind, name string, err error) error {
	switch r := apiclient.Refused(err); {
	case r == nil:
	case r.AlreadyExists(), r.Reason == lacewing.CodeAlreadyExists:
		return fmt.Errorf("%s %q already exists", kind, name)
	case r.NotFound():
		return fmt.Errorf("%s %q does not exist", kind, name)
	}
	return err
}

// requirePlugin explains status 404 from a plugin's API, whose routes exist only while the plugin is loaded.
func requirePlugin(plugin string, err error) error {
	if r := apiclient.Refused(err); r != nil && r.Status == http.StatusNotFound {
		return fmt.Errorf("the plugin %s is not loaded; load it with: lacewing ctl plugins load %s", plugin, plugin)
	}
	return err
}

// pluginError explains why a command for a plugin failed. A plugin that EMQ documents may not be part of this build.
func (s *session) pluginError(ctx context.Context, name string, err error) error {
	if r := apiclient.Refused(err); r != nil {
		all, listed := apiclient.Fetch[nodeapi.PluginList](s.Control.ListPlugins(ctx))
		if listed == nil && !apiclient.HasPlugin(all.Value, name) {
			return fmt.Errorf("plugin %s is not built into this node; to see the available plugins, run: lacewing ctl plugins list", name)
		}
	}
	return namePlugin(name, err)
}

// namePlugin adds the name of a plugin to an error, unless the node has already done so.
func namePlugin(name string, err error) error {
	if strings.Contains(err.Error(), "plugin "+plugins.BareName(name)+": ") {
		return err
	}
	return fmt.Errorf("plugin %s: %w", name, err)
}

// vmParts prints one section of "emqx_ctl vm", or all of them.
func (s *session) vmParts(cmd *cobra.Command, part string) error {
	f, err := s.ProcessInfo(cmd.Context())
	if err != nil {
		return err
	}
	parts := []struct {
		name string
		rows [][2]any
	}{
		{"load", [][2]any{{"cpu/load1", f.Load1}, {"cpu/load5", f.Load5}, {"cpu/load15", f.Load15}}},
		{"memory", [][2]any{{"memory/total", f.MemoryTotal}, {"memory/used", f.MemoryUsed}}},
		{"process", [][2]any{{"process/limit", f.ProcessLimit}, {"process/count", f.ProcessCount}}},
		{"io", [][2]any{{"io/max_fds", f.MaxFiles}}},
		{"ports", [][2]any{{"ports/count", f.Connections}, {"ports/limit", f.MaxFiles}}},
	}
	p := s.printer(cmd)
	known := false
	for _, one := range parts {
		if part != one.name && part != "all" {
			continue
		}
		known = true
		for _, r := range one.rows {
			if err := p.row(map[string]any{fmt.Sprint(r[0]): r[1]}, r[0], r[1]); err != nil {
				return err
			}
		}
	}
	if !known {
		return fmt.Errorf("unknown section %q; use all, load, memory, process, io or ports", part)
	}
	return p.end()
}
