package ctl

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/config"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/shell"
)

const (
	defaultFileTraceSeconds = 86400     // one day, which is also the maximum
	maxTraceFile            = 256 << 20 // maximum number of bytes that one trace writes
	traceStartedLine        = "begun"   // printed by the background process once the node is tracing
)

// ErrTraceLevel is returned by "trace start" for an invalid level argument.
var ErrTraceLevel = errors.New("is not a log level; omit it, because every packet is traced at any level")

// traceStart returns the commands that trace to a file. A background process writes the file, not the node, so that
// the path and the ownership are the caller's. The node lists the trace and can end it.
func (s *session) traceStart() *cobra.Command {
	start := func(kind, what string) *cobra.Command {
		return leaf(kind+" <"+what+"> <file> [level]", "Trace the packets of a "+kind+" to a file", func(cmd *cobra.Command, args []string) error {
			if len(args) > 2 && args[2] != "all" && !slices.Contains(config.LogLevels, args[2]) {
				return fmt.Errorf("%q %w", args[2], ErrTraceLevel)
			}
			file, err := filepath.Abs(args[1])
			if err != nil {
				return err
			}
			seconds := defaultFileTraceSeconds
			if f := cmd.Flag("seconds"); f != nil && f.Changed {
				if seconds, err = strconv.Atoi(f.Value.String()); err != nil {
					return err
				}
			}
			if err := s.startBackgroundTrace(kind, args[0], file, seconds); err != nil {
				return err
			}
			return s.report(cmd, "tracing %s to %s; to stop, run: lacewing ctl trace stop %s %s", args[0], file, kind, shell.Quote(args[0]))
		})
	}
	return group("start", "Trace packets to a file in the background", start("client", "clientid"), start("topic", "filter"))
}

// startBackgroundTrace starts the background process and waits until the node is tracing.
func (s *session) startBackgroundTrace(kind, target, file string, seconds int) error {
	executable, err := os.Executable()
	if err != nil {
		return err
	}
	user, password, given := strings.Cut(s.where.User, ":")
	c := &exec.Cmd{Path: executable, Env: os.Environ(), Args: []string{
		"lacewing", "ctl", "--data-dir=" + s.where.DataDir, "--config=" + s.where.File, "--url=" + s.where.URL, "--user=" + user, "--json=" + strconv.FormatBool(s.json),
		"trace", kind, "--into=" + file, "--seconds=" + strconv.Itoa(seconds), "--", target,
	}}
	if given { // other users can read a process's arguments
		c.Env = append(c.Env, apiclient.PasswordVariable+"="+password)
	}
	detach(c)
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	defer r.Close() // opened for reading only
	c.Stdout, c.Stderr = w, w
	err = c.Start()
	w.Close() // the child has its own copy
	if err != nil {
		return err
	}
	line, _ := bufio.NewReader(r).ReadString('\n') // either traceStartedLine or an error message
	if strings.TrimSpace(line) == traceStartedLine {
		return c.Process.Release()
	}
	if err := c.Wait(); err == nil {
		return errors.New("the trace ended immediately")
	}
	return errors.New(strings.TrimPrefix(strings.TrimSpace(line), "lacewing: "))
}

// traceInto appends a trace to a file until the trace ends. It writes traceStartedLine to out once the node is
// tracing.
func (s *session) traceInto(ctx context.Context, out io.Writer, p *nodeapi.TraceParams, file string) (err error) {
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	p.File = &file
	lines, err := apiclient.Stream(s.Control.Trace(ctx, p))
	if err != nil {
		return err
	}
	defer lines.Close() // opened for reading only
	if _, err := fmt.Fprintln(out, traceStartedLine); err != nil {
		return err
	}
	return s.traceLines(&limitedWriter{f, maxTraceFile}, lines)
}

// limitedWriter is a writer that fails once a number of bytes have been written.
type limitedWriter struct {
	to   io.Writer
	left int
}

func (b *limitedWriter) Write(p []byte) (int, error) {
	if b.left < len(p) {
		_, err := fmt.Fprintf(b.to, "trace stopped at the size limit of %d MB\n", maxTraceFile>>20)
		return 0, errors.Join(errors.New("the trace file reached its size limit"), err)
	}
	b.left -= len(p)
	return b.to.Write(p)
}

func (s *session) traceList() *cobra.Command {
	return leaf("list", "List the traces that are writing to files", func(cmd *cobra.Command, _ []string) error {
		a, err := apiclient.Fetch[[]nodeapi.RunningTrace](s.Control.ListTraces(cmd.Context()))
		if err != nil {
			return err
		}
		p := s.table(cmd, "no traces are writing to files", "TYPE", "TARGET", "FILE", "SINCE")
		for _, t := range a.Value {
			kind, target := "client", t.ClientId
			if target == "" {
				kind, target = "topic", t.Topic
			}
			if err := p.row(t, kind, target, t.File, t.Since.Local().Format("2006-01-02 15:04:05")); err != nil {
				return err
			}
		}
		return p.end()
	})
}

func (s *session) traceStop() *cobra.Command {
	return leaf("stop <client|topic> <clientid|filter>", "Stop a trace that is writing to a file", func(cmd *cobra.Command, args []string) error {
		var p nodeapi.StopTracesParams
		switch args[0] {
		case "client":
			p.ClientId = &args[1]
		case "topic":
			p.Topic = &args[1]
		default:
			return fmt.Errorf("unknown trace type %q; use client or topic", args[0])
		}
		if err := apiclient.Do(s.Control.StopTraces(cmd.Context(), &p)); err != nil {
			return err
		}
		return s.report(cmd, "stopped tracing %s %s", args[0], args[1])
	})
}
