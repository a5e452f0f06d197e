package ctl

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/ctl/ask"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
)

// habits are words of emqx_ctl and emqttd_ctl that mean nothing here or go by another
// name, below the command that they are typed after, and what to type instead.
var habits = map[string]string{
	"ctl mnesia":   "there is no Mnesia here; to see how the data are, type: lacewing ctl store status, or: lacewing ctl cluster status",
	"ctl recon":    "there is no Erlang here; type: lacewing ctl vm, lacewing ctl vm gc, or: lacewing ctl vm profile heap",
	"ctl set":      "type: lacewing ctl configs set KEY VALUE",
	"ctl show":     "type: lacewing ctl configs list KEY",
	"ctl modules":  "modules are the plugin emqx_modules: lacewing ctl plugins list",
	"log handlers": "a node has one log, on its standard output; type: lacewing ctl log level LEVEL",
}

// helpCommand is help after ctl, as people are used to: a command of its own, because
// the one of cobra stands before ctl.
func helpCommand(top *cobra.Command) *cobra.Command {
	return &cobra.Command{
		Use: "help [command]", Short: "Help about a command",
		Annotations: map[string]string{onlyHelps: "yes"},
		RunE: func(_ *cobra.Command, args []string) error {
			about, rest, err := top.Find(args)
			if err == nil && len(rest) > 0 && about.HasSubCommands() {
				err = onlyCommands(about, rest)
			}
			if err != nil {
				return err
			}
			return about.Help()
		},
	}
}

// needs says that the plugin of a command is not loaded, which the API answers as if the
// call did not exist.
func needs(plugin string, err error) error {
	if r := ask.Refused(err); r != nil && r.Status == http.StatusNotFound {
		return fmt.Errorf("the plugin %s is not loaded; type: lacewing ctl plugins load %s", plugin, plugin)
	}
	return err
}

// pluginError says why a plugin was not loaded, unloaded or reloaded. One that is not
// built is unknown to the node, whatever the documents know.
func (s *session) pluginError(ctx context.Context, name string, err error) error {
	if r := ask.Refused(err); r != nil {
		all, listed := ask.Fetch[nodeapi.PluginList](s.Control.ListPlugins(ctx))
		if listed == nil && !ask.HasPlugin(all.Value, name) {
			return fmt.Errorf("plugin %s is not built into this node; lacewing ctl plugins list shows those that are", name)
		}
	}
	return fmt.Errorf("plugin %s: %w", name, err)
}

// vmParts prints what emqx_ctl calls parts of its virtual machine.
func (s *session) vmParts(cmd *cobra.Command, part string) error {
	f, err := s.Figures(cmd.Context())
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
		return errors.New("the parts are all, load, memory, process, io and ports")
	}
	return p.end()
}
