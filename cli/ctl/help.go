package ctl

import (
	_ "embed"
	"strings"

	"github.com/spf13/cobra"
)

// helpText has the details and examples of each command. A section begins with "== " and the command's path. In a
// section, lines that begin with "$ " are examples, and the other lines are the details.
//
//go:embed help.txt
var helpText string

// addLongHelp sets the long help and the examples of the commands under root from helpText.
func addLongHelp(root *cobra.Command) {
	for _, section := range strings.Split("\n"+helpText, "\n== ")[1:] {
		path, body, _ := strings.Cut(section, "\n")
		c, rest, err := root.Find(strings.Fields(path))
		if err != nil || len(rest) > 0 {
			panic("help.txt describes the unknown command " + path)
		}
		var details, examples strings.Builder
		for line := range strings.Lines(body) {
			if example, ok := strings.CutPrefix(line, "$ "); ok {
				examples.WriteString("  " + example)
			} else {
				details.WriteString(line)
			}
		}
		if text := strings.TrimSpace(details.String()); text != "" {
			c.Long = c.Short + ".\n\n" + text
		}
		c.Example = strings.TrimRight(examples.String(), "\n")
	}
}

// tasks are the groups of commands in the help, in the order in which a new user needs them.
var tasks = []struct{ title, commands string }{
	{"First steps", "status users acl clients publish alerts checklist backup restore help"},
	{"Find out what happens", "events explain trace topics top history health log audit vm"},
	{"Control access", "auth banned admins apikeys certificates tenants"},
	{"Manage sessions and messages", "sessions subscriptions retainer delayed streams store"},
	{"Change the configuration", "config reload listeners plugins export diff apply schema"},
	{"Connect other systems", "bridges sites webhook rules sinks schemas validations luahook dev"},
	{"Run a cluster", "cluster"},
	{"For users of EMQ", "alarms broker clientid routes"},
}

// groupByTask puts the commands of root into the groups of tasks.
func groupByTask(root *cobra.Command) {
	for _, task := range tasks {
		root.AddGroup(&cobra.Group{ID: task.title, Title: task.title + ":"})
		for name := range strings.FieldsSeq(task.commands) {
			c, _, _ := root.Find([]string{name}) // a test finds a command that is left out
			c.GroupID = task.title
		}
	}
}
