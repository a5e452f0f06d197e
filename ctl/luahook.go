package ctl

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/ctl/ask"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
)

func (s *session) luahookCommand() *cobra.Command {
	act := func(action nodeapi.ScriptAction, short, done string) *cobra.Command {
		return leaf(string(action)+" <script>", short, func(cmd *cobra.Command, args []string) error {
			params := &nodeapi.SwitchScriptParams{Script: args[0]}
			if err := ask.Do(s.Control.SwitchScript(cmd.Context(), action, params)); err != nil {
				return err
			}
			return s.say(cmd, "script %s is %s", args[0], done)
		})
	}
	return group("luahook", "Lua scripts of the node",
		leaf("list", "List the scripts with their calls and failures", s.listScripts),
		act(nodeapi.LoadScript, "Read a script and call it from now on", "loaded"),
		act(nodeapi.UnloadScript, "Stop calling a script, until the plugin starts again", "unloaded"),
		act(nodeapi.ReloadScript, "Read a script again; if it is broken, the old one goes on", "reloaded"),
		act(nodeapi.EnableScript, "Rename name.lua.x to name.lua and load it", "enabled"),
		act(nodeapi.DisableScript, "Rename name.lua to name.lua.x and unload it", "disabled"),
	)
}

func (s *session) listScripts(cmd *cobra.Command, _ []string) error {
	a, err := ask.Fetch[[]nodeapi.Script](s.Control.ListScripts(cmd.Context()))
	if err != nil {
		return err
	}
	p := s.printer(cmd, "SCRIPT", "STATE", "CALLS", "FAILURES", "HOOKS", "LAST ERROR")
	for _, r := range a.Value {
		hooks, last := strings.Join(r.Hooks, ","), ""
		if r.Error != nil {
			last = *r.Error
		}
		if err := p.row(r, r.Name, string(r.State), r.Calls, r.Failures, text(hooks), text(last)); err != nil {
			return err
		}
	}
	return p.end()
}
