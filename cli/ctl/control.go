package ctl

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	v3 "github.com/lacewing-mqtt/lacewing/gen/v3"
)

func (s *session) reload(cmd *cobra.Command, what ...nodeapi.ReloadParamsWhat) error {
	a, err := apiclient.Fetch[nodeapi.Reloaded](s.Control.Reload(cmd.Context(), &nodeapi.ReloadParams{What: &what}))
	if err != nil {
		return err
	}
	for _, warning := range a.Value.Warnings {
		note(cmd, "warning: %s", warning)
	}
	if file := a.Value.SkippedFile; file != nil && len(what) > 1 {
		note(cmd, "warning: skipped %s, which has been edited; run lacewing ctl reload configuration, or restart the node", *file)
	}
	var done []string
	for _, name := range a.Value.Reloaded {
		if acl := a.Value.Acl; acl != nil && name == string(nodeapi.Acl) {
			name = fmt.Sprintf("ACL file %s: %s", acl.File, count(acl.Rules, "rule"))
			s.noteRuleWarnings(cmd)
		}
		if name == string(nodeapi.Configuration) {
			s.noteConflicts(cmd, "")
		}
		done = append(done, "reloaded "+name)
	}
	return s.report(cmd, "%s", strings.Join(done, "; "))
}

func (s *session) aclCommand() *cobra.Command {
	return group("acl", "Manage access rules (ACL)", append(append(s.clusterRuleCommands(), s.listCommands()...),
		leaf("reload", "Reload the ACL file of this node", func(cmd *cobra.Command, _ []string) error {
			return s.reload(cmd, nodeapi.Acl)
		}),
		withAliases(leaf("delete-cached <clientid> <topic>", "Delete a client's cached ACL decision for a topic", func(cmd *cobra.Command, args []string) error {
			if err := apiclient.Do(s.V3.CleanAclCache(cmd.Context(), apiclient.Segment(args[0]), apiclient.Segment(args[1]))); err != nil {
				return explain("client", args[0], err)
			}
			return s.report(cmd, "deleted the cached ACL decision of client %s for topic %s", args[0], args[1])
		}), "clean"),
	)...)
}

func (s *session) reloadCommand() *cobra.Command {
	var onAllNodes bool
	c := leaf("reload [acl|certificates|configuration]", "Reload the ACL file, the certificates or the configuration file", func(cmd *cobra.Command, args []string) error {
		if onAllNodes {
			return s.reloadAllCertificates(cmd, args)
		}
		if len(args) == 0 {
			return s.reload(cmd, nodeapi.Acl, nodeapi.Certificates)
		}
		what := nodeapi.ReloadParamsWhat(args[0])
		if !what.Valid() {
			return fmt.Errorf("cannot reload %q; use acl, certificates or configuration", args[0])
		}
		return s.reload(cmd, what)
	})
	c.Flags().BoolVar(&onAllNodes, "all-nodes", false, "reload the certificates on all nodes of the cluster")
	return c
}

func (s *session) reloadAllCertificates(cmd *cobra.Command, args []string) error {
	if len(args) == 0 || args[0] != string(nodeapi.Certificates) {
		return errors.New("--all-nodes applies only to certificates; reload other files on each node")
	}
	if err := apiclient.Do(s.Lacewing.ReloadCertificates(cmd.Context())); err != nil {
		return err
	}
	return s.report(cmd, "reloaded certificates on all nodes that are up")
}

func (s *session) logCommand() *cobra.Command {
	level := leaf("level [level]", "Show or set the log level", func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			a, err := apiclient.Fetch[[]nodeapi.EffectiveConfig](s.Control.EffectiveConfigs(cmd.Context()))
			if err != nil {
				return err
			}
			for _, r := range a.Value {
				if r.Key == "log.level" {
					_, err := fmt.Fprintln(cmd.OutOrStdout(), r.Value)
					return err
				}
			}
			return errors.New("the node did not report the key log.level")
		}
		return s.withNodeName(cmd.Context(), func(name string) error {
			if err := apiclient.Do(s.V3.UpdateNodeConfig(cmd.Context(), name, "emqx", v3.ConfigChange{Key: "log.level", Value: args[0]})); err != nil {
				return fmt.Errorf("cannot set the log level to %s: %w", args[0], err)
			}
			return s.report(cmd, "set the log level to %s", args[0])
		})
	})
	level.Aliases = []string{"set-level", "primary-level"}
	return group("log", "Manage the node's log", level)
}

func (s *session) traceCommand() *cobra.Command {
	seconds := 600
	var into string
	run := func(params func(arg string) *nodeapi.TraceParams) func(cmd *cobra.Command, args []string) error {
		return func(cmd *cobra.Command, args []string) error {
			ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt)
			defer stop()
			p := params(args[0])
			p.Seconds = &seconds
			if into != "" {
				return s.traceInto(ctx, cmd.OutOrStdout(), p, into)
			}
			lines, err := apiclient.Stream(s.Control.Trace(ctx, p))
			if err != nil {
				return err
			}
			defer lines.Close() // opened for reading only
			err = s.traceLines(cmd.OutOrStdout(), lines)
			if ctx.Err() != nil {
				return nil // stopped by the operator
			}
			return err
		}
	}
	c := group("trace", "Trace MQTT packets to the terminal or to a file",
		s.traceStart(), s.traceList(), s.traceStop(),
		leaf("client <clientid>", "Print the packets of a client", run(func(a string) *nodeapi.TraceParams { return &nodeapi.TraceParams{ClientId: &a} })),
		leaf("topic <filter>", "Print the messages published to matching topics", run(func(a string) *nodeapi.TraceParams { return &nodeapi.TraceParams{Topic: &a} })),
	)
	c.PersistentFlags().Var((*secondsValue)(&seconds), "seconds", "end the trace after this `DURATION`, in seconds or with a unit such as 10m")
	c.PersistentFlags().StringVar(&into, "into", "", "")
	if err := c.PersistentFlags().MarkHidden("into"); err != nil { // used only by the background process of "trace start"
		panic(err)
	}
	return c
}

func (s *session) traceLines(out io.Writer, in io.Reader) error {
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		if s.json {
			if _, err := fmt.Fprintln(out, lines.Text()); err != nil {
				return err
			}
			continue
		}
		var p nodeapi.TracedPacket
		if err := json.Unmarshal(lines.Bytes(), &p); err != nil {
			return fmt.Errorf("invalid response from the node: %w", err)
		}
		if p.Missed != nil {
			if _, err := fmt.Fprintf(out, "(%d packets not shown)\n", *p.Missed); err != nil {
				return err
			}
		}
		if _, err := fmt.Fprintln(out, clean(tracedLine(p))); err != nil {
			return err
		}
	}
	return lines.Err()
}

func tracedLine(p nodeapi.TracedPacket) string {
	arrow := "->"
	if p.Direction == nodeapi.Out {
		arrow = "<-"
	}
	line := fmt.Sprintf("%s %s %s %s", p.At.Local().Format("15:04:05.000"), p.ClientId, arrow, p.Type)
	if p.Topic != nil {
		line += " " + *p.Topic
	}
	if p.PacketId != nil {
		line += fmt.Sprintf(" id=%d", *p.PacketId)
	}
	if p.Qos != nil {
		line += fmt.Sprintf(" qos=%d", *p.Qos)
	}
	if p.Retain != nil && *p.Retain {
		line += " retain"
	}
	if p.Dup != nil && *p.Dup {
		line += " dup"
	}
	if p.Size != nil {
		line += fmt.Sprintf(" %d bytes", *p.Size)
	}
	if p.Code != nil {
		line += fmt.Sprintf(" code=0x%02X", *p.Code)
	}
	return line
}

func (s *session) vmCommand() *cobra.Command {
	seconds, debug := 10, 0
	var file string
	profile := leaf("profile <cpu|heap|allocs|goroutine|block|mutex|threadcreate>", "Save a Go runtime profile of the node", func(cmd *cobra.Command, args []string) error {
		kind := nodeapi.VmProfileParamsName(apiWord(args[0]))
		if !kind.Valid() {
			return fmt.Errorf("unknown profile %q; use cpu, heap, allocs, goroutine, block, mutex or threadcreate", args[0])
		}
		body, err := apiclient.Stream(s.Control.VmProfile(cmd.Context(), kind, &nodeapi.VmProfileParams{Seconds: &seconds, Debug: &debug}))
		if err != nil {
			return err
		}
		defer body.Close() // opened for reading only
		if file == "-" {
			_, err := io.Copy(cmd.OutOrStdout(), body)
			return err
		}
		name := file
		if name == "" {
			name = args[0] + ".pprof"
		}
		if err := saveTo(name, body); err != nil {
			return err
		}
		return s.report(cmd, "wrote the profile to %s", name)
	})
	profile.Flags().Var((*secondsValue)(&seconds), "seconds", "`DURATION` of a CPU profile, in seconds or with a unit such as 1m")
	profile.Flags().IntVar(&debug, "debug", 0, "output `FORMAT`: 0 for go tool pprof, 1 or 2 for text")
	profile.Flags().StringVarP(&file, "output", "o", "", "`FILE` to write, or - for standard output")
	c := leaf("vm [all|load|memory|process|io|ports]", "Show the node's memory, goroutine and scheduler statistics", func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			return s.vmParts(cmd, args[0])
		}
		a, err := apiclient.Fetch[nodeapi.VM](s.Control.Vm(cmd.Context()))
		return s.show(cmd, a.Raw, err, func() error {
			m, sch := a.Value.Memory, a.Value.Scheduler
			p := s.printer(cmd)
			for _, r := range []struct {
				name  string
				value any
			}{
				{"memory/process", m.Process}, {"memory/used", m.Used}, {"memory/heap", m.Heap}, {"memory/stacks", m.Stacks},
				{"memory/released", m.Released}, {"memory/total", m.Total}, {"memory/objects", m.Objects},
				{"gc/collections", m.Collections}, {"gc/next", m.NextCollect}, {"gc/pauses", secondsToDuration(m.PauseSeconds)},
				{"goroutines", sch.Goroutines}, {"threads", sch.Threads}, {"processors", sch.Processors},
				{"latency/p50", secondsToDuration(sch.LatencyP50Seconds)}, {"latency/p99", secondsToDuration(sch.LatencyP99Seconds)},
			} {
				if err := p.row(nil, r.name, r.value); err != nil {
					return err
				}
			}
			return p.end()
		})
	})
	c.AddCommand(profile, leaf("gc", "Run the garbage collector now", func(cmd *cobra.Command, _ []string) error {
		a, err := apiclient.Fetch[nodeapi.Collected](s.Control.VmCollect(cmd.Context()))
		if err != nil {
			return err
		}
		return s.report(cmd, "freed %d bytes", a.Value.FreedBytes)
	}))
	return c
}

func secondsToDuration(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

func (s *session) retainerCommand() *cobra.Command {
	var limit int
	get := func(ctx context.Context, offset, size int) (nodeapi.RetainedPage, error) {
		a, err := apiclient.Fetch[nodeapi.RetainedPage](s.Control.ListRetained(ctx, &nodeapi.ListRetainedParams{Offset: &offset, Limit: &size}))
		return a.Value, err
	}
	return group("retainer", "Inspect and delete retained messages",
		leaf("info", "Count the retained messages", func(cmd *cobra.Command, _ []string) error {
			page, err := get(cmd.Context(), 0, 1)
			if err != nil {
				return err
			}
			if s.json {
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "{\"total\": %d}\n", page.Total)
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "retained/total: %d\n", page.Total)
			return err
		}),
		limitFlag(leaf("topics", "List the topics that have a retained message", func(cmd *cobra.Command, _ []string) error {
			p := s.table(cmd, "no retained messages", "TOPIC", "QOS", "BYTES", "PUBLISHER", "PUBLISHED")
			return printPages(p, limit, func(page, size int) ([]nodeapi.RetainedMessage, int, error) {
				a, err := get(cmd.Context(), (page-1)*size, size)
				return a.Items, a.Total, err
			}, func(r nodeapi.RetainedMessage) error {
				return p.row(r, r.Topic, r.Qos, r.Size, text(r.From), r.At.Local().Format("2006-01-02 15:04:05"))
			})
		}), &limit),
		leaf("delete <filter>", "Delete the retained messages that match a topic filter", s.deleteRetained),
	)
}

func (s *session) deleteRetained(cmd *cobra.Command, args []string) error {
	a, err := apiclient.Fetch[nodeapi.Counted](s.Control.CleanRetained(cmd.Context(), &nodeapi.CleanRetainedParams{Filter: args[0]}))
	if err != nil {
		return err
	}
	return s.report(cmd, "deleted %s", count(int(a.Value.Count), "retained message"))
}
