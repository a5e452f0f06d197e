package ctl

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
)

func (s *session) luahookCommand() *cobra.Command {
	act := func(action nodeapi.ScriptAction, short, done string) *cobra.Command {
		return leaf(string(action)+" <script>", short, func(cmd *cobra.Command, args []string) error {
			params := &nodeapi.SwitchScriptParams{Script: args[0]}
			if err := apiclient.Do(s.Control.SwitchScript(cmd.Context(), action, params)); err != nil {
				return err
			}
			return s.report(cmd, "%s script %s", done, args[0])
		})
	}
	return group("luahook", "Manage the Lua scripts of a node",
		leaf("list", "List scripts with their call and failure counts", s.listScripts),
		leaf("failures <script>", "Show the latest failed calls of a script", s.listScriptFailures),
		act(nodeapi.LoadScript, "Load a script", "loaded"),
		act(nodeapi.UnloadScript, "Unload a script", "unloaded"),
		act(nodeapi.ReloadScript, "Reload a script from its file", "reloaded"),
		act(nodeapi.EnableScript, "Enable a disabled script and load it", "enabled"),
		act(nodeapi.DisableScript, "Unload a script and keep it from loading again", "disabled"),
	)
}

func (s *session) listScripts(cmd *cobra.Command, _ []string) error {
	a, err := apiclient.Fetch[[]nodeapi.Script](s.Control.ListScripts(cmd.Context()))
	if err != nil {
		return err
	}
	p := s.table(cmd, "no scripts", "SCRIPT", "STATE", "CALLS", "FAILURES", "HOOKS", "LAST ERROR")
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

func (s *session) listScriptFailures(cmd *cobra.Command, args []string) error {
	a, err := apiclient.Fetch[[]nodeapi.Script](s.Control.ListScripts(cmd.Context()))
	if err != nil {
		return err
	}
	i := slices.IndexFunc(a.Value, func(r nodeapi.Script) bool { return r.Name == strings.TrimSuffix(args[0], ".lua") })
	if i < 0 {
		return fmt.Errorf("script %s does not exist; see lacewing ctl luahook list", args[0])
	}
	p := s.table(cmd, "no failed calls", "TIME", "HOOK", "CLIENT", "TOPIC", "REASON")
	for _, f := range a.Value[i].LatestFailures {
		if err := p.row(f, f.At.Local().Format(time.DateTime), f.Hook, text(f.ClientId), text(f.Topic), text(f.Reason)); err != nil {
			return err
		}
	}
	return p.end()
}
