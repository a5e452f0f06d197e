package cli

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// manualCommand prints the man page that the packages install.
func manualCommand(version string, root *cobra.Command, stdout io.Writer) *cobra.Command {
	return &cobra.Command{
		Use: "manual", Short: "Print the man page (view it with man -l)", Args: noArgs,
		RunE: func(*cobra.Command, []string) error {
			var b bytes.Buffer
			writeManPage(&b, version, root)
			_, err := stdout.Write(b.Bytes())
			return err
		},
	}
}

// writeManPage writes one man page that covers every command.
func writeManPage(w *bytes.Buffer, version string, root *cobra.Command) {
	about, text, _ := strings.Cut(root.Long, "\n\n")
	fmt.Fprintf(w, ".TH LACEWING 1 \"\" \"lacewing %s\"\n.SH NAME\nlacewing \\- %s\n", version, roff(root.Short))
	fmt.Fprintf(w, ".SH SYNOPSIS\n.B lacewing\n[\\fIcommand\\fR] [\\fIflags\\fR]\n.SH DESCRIPTION\n%s\n.PP\n%s\n", roff(about), roff(text))
	flags(w, root.LocalFlags())
	fmt.Fprintln(w, ".SH COMMANDS")
	for _, c := range root.Commands() {
		describe(w, c)
	}
	fmt.Fprint(w, `.SH FILES
.TP
.I /etc/lacewing/lacewing.conf
The configuration file that the packages install. To list all keys, run lacewing config reference.
.TP
.I /var/lib/lacewing
The data directory. It also holds the control socket, which the ctl command uses.
.SH OTHER NAMES
When it is invoked as
.BR emqx_ctl ", " emqttd_ctl " or " emq_ctl
(through a link), the program accepts the arguments of that EMQ command and prints output in its format.
`)
}

func describe(w *bytes.Buffer, c *cobra.Command) {
	if !c.IsAvailableCommand() || c.Name() == "help" {
		return
	}
	if c.HasAvailableSubCommands() && c.Annotations["only helps"] != "" {
		fmt.Fprintf(w, ".SS %s\n%s\n", roff(c.CommandPath()), strings.ReplaceAll(roff(cmp.Or(c.Long, c.Short)), "\n\n", "\n.PP\n"))
	} else {
		use := strings.TrimSpace(strings.TrimPrefix(c.UseLine(), "lacewing"))
		fmt.Fprintf(w, ".TP\n.B %s\n%s.\n", roff(strings.TrimSuffix(use, " [flags]")), roff(strings.TrimSuffix(c.Short, ".")))
	}
	flags(w, c.LocalNonPersistentFlags())
	if c.Name() == "ctl" {
		flags(w, c.PersistentFlags())
	}
	if c.Name() == "completion" { // its subcommands differ only in the shell
		return
	}
	for _, sub := range c.Commands() {
		describe(w, sub)
	}
}

func flags(w *bytes.Buffer, set *pflag.FlagSet) {
	set.VisitAll(func(f *pflag.Flag) {
		if f.Hidden || f.Name == "help" {
			return
		}
		value, usage := pflag.UnquoteUsage(f)
		name := "--" + f.Name
		if f.Shorthand != "" {
			name = "-" + f.Shorthand + ", " + name
		}
		fmt.Fprintf(w, ".RS\n.TP\n\\fB%s\\fR \\fI%s\\fR\n%s.\n.RE\n", roff(name), roff(value), roff(usage))
	})
}

// roff escapes text for a man page.
func roff(text string) string {
	text = strings.NewReplacer(`\`, `\e`, "-", `\-`).Replace(text)
	var lines []string
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, ".") || strings.HasPrefix(line, "'") {
			line = `\&` + line
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, "")
}
