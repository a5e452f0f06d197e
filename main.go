// Command lacewing is an MQTT broker with the management APIs of EMQ 2.3 and EMQ X
// 3.0. Without arguments it runs a node in the foreground.
package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"syscall"
	_ "time/tzdata" // API responses use local time, and the image has no zoneinfo files

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/ctl"
	"github.com/lacewing-mqtt/lacewing/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/ctl/legacy"
	"github.com/lacewing-mqtt/lacewing/internal/logbuf"
	"github.com/lacewing-mqtt/lacewing/migrate"
	"github.com/lacewing-mqtt/lacewing/node"
)

//go:embed VERSION
var versionFile string

func version() string { return strings.TrimSpace(versionFile) }

func main() {
	apiclient.Translate = migrate.Prepare
	if legacy.Is(os.Args[0]) { // invoked through a link such as emqx_ctl
		os.Exit(legacy.Run(os.Args, os.Stdout, os.Stderr))
	}
	if args, ok := emqxArguments(os.Args); ok {
		if os.Getenv(emqFilesVariable) == "" { // only the image sets it
			_ = os.Setenv(emqFilesVariable, findEMQXFile(os.Args[0])) // the name is valid
		}
		os.Exit(runEMQX(args, os.Stdout, os.Stderr))
	}
	os.Exit(run(os.Args[1:], os.Stdout, os.Stderr))
}

// usageError is an invalid command line.
type usageError struct{ error }

// run executes a command line and returns the exit code.
func run(args []string, stdout, stderr io.Writer) int {
	root := rootCommand(stdout)
	root.SetArgs(args)
	root.SetOut(stdout)
	root.SetErr(stderr)
	err := root.Execute()
	prefix := "lacewing: "
	if logbuf.IsJournal(stderr) {
		prefix = "<3>" + prefix // the priority of an error
	}
	if buffered, ok := root.ErrOrStderr().(*logbuf.Writer); ok { // see detachOutput
		stderr = buffered
		defer buffered.Flush()
	}
	if err == nil {
		return node.ExitOK
	}
	for line := range strings.Lines(err.Error()) {
		if line = strings.TrimSpace(line); line != "" {
			fmt.Fprintln(stderr, prefix+line)
		}
	}
	if _, ok := errors.AsType[usageError](err); ok {
		return node.ExitUsage
	}
	return node.ExitCode(err)
}

func rootCommand(stdout io.Writer) *cobra.Command {
	s := &starter{stdout: stdout}
	root := &cobra.Command{
		Use:   "lacewing",
		Short: "An MQTT broker with the management APIs of EMQ 2.3 and EMQ X 3.0",
		Long: `An MQTT broker with the management APIs of EMQ 2.3 and EMQ X 3.0, and parts of those of EMQX 4 and 5.

Without a command, lacewing runs a node in the foreground. SIGTERM or SIGINT shuts it down
gracefully, and SIGHUP reloads the ACL file and the certificates.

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
			return printVersion(stdout)
		}
		return s.run(cmd, args)
	}
	root.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return usageError{err} })
	start := &cobra.Command{Use: "start", Short: "Run a node in the foreground (the default)", Args: noArgs, RunE: s.run}
	s.flags(root)
	s.flags(start)
	root.AddCommand(start, versionCommand(stdout), configCommand(stdout), manualCommand(root, stdout), ctl.Command(), migrate.Command())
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

func printVersion(stdout io.Writer) error {
	_, err := fmt.Fprintf(stdout, "lacewing %s (APIs of EMQ %s; %s %s/%s)\n", version(), node.Compatible, runtime.Version(), runtime.GOOS, runtime.GOARCH)
	return err
}

func versionCommand(stdout io.Writer) *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Print the version", Args: noArgs,
		RunE: func(*cobra.Command, []string) error { return printVersion(stdout) },
	}
}

func configCommand(stdout io.Writer) *cobra.Command {
	c := &cobra.Command{
		Use: "config", Short: "Check or translate a configuration, or print the reference or an example file", SuggestionsMinimumDistance: 2,
		Args: noArgs, RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() }, // a misspelled check must not succeed
	}
	reference := &cobra.Command{
		Use: "reference", Short: "Print the reference of all configuration keys", Args: noArgs,
		RunE: func(*cobra.Command, []string) error { return node.Table().Reference(stdout) },
	}
	var short bool
	example := &cobra.Command{
		Use: "example", Short: "Print an example configuration file", Args: noArgs,
		RunE: func(*cobra.Command, []string) error {
			if short {
				return node.Table().ShortExample(stdout)
			}
			return node.Table().Example(stdout)
		},
	}
	example.Flags().BoolVar(&short, "short", false, "print only the most common keys")
	c.AddCommand(checkCommand(stdout), translateCommand(stdout), reference, example)
	return c
}

func checkCommand(stdout io.Writer) *cobra.Command {
	var s configFlags
	c := &cobra.Command{
		Use: "check [file]", Short: "Check a configuration, its access rules and its certificates",
		Long: `Check a configuration, its access rules and its certificates, and report all errors.

The check reads the same file, environment variables and flags as a start. It opens no port and
does not change the data directory, so it can run beside a running node. It does not know the
settings that were changed at runtime, or whether another program uses a port.

Exit codes: 0 valid; 2 invalid command line; 3 invalid configuration, ACL file or certificate;
4 two listeners have the same address; 5 the data directory cannot be used.`,
		Example: "  lacewing config check /etc/lacewing/lacewing.conf",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := s.takeFile(cmd, args); err != nil {
				return err
			}
			cfg, err := node.Check(cmd.Context(), migrate.Prepare(node.Table(), s.options()), cmd.ErrOrStderr())
			if err != nil {
				return err
			}
			subject := "the configuration in " + cfg.File()
			if cfg.File() == "" {
				subject = "no configuration file was given; the configuration from the environment and the flags"
			}
			_, err = fmt.Fprintln(stdout, subject, "is valid")
			return err
		},
	}
	s.flags(c)
	return c
}

func translateCommand(stdout io.Writer) *cobra.Command {
	var s configFlags
	var dir string
	c := &cobra.Command{
		Use: "translate [file]", Short: "Print the configuration of EMQX 5 as Lacewing's own files",
		Long: `Print the configuration of EMQX 5 as Lacewing's own files.

The command reads the same files and environment variables of EMQX as a start, and fails for the
same settings. The output contains the passwords and the cookie that they have.`,
		Example: "  lacewing config translate /etc/emqx/emqx.conf --output /etc/lacewing",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := s.takeFile(cmd, args); err != nil {
				return err
			}
			if err := migrate.WriteTranslation(s.options(), dir, stdout, cmd.ErrOrStderr()); err != nil {
				return &node.StartError{What: "cannot translate the configuration", Err: err, Code: node.ExitConfig}
			}
			return nil
		},
	}
	s.flags(c)
	c.Flags().StringVarP(&dir, "output", "o", "", "write the files into `DIR`")
	return c
}

// takeFile accepts the configuration file as an argument.
func (s *configFlags) takeFile(cmd *cobra.Command, args []string) error {
	if len(args) > 1 || len(args) == 1 && s.file != "" {
		return usageError{errors.New("give only one configuration file")}
	} else if len(args) == 1 {
		s.file = args[0]
	}
	if s.file == "" && (len(args) == 1 || cmd.Flags().Changed("config")) {
		return usageError{errors.New("the name of the configuration file is empty")}
	}
	return nil
}

// emqFilesVariable lists paths of EMQ main configuration files that are loaded if they exist and --config is not given.
// The container image sets it, so that files mounted for an EMQ image keep working.
const emqFilesVariable = "LACEWING_EMQ_FILES"

// configFlags holds the flags that select a configuration.
type configFlags struct {
	file    string
	dataDir string
	set     []string
}

func (s *configFlags) flags(c *cobra.Command) {
	c.Flags().StringVarP(&s.file, "config", "c", "", "load the configuration from `FILE`")
	c.Flags().StringVarP(&s.dataDir, "data-dir", "d", "", "store data in `DIR` (same as --set node.data_dir=DIR)")
	c.Flags().StringArrayVarP(&s.set, "set", "s", nil, "set `key=value`, overriding the file and the environment")
}

func (s *configFlags) options() config.LoadOptions {
	set := s.set
	if s.dataDir != "" {
		set = append(set[:len(set):len(set)], "node.data_dir="+s.dataDir)
	}
	return config.LoadOptions{File: s.file, Brought: filepath.SplitList(os.Getenv(emqFilesVariable)), Environ: os.Environ(), Set: set}
}

// starter holds the flags of the commands that run a node.
type starter struct {
	configFlags
	stdout    io.Writer
	stopOnEOF bool
}

func (s *starter) flags(c *cobra.Command) {
	s.configFlags.flags(c)
	c.Flags().BoolVar(&s.stopOnEOF, "stop-on-eof", false, "shut down gracefully when standard input is closed")
}

// detachOutput makes sure that the readers of standard output and standard error cannot stop a node. Other commands
// keep the default behavior, so that "lacewing ctl ... | head" ends quietly. It returns the new standard error; the
// node buffers standard output itself.
func detachOutput(root *cobra.Command) *logbuf.Writer {
	// With a handler, a write to a closed pipe fails instead of killing the process. It stays installed until the exit.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	stderr := logbuf.New(root.ErrOrStderr(), func(dropped int64) []byte {
		return fmt.Appendf(nil, "lacewing: %d lines of standard error were dropped\n", dropped)
	})
	root.SetErr(stderr)
	log.SetOutput(stderr) // used by libraries such as net/http, and by slog's default logger
	return stderr
}

func (s *starter) run(cmd *cobra.Command, _ []string) error {
	stderr := detachOutput(cmd.Root())
	cmd.Root().ResetCommands() // a running node would keep them, with their flags and help texts
	load := func() (*config.Config, error) {
		table := node.Table()
		return config.Load(table, migrate.Prepare(table, s.options()))
	}
	cfg, err := load()
	if err != nil {
		return &node.StartError{What: "invalid configuration", Err: err, Code: node.ExitConfig}
	}
	ctx := context.Background()
	if s.stopOnEOF {
		var stop context.CancelFunc
		ctx, stop = context.WithCancel(ctx)
		go func() {
			io.Copy(io.Discard, os.Stdin) // a read error counts as the end of input
			stop()
		}()
	}
	return supervise(ctx, stderr, node.Options{Config: cfg, Load: load, ConfigFile: s.file, Output: s.stdout, Release: version()})
}

// releaseGarbage returns the garbage of a start to the operating system. An idle node would otherwise keep it for minutes.
func releaseGarbage() {
	runtime.GC() // pooled buffers survive one collection
	debug.FreeOSMemory()
}

// supervise runs a node until ctx ends, a signal arrives or the node fails. SIGTERM or SIGINT starts a graceful
// shutdown, and a second one exits at once. SIGHUP reloads the ACL file and the certificates. A node that has lost its
// replicated sessions to another node is restarted within the process.
func supervise(ctx context.Context, stderr *logbuf.Writer, o node.Options) error {
	signals := make(chan os.Signal, 4)
	signal.Notify(signals, syscall.SIGTERM, os.Interrupt, syscall.SIGHUP)
	defer signal.Stop(signals)
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	reload := make(chan struct{}, 1)
	go handleSignals(signals, stop, reload, func() {
		fmt.Fprintln(stderr, "lacewing: received a second signal: exiting immediately")
		stderr.Flush()
		os.Exit(node.ExitForced)
	})
	for {
		n, err := node.Start(ctx, o)
		if err != nil {
			return err
		}
		go releaseGarbage()
		if err := n.Supervise(ctx, reload); !errors.Is(err, node.ErrRestart) {
			return err
		}
		if ctx.Err() != nil {
			return nil
		}
		o.Config = n.LoadedConfig()
	}
}
