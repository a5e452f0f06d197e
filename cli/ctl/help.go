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
