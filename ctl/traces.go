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
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/ctl/ask"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
)

const (
	traceDay     = 86400     // seconds that a trace into a file runs unless it is told otherwise: the longest
	maxTraceFile = 256 << 20 // bytes that one trace writes
	traceBegun   = "begun"   // what the process that writes the file says when the node traces
)

// traceStart leaves a process behind that writes the file, as whoever called, so that it is
// where they say and theirs. The node lists the trace, and ends it when it is told to.
func (s *session) traceStart() *cobra.Command {
	start := func(kind, what string) *cobra.Command {
		return leaf(kind+" <"+what+"> <file> [level]", "Write the packets of a "+kind+" to a file, for a day or --seconds", func(cmd *cobra.Command, args []string) error {
			if len(args) > 2 && args[2] != "all" && !slices.Contains(config.LogLevels, args[2]) {
				return fmt.Errorf("%q is no level; all packets are written at any", args[2])
			}
			file, err := filepath.Abs(args[1])
			if err != nil {
				return err
			}
			seconds := traceDay
			if f := cmd.Flag("seconds"); f != nil && f.Changed {
				if seconds, err = strconv.Atoi(f.Value.String()); err != nil {
					return err
				}
			}
			if err := s.leaveTracing(kind, args[0], file, seconds); err != nil {
				return err
			}
			return s.say(cmd, "packets of %s are written to %s, until: lacewing ctl trace stop %s %s", args[0], file, kind, typed(args[0]))
		})
	}
	return group("start", "Write packets to a file in the background", start("client", "clientid"), start("topic", "filter"))
}

var plainArgument = regexp.MustCompile(`^[\w./:@+-]+$`)

// typed is an argument as it is typed into a shell.
func typed(arg string) string {
	if plainArgument.MatchString(arg) {
		return arg
	}
	return "'" + strings.ReplaceAll(arg, "'", `'\''`) + "'"
}

// leaveTracing starts the process and waits until the node traces.
func (s *session) leaveTracing(kind, of, file string, seconds int) error {
	me, err := os.Executable()
	if err != nil {
		return err
	}
	user, password, given := strings.Cut(s.where.User, ":")
	c := &exec.Cmd{Path: me, Env: os.Environ(), Args: []string{
		"lacewing", "ctl", "--data-dir=" + s.where.DataDir, "--config=" + s.where.File, "--url=" + s.where.URL, "--user=" + user, "--json=" + strconv.FormatBool(s.json),
		"trace", kind, "--into=" + file, "--seconds=" + strconv.Itoa(seconds), "--", of,
	}}
	if given { // others can read the arguments of a process
		c.Env = append(c.Env, ask.PasswordVariable+"="+password)
	}
	detach(c)
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	defer r.Close() // it is only read
	c.Stdout, c.Stderr = w, w
	err = c.Start()
	w.Close() // the process has its own
	if err != nil {
		return err
	}
	line, _ := bufio.NewReader(r).ReadString('\n') // what it says before it ends, if it does
	if strings.TrimSpace(line) == traceBegun {
		return c.Process.Release()
	}
	if err := c.Wait(); err == nil {
		return errors.New("the trace has ended at once")
	}
	return errors.New(strings.TrimPrefix(strings.TrimSpace(line), "lacewing: "))
}

// traceInto writes a trace to a file until it ends, and says on out that it has begun.
func (s *session) traceInto(ctx context.Context, out io.Writer, p *nodeapi.TraceParams, file string) (err error) {
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	p.File = &file
	lines, err := ask.Stream(s.Control.Trace(ctx, p))
	if err != nil {
		return err
	}
	defer lines.Close() // it is only read
	if _, err := fmt.Fprintln(out, traceBegun); err != nil {
		return err
	}
	return s.traceLines(&bounded{f, maxTraceFile}, lines)
}

// bounded is a writer that fails when it has written enough.
type bounded struct {
	to   io.Writer
	left int
}

func (b *bounded) Write(p []byte) (int, error) {
	if b.left < len(p) {
		_, err := fmt.Fprintf(b.to, "the trace ends here: it has written %d MB\n", maxTraceFile>>20)
		return 0, errors.Join(errors.New("enough is written"), err)
	}
	b.left -= len(p)
	return b.to.Write(p)
}

func (s *session) traceList() *cobra.Command {
	return leaf("list", "List the traces into files", func(cmd *cobra.Command, _ []string) error {
		a, err := ask.Fetch[[]nodeapi.RunningTrace](s.Control.ListTraces(cmd.Context()))
		if err != nil {
			return err
		}
		p := s.printer(cmd, "OF", "WHICH", "FILE", "SINCE")
		for _, t := range a.Value {
			kind, of := "client", t.ClientId
			if of == "" {
				kind, of = "topic", t.Topic
			}
			if err := p.row(t, kind, of, t.File, t.Since.Local().Format("2006-01-02 15:04:05")); err != nil {
				return err
			}
		}
		return p.end()
	})
}

func (s *session) traceStop() *cobra.Command {
	return leaf("stop <client|topic> <clientid|filter>", "End a trace into a file", func(cmd *cobra.Command, args []string) error {
		var p nodeapi.StopTracesParams
		switch args[0] {
		case "client":
			p.ClientId = &args[1]
		case "topic":
			p.Topic = &args[1]
		default:
			return fmt.Errorf("%q is neither client nor topic", args[0])
		}
		if err := ask.Do(s.Control.StopTraces(cmd.Context(), &p)); err != nil {
			return err
		}
		return s.say(cmd, "%s %s is not traced into a file any more", args[0], args[1])
	})
}
