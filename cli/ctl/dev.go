package ctl

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/devcluster"
)

func (s *session) devCommand() *cobra.Command {
	var o devcluster.Options
	c := leaf("cluster", "Run a local cluster for testing until you press Ctrl-C", func(cmd *cobra.Command, _ []string) error {
		o.Config, o.Out = s.where.File, cmd.OutOrStdout()
		if s.json {
			o.Out, o.JSONOut = cmd.ErrOrStderr(), cmd.OutOrStdout()
		}
		return devcluster.Run(cmd.Context(), o)
	})
	c.Annotations = map[string]string{offline: "yes"}
	c.Long = fmt.Sprintf(`Run a local cluster for testing until you press Ctrl-C.

Each node is a separate process that listens only on %s. The first node uses port %d for MQTT,
%d for the console, %d for the REST API and %d for the cluster. Each further node uses the next
port numbers.

The data is stored in a temporary directory that is deleted on exit. Use --dir to keep it between
runs. Configure the nodes with --config and --set; LACEWING_ variables are not passed on to them.
The command chooses the names, directories, cluster settings and default listeners, whatever the file says.

With --json, the command prints one line of JSON when the nodes are ready. It has their addresses, an
API key, and the process ID to send SIGTERM to. The logs then go to standard error.`,
		devcluster.Host, devcluster.MQTTPort, devcluster.DashboardPort, devcluster.APIPort, devcluster.ClusterPort)
	f := c.Flags()
	f.StringVar(&o.Dir, "dir", "", "keep the nodes' data in `DIR` between runs")
	f.IntVar(&o.Nodes, "nodes", 3, "`NUMBER` of nodes")
	f.BoolVar(&o.FreePorts, "free-ports", false, "use random free ports instead of the default ports")
	f.StringArrayVarP(&o.Set, "set", "s", nil, "set `key=value` on all nodes; may be repeated")
	f.StringVar(&o.Manifest, "apply", "", "apply the YAML `FILE` once the nodes have started")
	f.StringVar(&o.Users, "users", "", "import device users from the CSV or JSON `FILE` after that")
	f.BoolVarP(&o.Verbose, "verbose", "v", false, "also show the nodes' startup logs")
	return group("dev", "Run tools for development and testing", c)
}
