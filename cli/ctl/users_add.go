package ctl

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// addCredential returns the command add for a plugin's passwords. It loads that plugin if the cluster has no way to log in yet.
func (s *session) addCredential(api credentialAPI) *cobra.Command {
	var isConfirmed bool
	c := leaf("add "+api.arg+" [password]", "Add a "+api.kind+" with a password", func(cmd *cobra.Command, args []string) error {
		password, err := passwordArg(cmd, args, api.kind)
		if err != nil {
			return err
		}
		err = apiclient.Do(api.add(cmd.Context(), args[0], password))
		if r := apiclient.Refused(err); r != nil && r.Status == http.StatusNotFound {
			return s.addFirstCredential(cmd, api, lacewing.DeviceUserPassword{Name: args[0], Password: password}, isConfirmed, err)
		} else if err != nil {
			return explain(api.kind, args[0], err)
		}
		return s.report(cmd, "added %s %s", api.kind, args[0])
	})
	c.Flags().BoolVar(&isConfirmed, "yes", false, "load the first authentication plugin even if clients are connected without a login")
	return c
}

// addFirstCredential stores a user whose plugin is not loaded, and then loads it. It returns notLoaded if another plugin checks logins,
// because a second one can lock out the clients of the first.
func (s *session) addFirstCredential(cmd *cobra.Command, api credentialAPI, user lacewing.DeviceUserPassword, isConfirmed bool, notLoaded error) error {
	ctx := cmd.Context()
	setup, err := apiclient.Fetch[lacewing.Setup](s.Lacewing.GetSetup(ctx))
	if err != nil {
		return err
	}
	endpoints, connected := setup.Value.Endpoints, 0
	if len(endpoints) == 0 || slices.ContainsFunc(endpoints, func(e lacewing.Endpoint) bool { return !e.NoPlugin }) {
		return requirePlugin(api.plugin, notLoaded)
	}
	for _, e := range endpoints {
		connected += e.ClientsWithoutLogin
	}
	if connected > 0 && !isConfirmed {
		if err := confirmFirstLogin(cmd, api.plugin, connected); err != nil {
			return err
		}
	}
	if err := apiclient.Do(s.Lacewing.AddDeviceUser(ctx, &lacewing.AddDeviceUserParams{Kind: &api.stored}, user)); err != nil {
		return err
	}
	a, err := apiclient.Fetch[lacewing.PluginLoadedApplied](s.Lacewing.SetPluginLoaded(ctx, api.plugin, lacewing.PluginLoaded{Loaded: true}))
	if err != nil {
		return fmt.Errorf("added %s %s, but cannot load the plugin %s: %w", api.kind, user.Name, api.plugin, err)
	}
	notePending(cmd, a.Value.PendingNodes)
	note(cmd, "loaded plugin %s on all nodes; local clients need a login too from now on", api.plugin)
	return s.report(cmd, "added %s %s", api.kind, user.Name)
}

func confirmFirstLogin(cmd *cobra.Command, plugin string, connected int) error {
	effect := fmt.Sprintf("loading the plugin %s locks out the connected clients that have no login (%d)", plugin, connected)
	if _, ok := terminalOf(cmd.InOrStdin()); ok {
		if answer := askLine(cmd, "This is the first login, and "+effect+". Continue? [y/N] "); answer == "y" || answer == "yes" {
			return nil
		}
	}
	return fmt.Errorf("nothing was changed, because %s; to confirm, add --yes, or first store all logins with the command import", effect)
}

// askLine prints a question, and returns the answer in lower case. It returns "" if there is none.
func askLine(cmd *cobra.Command, question string) string {
	fmt.Fprint(cmd.ErrOrStderr(), question)
	line, _ := bufio.NewReader(io.LimitReader(cmd.InOrStdin(), 100)).ReadString('\n') // an error is no answer
	return strings.ToLower(strings.TrimSpace(line))
}
