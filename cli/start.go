package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/logbuf"
	"github.com/lacewing-mqtt/lacewing/node"
)

// starter holds the flags of the commands that run a node.
type starter struct {
	configFlags
	version   string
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
	ignoreLogSignal()
	cmd.Root().ResetCommands() // a running node would keep them, with their flags and help texts
	if err := s.detectMosquitto(false); err != nil {
		return err
	}
	load := func() (*config.Config, error) {
		table := node.Table()
		return config.Load(table, s.prepare(table))
	}
	cfg, err := load()
	if err != nil {
		return &node.StartError{What: "invalid configuration", Err: err, Code: node.ExitConfig}
	}
	if m := cfg.Mosquitto(); m != nil && m.PIDFile != "" {
		remove, err := writePIDFile(m.PIDFile)
		if err != nil {
			return err
		}
		defer remove()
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
	return supervise(ctx, stderr, node.Options{Config: cfg, Load: load, ConfigFile: s.file, Output: s.stdout, Release: s.version})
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
