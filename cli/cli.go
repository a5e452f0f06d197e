// Package cli is the command line of the lacewing binary.
package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl"
	"github.com/lacewing-mqtt/lacewing/cli/ctl/legacy"
	"github.com/lacewing-mqtt/lacewing/cli/migrate"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/mosquitto"
	"github.com/lacewing-mqtt/lacewing/internal/logbuf"
	"github.com/lacewing-mqtt/lacewing/node"
)

// Run executes a command line that begins with the program's name, and returns the exit code.
func Run(version string, args []string, stdout, stderr io.Writer) int {
	if legacy.Is(args[0]) { // invoked through a link such as emqx_ctl
		return legacy.Run(args, stdout, stderr)
	}
	if isMosquitto(args[0]) {
		return runMosquitto(version, args, stdout, stderr)
	}
	if rest, ok := emqxArguments(args); ok {
		if os.Getenv(emqFilesVariable) == "" { // only the image sets it
			_ = os.Setenv(emqFilesVariable, findEMQXFile(args[0])) // the name is valid
		}
		return runEMQX(version, rest, stdout, stderr)
	}
	return runLacewing(version, args[1:], stdout, stderr)
}

// usageError is an invalid command line.
type usageError struct{ error }

// runLacewing executes one of Lacewing's own commands, and returns the exit code.
func runLacewing(version string, args []string, stdout, stderr io.Writer) int {
	return execute(rootCommand(version, stdout, nil), args, stdout, stderr)
}

func execute(root *cobra.Command, args []string, stdout, stderr io.Writer) int {
	root.SetArgs(args)
	root.SetOut(stdout)
	root.SetErr(stderr)
	err := root.Execute()
	priority := ""
	if logbuf.IsJournal(stderr) {
		priority = "<3>" // that of an error
	}
	if buffered, ok := root.ErrOrStderr().(*logbuf.Writer); ok { // see detachOutput
		stderr = buffered
		defer buffered.Flush()
	}
	if err == nil {
		return node.ExitOK
	}
	for line := range strings.Lines(err.Error()) {
		switch text := strings.TrimSpace(line); {
		case text == "":
		case strings.HasPrefix(line, "  "): // a part of a list, which the reader may want to paste
			fmt.Fprintln(stderr, priority+strings.TrimSuffix(line, "\n"))
		default:
			fmt.Fprintln(stderr, priority+"lacewing: "+text)
		}
	}
	if _, ok := errors.AsType[usageError](err); ok {
		return node.ExitUsage
	}
	return node.ExitCode(err)
}

// rootCommand returns all commands. d is nil unless the program was invoked as mosquitto.
func rootCommand(version string, stdout io.Writer, d *mosquitto.Deployment) *cobra.Command {
	s := &starter{deployment: d, version: version, stdout: stdout}
	root := &cobra.Command{
		Use:   "lacewing",
		Short: "Run and manage an MQTT broker",
		Long: `Lacewing is an MQTT broker for MQTT 3.1, 3.1.1 and 5.0, with a web console and a REST API. It runs on
one machine or as a cluster, and can replace mosquitto, EMQ and EMQX.

Without a command, lacewing runs a node in the foreground. SIGTERM or SIGINT shuts it down
gracefully, and SIGHUP reloads the ACL file and the certificates. --config also takes a mosquitto.conf.

Exit codes: 0 graceful shutdown; 1 failure; 2 invalid command line; 3 invalid configuration,
ACL file or certificate; 4 a listener could not be opened; 5 the data directory cannot be
used; 6 forced shutdown.`,
		Args:          noArgs,
		SilenceErrors: true,
		SilenceUsage:  true,

		SuggestionsMinimumDistance: 2,
	}
	// Cobra's own flag would need a template to print this text. Package text/template calls methods by name, so the
	// linker would keep all exported methods of all types, which is 15 MB. "make link-check" guards against that.
	wantVersion := root.Flags().BoolP("version", "v", false, "print the version")
	root.RunE = func(cmd *cobra.Command, args []string) error {
		if *wantVersion {
			return printVersion(version, stdout)
		}
		return s.run(cmd, args)
	}
	root.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return usageError{err} })
	start := &cobra.Command{Use: "start", Short: "Run a node in the foreground (the default)", Args: noArgs, RunE: s.run}
	s.flags(root)
	s.flags(start)
	root.AddCommand(start, versionCommand(version, stdout), configCommand(stdout, d), manualCommand(version, root, stdout), ctl.Command(), migrate.Command())
	return root
}

func noArgs(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	message := fmt.Sprintf("unknown command %q", args[0])
	if near := cmd.SuggestionsFor(args[0]); len(near) > 0 {
		message += "; did you mean " + near[0] + "?"
	}
	return usageError{errors.New(message)}
}

func printVersion(version string, stdout io.Writer) error {
	_, err := fmt.Fprintf(stdout, "lacewing %s (APIs of EMQ %s; %s %s/%s)\n", version, node.Compatible, runtime.Version(), runtime.GOOS, runtime.GOARCH)
	return err
}

func versionCommand(version string, stdout io.Writer) *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Print the version", Args: noArgs,
		RunE: func(*cobra.Command, []string) error { return printVersion(version, stdout) },
	}
}
