package ctl

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	v3 "github.com/lacewing-mqtt/lacewing/gen/v3"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
)

func (s *session) statusCommand() *cobra.Command {
	return leaf("status", "Show whether the node is running, and its listeners", func(cmd *cobra.Command, _ []string) error {
		st, err := s.Status(cmd.Context())
		return s.show(cmd, st.Raw, err, func() error {
			v := st.Value
			details := fmt.Sprint("uptime ", time.Duration(v.UptimeSeconds)*time.Second)
			if v.Compatible != "" {
				details += ", compatible with EMQ " + v.Compatible
			}
			fmt.Fprintf(cmd.OutOrStdout(), "Node %s is started\nlacewing %s is running (%s)\n", v.Node, v.Version, details)
			if v.State != nil && (v.NotReady != nil || gate.State(*v.State) != gate.Serving) {
				fmt.Fprintf(cmd.OutOrStdout(), "Its state is %s\n", *v.State)
			}
			if v.NotReady != nil {
				fmt.Fprintf(cmd.OutOrStdout(), "It is not ready for clients: %s\n", *v.NotReady)
			}
			if v.NoQuorum != nil && *v.NoQuorum {
				fmt.Fprintln(cmd.OutOrStdout(), "It has no quorum, and may delay or reject clients and changes; for the cause, run: lacewing ctl cluster status")
			}
			if v.InProgress != nil {
				fmt.Fprintln(cmd.OutOrStdout(), strings.Join(*v.InProgress, "\n"))
			}
			p := s.table(cmd, "no listeners are open", "LISTENER", "ADDRESS")
			for _, l := range v.Listeners {
				if err := p.row(l, l.Name, l.Address); err != nil {
					return err
				}
			}
			return p.end()
		})
	})
}

func (s *session) brokerCommand() *cobra.Command {
	c := leaf("broker [stats|metrics]", "Show the nodes, or this node's stats or metrics", func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return s.brokers(cmd)
		}
		name, err := s.Name(cmd.Context())
		if err != nil {
			return err
		}
		switch args[0] {
		case "stats":
			return s.printNumbers(cmd)(s.V3.LookupNodeStats(cmd.Context(), name))
		case "metrics":
			return s.printNumbers(cmd)(s.V3.ListNodeMetrics(cmd.Context(), name))
		}
		return fmt.Errorf("unknown argument %q; use stats or metrics", args[0])
	})
	c.ValidArgs = []string{"stats", "metrics"}
	return c
}

func (s *session) brokers(cmd *cobra.Command) error {
	rows, err := apiclient.Fetch[[]map[string]any](s.V3.ListBrokers(cmd.Context()))
	return s.show(cmd, rows.Raw, err, func() error {
		p := s.table(cmd, "no nodes", "NODE", "STATUS", "VERSION", "UPTIME", "TIME", "DESCRIPTION")
		for _, r := range rows.Value {
			if err := p.row(r, text(r["node"]), text(r["node_status"]), text(r["version"]), text(r["uptime"]), text(r["datetime"]), text(r["sysdescr"])); err != nil {
				return err
			}
		}
		return p.end()
	})
}

// printNumbers returns a function that prints a response of named numbers, sorted by name.
func (s *session) printNumbers(cmd *cobra.Command) func(*http.Response, error) error {
	return func(resp *http.Response, err error) error {
		m, err := apiclient.Fetch[map[string]json.Number](resp, err)
		return s.show(cmd, m.Raw, err, func() error {
			p := s.table(cmd, "no metrics", "NAME", "VALUE")
			for _, name := range slices.Sorted(maps.Keys(m.Value)) {
				if err := p.row(nil, name, m.Value[name]); err != nil {
					return err
				}
			}
			return p.end()
		})
	}
}

// text formats a value from a response. A missing or empty value becomes a dash.
func text(v any) string {
	switch v := v.(type) {
	case nil:
		return "-"
	case json.Marshaler:
		raw, err := v.MarshalJSON()
		if err != nil {
			return "-"
		}
		return text(strings.Trim(string(raw), `"`))
	case string:
		if v == "undefined" || v == "" {
			return "-"
		}
		return v
	case map[string]any:
		var fields []string
		for _, name := range slices.Sorted(maps.Keys(v)) {
			fields = append(fields, name+"="+text(v[name]))
		}
		return strings.Join(fields, " ")
	}
	return fmt.Sprint(v)
}

// pageSize is the number of rows requested at a time.
const pageSize = 1000

// errSkipRow is returned by the show function of printPages for a row that it filtered out.
var errSkipRow = errors.New("row skipped")

// printPages prints up to limit rows of a list that is paged by number. A limit of 0 prints all rows. get fetches one
// page, and show prints one row.
func printPages[Row any](p *printer, limit int, get func(page, size int) (rows []Row, total int, err error), show func(Row) error) error {
	for page, seen, shown := 1, 0, 0; ; page++ {
		rows, total, err := get(page, pageSize)
		if err != nil {
			return err
		}
		for _, r := range rows {
			seen++
			if err := show(r); err == errSkipRow {
				continue
			} else if err != nil {
				return err
			}
			if shown++; shown == limit {
				return p.end()
			}
		}
		if len(rows) == 0 || seen >= total {
			return p.end()
		}
	}
}

// limitFlag adds the flag --limit to a command that prints a list.
func limitFlag(c *cobra.Command, limit *int) *cobra.Command {
	c.Flags().IntVarP(limit, "limit", "n", 0, "maximum `NUMBER` of rows; 0 means all")
	return c
}

func (s *session) listenersCommand() *cobra.Command {
	c := leaf("listeners", "List open listeners, or stop and restart them", s.openListeners)
	var node string
	stop := leaf("stop <protocol> <address>", "Stop accepting connections on an MQTT listener", func(cmd *cobra.Command, args []string) (err error) {
		name, flag := args[0]+" "+args[1], ""
		if node == "" {
			err = apiclient.Do(s.Control.StopListener(cmd.Context(), name))
		} else {
			err, flag = apiclient.Do(s.Lacewing.StopListener(cmd.Context(), node, name)), " --node "+node
		}
		if err != nil {
			return err
		}
		return s.report(cmd, "stopped listener %s; to start it again, run: lacewing ctl listeners restart %s", name, name+flag)
	})
	restart := leaf("restart <protocol> <address>", "Restart an MQTT listener with its configured settings", func(cmd *cobra.Command, args []string) (err error) {
		name := args[0] + " " + args[1]
		if node == "" {
			err = apiclient.Do(s.Control.RestartListener(cmd.Context(), name))
		} else {
			err = apiclient.Do(s.Lacewing.RestartListener(cmd.Context(), node, name))
		}
		if err != nil {
			return err
		}
		return s.report(cmd, "restarted listener %s", name)
	})
	for _, sub := range []*cobra.Command{stop, restart} {
		sub.Flags().StringVar(&node, "node", "", "act on the node with this `NAME` instead")
	}
	c.AddCommand(stop, restart, leaf("configured", "List configured MQTT listeners, including stopped ones", s.configuredListeners))
	return c
}

func (s *session) openListeners(cmd *cobra.Command, _ []string) error {
	all, err := apiclient.Fetch[[]v3.NodeListeners](s.V3.ListListeners(cmd.Context()))
	if err != nil {
		return err
	}
	configured, err := apiclient.Fetch[lacewing.Listeners](s.Lacewing.ListListeners(cmd.Context()))
	if err != nil {
		return err
	}
	names := map[[3]string]string{} // by node, protocol and address
	for _, l := range configured.Value.Items {
		if protocol, name, _ := strings.Cut(l.Name, " "); l.Open {
			names[[3]string{l.Node, protocol, l.Address}] = name
		} else {
			note(cmd, "warning: %s is not open on %s: %s", l.Name, l.Node, cmp.Or(l.Error, "it has been stopped"))
		}
	}
	p := s.table(cmd, "no listeners are open", "NODE", "PROTOCOL", "ADDRESS", "CONNECTIONS", "LIMIT", "ACCEPTORS", "DISCONNECTS", "NAME")
	for _, n := range all.Value {
		for _, l := range n.Listeners {
			name := text(names[[3]string{n.Node, l.Protocol, l.ListenOn}])
			if l.Protocol == "mqtt:ws" && names[[3]string{n.Node, l.Protocol, l.ListenOn}] == "" { // the one of the test client is not configured
				name = "console"
			}
			if err := p.row(l, n.Node, l.Protocol, l.ListenOn, l.CurrentConns, l.MaxConns, l.Acceptors, formatDisconnects(l.ShutdownCount), name); err != nil {
				return err
			}
		}
	}
	return p.end()
}

// formatDisconnects returns the counts as one word, such as "closed=1,normal=2".
func formatDisconnects(count v3.ShutdownCount) string {
	byReason, _ := count.AsShutdownReasons() // it is an empty list until a connection has been closed
	var parts []string
	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		parts = append(parts, fmt.Sprintf("%s=%d", reason, byReason[reason]))
	}
	return text(strings.Join(parts, ","))
}

func (s *session) configuredListeners(cmd *cobra.Command, _ []string) error {
	all, err := apiclient.Fetch[lacewing.Listeners](s.Lacewing.ListListeners(cmd.Context()))
	if err != nil {
		return err
	}
	p := s.table(cmd, "no MQTT listeners are configured", "NODE", "NAME", "ADDRESS", "OPEN")
	for _, l := range all.Value.Items {
		if err := p.row(l, l.Node, l.Name, l.Address, l.Open); err != nil {
			return err
		}
	}
	return p.end()
}

func (s *session) alarmsCommand() *cobra.Command {
	return leaf("alarms", "List active alarms", func(cmd *cobra.Command, _ []string) error {
		all, err := apiclient.Fetch[[]v3.NodeAlarms](s.V3.ListAllAlarms(cmd.Context()))
		if err != nil {
			return err
		}
		p := s.table(cmd, "no active alarms", "NODE", "ALARM", "SEVERITY", "SINCE", "SUMMARY")
		for _, n := range all.Value {
			for _, a := range n.Alarms {
				if err := p.row(a, n.Node, a.Id, a.Severity, a.Timestamp, cmp.Or(a.Summary, a.Title)); err != nil {
					return err
				}
			}
		}
		return p.end()
	})
}

func (s *session) publishCommand() *cobra.Command {
	var qos int
	var retain bool
	var from string
	var properties lacewing.MessageProperties
	var expiry uint32
	var userProperties []string
	c := leaf("publish <topic> [payload]", "Publish a message", func(cmd *cobra.Command, args []string) error {
		payload := ""
		if len(args) > 1 {
			payload = args[1]
		}
		if cmd.Flags().Changed("expiry") {
			properties.MessageExpiryInterval = new(int64(expiry))
		}
		for _, pair := range userProperties {
			name, value, ok := strings.Cut(pair, "=")
			if !ok {
				return fmt.Errorf("--property must be NAME=VALUE, not %q", pair)
			}
			if properties.UserProperties == nil {
				properties.UserProperties = map[string]string{}
			}
			properties.UserProperties[name] = value
		}
		m := lacewing.NewMessage{Topic: args[0], Payload: payload, Qos: qos, Retain: retain, From: from, Properties: &properties}
		if err := apiclient.Do(s.Lacewing.PublishMessage(cmd.Context(), m)); err != nil {
			return err
		}
		return s.report(cmd, "published to %s", args[0])
	})
	c.Flags().IntVarP(&qos, "qos", "q", 0, "`QoS` of the message: 0, 1 or 2")
	c.Flags().BoolVarP(&retain, "retain", "r", false, "retain the message")
	c.Flags().StringVar(&from, "from", "ctl", "client `ID` to show as the publisher")
	c.Flags().StringVar(&properties.ContentType, "content-type", "", "content `TYPE` of the payload (MQTT 5)")
	c.Flags().StringVar(&properties.ResponseTopic, "response-topic", "", "`TOPIC` for the response (MQTT 5)")
	c.Flags().StringVar(&properties.CorrelationData, "correlation-data", "", "`TEXT` that identifies the request (MQTT 5)")
	c.Flags().Uint32Var(&expiry, "expiry", 0, "`SECONDS` after which the message expires")
	c.Flags().StringArrayVar(&userProperties, "property", nil, "user property as `NAME=VALUE` (MQTT 5); may be repeated")
	return c
}

// withNodeName calls f with the name of the node that ctl is connected to.
func (s *session) withNodeName(ctx context.Context, f func(name string) error) error {
	name, err := s.Name(ctx)
	if err != nil {
		return err
	}
	return f(name)
}
