// Package migrate implements the lacewing migrate command. It reads another broker's configuration and data, reports
// what can be migrated, and imports that into a running node. The subpackages emq and mosquitto read the sources.
package migrate

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
)

const migrateHelp = `Migrate from EMQ, EMQX or mosquitto.

SOURCE is one of:
  - a configuration file or directory
  - a mosquitto.db, or a copy of EMQ's data directory
  - an export file of EMQX 4 or EMQX 5
  - the REST API of a running EMQ or EMQX: http://USER:PASSWORD@HOST:8080
  - any MQTT broker, for its retained messages: mqtt://USER:PASSWORD@HOST:1883, or mqtts://

Add more sources with --with. If sources disagree, the one listed first takes precedence.
The run and status commands find the node in the same way as lacewing ctl.`

const planHelp = `Show what would be migrated, without changing anything.

The plan lists everything in the sources, says whether it can be migrated, and tells you what
you need to do by hand. No running node is required. With --data-dir, --config or --url, the
plan also shows where that node's own settings prevail. See lacewing migrate --help for SOURCE.

Example:
  lacewing migrate plan /etc/mosquitto/mosquitto.conf`

const runHelp = `Import a broker's settings and data into a running node.

It is safe to interrupt and repeat the command. A repeated run imports what is new or has
changed at the source, and does not undo changes made on the node. The exit code is 0 if
nothing is missing. The command changes nothing if the node would accept clients that the
source rejects. See lacewing migrate --help for SOURCE.

Example:
  lacewing migrate run /etc/emqx --with /var/lib/emqx`

const statusHelp = `Show how many devices have not moved yet.

The command counts the imported sessions whose device has not connected to this cluster. With
a SOURCE, it also counts the sessions and connections that remain on the old broker, and the
messages that the old broker has dropped from the queue of the bridge.`

const exportUsage = "have the API of EMQX 5 write an export, which has the passwords, and read and delete it"

// options holds the command-line flags.
type options struct {
	where         apiclient.Target
	with          []string
	json          bool
	queues, again bool
	allowOpen     bool
	export        bool
}

// Command returns the migrate command with its subcommands.
func Command() *cobra.Command {
	o := &options{}
	c := &cobra.Command{
		Use:   "migrate",
		Short: "Migrate from EMQ, EMQX or mosquitto",
		Long:  migrateHelp,
		Args:  cobra.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	c.PersistentFlags().StringArrayVar(&o.with, "with", nil, "read an additional `SOURCE` for the same broker (repeatable)")
	c.PersistentFlags().BoolVar(&o.json, "json", false, "print JSON")
	plan := o.subcommand("plan SOURCE", "Show what would be migrated, without changing anything", 1, o.plan)
	run := o.subcommand("run SOURCE", "Import a broker's settings and data into a running node", 1, o.run)
	status := o.subcommand("status [SOURCE]", "Show how many devices have not moved yet", 0, o.status)
	plan.Long = planHelp
	run.Long = runHelp
	status.Long = statusHelp
	o.where.Flags(plan.Flags())
	o.where.Flags(run.Flags())
	o.where.Flags(status.Flags())
	run.Flags().BoolVar(&o.queues, "queues", false, "import queued messages even if adopt.from is set (for the final run)")
	run.Flags().BoolVar(&o.again, "again", false, "import items again that were deleted here after an earlier run")
	run.Flags().BoolVar(&o.allowOpen, "allow-open", false, "import even if the node then allows something that the source rejects")
	run.Flags().BoolVar(&o.export, "export", false, exportUsage)
	plan.Flags().BoolVar(&o.export, "export", false, exportUsage)
	c.AddCommand(plan, run, status)
	return c
}

// subcommand returns a command that takes at most one SOURCE argument, and at least minArgs.
func (o *options) subcommand(use, short string, minArgs int, run func(cmd *cobra.Command, sources []string) error) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) < minArgs || len(args) > 1 {
				return fmt.Errorf("usage: %s", cmd.UseLine())
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := run(cmd, append(args, o.with...)); err != nil {
				return errors.New(sanitize(err.Error()))
			}
			return nil
		},
	}
}
