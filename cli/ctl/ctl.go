// Package ctl implements "lacewing ctl". Its commands call the management APIs of a running node, through the control
// socket in the data directory or over HTTP, and print tables or JSON.
//
// Each command is defined with its one-line help next to its code. The long help and the examples are in help.txt.
// Earlier command names, many of them from emqx_ctl, remain as aliases. Results go to standard output. Prompts,
// progress and the note that a list is empty go to standard error.
package ctl

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
)

// helpOnly is the annotation of commands that only print help and so need no node.
const helpOnly = "only helps"

// offline is the annotation of commands that do not connect to a running node.
const offline = "offline"

// session holds the flags and the API client for one run of the command.
type session struct {
	where    apiclient.Target
	json     bool
	force    bool // see withForce
	terminal bool // standard output is a terminal

	*apiclient.Node
}

// Command returns the ctl command with all its subcommands.
func Command() *cobra.Command { return CommandFor(apiclient.Target{}) }

// CommandFor is like [Command], and uses the fields of where that no flag sets.
func CommandFor(where apiclient.Target) *cobra.Command {
	s := &session{where: where}
	c := &cobra.Command{
		Use:   "ctl",
		Short: "Inspect and manage a running node",
		Long: `Inspect and manage a running node.

By default, ctl connects to the control socket in the node's data directory, which only the node's
own user and root can open. It takes the directory from --data-dir, the environment or --config.
Otherwise it tries ./data and then /var/lib/lacewing. If the node is starting, ctl waits briefly.

To connect over HTTP, give the URL of the dashboard listener and an admin user, as in
--url http://10.0.0.1:18083 --user admin. The password is taken from --user NAME:PASSWORD, from the
variable LACEWING_PASSWORD, or from a prompt.`,
		PersistentPreRunE: func(cmd *cobra.Command, args []string) error {
			s.terminal = isTerminal(cmd.OutOrStdout())
			if cmd.Annotations[helpOnly] != "" || cmd.Annotations[offline] != "" {
				return nil
			}
			if err := s.promptForAdminPassword(cmd); err != nil {
				return err
			}
			s.where.Warn = func(text string) { note(cmd, "warning: %s", text) }
			s.where.Starting = func(progress string) { fmt.Fprintf(cmd.ErrOrStderr(), "The node is starting: %s\n", progress) }
			if err := s.connect(); err != nil {
				return err
			}
			s.checkArguments(cmd, args)
			return nil
		},
		Annotations: map[string]string{helpOnly: "yes"},
		Args:        rejectUnknownCommand,
		RunE:        func(cmd *cobra.Command, _ []string) error { return cmd.Help() },

		SuggestionsMinimumDistance: 2,
	}
	f := c.PersistentFlags()
	s.where.Flags(f)
	f.BoolVar(&s.json, "json", false, "print JSON instead of text")
	c.AddCommand(
		s.statusCommand(), s.healthCommand(), s.clusterCommand(), s.brokerCommand(), s.clientsCommand(), s.eventsCommand(), s.sessionsCommand(), s.subscriptionsCommand(),
		s.routesCommand("routes"), s.topicsCommand(), s.publishCommand(), s.delayedCommand(),
		s.streamsCommand(), s.tenantsCommand(), s.rulesCommand(), s.sinksCommand(), s.schemasCommand(), s.validationsCommand(),
		s.bridgesCommand(), s.sitesCommand(), s.webhookCommand(),
		s.pluginsCommand(), s.listenersCommand(), s.certificatesCommand(), s.configCommand(), s.adminsCommand(), s.apiKeysCommand(), s.auditCommand(),
		s.withBulkCommands(s.usersCommand()), s.withBulkCommands(s.clientidCommand()), s.bannedCommand(), s.authCommand(), s.aclCommand(), s.alarmsCommand(),
		s.logCommand(), s.traceCommand(), s.vmCommand(), s.retainerCommand(), s.storeCommand(), s.backupCommand(), s.restoreCommand(), s.reloadCommand(),
		s.historyCommand(), s.explainCommand(), s.devCommand(), s.alertsCommand(), s.checklistCommand(), s.topCommand(), s.luahookCommand(),
		s.exportCommand(), s.diffCommand(), s.applyCommand(), schemaCommand(),
	)
	help := helpCommand(c)
	c.SetHelpCommand(help)
	c.AddCommand(help)
	addLongHelp(c)
	groupByTask(c)
	return c
}

// promptForAdminPassword completes --user on a terminal if the password is given neither there nor in the environment.
func (s *session) promptForAdminPassword(cmd *cobra.Command) error {
	w := &s.where
	_, interactive := terminalOf(cmd.InOrStdin())
	if !interactive || w.URL == "" || w.User == "" || strings.Contains(w.User, ":") || os.Getenv(apiclient.PasswordVariable) != "" {
		return nil
	}
	password, err := readSecret(cmd, fmt.Sprintf("password for admin user %q", w.User))
	w.User += ":" + password
	return err
}

// checkArguments keeps arguments and flag values that are not UTF-8 from being altered on their way to the node.
func (s *session) checkArguments(cmd *cobra.Command, args []string) {
	for i, arg := range args {
		s.CheckText(fmt.Sprintf("argument %d", i+1), arg)
	}
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if f.Name != "admin" { // sent in a header
			s.CheckText("the value of --"+f.Name, f.Value.String())
		}
	})
}

// connect locates the node and creates its API client.
func (s *session) connect() (err error) {
	s.Node, err = s.where.Connect()
	return err
}

// withAliases adds other names for c, such as its earlier spellings, and returns c.
func withAliases(c *cobra.Command, aliases ...string) *cobra.Command {
	c.Aliases = append(c.Aliases, aliases...)
	return c
}

// group returns a command that only contains subcommands.
func group(use, short string, sub ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{
		Use: use, Short: short,
		Annotations: map[string]string{helpOnly: "yes"},
		Args:        rejectUnknownCommand,
		RunE:        func(cmd *cobra.Command, _ []string) error { return cmd.Help() },

		SuggestionsMinimumDistance: 2,
	}
	c.AddCommand(sub...)
	return c
}

// rejectUnknownCommand returns an error, with a suggestion if possible, for an argument that is not a subcommand of
// cmd.
func rejectUnknownCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	if instead := emqCommandHints[cmd.Name()+" "+args[0]]; instead != "" {
		return errors.New(instead)
	}
	if near := cmd.SuggestionsFor(args[0]); len(near) > 0 {
		return fmt.Errorf("unknown command %q; did you mean %s %s?", args[0], cmd.CommandPath(), near[0])
	}
	return fmt.Errorf("unknown command %q; run %s --help for a list", args[0], cmd.CommandPath())
}

// leaf returns a command without subcommands. Its usage line determines the number of arguments: <x> is required and
// [x] is optional.
func leaf(use, short string, run func(cmd *cobra.Command, args []string) error) *cobra.Command {
	fields := strings.Fields(use)
	required, allowed := 0, len(fields)-1
	for _, f := range fields[1:] {
		if !strings.HasPrefix(f, "[") {
			required++
		}
	}
	return &cobra.Command{
		Use: use, Short: short, RunE: run,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) < required || len(args) > allowed {
				return fmt.Errorf("usage: %s", cmd.UseLine())
			}
			return nil
		},
	}
}
